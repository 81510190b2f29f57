"""A database on a single server, without replication. `replica.py` holds the policy."""
