"""The names of the package `capray.real.databases`, whose modules are now parts of databases."""

from __future__ import annotations

from capray.policies.etcd.integration.real_server import Etcd
from capray.policies.rdbms.integration.real_server import Postgres
from capray.policies.redis.integration.real_server import Redis
from capray.policies.zookeeper.integration.real_server import ZooKeeper

DATABASES = (Redis, Etcd, ZooKeeper, Postgres)
