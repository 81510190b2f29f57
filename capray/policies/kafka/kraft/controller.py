"""Kafka's active controller, which tracks live brokers and assigns leaders and in-sync replicas.

The sources are QuorumController, ReplicationControlManager, ClusterControlManager and
BrokerHeartbeatManager. The controller applies its own metadata records at once, but responds only
after they are committed. An inactive controller rejects requests with NOT_CONTROLLER.
"""

from collections.abc import Callable, Iterable
from typing import Any, Protocol

from msgspec.structs import replace

from capray.policies.kafka.kraft.elections import Rules, build_partition_change
from capray.policies.kafka.kraft.metadata import NOBODY, Broker, Image, Partition, Record
from capray.policies.kafka.kraft.quorum import Quorum
from capray.policies.kafka.messages import (
    FENCED_EPOCH,
    INVALID_REQUEST,
    INVALID_VERSION,
    NOT_CONTROLLER,
    NOT_PREFERRED,
    STALE_BROKER,
    UNKNOWN_PARTITION,
    AdminResult,
    AlterPartition,
    BrokerHeartbeat,
    BrokerRegistered,
    CreatePartition,
    ElectLeaders,
    HeartbeatHeard,
    PartitionAltered,
    PartitionCreated,
    Question,
    Reassign,
    RegisterBroker,
)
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
        self.offsets: dict[int, int] = {}  # broker -> how far it has read the metadata log
        # broker in controlled shutdown -> the end of the records that took its leaderships away
        self.shutdown_offsets: dict[int, int] = {}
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
        """Become the active controller, and give every unfenced broker a fresh session.

        A fenced broker gets no session, so its next process can register at once. The first check
        for expired sessions comes `passed` microseconds early. The source is
        ClusterControlManager.activate.
        """
        self.image = image.copy()
        self.heard = dict.fromkeys(image.alive(), self.owner.elapsed)
        self.offsets, self.shutdown_offsets = {}, {}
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
        self, src: int, request: Question, kind: Any, *about: Any, refused: tuple[Any, ...] = ()
    ) -> Callable[[bool], None]:
        """Return a callback that responds to a request once the outcome of its write is known.

        If the write is not committed, the response is NOT_CONTROLLER, with the fields `refused` if
        any are given.
        """

        def then(committed: bool) -> None:
            if committed:
                self.server.answer(src, request, kind, "", *about)
            else:
                self.server.answer(src, request, kind, NOT_CONTROLLER, *(refused or about))

        return then

    # ---- brokers ---------------------------------------------------------------------------------
    def _has_session(self, node: int) -> bool:
        last = self.heard.get(node, LONG_AGO_US)
        return self.owner.elapsed - last < self.settings.broker_session_timeout_us

    def on_register(self, src: int, asked: RegisterBroker) -> None:
        """Register a broker as fenced, and remove it from the ISRs.

        The broker stays an eligible leader replica only if its clean-shutdown marker names its
        previous registration (ClusterControlManager.registerBroker). Without eligible leader
        replicas, the last member of an ISR stays in it. The request is rejected if this controller
        is not active, or if the broker's previous process still has a session.
        """
        if self.image is None:
            self.server.answer(src, asked, BrokerRegistered, NOT_CONTROLLER, -1)
            return
        known = self.image.brokers.get(src)
        if known is not None and self._has_session(src) and known.incarnation != asked.incarnation:
            self.server.answer(src, asked, BrokerRegistered, DUPLICATE_BROKER, -1)
            return
        was_clean = (
            known is not None
            and asked.previous_epoch != NOBODY
            # A repeated request finds the registration that the first request made.
            and (known.epoch == asked.previous_epoch or known.incarnation == asked.incarnation)
        )
        changes = self._changes(src, lost=NOBODY if was_clean else src)
        self.shutdown_offsets.pop(src, None)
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
        self.heard[src], self.offsets[src] = self.owner.elapsed, asked.offset
        if asked.wants_shutdown:
            self._shut_down(broker, asked)
        elif broker.fenced and asked.offset > broker.epoch:
            records: list[Record] = [replace(broker, fenced=False)]
            self.image.apply(records[0])
            leaderless = [p for p in self.image.partitions.values() if p.leader == NOBODY]
            records += self._changed(leaderless, NOBODY, NOBODY)
            self._write(records, self._answers(src, asked, HeartbeatHeard, False, refused=(True,)))
        else:
            self.server.answer(src, asked, HeartbeatHeard, "", broker.fenced)

    def _shut_down(self, broker: Broker, request: BrokerHeartbeat) -> None:
        """Take the next step of a controlled shutdown (calculateNextBrokerState).

        A broker that leads something first loses its leaderships and its places in the ISRs. It
        may stop once every active broker has reported that metadata in a heartbeat. Any other
        broker may stop at once. The permission to stop also fences the broker.
        """
        assert self.image is not None
        node, image = broker.node, self.image
        if node in self.shutdown_offsets and not broker.fenced:
            active = [other for other in image.alive() if other not in self.shutdown_offsets]
            if any(self.offsets.get(other, -1) < self.shutdown_offsets[node] for other in active):
                self.server.answer(node, request, HeartbeatHeard, "", False)
                return
        may_stop = all(partition.leader != node for partition in image.partitions.values())
        records = [replace(broker, fenced=may_stop, shuts_down=True), *self._changes(node)]
        self.shutdown_offsets[node] = self.quorum.log.end + len(records)
        answer = self._answers(node, request, HeartbeatHeard, may_stop, may_stop, refused=(True,))
        self._write(records, answer)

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

    def _wrong(self, src: int, request: AlterPartition) -> str:
        """Return the error for an ISR change request, or "" if valid
        (validateAlterPartitionData).
        """
        if self.image is None:
            return NOT_CONTROLLER
        broker, old = self.image.brokers.get(src), self.image.partitions.get(request.partition)
        if broker is None or broker.epoch != request.broker_epoch:
            return STALE_BROKER
        if old is None:
            return UNKNOWN_PARTITION
        if request.leader_epoch > old.leader_epoch or request.epoch > old.epoch:
            return NOT_CONTROLLER
        if request.leader_epoch < old.leader_epoch:
            return FENCED_EPOCH
        if src != old.leader or src not in request.isr:
            return INVALID_REQUEST
        if request.epoch < old.epoch:
            return INVALID_VERSION
        epochs = zip(request.isr, request.broker_epochs)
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
        if records := self._elect_preferred(self.image.partitions.values()):
            self._write(records, lambda _: None)

    def _elect_preferred(self, partitions: Iterable[Partition]) -> list[Record]:
        """Return the records that make the preferred replicas lead, if those are in sync."""
        assert self.image is not None
        records: list[Record] = []
        for old in partitions:
            if old.leader != old.replicas[0]:
                new = build_partition_change(
                    old, old.isr, self.rules, self.image.lives, preferred=True
                )
                records += [] if new is None else [new]
        return records

    # ---- an operator's requests ------------------------------------------------------------------
    def on_reassign(self, src: int, request: Reassign) -> None:
        """Put the named replicas first, which moves no leadership (changePartitionReassignment)."""
        if self.image is None:
            self.server.answer(src, request, AdminResult, NOT_CONTROLLER)
            return
        records: list[Record] = []
        for name, first in request.preferred.items():
            old = self.image.partitions[name]
            replicas = (first, *(node for node in old.replicas if node != first))
            records.append(replace(old, replicas=replicas, epoch=old.epoch + 1))
        self._write(records, self._answers(src, request, AdminResult))

    def on_elect(self, src: int, request: ElectLeaders) -> None:
        """Hold a preferred election, which fails if a replica is not in sync (electLeader)."""
        image = self.image
        if image is None:
            self.server.answer(src, request, AdminResult, NOT_CONTROLLER)
            return

        def then(committed: bool) -> None:
            partitions = [image.partitions[name] for name in request.names]
            error = "" if all(p.leader == p.replicas[0] for p in partitions) else NOT_PREFERRED
            self.server.answer(src, request, AdminResult, error if committed else NOT_CONTROLLER)

        if records := self._elect_preferred(image.partitions[name] for name in request.names):
            self._write(records, then)
        else:
            then(True)
