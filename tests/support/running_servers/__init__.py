"""Follow capray's advice on real servers that already run and have data.

Each module starts one product, and lists the rounds of changes that it then applies. A module
carries out a step only if the advice prints it, so a missing step fails the test.
"""

from support.running_servers.cassandra import RunningCassandra
from support.running_servers.etcd import RunningEtcd
from support.running_servers.kafka import RunningKafka
from support.running_servers.mongodb import RunningMongoDb
from support.running_servers.mysql import RunningGroup, RunningMySql
from support.running_servers.postgres import RunningPatroni, RunningPostgres, RunningSingleServer
from support.running_servers.redis import RunningRedis
from support.running_servers.zookeeper import RunningZooKeeper

CLUSTERS = {
    "redis": RunningRedis,
    "etcd": RunningEtcd,
    "zookeeper": RunningZooKeeper,
    "rdbms": RunningSingleServer,
    "postgres": RunningPostgres,
    "patroni": RunningPatroni,
    "mongodb": RunningMongoDb,
    "mysql-replica": RunningMySql,
    "mysql-group": RunningGroup,
    "kafka": RunningKafka,
    "cassandra": RunningCassandra,
}
