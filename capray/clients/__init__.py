"""The table of client libraries: name -> where its class is.  A new one is one file and one line.

`OWN` names the library that a store's users have; other stores, and policies of one's own, get the
plain load balancer. `package.module:Class` names a library of one's own.
"""

from __future__ import annotations

from functools import lru_cache

from capray.clients.base import Library
from capray.errors import invalid_value
from capray.replica.user_modules import import_user_module

LIBRARIES = {
    "balancer": "capray.clients.balancer:Balancer",
    "cassandra": "capray.clients.cassandra:CassandraDriver",
    "etcd": "capray.clients.etcd:EtcdClient",
    "jdbc": "capray.clients.jdbc:Jdbc",
    "jdbc-transactions": "capray.clients.transactions.jdbc_application:JdbcApplication",
    "kafka": "capray.clients.kafka:KafkaClient",
    "libpq": "capray.clients.libpq:Libpq",
    "mongodb": "capray.clients.mongodb:MongoClient",
    "redlock": "capray.clients.redlock:Redlock",
    "redis": "capray.clients.redis:SentinelClient",
    "transactions": "capray.clients.transactions.application:Application",
    "zookeeper": "capray.clients.zookeeper:Kazoo",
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
    """The name of the library that users of a store have."""
    return OWN.get(policy, "balancer")


@lru_cache(maxsize=64)
def load_library(name: str) -> type[Library]:
    """The library's class.  Raises InputError where there is none of that name."""
    module, _, attribute = LIBRARIES.get(name, name).partition(":")
    if not attribute:
        accepts = f"one of {', '.join(LIBRARIES)}, or package.module:Class of your own"
        raise invalid_value("clients.library", name, accepts)
    library = getattr(import_user_module("clients.library", name, module), attribute, None)
    if not (isinstance(library, type) and issubclass(library, Library)):
        raise invalid_value("clients.library", name, "a subclass of capray.clients.base.Library")
    return library
