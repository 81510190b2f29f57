"""Kafka's active controller, which tracks live brokers and assigns leaders and in-sync replicas.

The sources are QuorumController, ReplicationControlManager, ClusterControlManager and
BrokerHeartbeatManager. The controller applies its own metadata records at once, but responds only
after they are committed. An inactive controller rejects requests with NOT_CONTROLLER.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Protocol

from msgspec.structs import replace

from capray.policies.kafka.elections import Rules, build_partition_change
from capray.policies.kafka.messages import (
    FENCED_EPOCH,
    INVALID_REQUEST,
    INVALID_VERSION,
    NOT_CONTROLLER,
    STALE_BROKER,
    UNKNOWN_PARTITION,
    AlterPartition,
    BrokerHeartbeat,
    BrokerRegistered,
    CreatePartition,
    HeartbeatHeard,
    PartitionAltered,
    PartitionCreated,
    Question,
    RegisterBroker,
)
from capray.policies.kafka.metadata import NOBODY, Broker, Image, Partition, Record
from capray.policies.kafka.quorum import Quorum
from capray.policies.kafka.settings import KafkaSettings
from capray.replica import LONG_AGO_US, Replica

DUPLICATE_BROKER = "DUPLICATE_BROKER_REGISTRATION"
INELIGIBLE = "INELIGIBLE_REPLICA"
NOBODY_THERE = "INVALID_REPLICATION_FACTOR"
LOOKS = 8  # checks per session timeout (QuorumController.maybeFenceStaleBrokerPeriodNs)
AT_ONCE_US = 10_000  # the pause after a task that found work (PeriodicTask, immediatePeriodNs)


class Responder(Protocol):
    """The interface through which the controller sends its responses."""

    def answer(self, src: int, question: Question, kind: Any, *about: Any) -> None: ...


class Controller:
    """One node's Kafka controller. `image` is None while this controller is not active."""

    def __init__(
        self, owner: Replica, server: Responder, settings: KafkaSettings, quorum: Quorum
    ) -> None:
        self.owner = owner
        self.server = server
        self.settings = settings
        self.quorum = quorum
        self.image: Image | None = None
        self.heard: dict[int, int] = {}  # broker -> when it was last heard
        self.rules = Rules(
            settings.min_insync_replicas,
            settings.unclean_leader_election_enable,
            settings.eligible_leader_replicas,
        )

    @property
    def look_us(self) -> int:
        return self.settings.broker_session_timeout_us // LOOKS

    # ---- becoming active -------------------------------------------------------------------------
    def activate(self, image: Image, passed: int = 0) -> None:
        """Become the active controller, and give every broker a fresh session.

        The first check for expired sessions comes `passed` microseconds early. The source is
        ClusterControlManager.activate.
        """
        self.image = image.copy()
        self.heard = dict.fromkeys(image.brokers, self.owner.elapsed)
        self.owner.later(self.look_us - passed, self._fence_silent)
        if self.settings.leader_imbalance_check_interval_us:
            self.owner.later(self.settings.leader_imbalance_check_interval_us, self._balance)

    def deactivate(self) -> None:
        self.image = None

    def _write(self, records: list[Record], then: Callable[[bool], None]) -> None:
        assert self.image is not None
        for record in records:
            self.image.apply(record)
        self.quorum.append(records, then)

    def _answers(
        self, src: int, asked: Question, kind: Any, *about: Any, refused: tuple[Any, ...] = ()
    ) -> Callable[[bool], None]:
        """Return a callback that responds to a request once the outcome of its write is known.

        If the write is not committed, the response is NOT_CONTROLLER, with the fields `refused` if
        any are given.
        """

        def then(committed: bool) -> None:
            if committed:
                self.server.answer(src, asked, kind, "", *about)
            else:
                self.server.answer(src, asked, kind, NOT_CONTROLLER, *(refused or about))

        return then

    # ---- brokers ---------------------------------------------------------------------------------
    def _has_session(self, node: int) -> bool:
        last = self.heard.get(node, LONG_AGO_US)
        return self.owner.elapsed - last < self.settings.broker_session_timeout_us

    def on_register(self, src: int, asked: RegisterBroker) -> None:
        """Register a broker as fenced, and remove it from the ISRs and the sets of eligible
        leaders.

        Every restart counts as an unclean shutdown (ClusterControlManager.registerBroker). Without
        eligible leader replicas, the last member of an ISR stays in it. The request is rejected if
        this controller is not active, or if the broker's previous process still has a session.
        """
        if self.image is None:
            self.server.answer(src, asked, BrokerRegistered, NOT_CONTROLLER, -1)
            return
        known = self.image.brokers.get(src)
        if known is not None and self._has_session(src) and known.incarnation != asked.incarnation:
            self.server.answer(src, asked, BrokerRegistered, DUPLICATE_BROKER, -1)
            return
        changes = self._changes(src, lost=src)
        epoch = self.quorum.log.end + len(changes)
        self.heard[src] = self.owner.elapsed
        records = [*changes, Broker(src, epoch, asked.incarnation, True)]
        self._write(records, self._answers(src, asked, BrokerRegistered, epoch))

    def on_heartbeat(self, src: int, asked: BrokerHeartbeat) -> None:
        """Renew a broker's session, and unfence the broker once it has read the metadata log up to
        its own registration.
        """
        if self.image is None:
            self.server.answer(src, asked, HeartbeatHeard, NOT_CONTROLLER, True)
            return
        broker = self.image.brokers.get(src)
        if broker is None or broker.epoch != asked.epoch:
            self.server.answer(src, asked, HeartbeatHeard, STALE_BROKER, True)
            return
        self.heard[src] = self.owner.elapsed
        if broker.fenced and asked.offset > broker.epoch:
            records: list[Record] = [replace(broker, fenced=False)]
            self.image.apply(records[0])
            leaderless = [p for p in self.image.partitions.values() if p.leader == NOBODY]
            records += self._changed(leaderless, NOBODY, NOBODY)
            self._write(records, self._answers(src, asked, HeartbeatHeard, False, refused=(True,)))
        else:
            self.server.answer(src, asked, HeartbeatHeard, "", broker.fenced)

    def _fence_silent(self) -> None:
        """Fence one broker whose session has expired, and schedule the next check.

        After fencing a broker, the controller checks again almost at once
        (maybeFenceOneStaleBroker).
        """
        if self.image is None:
            return
        brokers = self.image.brokers.values()
        silent = [info for info in brokers if not (info.fenced or self._has_session(info.node))]
        self.owner.later(AT_ONCE_US if silent else self.look_us, self._fence_silent)
        for broker in silent[:1]:
            self._write([*self._changes(broker.node), replace(broker, fenced=True)], lambda _: None)

    def _changes(self, gone: int, lost: int = NOBODY) -> list[Record]:
        """Return the records that update topic partitions after a broker is fenced or restarts."""
        assert self.image is not None
        partitions = self.image.partitions.values()
        return self._changed([p for p in partitions if gone in (*p.isr, *p.elr)], gone, lost)

    def _changed(self, partitions: Iterable[Partition], gone: int, lost: int) -> list[Record]:
        """Return the leader and ISR changes of the topic partitions
        (generateLeaderAndIsrUpdates).
        """
        assert self.image is not None
        lives = self.image.lives
        records: list[Record] = []
        for old in partitions:
            isr = tuple(node for node in old.isr if node != gone)
            new = build_partition_change(
                old, isr, self.rules, lambda node: node != gone and lives(node), lost
            )
            if new is not None:
                records.append(new)
        return records

    # ---- topic partitions ------------------------------------------------------------------------
    def on_create(self, src: int, asked: CreatePartition) -> None:
        """Create a topic partition that a client has named (auto.create.topics.enable)."""
        image = self.image
        if image is None:
            self.server.answer(src, asked, PartitionCreated, NOT_CONTROLLER)
            return
        replicas = self.settings.replicas(asked.name, self.owner.nodes)
        alive = tuple(node for node in replicas if image.lives(node))
        if asked.name in image.partitions or not alive:
            error = "" if asked.name in image.partitions else NOBODY_THERE
            self.server.answer(src, asked, PartitionCreated, error)
            return
        new = Partition(asked.name, replicas, alive, alive[0])
        self._write([new], self._answers(src, asked, PartitionCreated))

    def on_alter(self, src: int, asked: AlterPartition) -> None:
        """Handle a leader's request to change the ISR
        (ReplicationControlManager.alterPartition).
        """
        error = self._wrong(src, asked)
        if error or self.image is None:
            self.server.answer(src, asked, PartitionAltered, error, None)
            return
        old = self.image.partitions[asked.partition]
        isr = tuple(node for node in old.replicas if node in asked.isr)
        new = build_partition_change(old, isr, self.rules, self.image.lives)
        if new is None:
            self.server.answer(src, asked, PartitionAltered, "", old)
        else:
            answer = self._answers(src, asked, PartitionAltered, new, refused=(None,))
            self._write([new], answer)

    def _wrong(self, src: int, asked: AlterPartition) -> str:
        """Return the error for an ISR change request, or "" if valid
        (validateAlterPartitionData).
        """
        if self.image is None:
            return NOT_CONTROLLER
        broker, old = self.image.brokers.get(src), self.image.partitions.get(asked.partition)
        if broker is None or broker.epoch != asked.broker_epoch:
            return STALE_BROKER
        if old is None:
            return UNKNOWN_PARTITION
        if asked.leader_epoch > old.leader_epoch or asked.epoch > old.epoch:
            return NOT_CONTROLLER
        if asked.leader_epoch < old.leader_epoch:
            return FENCED_EPOCH
        if src != old.leader or src not in asked.isr:
            return INVALID_REQUEST
        if asked.epoch < old.epoch:
            return INVALID_VERSION
        epochs = zip(asked.isr, asked.broker_epochs)
        known = self.image.brokers
        all_eligible = all(
            self.image.lives(node) and known[node].epoch == epoch for node, epoch in epochs
        )
        return "" if all_eligible else INELIGIBLE

    def _balance(self) -> None:
        """Move leadership back to the preferred replicas (maybeBalancePartitionLeaders)."""
        if self.image is None:
            return
        self.owner.later(self.settings.leader_imbalance_check_interval_us, self._balance)
        records: list[Record] = []
        for old in self.image.partitions.values():
            if old.leader != old.replicas[0]:
                new = build_partition_change(
                    old, old.isr, self.rules, self.image.lives, preferred=True
                )
                records += [] if new is None else [new]
        if records:
            self._write(records, lambda _: None)
