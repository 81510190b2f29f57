"""Two Cassandra nodes, whose keyspace starts with one replica of each row."""

import json
from typing import ClassVar

import capray
from capray.addons.databases.cassandra.real_server import JVM_OPTIONS, NODE_LOCAL
from support.running_servers.base import DATA, Round, RunningCluster, replace_lines

JMX_PORT = 7199
JMX_OPTIONS = [
    f"--add-opens={package}=ALL-UNNAMED"
    for package in (
        "java.rmi/sun.rmi.registry",
        "java.rmi/sun.rmi.server",
        "java.management/com.sun.jmx.remote.security",
        "java.management.rmi/com.sun.jmx.remote.internal.rmi",
    )
]
NETWORK = "'class': 'NetworkTopologyStrategy'"
CREATE = f"CREATE KEYSPACE shop WITH replication = {{{NETWORK}, 'datacenter1': 1}};"
USELESS_ALTER = f"ALTER KEYSPACE shop WITH replication = {{{NETWORK}, 'replication_factor': 2}};"


class RunningCassandra(RunningCluster):
    policy = "cassandra"
    nodes = 2
    settings: ClassVar = {
        "strategy": "network_topology",
        "write_request_timeout": "20s",
        "read_request_timeout": "20s",
    }
    rounds = (
        Round("""
            replication_factor=2      local_rows               20
            gc_grace=1h               table.gc_grace_seconds   3600
            read_repair=none          table.read_repair        NONE
            speculative_retry=always  table.speculative_retry  ALWAYS
        """),
        Round("""
            hinted_handoff=false                     hinted_handoff_enabled          false
            max_hint_window=7s                       max_hint_window                 7000ms
            read_request_timeout=21s                 read_request_timeout            21000ms
            write_request_timeout=21s                write_request_timeout           21000ms
            cas_contention_timeout=7s                cas_contention_timeout          7000ms
            hints_flush_period=7s                    hints_flush_period              7000ms
            hint_window_persistent=false             hint_window_persistent_enabled  false
            internode_tcp_connect_timeout=7s         internode_tcp_connect_timeout   7000ms
            internode_tcp_user_timeout=7s            internode_tcp_user_timeout      7000ms
            internode_timeout=false                  internode_timeout               false
            endpoint_snitch=gossiping_property_file  endpoint_snitch                 GossipingPropertyFileSnitch
            dynamic_snitch=false                     dynamic_snitch                  false
            dynamic_snitch_update_interval=7s        dynamic_snitch_update_interval  7000ms
            dynamic_snitch_reset_interval=70s        dynamic_snitch_reset_interval   70000ms
            phi_convict_threshold=12                 phi_convict_threshold           12.0
            commitlog_sync=batch                     commitlog_sync                  batch
        """),
        Round("""
            endpoint_snitch=simple    endpoint_snitch        SimpleSnitch
            commitlog_sync=periodic   commitlog_sync         periodic
            commitlog_sync_period=7s  commitlog_sync_period  7000ms
        """),
    )

    def start_with_data(self):
        self.sessions = {}
        for node, driver in enumerate(self.drivers):
            files = driver.files()
            options = json.loads(files["conf/cassandra.yaml"]).items()
            files["conf/cassandra.yaml"] = "\n".join(f"{k}: {json.dumps(v)}" for k, v in options)
            files["conf/cassandra-rackdc.properties"] = (
                "dc=dc1\nrack=rack1"  # as Cassandra ships it
            )
            [(java, *arguments)] = driver.commands()
            port = f"-Dcassandra.jmx.local.port={JMX_PORT + node}"  # nodetool needs JMX.
            self.launch(files, [[java, port, *JMX_OPTIONS, *arguments]])
        for node in range(self.nodes):
            self.wait_for(
                lambda node=node: bool(self.query("SELECT tokens FROM system.peers_v2", node)[0])
            )
        self.change_schema(CREATE)
        self.change_schema("CREATE TABLE shop.data (value text PRIMARY KEY)")
        for value in DATA:
            self.query(f"INSERT INTO shop.data (value) VALUES ('{value}')")
        self.compare_with_reader()

    def compare_with_reader(self):
        """Check that an ALTER without data centers changes nothing, on the server and in capray."""
        self.change_schema(USELESS_ALTER)
        [real] = self.query(
            "SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = 'shop'"
        )
        schema = self.directory / "schema.cql"
        schema.write_text(CREATE + USELESS_ALTER)
        assert real["datacenter1"] == "1"
        assert capray.read_config(schema).settings["replication_factor"] == 1

    def query(self, text, node=0, level=None):
        from cassandra.query import SimpleStatement

        if node not in self.sessions:
            self.sessions[node] = self.drivers[node]._connect()
        rows = self.sessions[node].execute(SimpleStatement(text, consistency_level=level))
        return [row[0] for row in rows]

    def change_schema(self, statement):
        self.query(statement)
        version = "SELECT schema_version FROM system.local"
        self.wait_for(lambda: self.query(version, 0) == self.query(version, 1))

    def follow(self, heading, lines):
        if heading == "cassandra.yaml":
            self.edit_first_node(lines)
            return
        text = " ".join(lines).replace("my_keyspace", "shop").replace(" t ", " shop.data ")
        for statement in text.replace("my_datacenter_1", "datacenter1").split(";")[:-1]:
            self.change_schema(statement)
        if "`nodetool repair --full` on every node" in self.steps:
            for node, server in enumerate(self.servers):
                nodetool = ["org.apache.cassandra.tools.NodeTool", "-p", str(JMX_PORT + node)]
                self.run_tool(
                    server, self.drivers[node]._java(*JVM_OPTIONS, *nodetool, "repair", "--full")
                )

    def edit_first_node(self, lines):
        """Change and restart one node, which must then work with the unchanged one."""
        folder = self.servers[0].directory / "conf"
        file = folder / "cassandra.yaml"
        replace_lines(file, lines)
        if "Remove commitlog_sync_period" in self.steps:
            file.write_text(file.read_text().replace("commitlog_sync_period", "#"))
        if "dc=datacenter1 and rack=rack1" in self.steps:
            replace_lines(folder / "cassandra-rackdc.properties", ["dc=datacenter1", "rack=rack1"])
        if "restart" in self.steps:
            self.sessions.pop(0).cluster.shutdown()
            self.restart(self.servers[0])

    def effective(self, name):
        kind, _, column = name.partition(".")
        if kind == "local_rows":
            return [len(self.stored_values(node, NODE_LOCAL)) for node in range(self.nodes)]
        if kind == "table":
            return self.query(
                f"SELECT {column} FROM system_schema.tables WHERE keyspace_name = 'shop'"
            )
        return self.query(f"SELECT value FROM system_views.settings WHERE name = '{name}'")

    def stored_values(self, node, level):
        return sorted(self.query("SELECT value FROM shop.data", node, level))

    def read_data(self):
        from cassandra import ConsistencyLevel

        assert self.stored_values(0, NODE_LOCAL) == DATA  # A read at ALL would repair a loss.
        return self.stored_values(0, ConsistencyLevel.ALL)
