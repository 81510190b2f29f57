"""Real Apache Cassandra 5.0 servers, used through cassandra-driver.

Each node has the same tokens as in the simulation. Each client uses only its own node as the
coordinator, takes timestamps from its own clock, and never retries.

A replica keeps only the newest cell of each key. `read_log` therefore reads the local replica at
the consistency level NODE_LOCAL, which bypasses the coordinator, the dynamic snitch and read
repair, and appends each changed cell to a log in which the timestamp serves as the epoch.

- A lost write goes unnoticed if its key is written again.
- The servers start up to 10 s apart, so that they do not all send their hints at once. Their first
  start does not wait for gossip to settle. They get the scenario's `fd_max_interval` as a JVM
  property.
- `past_reads` are real reads. Each coordinator serves that many at `ALL` before time 0, at 200
  reads per second in the whole cluster, so that its snitch measures every replica on a warm JVM. It
  then reads at the workload's rate and level until its first request, because the first local read
  after a pause is slow. The table is still empty then.
"""

import asyncio
import json
import random
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from glob import escape, glob
from itertools import cycle, islice
from typing import Any

from capray.addons.real_servers import Database, LogEntry, Rejected, before_sending
from capray.errors import invalid_value
from capray.policies.cassandra.hints import DISPATCH_US
from capray.policies.cassandra.settings import SERIAL_LEVELS, CassandraSettings
from capray.policies.common.ring import build_token_ring

NODE_LOCAL = 11  # The Python driver has no name for this consistency level.
# The whole cluster gets one past read in this time. A faster pace would overload a small machine,
# and the coordinators would learn latencies that the trial's workload does not have.
PAST_READ_INTERVAL_US = 5_000
OPENED_PACKAGES = (
    *("java.io", "java.lang", "java.lang.module", "java.lang.ref", "java.lang.reflect", "java.nio"),
    *("java.util", "java.util.concurrent", "java.util.concurrent.atomic", "sun.nio.ch"),
    *("jdk.internal.loader", "jdk.internal.math", "jdk.internal.misc", "jdk.internal.module"),
    *("jdk.internal.ref", "jdk.internal.reflect"),
)
JVM_OPTIONS = (
    *("-Xms512m", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"),
    *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES),
    "--add-opens=jdk.management/com.sun.management.internal=ALL-UNNAMED",
    "-Dio.netty.tryReflectionSetAccessible=true",
    "-Djava.io.tmpdir=.",
    "-Djava.net.preferIPv4Stack=true",
    "-Dlogback.configurationFile=conf/logback.xml",
    "-Dcassandra-foreground=yes",
    "-Dcassandra.storagedir=.",
    "-Dcassandra.enable_nodelocal_queries=true",
    "-Dcassandra.allow_unsafe_join=true",  # This lets all nodes start at once.
    # A new cluster creates its default role after this delay, on the thread that also refreshes the
    # p99 for speculative retry. In a partition, that blocks the thread, so it must wait for a year.
    f"-Dcassandra.superuser_setup_delay_ms={366 * 86_400_000}",
)
# Only the first start skips the wait for gossip to settle, because a restart is part of the trial.
SKIP_SETTLING = "-Dcassandra.skip_wait_for_gossip_to_settle=0"
LOGBACK = """<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{HH:mm:ss.SSS} %level %logger{0} %msg%n</pattern></encoder>
  </appender>
  <root level="INFO"><appender-ref ref="out"/></root>
</configuration>"""
DURATIONS = (
    *("read_request_timeout", "write_request_timeout", "hints_flush_period", "max_hint_window"),
    *("internode_tcp_connect_timeout", "internode_tcp_user_timeout"),
)
SNITCHES = {"simple": "SimpleSnitch", "gossiping_property_file": "GossipingPropertyFileSnitch"}
STRATEGIES = {"simple": "SimpleStrategy", "network_topology": "NetworkTopologyStrategy"}
SPECULATIVE_RETRY = {"99p": "99p", "always": "ALWAYS", "never": "NONE"}


def log_with_cells(log: Sequence[LogEntry], cells: Sequence[LogEntry]) -> list[LogEntry]:
    """Update the list of writes seen on a real replica, given the `cells` that it holds now.

    `log` is the previous list. An entry that is newer than its key's current cell is removed,
    because the replica has lost that write, for example in a crash.

    >>> log = [LogEntry("x", "1", 10), LogEntry("y", "2", 20)]
    >>> [entry.value for entry in log_with_cells(log, [LogEntry("x", "3", 30)])]
    ['1', '3']
    """
    timestamps = {cell.key: cell.epoch for cell in cells}
    kept = [entry for entry in log if entry.epoch <= timestamps.get(entry.key, -1)]
    newest = {entry.key: entry for entry in kept}
    return kept + [cell for cell in cells if cell != newest.get(cell.key)]


class Cassandra(Database):
    """One Cassandra node, and a client that uses this node as its coordinator."""

    settings: CassandraSettings

    name = "Cassandra"
    policy = "cassandra"
    client_port = 9042
    node_load = 2
    memory_mb = 600
    start_cpu_s = 20
    programs = ("java",)
    jar = "*cassandra-*5.0*.jar"
    maven_artifacts = ("org.apache.cassandra:cassandra-all:5.0.9",)
    libraries = ("cassandra",)
    supported_settings = (
        *("read_consistency", "write_consistency", "replication_factor", "read_repair"),
        *("speculative_retry", "hinted_handoff", "dynamic_snitch", "phi_convict_threshold"),
        *("num_tokens", "strategy", "racks", "zones_as_racks", "endpoint_snitch", "past_reads"),
        *("fd_max_interval_us", "hint_timers_drift", "token_seed"),
        *(f"{name}_us" for name in DURATIONS),
    )
    last_write_wins = True
    _connecting: asyncio.Task[Any] | None = None
    _continued_reads: asyncio.Task[None] | None = None
    _last_timestamp = 0

    @classmethod
    def settings_for_cluster(cls, facts: Mapping[str, str]) -> dict[str, Any]:
        """Return the state of the timers for hints, which have not drifted in a new server."""
        return {"hint_timers_drift": False}

    def version_command(self) -> list[str]:
        return self._java("org.apache.cassandra.tools.GetVersion")

    def files(self) -> dict[str, str]:
        settings = self.settings
        self._check_settings()
        ring = build_token_ring(self.nodes, settings.num_tokens, settings.token_seed)
        tokens = [ring.tokens[place] for place in ring.ranges_of(self.node)]
        count = min(settings.seeds, self.nodes)
        seeds = ",".join(self.address(index * self.nodes // count) for index in range(count))
        provider = "org.apache.cassandra.locator.SimpleSeedProvider"
        options = {
            "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
            "num_tokens": settings.num_tokens,
            "initial_token": ",".join(map(str, tokens)),
            "auto_bootstrap": False,
            "seed_provider": [{"class_name": provider, "parameters": [{"seeds": seeds}]}],
            "listen_address": self.address(self.node),
            "rpc_address": self.address(self.node),
            "endpoint_snitch": SNITCHES[settings.endpoint_snitch],
            "dynamic_snitch": settings.dynamic_snitch,
            "hinted_handoff_enabled": settings.hinted_handoff,
            "phi_convict_threshold": settings.phi_convict_threshold,
            "commitlog_sync": "periodic",
            "commitlog_sync_period": "10000ms",
            "commitlog_total_space": "128MiB",
            **{name: f"{self.whole_units(f'{name}_us', 1000)}ms" for name in DURATIONS},
        }
        own_rack = 0 if settings.strategy == "simple" else settings.rack_of(self.node)
        return {
            "conf/cassandra.yaml": json.dumps(options, indent=1),
            "conf/cassandra-rackdc.properties": f"dc=datacenter1\nrack=rack{own_rack + 1}\n",
            "conf/logback.xml": LOGBACK,
        }

    def _check_settings(self) -> None:
        """Raise an InputError for a setting that capray cannot apply to real Cassandra servers."""
        settings = self.settings
        for name in ("read_consistency", "write_consistency"):
            if (level := getattr(settings, name)) in SERIAL_LEVELS:
                accepts = "a level without lightweight transactions on real Cassandra servers"
                raise invalid_value(name, level, accepts)
        if settings.centres > 1:
            raise invalid_value("datacenters", settings.centres, "1 on real Cassandra servers")
        if settings.rack_members(self.nodes) and settings.endpoint_snitch == "simple":
            accepts = "gossiping_property_file on real Cassandra servers with several racks"
            raise invalid_value("endpoint_snitch", settings.endpoint_snitch, accepts)

    def commands(self) -> list[list[str]]:
        agents = [f"-javaagent:{path}" for path in glob(f"{escape(self.paths['jars'])}/jamm-*.jar")]
        options = JVM_OPTIONS if self.is_prepared else (*JVM_OPTIONS, SKIP_SETTLING)
        # Without this property, the limit would depend on the release (CASSANDRA-21025).
        limit = f"-Dcassandra.fd_max_interval_ms={self.whole_units('fd_max_interval_us', 1000)}"
        return [
            self._java(*agents, *options, limit, "org.apache.cassandra.service.CassandraDaemon")
        ]

    async def before_first_start(self, leader: int) -> None:
        """Wait for a random time, so that the nodes do not all send their hints at once."""
        await asyncio.sleep(random.uniform(0, self.timer_period_us() / 1e6))

    async def is_ready(self) -> bool:
        peers = await self._execute("SELECT tokens FROM system.peers_v2", NODE_LOCAL)
        if sum(bool(peer.tokens) for peer in peers) < self.nodes - 1:
            return False
        if self.is_prepared:
            # Unlike a read, a write leaves no latency sample in the dynamic snitch.
            await self._execute("INSERT INTO everywhere.probe (key) VALUES (0)", "ALL")
        return True

    async def has_caught_up(self) -> bool:
        return await self.is_ready()  # Its write at ALL succeeds once every member is up.

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        settings = self.settings
        factors = {"trial": settings.factors(self.nodes)[0], "everywhere": self.nodes}
        for keyspace, factor in factors.items():
            replication = {"class": STRATEGIES[settings.strategy], "replication_factor": factor}
            await self._execute(f"CREATE KEYSPACE {keyspace} WITH replication = {replication}")
        await self._execute(
            "CREATE TABLE trial.cells (key text PRIMARY KEY, value text) "
            f"WITH read_repair = '{settings.read_repair.upper()}' "
            f"AND speculative_retry = '{SPECULATIVE_RETRY[settings.speculative_retry]}'"
        )
        await self._execute("CREATE TABLE everywhere.probe (key int PRIMARY KEY)")
        while not await self._is_schema_agreed():
            await asyncio.sleep(0.2)

    async def warm_up(self, keys: Sequence[str]) -> None:
        """Let this coordinator serve `past_reads` reads, and wait until it has updated its p99.

        The reads ask all replicas. Otherwise, the dynamic snitch would avoid the replicas whose first
        read was slowest on the cold JVMs, even this node's own, and never measure them again.
        """
        if not self.settings.past_reads:
            return
        [factor] = self.settings.factors(self.nodes)
        level = "ALL" if factor <= self.nodes else self.settings.read_consistency
        interval_s = self.nodes * PAST_READ_INTERVAL_US / 1e6
        for key in islice(cycle(keys), self.settings.past_reads):
            await asyncio.gather(self._read_at(level, key), asyncio.sleep(interval_s))
        if self.reads_per_second:
            self._continued_reads = asyncio.create_task(self._keep_reading(keys))
        # ColumnFamilyStore.updateSpeculationThreshold runs once in each read timeout.
        await asyncio.sleep(self.settings.read_request_timeout_us / 1e6)

    async def _keep_reading(self, keys: Sequence[str]) -> None:
        """Read as the workload will, which also continues after a failed read.

        After a pause, the first local read is slow and the snitch's older samples have decayed, so
        that one read could make the coordinator avoid its own replica.
        """
        for key in cycle(keys):
            pause = asyncio.sleep(1 / self.reads_per_second)
            await asyncio.gather(self.read(key), pause, return_exceptions=True)

    def end_warm_up(self) -> None:
        if self._continued_reads is not None:
            self._continued_reads.cancel()

    def warm_up_time_us(self) -> int:
        reading_us = self.settings.past_reads * self.nodes * PAST_READ_INTERVAL_US
        return reading_us + self.settings.read_request_timeout_us if reading_us else 0

    def timer_period_us(self) -> int:
        return DISPATCH_US if self.settings.hinted_handoff else self.settings.gossip_interval_us

    def is_timeout(self, error: Exception) -> bool:
        from cassandra import OperationTimedOut, Timeout
        from cassandra.connection import ConnectionShutdown

        return isinstance(error, Timeout | OperationTimedOut | ConnectionShutdown)

    async def read(self, key: str) -> str | None:
        return await self._read_at(self.settings.read_consistency, key)

    async def _read_at(self, level: str, key: str) -> str | None:
        rows = await self._execute("SELECT value FROM trial.cells WHERE key = %s", level, key)
        return str(rows[0].value) if rows else None

    async def write(self, key: str, value: str) -> int:
        timestamp = self._last_timestamp = max(self._last_timestamp + 1, time.time_ns() // 1000)
        query = "INSERT INTO trial.cells (key, value) VALUES (%s, %s) USING TIMESTAMP %s"
        await self._execute(query, self.settings.write_consistency, key, value, timestamp)
        return timestamp

    async def read_log(self, start: int) -> list[LogEntry]:
        query = "SELECT key, value, WRITETIME(value) FROM trial.cells"
        cells = [LogEntry(*row) for row in await self._execute(query, NODE_LOCAL)]
        return log_with_cells(self.known_log, cells)[start:]

    async def close(self) -> None:
        if self._connecting is not None:
            await asyncio.to_thread((await self._connecting).cluster.shutdown)

    def _java(self, *arguments: str) -> list[str]:
        return [self.paths["java"], "-cp", f"conf:{self.paths['jars']}/*", *arguments]

    async def _is_schema_agreed(self) -> bool:
        versions: set[object] = set()
        for table in ("local", "peers_v2"):
            rows = await self._execute(f"SELECT schema_version FROM system.{table}", NODE_LOCAL)
            versions.update(row.schema_version for row in rows)
        return len(versions) == 1

    async def _execute(self, query: str, level: str | int = "ONE", *arguments: object) -> Any:
        """Send a statement once, and return all its rows."""
        from cassandra import ConsistencyLevel, Unavailable
        from cassandra.cluster import NoHostAvailable
        from cassandra.query import SimpleStatement

        number = ConsistencyLevel.name_to_value.get(level, level)
        statement = SimpleStatement(query, consistency_level=number, fetch_size=None)
        session = await self._session()
        done: Future[Any] = Future()
        done.set_running_or_notify_cancel()  # The driver still responds after a deadline.
        pending = session.execute_async(statement, arguments or None)
        pending.add_callbacks(done.set_result, done.set_exception)
        try:
            return await asyncio.wrap_future(done)
        except Unavailable:
            raise Rejected("UNAVAILABLE") from None
        except NoHostAvailable as error:
            if error.errors:
                raise
            raise Rejected("could not connect") from None  # The driver tried no host.

    async def _session(self) -> Any:
        from cassandra.cluster import NoHostAvailable

        if self._connecting is None or (self._connecting.done() and self._connecting.exception()):
            self._connecting = asyncio.create_task(asyncio.to_thread(self._connect))
        try:
            with before_sending():
                return await asyncio.shield(self._connecting)
        except NoHostAvailable:
            raise Rejected("could not connect") from None

    def _connect(self) -> Any:
        from cassandra import policies
        from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile

        own_node = [self.address(self.node)]
        profile = ExecutionProfile(
            load_balancing_policy=policies.WhiteListRoundRobinPolicy(own_node),
            retry_policy=policies.FallthroughRetryPolicy(),
            request_timeout=60,
        )
        return Cluster(
            own_node,
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            protocol_version=4,
            reconnection_policy=policies.ConstantReconnectionPolicy(0.2, None),
            schema_metadata_enabled=False,
            token_metadata_enabled=False,
            max_schema_agreement_wait=0,
        ).connect()


DATABASE = Cassandra
