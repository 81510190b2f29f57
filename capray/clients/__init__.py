"""Models of the client libraries that remote clients use to reach a cluster.

Start reading at `base.py`, which defines `Library`. To add a library, write one module and add one
line to `LIBRARIES`. `OWN` gives each policy's default library, and all other policies use the load
balancer. A scenario names a custom library as `package.module:Class`.
"""

from __future__ import annotations

from functools import lru_cache

from capray.clients.base import Library
from capray.errors import invalid_value
from capray.replica.user_modules import import_user_module

LIBRARIES = {
    "balancer": "capray.clients.balancer:Balancer",
    "cassandra": "capray.policies.cassandra.integration.client:CassandraDriver",
    "etcd": "capray.policies.etcd.integration.client:EtcdClient",
    "jdbc": "capray.clients.jdbc:Jdbc",
    "jdbc-transactions": "capray.clients.transactions.jdbc_application:JdbcApplication",
    "kafka": "capray.policies.kafka.integration.client:KafkaClient",
    "libpq": "capray.clients.libpq:Libpq",
    "mongodb": "capray.policies.mongodb.integration.client:MongoClient",
    "redlock": "capray.policies.redis.integration.client_redlock:Redlock",
    "redis": "capray.policies.redis.integration.client:SentinelClient",
    "transactions": "capray.clients.transactions.application:Application",
    "zookeeper": "capray.policies.zookeeper.integration.client:Kazoo",
}
# policy -> its library
OWN = {
    "cassandra": "cassandra",
    "etcd": "etcd",
    "kafka": "kafka",
    "mongodb": "mongodb",
    "mysql": "libpq",  # for its search of a host list for the writable server
    "patroni": "libpq",
    "postgres": "libpq",
    "redis": "redis",
    "zookeeper": "zookeeper",
}


def default_library(policy: str) -> str:
    """Return the name of the client library that a policy's remote clients use by default."""
    return OWN.get(policy, "balancer")


@lru_cache(maxsize=64)
def load_library(name: str) -> type[Library]:
    """Return the class of the named client library, or raise InputError if there is none."""
    module, _, attribute = LIBRARIES.get(name, name).partition(":")
    if not attribute:
        accepts = f"one of {', '.join(LIBRARIES)}, or package.module:Class of your own"
        raise invalid_value("clients.library", name, accepts)
    library = getattr(import_user_module("clients.library", name, module), attribute, None)
    if not (isinstance(library, type) and issubclass(library, Library)):
        raise invalid_value("clients.library", name, "a subclass of capray.clients.base.Library")
    return library
