"""Real ZooKeeper servers, used through kazoo.

Each client talks only to the server on its own node. A client cannot read ZooKeeper's transaction
log, so each write is one transaction that sets the key and also creates a sequential znode with a
copy of the write. The sequence numbers of those znodes are the positions in the log.
"""

import asyncio
import json
import re
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import cached_property
from typing import Any
from urllib.parse import quote

from capray.addons.real_servers.database import Database, LogEntry, Rejected
from capray.errors import invalid_value
from capray.policies.zookeeper.read_only_mode import NOT_READ_ONLY
from capray.policies.zookeeper.settings import EARLY_COMMIT_FIX, ZooKeeperSettings

CLIENT_PORT = 2181
LOG = "/log"
LOG_ENTRY = "/log/write-"
# A server that catches up has hundreds of new entries. Asking for all at once would stall the client.
LOG_READS_AT_ONCE = 8
DEBIAN_DIRECTORY = "/usr/share/java"  # It also has the jars of all other packages.
DEBIAN_JARS = f"{DEBIAN_DIRECTORY}/zookeeper.jar:{DEBIAN_DIRECTORY}/slf4j-simple.jar"
# These options keep the memory and the compiler's CPU time small, because a laptop runs many JVMs.
JVM_OPTIONS = ("-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData")
LOG_OPTIONS = (
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
    "-Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.server.NIOServerCnxn=error",
    "-Dlogback.configurationFile=logback.xml",
)
# Debian's jars log through slf4j-simple. Other jars use Logback, whose default level is DEBUG.
LOGBACK = """<configuration>
<appender name="out" class="ch.qos.logback.core.ConsoleAppender">
<encoder><pattern>%d{HH:mm:ss.SSS} %level %logger{0} - %msg%n</pattern></encoder></appender>
<logger name="org.apache.zookeeper.server.NIOServerCnxn" level="ERROR"/>
<root level="INFO"><appender-ref ref="out"/></root>
</configuration>"""


def _path_of(key: str) -> str:
    return f"/key-{quote(key, safe='')}"


async def _await_kazoo(pending: Any) -> Any:
    """Wait for a result that one of kazoo's threads delivers."""
    done: Future[Any] = Future()
    done.set_running_or_notify_cancel()  # kazoo still sets the result after a deadline has passed.
    pending.rawlink(lambda _: None if done.done() else done.set_result(None))
    await asyncio.wrap_future(done)
    return pending.get()


class ZooKeeper(Database):
    """The driver that configures, starts and queries one real ZooKeeper server."""

    settings: ZooKeeperSettings

    name = "ZooKeeper"
    policy = "zookeeper"
    client_port = CLIENT_PORT
    programs = ("java",)
    jar = "zookeeper*.jar"
    program_directories = (DEBIAN_DIRECTORY,)
    maven_artifacts = (
        "org.apache.zookeeper:zookeeper:3.10.0",
        # The server needs these libraries, but ZooKeeper's POM does not bring them along.
        "io.dropwizard.metrics:metrics-core:4.1.12.1",
        "org.xerial.snappy:snappy-java:1.1.7.7",
    )
    libraries = ("kazoo",)
    supported_settings = (
        *("tick_time_us", "init_limit", "sync_limit", "connect_to_learner_master_limit", "voters"),
        *("read_mode", "sessions", "session_timeout_us", "read_only_mode"),
        *("min_session_timeout_us", "max_session_timeout_us", "fails_on_early_commit"),
    )

    @classmethod
    def settings_of_release(cls, version: str) -> dict[str, Any]:
        release = tuple(map(int, re.findall(r"\d+", version)))
        return {"fails_on_early_commit": True} if () < release < EARLY_COMMIT_FIX else {}

    def check_version(self, version: str, given_settings: Mapping[str, Any]) -> None:
        has_bug = bool(self.settings_of_release(version))
        if given_settings.get("fails_on_early_commit", has_bug) != has_bug:
            accepts = f"{str(has_bug).lower()}, as in the installed ZooKeeper {version}"
            raise invalid_value("setting fails_on_early_commit", not has_bug, accepts)

    def version_command(self) -> list[str]:
        return self._java("org.apache.zookeeper.version.VersionInfoMain")

    def files(self) -> dict[str, str]:
        options = [
            f"tickTime={self.whole_units('tick_time_us', 1000)}",
            f"initLimit={self.settings.init_limit}",
            f"syncLimit={self.settings.sync_limit}",
            f"clientPort={CLIENT_PORT}",
            "dataDir=./data",
            "admin.enableServer=false",
            "standaloneEnabled=false",
        ]
        if ticks := self.settings.connect_to_learner_master_limit:
            options.append(f"connectToLearnerMasterLimit={ticks}")
        if self.settings.min_session_timeout_us:
            options.append(f"minSessionTimeout={self.whole_units('min_session_timeout_us', 1000)}")
        if self.settings.max_session_timeout_us:
            options.append(f"maxSessionTimeout={self.whole_units('max_session_timeout_us', 1000)}")
        if self.settings.read_only_mode:  # A read-only server refuses global sessions.
            options.append("localSessionsEnabled=true")
        voters = self.settings.voting_nodes(self.nodes)
        for node in range(self.nodes):
            suffix = "" if node in voters else ":observer"
            options.append(f"server.{node + 1}={self.address(node)}:2888:3888{suffix}")
        if self.node not in voters:
            options.append("peerType=observer")
        identity = {"data/myid": str(self.node + 1)}
        return {"zoo.cfg": "\n".join(options), "logback.xml": LOGBACK, **identity}

    def commands(self) -> list[list[str]]:
        flags = ["-Dreadonlymode.enabled=true"] if self.settings.read_only_mode else []
        main_class = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        return [self._java(*flags, main_class, "./zoo.cfg")]

    async def before_first_start(self, leader: int) -> None:
        # The highest ID wins the first election, but only if that server is already running.
        while self.node != leader:
            with suppress(OSError):
                await self._mode(leader)
                return
            await asyncio.sleep(0.1)

    async def is_ready(self) -> bool:
        return await self.role() != "looking" and all(kazoo.connected for kazoo in self._sessions)

    async def has_caught_up(self) -> bool:
        return await self.role() != "looking"  # A server reports its role once it has synchronized.

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        for path in (LOG, *map(_path_of, keys)):
            await _await_kazoo(self._session().create_async(path))

    def is_timeout(self, error: Exception) -> bool:
        from kazoo.exceptions import ConnectionLoss, OperationTimeoutError

        return isinstance(error, ConnectionLoss | OperationTimeoutError)

    async def read(self, key: str) -> str | None:
        if self.settings.read_mode == "sync":
            await _await_kazoo(self._session().sync_async(_path_of(key)))
        value: bytes = (await _await_kazoo(self._session().get_async(_path_of(key))))[0]
        return value.decode() if value else None

    async def write(self, key: str, value: str) -> None:
        from kazoo.exceptions import NotReadOnlyCallError

        transaction = self._session(for_writes=True).transaction()
        transaction.set_data(_path_of(key), value.encode())
        transaction.create(LOG_ENTRY, json.dumps([key, value]).encode(), sequence=True)
        try:
            outcomes = await _await_kazoo(transaction.commit_async())
        except NotReadOnlyCallError as error:
            raise Rejected(NOT_READ_ONLY) from error
        for outcome in outcomes:
            if isinstance(outcome, Exception):
                raise Rejected(type(outcome).__name__)

    async def role(self) -> str:
        return await self._mode(self.node)

    async def read_log(self, start: int) -> list[LogEntry]:
        session = self._session()
        length = (await _await_kazoo(session.exists_async(LOG))).numChildren
        znodes = []
        for first in range(start, length, LOG_READS_AT_ONCE):
            places = range(first, min(first + LOG_READS_AT_ONCE, length))
            pending = [session.get_async(f"{LOG_ENTRY}{place:010d}") for place in places]
            await _await_kazoo(pending[-1])  # A session gets its responses in order.
            znodes += [request.get() for request in pending]
        # The upper 32 bits of a zxid are the leader's epoch.
        writes = [(json.loads(data), stat.czxid >> 32) for data, stat in znodes]
        return [LogEntry(key, value, epoch) for (key, value), epoch in writes]

    async def close(self) -> None:
        for kazoo in self._sessions:
            await asyncio.to_thread(kazoo.stop)

    def _java(self, *arguments: str) -> list[str]:
        """Return a `java` command line with ZooKeeper on its classpath, followed by `arguments`.

        The classpath has all jars of ZooKeeper's directory. Debian keeps the jars of all packages
        in one directory, so only the necessary jars are taken from there.
        """
        jars = self.paths["jars"]
        classpath = DEBIAN_JARS if jars == DEBIAN_DIRECTORY else f"{jars}/*"
        return [self.paths["java"], *JVM_OPTIONS, *LOG_OPTIONS, "-cp", classpath, *arguments]

    async def _mode(self, node: int) -> str:
        reader, writer = await asyncio.open_connection(self.address(node), CLIENT_PORT)
        try:
            writer.write(b"srvr")
            status = (await reader.read()).decode()
        finally:
            writer.close()
        mode = status.partition("Mode: ")[2].partition("\n")[0]
        return "looking" if mode in ("", "read-only") else mode

    @cached_property
    def _sessions(self) -> list[Any]:
        from kazoo.client import KazooClient

        # With kazoo's jitter, a client reconnects every 0.1 to 0.3 s, as in the simulation.
        # kazoo derives each delay from the previous one with its jitter, so without a backoff the
        # delays would drift towards 0, and the client would keep a core busy.
        retry = {"max_tries": -1, "delay": 0.2, "backoff": 2, "max_delay": 0.2}
        timeout_s = self.settings.session_timeout_us / 1e6
        sessions = [
            KazooClient(
                f"127.0.0.1:{CLIENT_PORT}",
                timeout=timeout_s,
                connection_retry=retry,
                read_only=self.settings.read_only_mode,
            )
            for _ in range(2 if self.settings.sessions == "split" else 1)
        ]
        for kazoo in sessions:
            kazoo.start_async()
        return sessions

    def _session(self, for_writes: bool = False) -> Any:
        session = self._sessions[-1 if for_writes else 0]
        if not session.connected:  # kazoo would queue the request and send it much later.
            raise Rejected("not serving")
        return session


DATABASE = ZooKeeper
