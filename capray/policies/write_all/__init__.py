"""Read-one/write-all replication with two-phase commit. Start reading at `replica.py`."""
