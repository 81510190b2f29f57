"""PostgreSQL as a single server, with a standby, and under Patroni."""

import json
import re
from contextlib import closing
from pathlib import Path

from capray.addons.real_servers.database import address_of
from support.running_servers.base import DATA, HOST, RUNNING, Round, RunningCluster, replace_lines
from support.running_servers.etcd import call_etcd


def transaction_rounds(place, number):
    table = f"""
        deadlock_timeout={number}s                     deadlock_timeout                     {number}s
        max_pred_locks_per_page={number}               max_pred_locks_per_page              {number}
        lock_timeout={number}s                         lock_timeout                         {number}s
        idle_in_transaction_session_timeout={number}s  idle_in_transaction_session_timeout  {number}s
        tcp_keepalives_idle={number}s                  tcp_keepalives_idle                  {number}
        tcp_keepalives_interval={number}s              tcp_keepalives_interval              {number}
        tcp_keepalives_count={number}                  tcp_keepalives_count                 {number}
        tcp_user_timeout={number}s                     tcp_user_timeout                     {number}000
    """
    levels = [
        f"isolation={level} default_transaction_isolation {level.replace('-', ' ')}"
        for level in ("repeatable-read", "serializable", "read-committed")
    ]
    return [Round(text, place) for text in (table, *levels)]


def server_rounds(place, number):
    unsafe = f"""
        max_standby_streaming_delay={number}s   max_standby_streaming_delay   {number}s
        wal_receiver_timeout={number}1s         wal_receiver_timeout          {number}1s
        wal_sender_timeout={number}1s           wal_sender_timeout            {number}1s
        wal_receiver_status_interval={number}s  wal_receiver_status_interval  {number}s
        wal_retrieve_retry_interval={number}s   wal_retrieve_retry_interval   {number}s
        hot_standby_feedback=true               hot_standby_feedback          on
        synchronous_commit=off                  synchronous_commit            off
        fsync=false                             fsync                         off
    """
    safe = """
        hot_standby_feedback=false  hot_standby_feedback  off
        synchronous_commit=on       synchronous_commit    on
        fsync=true                  fsync                 on
    """
    return [*transaction_rounds(place, number), Round(unsafe, place), Round(safe, place)]


def standby_rounds(place):
    named = "synchronous_standby_names=1 sync_state sync"
    off = "synchronous=false sync_state async"
    return [Round(text, place) for text in ("synchronous=true sync_state sync", off, named, off)]


def query(statement, node=0, user="postgres"):
    """Run a statement in a new session, and return the first column of its result."""
    import psycopg2

    address = f"host={address_of(node)} port=5432 user={user} password=unused dbname=postgres"
    with closing(psycopg2.connect(address)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement)
        return [row[0] for row in cursor] if cursor.description else []


class RunningSingleServer(RunningCluster):
    policy = "rdbms"
    rounds = transaction_rounds(None, 3)

    def start_with_data(self):
        self.start_server(0, [self.paths["initdb"], "-U", "postgres", "--no-sync", "data"])
        self.write_data()

    def start_server(self, node, setup):
        options = ["-D", "data", "-h", address_of(node), "-k", "", "-c", "hba_file=hba.conf"]
        files = {"hba.conf": "host all,replication all all trust"}
        command = [self.paths["postgres"], *options, "-c", f"cluster_name=db{node}"]
        self.launch(files, [command], [setup])
        self.wait_for(lambda: query("select 1", node), [1])

    def write_data(self):
        query(f"create table data as select unnest(array{DATA}) as value")
        query("create role application login")

    def follow(self, heading, lines):
        if alter := re.search("ALTER ROLE .*?'.*?'", self.steps):
            query(alter[0].replace("...", "postgres"))
        if "number in the list with that standby's application_name" in self.steps:
            lines = [line.replace("'1'", "'db1'") for line in lines]
        for node in range(self.nodes):
            if heading == "postgresql.conf":
                replace_lines(self.servers[node].directory / "data" / heading, lines)
            else:
                for line in lines:
                    query(line, node)
            if "SELECT pg_reload_conf()" in heading + self.steps:
                query("SELECT pg_reload_conf()", node)

    def effective(self, name):
        if name == "sync_state":
            return query("select sync_state from pg_stat_replication")
        return [query(f"show {name}", node, "application")[0] for node in range(self.nodes)]

    def read_data(self):
        return query("select value from data order by 1", self.nodes - 1)


class RunningPostgres(RunningSingleServer):
    policy = "postgres"
    driver_policy = "rdbms"
    nodes = 2
    rounds = (
        *server_rounds(None, 3),
        *standby_rounds(None),
        *server_rounds(RUNNING, 4),
        *standby_rounds(RUNNING),
    )

    def start_with_data(self):
        super().start_with_data()
        program = f"{self.drivers[0].installation_of('postgres')}/pg_basebackup"
        self.start_server(1, [program, "-h", HOST, "-U", "postgres", "-c", "fast", "-RD", "data"])


class RunningPatroni(RunningSingleServer):
    policy = "patroni"
    rounds = (
        Round("""
            ttl=40s                       lease                              40
            loop_wait=2s                  dynamic.loop_wait                  2
            retry_timeout=15s             dynamic.retry_timeout              15
            primary_start_timeout=9s      dynamic.primary_start_timeout      9
            maximum_lag_on_failover=999   dynamic.maximum_lag_on_failover    999
            use_pg_rewind=true            dynamic.use_pg_rewind              True
            replication_slots=false       dynamic.use_slots                  False
            failsafe_mode=true            key.failsafe                       True
            synchronous_mode=true         key.sync                           True
        """),
        *server_rounds(None, 3),
        Round("synchronous_mode_strict=true waits_for_standby True"),
    )

    def start_with_data(self):
        self.launch(self.drivers[0].files(), self.drivers[0].commands())
        self.wait_for(lambda: self.effective("lease"), ["30"])
        self.wait_for(lambda: self.effective("dynamic.loop_wait"), [10])
        self.write_data()

    def follow(self, heading, lines):
        program, action = heading.split()
        command = [Path(self.paths["patroni"]).with_name(program), "-c", "patroni.yml", action]
        self.run_tool(self.servers[0], [*command, "--apply", "-", "--force"], "\n".join(lines))

    def effective(self, name):
        kind, _, key = name.partition(".")
        if kind == "dynamic":  # A member writes this file when it has loaded the configuration.
            loaded = json.loads(
                (self.servers[0].directory / "data/patroni.dynamic.json").read_text()
            )
            return [(loaded | loaded["postgresql"]).get(key)]
        if kind == "key":
            return ["kvs" in call_etcd("kv/range", key=f"/service/capray/{key}".encode())]
        if kind == "lease":
            [leader] = call_etcd("kv/range", key=b"/service/capray/leader")["kvs"]
            return [call_etcd("lease/timetolive", ID=leader["lease"])["grantedTTL"]]
        if kind == "waits_for_standby":
            return [any(query("show synchronous_standby_names"))]
        return super().effective(name)
