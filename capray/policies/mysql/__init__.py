"""MySQL 8.4 alone, with replicas or with Group Replication.

Start with replica.py, which describes the protocol and routes a node's events.

| File | Content |
|---|---|
| `server.py` | One server: the binary log, the commit path, and single reads and writes. |
| `innodb.py`, `locks.py` | Transactions, isolation levels, row locks and deadlock detection. |
| `source.py`, `receiver.py` | Asynchronous and semisynchronous replication. |
| `failover.py` | The operator who promotes a replica. |
| `source_switchover.py`, `group_switchover.py` | Planned moves of the writable role. |
| `group_member.py` | A member of a replication group: consistency levels, leaving and rejoining. |
| `pending_work.py` | What a server still has to do after a fault, and when it needs an operator. |
| `xcom.py`, `failure_detector.py` | The group's message order, its views, suspicion and expulsion. |
| `xcom_silent_member_delay.py`, `thread.py` | The two ways in which a silent member delays the rest of the group. |
"""
