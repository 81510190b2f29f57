"""PostgreSQL with standbys, promoted by an operator or by repmgr.

Start with replica.py, which holds the policy and routes events to the parts of a node. server.py is
the database server, which the `patroni` policy uses too.

- commit_path.py, row_locks.py and advisory.py execute writes and locks.
- senders.py and standby_names.py are the primary's side of replication.
- receiver.py and replay.py are the standby's side, and wal.py is the log that both sides share.
- repmgr.py performs automatic failover, and backup.py creates new standbys.
- recovery.py says whether a server has settled after a fault.
- settings.py and server_settings.py hold the settings.
"""
