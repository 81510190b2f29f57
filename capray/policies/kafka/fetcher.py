"""A follower's thread that fetches from one leader: core, AbstractFetcherThread, ReplicaFetcherThread,
BrokerBlockingSender.

Decides: what is asked for, when it is asked again, where a log that parts from the leader's is cut.
May not know: who leads.

The thread does one thing at a time: it waits for its connection, or for an answer, for up to
replica.socket.timeout.ms.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.kafka.connections import Connections
from capray.policies.kafka.messages import Fetch, FetchAnswer, Fetched, Position
from capray.policies.kafka.partition import PartitionReplica

if TYPE_CHECKING:
    from capray.policies.kafka.broker import Broker


class Fetcher:
    """Fetches the partitions that one broker leads."""

    def __init__(self, broker: Broker, leader: int) -> None:
        self.broker = broker
        self.leader = leader
        self.partitions: dict[str, PartitionReplica] = {}
        self.paused: dict[str, int] = {}  # after an error: until when
        timeout, name = broker.settings.replica_socket_timeout_us, f"fetch from {leader}"
        at_once = (0, 0)
        self.net = Connections(
            broker.owner, name, self.act, timeout, reconnect_us=at_once, blocks=True
        )
        self.net.lost = lambda: self._pause(*self.partitions)

    def act(self) -> None:
        self.net.poll()
        now = self.broker.elapsed
        due = [name for name in self.partitions if self.paused.get(name, 0) <= now]
        if due and self.net.ready(self.leader):
            positions = tuple(self._position(self.partitions[name]) for name in due)
            self.net.ask(self.leader, self._fetched, Fetch, self.broker.life.epoch, positions)
        elif self.partitions and not due:
            self.net.wake_in(min(self.paused.values()) - now)

    @staticmethod
    def _position(replica: PartitionReplica) -> Position:
        log = replica.log
        return Position(replica.name, log.end, log.epochs.last, replica.seen.leader_epoch)

    def _fetched(self, answer: FetchAnswer | None) -> None:
        for part in () if answer is None else answer.partitions:
            replica = self.partitions.get(part.name)
            if replica is None:
                continue
            if part.error:
                self._pause(part.name)
            else:
                self._take(replica, part)

    def _pause(self, *names: str) -> None:
        """delayPartitions"""
        until = self.broker.elapsed + self.broker.settings.replica_fetch_backoff_us
        self.paused |= dict.fromkeys(names, until)

    def _take(self, replica: PartitionReplica, part: Fetched) -> None:
        """processPartitionData, or truncateOnFetchResponse"""
        self.paused.pop(replica.name, None)
        if part.parts is not None:
            epoch, end = part.parts
            replica.truncate(min(end, replica.log.epochs.end_of(epoch, replica.log.end)[1]))
            return
        for batch in part.batches:
            if batch.offset == replica.log.end:
                replica.append(batch)
        replica.high_watermark = min(part.high_watermark, replica.log.end)
