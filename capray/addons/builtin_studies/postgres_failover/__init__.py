"""The metrics and the real measurements of experiments/postgres_failover.py."""
