"""The old names of what has moved into the folders of the databases."""

MOVED = {
    "capray.policies.kafka.metadata_log": "capray.policies.kafka.metadata",
    "capray.real.databases.postgres": "capray.policies.rdbms.integration.real_server",
    "capray.clients.zookeeper": "capray.policies.zookeeper.integration.client",
    "capray.real.databases.zookeeper": "capray.policies.zookeeper.integration.real_server",
    "capray.clients.etcd": "capray.policies.etcd.integration.client",
    "capray.real.databases.etcd": "capray.policies.etcd.integration.real_server",
    "capray.clients.redis": "capray.policies.redis.integration.client",
    "capray.clients.redlock": "capray.policies.redis.integration.client_redlock",
    "capray.real.databases.redis": "capray.policies.redis.integration.real_server",
    "capray.clients.cassandra": "capray.policies.cassandra.integration.client",
    "capray.clients.kafka": "capray.policies.kafka.integration.client",
    "capray.clients.mongodb": "capray.policies.mongodb.integration.client",
}
