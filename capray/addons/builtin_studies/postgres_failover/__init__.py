"""The study of PostgreSQL failover with repmgr and with Patroni. Start with `study.py`."""
