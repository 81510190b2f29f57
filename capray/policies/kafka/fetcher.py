"""The thread with which a Kafka follower fetches records from one leader.

The sources are AbstractFetcherThread, ReplicaFetcherThread and BrokerBlockingSender. The thread
blocks on one connection attempt or response at a time, for up to replica.socket.timeout.ms. It
truncates the follower's log where that log diverges from the leader's log.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.kafka.connections import Connections
from capray.policies.kafka.messages import Fetch, FetchAnswer, Fetched, Position
from capray.policies.kafka.partition import PartitionReplica

if TYPE_CHECKING:
    from capray.policies.kafka.broker import Broker


class Fetcher:
    """A follower's thread that fetches all topic partitions that one other broker leads."""

    def __init__(self, broker: Broker, leader: int) -> None:
        self.broker = broker
        self.leader = leader
        self.partitions: dict[str, PartitionReplica] = {}
        self.paused: dict[str, int] = {}  # the end of each topic partition's backoff after an error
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
        """Stop fetching these topic partitions for replica.fetch.backoff.ms (delayPartitions)."""
        until = self.broker.elapsed + self.broker.settings.replica_fetch_backoff_us
        self.paused |= dict.fromkeys(names, until)

    def _take(self, replica: PartitionReplica, part: Fetched) -> None:
        """Append the fetched batches, or truncate the follower's log if it has diverged.

        The sources are processPartitionData and truncateOnFetchResponse.
        """
        self.paused.pop(replica.name, None)
        if part.parts is not None:
            epoch, end = part.parts
            replica.truncate(min(end, replica.log.epochs.end_of(epoch, replica.log.end)[1]))
            return
        for batch in part.batches:
            if batch.offset == replica.log.end:
                replica.append(batch)
        replica.high_watermark = min(part.high_watermark, replica.log.end)
