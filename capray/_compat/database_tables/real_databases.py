"""The names of the package `capray.real.databases`, whose modules are now parts of databases."""

from __future__ import annotations

from capray.addons.databases.etcd.real_server import Etcd
from capray.addons.databases.rdbms.real_server import Postgres
from capray.addons.databases.redis.real_server import Redis
from capray.addons.databases.zookeeper.real_server import ZooKeeper

DATABASES = (Redis, Etcd, ZooKeeper, Postgres)
