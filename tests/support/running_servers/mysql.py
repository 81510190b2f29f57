"""A MySQL source with an asynchronous replica, and a group of one member."""

import shlex
from typing import ClassVar

from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.entries import Place
from capray.addons.databases.mysql.advice import SEMISYNC
from capray.addons.databases.mysql.real_server import BASE_OPTIONS
from capray.addons.real_servers.database import address_of
from support.pasting import write_settings
from support.running_servers.base import DATA, HOST, RUNNING, Round, RunningCluster

CONNECTION = "performance_schema.replication_connection_configuration"


def query(statement, node=0):
    """Run a statement in a new session, and return the last column of its result."""
    import pymysql

    with pymysql.connect(host=address_of(node), user="admin", autocommit=True) as connection:
        cursor = connection.cursor()
        cursor.execute(statement)
        return [row[-1] for row in cursor]


def same_names(**values):
    """Return a round's table for variables that have capray's names and count whole seconds."""
    return "".join(f"{name}={it} {name} {it.removesuffix('s')}\n" for name, it in values.items())


def flags_for_container():
    """Return the flags that capray recommends for semisynchronous replication in a container."""
    place = Place("compose.yaml", "flags", ("services", "db", "command"))
    config = ClusterConfig(policy="mysql", nodes=2, homes={"my.cnf": place})
    flags, _ = write_settings(config, SEMISYNC).values()
    return shlex.join(flags)


class RunningMySql(RunningCluster):
    policy = "mysql"
    nodes = 2
    rounds = (
        Round(
            same_names(
                transaction_isolation="READ-COMMITTED",
                innodb_lock_wait_timeout="7s",
                wait_timeout="700s",
                max_connections="70",
                sync_binlog="0",
                innodb_flush_log_at_trx_commit="2",
                rpl_semi_sync_source_wait_for_replica_count="1",
                rpl_semi_sync_source_wait_point="AFTER_COMMIT",
                replica_net_timeout="8s",
            )
            + """
            replication=semisync             status.Rpl_semi_sync_source_status   ON
            replication=semisync             status.Rpl_semi_sync_source_clients  1
            rpl_semi_sync_source_timeout=1h  rpl_semi_sync_source_timeout         3600000
            innodb_rollback_on_timeout=true  innodb_rollback_on_timeout           ON
            innodb_deadlock_detect=false     innodb_deadlock_detect               OFF
            replica_net_timeout=8s           channel.heartbeat_interval           4.0
            source_connect_retry=5s          channel.connection_retry_interval    5
            source_retry_count=120           channel.connection_retry_count       120
            """
        ),
        Round(
            same_names(
                transaction_isolation="SERIALIZABLE",
                innodb_lock_wait_timeout="9s",
                wait_timeout="900s",
                max_connections="90",
                sync_binlog="1",
                innodb_flush_log_at_trx_commit="1",
                rpl_semi_sync_source_wait_point="AFTER_SYNC",
                replica_net_timeout="5s",
            )
            + """
            rpl_semi_sync_source_timeout=2s   rpl_semi_sync_source_timeout       2000
            innodb_rollback_on_timeout=false  innodb_rollback_on_timeout         OFF
            innodb_deadlock_detect=true       innodb_deadlock_detect             ON
            replica_net_timeout=5s            channel.heartbeat_interval         2.5
            source_connect_retry=3s           channel.connection_retry_interval  3
            """,
            RUNNING,
        ),
        Round(same_names(rpl_semi_sync_source_wait_for_replica_count="2")),
        Round(same_names(rpl_semi_sync_source_wait_for_replica_count="1"), RUNNING),
    )

    def start_with_data(self):
        for node, driver in enumerate(self.drivers):
            own = [f"server_id = {node + 1}", f"bind_address = {address_of(node)}"]
            options = [BASE_OPTIONS, *own, "gtid_mode = ON", "enforce_gtid_consistency = ON"]
            [setup] = driver.setup_commands()
            # The official image passes a container's flags to the initialization too (see
            # docker_init_database_dir in its docker-entrypoint.sh).
            setup[2] += f" {flags_for_container()}"
            self.launch(driver.files() | {"my.cnf": "\n".join(options)}, driver.commands(), [setup])
            self.wait_until_up(node)
        login = "source_user = 'repl', source_password = 'repl', source_auto_position = 1"
        query(f"change replication source to source_host = '{HOST}', {login}", 1)
        query("start replica", 1)
        self.write_data()

    def wait_until_up(self, node):
        self.wait_for(lambda: query("select 1", node), [1])

    def write_data(self):
        query("create database shop")
        query("create table shop.data (value varchar(20) primary key, version int default 0)")
        for value in DATA:
            query(f"insert into shop.data (value) values ('{value}')")

    def follow(self, heading, lines):
        nodes = range(self.nodes)
        if "current source" in heading:
            nodes = [0]
        elif "replica" in heading:
            nodes = [1]
            if "STOP REPLICA IO_THREAD" in self.steps:
                lines = ["STOP REPLICA IO_THREAD", *lines, "START REPLICA IO_THREAD"]
        for node in nodes:
            if heading == "my.cnf":
                self.edit_file(node, lines)
            else:
                for line in lines:
                    query(line, node)

    def edit_file(self, node, lines):
        with (self.servers[node].directory / "my.cnf").open("a") as file:
            file.write("\n".join([*lines, ""]))
        if "restart" in self.steps:
            self.restart(self.servers[node])
            self.wait_until_up(node)

    def effective(self, name):
        kind, _, key = name.partition(".")
        if kind == "status":
            return query(f"show global status like '{key}'")
        if kind == "channel":
            return query(f"select {key} from {CONNECTION}", 1)
        statement = f"show global variables like '{name}'"
        return ["".join(query(statement, node)) for node in range(self.nodes)]

    def read_data(self):
        """Change every row, and read the changed rows on the last server, which must replicate."""
        last = self.nodes - 1
        query("update shop.data set version = version + 1")
        [executed] = query("select @@gtid_executed")
        assert query(f"select wait_for_executed_gtid_set('{executed}', 30)", last) == [0]
        return query("select value from shop.data order by 1", last)


def group_round(place, number, consistency, action):
    table = same_names(
        group_replication_consistency=consistency,
        group_replication_member_expel_timeout=f"{number}s",
        group_replication_unreachable_majority_timeout=f"{number + 10}s",
        group_replication_autorejoin_tries=str(number),
        group_replication_exit_state_action=action,
    )
    return Round(table, place)


class RunningGroup(RunningMySql):
    nodes = 1
    settings: ClassVar = {"replication": "group"}
    rounds = (
        group_round(None, 0, "BEFORE", "READ_ONLY"),
        group_round(RUNNING, 2, "AFTER", "ABORT_SERVER"),
    )

    def start_with_data(self):
        [driver] = self.drivers
        self.launch(driver.files(), driver.commands(), driver.setup_commands())
        self.wait_until_up(0)
        self.write_data()

    def wait_until_up(self, node):
        super().wait_until_up(node)
        query("set global group_replication_bootstrap_group = on")  # It has no group to rejoin.
        query("start group_replication")
        self.wait_for(lambda: query("select @@read_only"), [0])
