"""Real Apache Kafka 4 servers in KRaft mode, used through confluent-kafka.

The nodes have the same roles as in the simulation, and one producer and one consumer each. Each key
is a topic with one partition, whose replicas are on the same brokers as in the simulation. The
producer keeps retrying a record after capray's deadline, as the simulated producer does.

The policy models Kafka's Java client, whereas confluent-kafka uses librdkafka. librdkafka gets the
Java client's timeouts here, but keeps its own way of finding a new leader. Real trials differ from
simulated ones in these ways:

- librdkafka's producer finds a new leader sooner than the Java client, and its consumer can find
  one later. After a host crash, real polls failed for 28 to 29 s, probably because the consumer's
  continuous fetch waits for its request timeout of 30 s.
- A producer connects to a broker at its first write, whereas a simulated one is connected at time
  0. If a fault precedes that write, the real producer gives up on the broker after 10 s instead of
  30 s.
- Kafka chooses its own active controller, so the simulated trials copy that choice.
- A real node can restart sooner than the setting `start` allows, and one answered after 2.5 s. If
  another of three controllers fails meanwhile, the simulated active controller resigns after 3 s
  without a majority, which lengthens the outage by about 5 s.
- The topics are read when the trial ends. If that fails, `lost_writes` is null.
"""

import asyncio
import json
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import cached_property
from typing import Any

from capray.addons.databases.kafka.real_server_consumer import BackgroundConsumer, TopicReader
from capray.addons.databases.kafka.real_server_metadata import (
    Metadata,
    ask_broker,
    elect_preferred_leaders,
    reassign,
)
from capray.addons.real_servers import LogDatabase
from capray.errors import invalid_value, warn_input
from capray.policies.kafka.settings import KafkaSettings
from capray.policies.kafka.switchover import choose_leaders
from capray.replica import Action

BROKER_PORT, CONTROLLER_PORT = 9092, 9093
CLUSTER_ID = "Y2FwcmF5LWNsdXN0ZXItMQ"
JVM_OPTIONS = ("-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData")
# With its own shutdown hook, Log4j would stop before the broker has logged its shutdown.
LOG4J = """shutdownHook=disable
appender.out.type=Console
appender.out.name=out
appender.out.layout.type=PatternLayout
appender.out.layout.pattern=%d{HH:mm:ss.SSS} %p %c{1} %m%n
rootLogger.level=INFO
rootLogger.appenderRef.out.ref=out
logger.config.name=org.apache.kafka.common.config.AbstractConfig
logger.config.level=WARN"""
BROKER_DURATIONS = ("replica_lag_time_max", "broker_heartbeat_interval", "broker_session_timeout")
CLIENT_DURATIONS = ("linger", "request_timeout", "delivery_timeout", "retry_backoff")
LOOKUP_TIMEOUT_S = 10


class Kafka(LogDatabase):
    """One Kafka server, and the producer and consumer on the same node."""

    settings: KafkaSettings
    name = "Kafka"
    policy = "kafka"
    programs = ("java",)
    jar = "kafka_2.13-4.*.jar"
    maven_artifacts = (
        "org.apache.kafka:kafka_2.13:4.4.0",
        "org.apache.logging.log4j:log4j-slf4j-impl:2.24.3",  # Without it, Kafka writes no log.
    )
    libraries = ("confluent_kafka",)
    client_port = BROKER_PORT
    node_load = 2
    operator_actions = ("switchover",)
    supported_settings = (
        *("acks", "enable_idempotence", "default_replication_factor", "min_insync_replicas"),
        "unclean_leader_election_enable",
        "brokers",
        "controllers",
        "broker_rack",
        "placement_seed",
        "zones_as_racks",
        "controlled_shutdown_enable",
        *(f"{name}_us" for name in (*BROKER_DURATIONS, *CLIENT_DURATIONS)),
    )

    def version_command(self) -> list[str]:
        return self._java("kafka.Kafka", "--version")

    def check_version(self, version: str, given_settings: Mapping[str, Any]) -> None:
        if version.startswith("4.0."):
            warn_input(
                f"Kafka {version} has no eligible leader replicas by default, unlike the simulated "
                "Kafka 4.1, so the two can elect different leaders"
            )

    def files(self) -> dict[str, str]:
        own, settings = self.address(self.node), self.settings
        # This refuses a duration that a client cannot express.
        self._milliseconds(CLIENT_DURATIONS)
        voters = (f"{node}@{self.address(node)}:{CONTROLLER_PORT}" for node in self._controllers)
        listeners = {}  # by role
        if self.node in self._brokers:
            listeners["broker"] = f"PLAINTEXT://{own}:{BROKER_PORT}"
        if self.node in self._controllers:
            listeners["controller"] = f"CONTROLLER://{own}:{CONTROLLER_PORT}"
        if not listeners:
            accepts = "a list with every node that runs no controller, on real servers"
            raise invalid_value("setting brokers", list(settings.brokers), accepts)
        options = {
            "process.roles": ",".join(listeners),
            "node.id": self.node,
            "controller.quorum.voters": ",".join(voters),
            "listeners": ",".join(listeners.values()),
            "controller.listener.names": "CONTROLLER",
            "log.dirs": "data",
            "log.cleaner.dedupe.buffer.size": 2 << 20,
            "auto.create.topics.enable": "false",
            # confluent-kafka requires a consumer group, which makes the brokers create this topic.
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": 1,
            "min.insync.replicas": settings.min_insync_replicas,
            "unclean.leader.election.enable": json.dumps(settings.unclean_leader_election_enable),
            "controlled.shutdown.enable": json.dumps(settings.controlled_shutdown_enable),
            **self._milliseconds(BROKER_DURATIONS),
        }
        if racks := settings.broker_rack:
            options["broker.rack"] = racks[self.node % len(racks)]
        lines = (f"{name}={value}" for name, value in options.items())
        return {"server.properties": "\n".join(lines), "log4j2.properties": LOG4J}

    def setup_commands(self) -> list[list[str]]:
        options = ("-t", CLUSTER_ID, "-c", "server.properties")
        return [self._java("kafka.tools.StorageTool", "format", *options)]

    def commands(self) -> list[list[str]]:
        return [self._java("kafka.Kafka", "server.properties")]

    async def before_first_start(self, leader: int) -> None:
        # The simulation's active controller is the last one. Kafka cannot be told whom to elect, so
        # the first controllers wait until a bare majority of the last ones has held an election.
        waiting = self._controllers[: (len(self._controllers) - 1) // 2]
        early_brokers = [node for node in self._brokers if node not in waiting]
        while self.node in waiting and early_brokers:
            with suppress(OSError, EOFError):
                await self._metadata_of(early_brokers[-1])
                return
            await asyncio.sleep(0.2)

    async def is_ready(self) -> bool:
        if self.node not in self._brokers:
            return await self.accepts_clients()
        brokers, partitions = await self._metadata_of(self.node)
        is_preferred = all(
            each.leader == self._replicas(key)[0] for key, each in partitions.items()
        )
        return brokers == len(self._brokers) and is_preferred

    async def accepts_clients(self) -> bool:
        port = BROKER_PORT if self.node in self._brokers else CONTROLLER_PORT
        _, connection = await asyncio.open_connection(self.address(self.node), port)
        connection.close()
        return True

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        from confluent_kafka.admin import AdminClient, NewTopic

        admin = AdminClient(self._client_options())
        topics = [NewTopic(key, 1, replica_assignment=[self._replicas(key)]) for key in keys]
        for created in admin.create_topics(topics).values():
            await asyncio.wrap_future(created)
        for node in self._brokers:
            while len((await self._metadata_of(node)).leaders) < len(keys):
                await asyncio.sleep(0.1)

    async def start_client(self, keys: Sequence[str]) -> None:
        from confluent_kafka import KafkaException

        self._consumer.start(self._client_options(), keys, self._closed)
        with suppress(KafkaException):  # The producer then looks for the leaders when it sends.
            for key in keys:
                await asyncio.to_thread(self._producer.list_topics, key, LOOKUP_TIMEOUT_S)

    def timer_period_us(self) -> int:
        return int(self.settings.broker_heartbeat_interval_us)

    async def describe_cluster(self) -> dict[str, str]:
        return {"active controller": f"node {self._active_controller()}"}

    @classmethod
    def settings_for_cluster(cls, facts: Mapping[str, str]) -> dict[str, Any]:
        controller = facts.get("active controller")
        return {"active_controller": int(controller.removeprefix("node "))} if controller else {}

    async def on_action(self, action: Action) -> None:
        """Put the new leaders first among their replicas, and hold a preferred election."""
        host, (_, partitions) = self.address(self.node), await self._metadata_of(self.node)
        preferred, refusal = choose_leaders(partitions, self.node, action.to)
        if refusal:
            raise RuntimeError(refusal)
        for topic, first in preferred.items():
            others = [node for node in partitions[topic].replicas if node != first]
            await reassign(host, BROKER_PORT, topic, [first, *others])
        await elect_preferred_leaders(host, BROKER_PORT, preferred)

    async def has_caught_up(self) -> bool:
        """Return whether this broker is in the ISR of every topic partition that it stores.

        A node without a broker only has to know an active controller.
        """
        if self.node not in self._brokers:
            return self._active_controller() >= 0
        partitions = (await self._metadata_of(self.node)).partitions.values()
        return all(self.node in each.isr for each in partitions if self.node in each.replicas)

    async def write(self, key: str, value: str) -> int | None:
        done: Future[int | None] = Future()
        done.set_running_or_notify_cancel()  # The producer still responds after a deadline.

        def report(error: Any, message: Any) -> None:
            if error is None:
                done.set_result(message.offset())
            else:
                done.set_exception(RuntimeError(error.name()))

        self._producer.produce(key, value, partition=0, on_delivery=report)
        return await asyncio.wrap_future(done)

    async def poll(self, key: str, start: int | None) -> list[tuple[int, str]]:
        if start is None:
            return await self._consumer.poll(key, self.settings.poll_timeout_us)
        return await self._reader.read_to_end(key, start)

    async def role(self) -> str:
        """Return this broker's own view of its role for the first key, as the policy does."""
        if self.node not in self._brokers:
            await self.accepts_clients()  # This raises an error if the server is down.
            return "follower"
        leaders = (await self._metadata_of(self.node)).leaders
        return "leader" if leaders.get("k0", leaders[min(leaders)]) == self.node else "follower"

    async def close(self) -> None:
        self._closed.set()

    @property
    def _brokers(self) -> tuple[int, ...]:
        return self.settings.servers(self.nodes)

    @property
    def _controllers(self) -> tuple[int, ...]:
        return self.settings.voters(self.nodes)

    def _active_controller(self) -> int:
        state = self.directory / "data/__cluster_metadata-0/quorum-state"
        return int(json.loads(state.read_text())["leaderId"])

    def _java(self, *arguments: str) -> list[str]:
        return [self.paths["java"], *JVM_OPTIONS, "-cp", f".:{self.paths['jars']}/*", *arguments]

    def _milliseconds(self, names: Sequence[str]) -> dict[str, int]:
        """Return duration settings of the policy under Kafka's names."""
        return {f"{n.replace('_', '.')}.ms": self.whole_units(f"{n}_us", 1000) for n in names}

    def _replicas(self, key: str) -> list[int]:
        return list(self.settings.replicas(key, self.nodes))

    async def _metadata_of(self, node: int) -> Metadata:
        return await ask_broker(self.address(node), BROKER_PORT)

    def _client_options(self) -> dict[str, Any]:
        """Return the options that all clients share, with the Java client's defaults."""
        servers = (f"{self.address(node)}:{BROKER_PORT}" for node in self._brokers)
        return {
            "bootstrap.servers": ",".join(servers),
            "socket.connection.setup.timeout.ms": 10_000,
            "reconnect.backoff.ms": 50,
            "reconnect.backoff.max.ms": 1000,
            # The Java client uses request.timeout.ms for this purpose too. librdkafka's limit
            # is 300 s.
            "socket.timeout.ms": min(self.whole_units("request_timeout_us", 1000), 300_000),
            "log_level": 0,
        }

    @cached_property
    def _closed(self) -> threading.Event:
        return threading.Event()

    @cached_property
    def _consumer(self) -> BackgroundConsumer:
        return BackgroundConsumer()

    @cached_property
    def _reader(self) -> TopicReader:
        return TopicReader(self._client_options(), LOOKUP_TIMEOUT_S)

    @cached_property
    def _producer(self) -> Any:
        from confluent_kafka import Producer

        settings, closed = self.settings, self._closed
        options = {
            **self._client_options(),
            **self._milliseconds(CLIENT_DURATIONS),
            "acks": str(settings.acks),
            "enable.idempotence": settings.idempotent,
            "max.in.flight.requests.per.connection": settings.max_in_flight_requests_per_connection,
        }
        producer = Producer(options)

        def deliver_reports() -> None:
            while not closed.is_set():
                producer.poll(0.1)
            producer.purge()  # The records of a lost host must not reach a broker later.

        threading.Thread(target=deliver_reports, daemon=True).start()
        return producer


DATABASE = Kafka
