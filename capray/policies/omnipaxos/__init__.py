"""Omni-Paxos (EuroSys 2023), consensus for partial partitions. It makes progress as long as one
server reaches a majority.

Start reading at `replica.py`, the server around the library. `election.py` elects the leader,
`paxos.py` replicates the log, `log.py` holds the durable state, and `sessions.py` manages the
connections.
"""
