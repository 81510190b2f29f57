"""Redis 7.0 with asynchronous replicas and failover by Sentinel.

Start with replica.py, which describes the protocol and connects these parts:

- replication.py is the Redis server, and replication_ids.py compares replication histories.
- sentinel.py is the Sentinel, and failover.py is its failover state machine.
- sentinel_watched_process.py holds what a Sentinel knows about one Redis or one other Sentinel.
- server_process.py kills and restarts a Redis while the Sentinel on its node keeps running.
- shutdown.py stops a node cleanly, after the script of a Helm chart in stop_hook.py.
- pending_work.py says whether a node has recovered from a fault.
- remote_requests.py serves the commands of remote clients.
- membership_changes.py adds and removes nodes.
- node_connections.py, messages.py and settings.py support the other modules.
"""
