"""Apache Kafka 4.1 with KRaft: brokers and controllers, combined or apart, and Java clients.

Decides: which parts a node has, and which of them hears of what.
May not know: what they decide.

- controllers: quorum.py (who is active), metadata_log.py, controller.py, elections.py
- brokers: lifecycle.py (registration, heartbeats), broker.py, partition.py, log.py, fetcher.py
- clients: client.py, producer.py, consumer.py
- all: connections.py (who is dialled, and given up), metadata.py (what the controllers' log says)

Simplified: no transactions, no groups of consumers, no compression, nothing is ever deleted.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from capray.policies.kafka import status_text
from capray.policies.kafka.broker import Broker
from capray.policies.kafka.client_dispatch import JavaClient
from capray.policies.kafka.connections import Connections, connection_name
from capray.policies.kafka.controller import Controller
from capray.policies.kafka.messages import (
    MESSAGES,
    AlterPartition,
    Answer,
    AskEpochEnd,
    AskMetadata,
    AskVersions,
    BeginQuorumEpoch,
    BrokerHeartbeat,
    Consume,
    CreatePartition,
    Fetch,
    FetchMetadata,
    Produce,
    Question,
    RegisterBroker,
    Versions,
    Vote,
)
from capray.policies.kafka.metadata import Broker as Registration
from capray.policies.kafka.metadata import Entry, Image, Partition, Record
from capray.policies.kafka.partition import PartitionReplica
from capray.policies.kafka.quorum import Quorum
from capray.policies.kafka.settings import KafkaSettings
from capray.replica import Doing, Message, Replica, Request, Stream

LEADER, FOLLOWER, LAGGING = "leader", "follower", "lagging"  # the last is not in sync
WRITE_BACK_US = 30_000_000  # Linux: vm.dirty_expire_centisecs
LOGS = ("log", "truncate")  # what a journal has of partitions


class Kafka(Replica):
    """One node: a broker, a controller, or both; and a client beside it."""

    name = "kafka"
    claims = (
        "a log: with acks=all nothing that was acknowledged is lost while one that was in sync lives; "
        "with acks=1, or unclean elections, what a cut-off leader acknowledged is gone "
        "(Kafka documentation, 4.7 Replication)"
    )
    has_leader = True
    transport = "tcp"
    datagrams = False
    Settings = KafkaSettings
    MESSAGES = MESSAGES
    REPLICATED = PartitionReplica
    settings: KafkaSettings

    def __init__(self, node: int, nodes: int, settings: KafkaSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        self.callers: set[tuple[int, str]] = set()  # the connections that others have dialled
        self.running = False
        self.stored: list[Any] = []  # what the disk has of the controllers' log, while it starts
        self.first = settings.servers(nodes)[0]
        self.said = ""  # its role
        self.image = Image({}, {})
        self.quorum = Quorum(self, self, settings)
        servers = settings.servers(nodes)
        self.broker = Broker(self, self.image) if node in servers else None
        self.controller = Controller(self, self, settings, self.quorum)
        self.people = JavaClient(self, self, servers, settings)
        self.handlers = self._handlers()
        nets = [self.quorum.net, *(one.net for one in self.people.parts.values())]
        if self.broker is not None:
            channels = self.broker.life.channel, self.broker.alter, self.broker.create
            nets += [one.net for one in channels]
        self.threads = {net.channel: net for net in nets}

    def _handlers(self) -> dict[type[Message], Callable[[int, Any], None]]:
        """Who is told of each question."""
        found: dict[type[Message], Callable[[int, Any], None]] = {
            AskVersions: lambda src, asked: self.answer(src, asked, Versions, ""),
            Vote: self.quorum.on_vote,
            BeginQuorumEpoch: self.quorum.on_begin,
            FetchMetadata: self.quorum.on_fetch,
            RegisterBroker: self.controller.on_register,
            BrokerHeartbeat: self.controller.on_heartbeat,
            AlterPartition: self.controller.on_alter,
            CreatePartition: self.controller.on_create,
        }
        if self.broker is not None:
            found |= {
                Fetch: self.broker.on_fetch,
                Produce: self.broker.on_produce,
                Consume: self.broker.on_consume,
                AskEpochEnd: self.broker.on_epoch_end,
                AskMetadata: self.broker.on_metadata,
            }
        return found

    @classmethod
    def keeps_logs(cls, settings: Any) -> bool:
        return True

    @classmethod
    def placement(cls, key: str, nodes: int, settings: Any) -> tuple[int, ...]:
        replicas: tuple[int, ...] = settings.replicas(key, nodes)
        return replicas

    def peek(self, key: str) -> Any:
        """The values in this broker's log."""
        replica = None if self.broker is None else self.broker.partitions.get(key)
        return (
            None if replica is None else [v for batch in replica.log.batches for v in batch.values]
        )

    def doing(self) -> Doing:
        return status_text.describe_status(self)

    # ---- a process's life ------------------------------------------------------------------------
    def _first_entries(self) -> tuple[Entry, ...]:
        """All brokers have registered."""
        servers = [n for n in self.settings.servers(self.nodes) if n in self.first_members]
        return tuple(Entry(0, Registration(n, at, 0, False)) for at, n in enumerate(servers))

    def on_start(self) -> None:
        self.running = True
        self._announce(LEADER if self.node == self.first else FOLLOWER)
        self.later(WRITE_BACK_US, self._write_back)
        self.quorum.begin(self._first_entries(), self.settings.first_controller(self.nodes))
        if self.broker is not None:
            self.broker.start()

    def on_restart(self, journal: list[Any]) -> None:
        """A process takes its time to start, and until then refuses all."""
        logs = [record for record in journal if record[0] in LOGS]
        if self.broker is not None:
            self.broker.restart(logs)
        self.stored = [record for record in journal if record[0] not in LOGS]
        more = self.stream.below(self.settings.start_jitter_us + 1)
        self.later(self.settings.start_us + more, self._boot)

    def _write_back(self) -> None:
        """Kafka syncs no records: the system does, when they are half a minute old."""
        self.persist(("synced", "", None))
        self.later(WRITE_BACK_US, self._write_back)

    def _boot(self) -> None:
        self.running = True
        self.later(WRITE_BACK_US, self._write_back)
        self.quorum.restart(self._first_entries(), self.stored)
        if self.broker is not None:
            self.broker.life.register()

    # ---- what the controllers' log says ----------------------------------------------------------
    def committed(self, offset: int, record: Record) -> None:
        self.image.apply(record)
        if self.broker is None:
            return
        self.broker.come_up()
        if isinstance(record, Partition):
            self.broker.learn(record)
        elif record is not None and record.fenced:
            self.broker.wait_for_no_more()

    def announce(self, partition: Partition) -> None:
        """Of a topic's partitions the first one decides who is called the leader."""
        if partition.replicas[0] == self.first:
            in_sync = FOLLOWER if self.node in partition.isr else LAGGING
            self._announce(LEADER if partition.leader == self.node else in_sync)

    def _announce(self, said: str) -> None:
        if said != self.said:
            self.said = said
            self.role(said)

    def leads(self) -> None:
        """The first controller has been active for a while: when it last looked is chance."""
        first = self.quorum.epoch == 1
        self.controller.activate(
            self.image, self.stream.below(self.controller.look_us) if first else 0
        )

    def leads_no_more(self) -> None:
        self.controller.deactivate()

    # ---- messages --------------------------------------------------------------------------------
    def answer(self, src: int, question: Question, kind: type[Answer], *about: Any) -> None:
        """Answer on the connection that the question came by, if that still stands."""
        name = connection_name(question.channel, src)
        message = kind(question.channel, question.number, *about)
        if src == self.node:
            self.send(src, message)
        elif (src, name) in self.callers:
            self.send_named(src, name, message)

    def hang_up(self, src: int, question: Question) -> None:
        """Close the connection that a question came by."""
        name = connection_name(question.channel, src)
        if src == self.node:
            self._connected(question.channel, Connections.disconnected, src)
        elif (src, name) in self.callers:
            self.callers.discard((src, name))
            self.close_named(src, name)

    def on_message(self, src: int, message: Any) -> None:
        if isinstance(message, Answer):
            self._connected(message.channel, Connections.answered, src, message)
        elif self._serves(message.channel):
            self.handlers[type(message)](src, message)
        else:
            self.hang_up(src, message)

    def _serves(self, channel: str) -> bool:
        """A broker that starts takes no clients yet."""
        for_clients = channel in self.people.parts
        return self.running and (not for_clients or (self.broker is not None and self.broker.up))

    def _connected(self, channel: str, what: Callable[..., None], *about: Any) -> None:
        """Tell the thread that goes by this channel; one that fetched may have ended."""
        net = self.threads.get(channel)
        if net is None and self.broker is not None:
            for fetcher in self.broker.fetchers.values():
                if fetcher.net.channel == channel:
                    net = fetcher.net
                    break
        if net is not None:
            what(net, *about)

    def on_connected(self, peer: int, name: str = "") -> None:
        channel, _, dialler = name.rpartition(" of ")
        if dialler == str(self.node):
            self._connected(channel, Connections.connected, peer)
        elif name and self.running:
            self.callers.add((peer, name))
        elif name:
            self.close_named(peer, name)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        channel, _, dialler = name.rpartition(" of ")
        if dialler == str(self.node):
            self._connected(channel, Connections.disconnected, peer)
        self.callers.discard((peer, name))

    # ---- clients ---------------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        self.people.ask(request)

    def done(self, request: int, outcome: str, result: Any, error: str | None) -> None:
        self.reply(request, outcome, result, error)

    def asks(self, request: int, server: int) -> None:
        """Whom a client beside a node asks is not told."""
