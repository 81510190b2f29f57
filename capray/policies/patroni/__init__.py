"""PostgreSQL with automatic failover by Patroni and etcd.

Start with replica.py, which holds the policy and routes events to the processes of a node.

- agent.py is Patroni's HA loop. It uses etcd_client.py, members.py and synchronous.py.
- managed_postgres.py adds stopping and starting to the server of capray/policies/postgres.
- etcd_member.py and etcd_keyspace.py are the etcd member, based on capray/policies/etcd.
- settings.py holds the settings.
"""
