"""The Raft leader's record of each follower's replication progress.

It follows progress.go, inflights.go and design.md of etcd-io/raft. In the probe state, the leader
sends one append per heartbeat interval until one is accepted. In the replicate state, it pipelines
appends up to a limit. In the snapshot state, it sends no appends until the snapshot has arrived.
"""

from collections import deque

import msgspec

PROBE, REPLICATE, SNAPSHOT = "probe", "replicate", "snapshot"


class Progress(msgspec.Struct, eq=False):
    """The replication progress of one follower, as its Raft leader knows it.

    `match` is the last index known to match, and `next` is the next index to send. `active` says
    whether the follower has responded since the last quorum check.
    """

    next: int
    limit: int
    match: int = 0
    state: str = PROBE
    active: bool = False
    probed: bool = False
    pending_snapshot: int = 0
    inflight: deque[int] = msgspec.field(default_factory=deque)

    def paused(self) -> bool:
        """Return whether the leader must wait before sending this follower more entries."""
        if self.state == REPLICATE:
            return len(self.inflight) >= self.limit
        return self.probed if self.state == PROBE else True

    def become_probe(self) -> None:
        self.next = (
            max(self.match, self.pending_snapshot) + 1 if self.state == SNAPSHOT else self.match + 1
        )
        self._become(PROBE)

    def become_replicate(self) -> None:
        self._become(REPLICATE)
        self.next = self.match + 1

    def become_snapshot(self, index: int) -> None:
        self._become(SNAPSHOT)
        self.pending_snapshot = index

    def _become(self, state: str) -> None:
        self.state = state
        self.probed = False
        self.pending_snapshot = 0
        self.inflight.clear()

    def sent(self, entries: int) -> None:
        """Record that an append with `entries` entries was sent. An empty append is not a probe."""
        if not entries:
            return
        if self.state == REPLICATE:
            self.next += entries
            self.inflight.append(self.next - 1)
        else:
            self.probed = True

    def update(self, index: int) -> bool:
        """Record that the follower's log matches up to `index`, and return whether that is new."""
        if index >= self.next:
            self.next = index + 1
        if index <= self.match:
            return False
        self.match = index
        self.probed = False
        return True

    def arrived(self, index: int) -> None:
        """Remove the appends up to `index` from the list of appends in flight."""
        inflight = self.inflight
        while inflight and inflight[0] <= index:
            inflight.popleft()

    def refused(self, rejected: int, hint: int) -> bool:
        """Move `next` back after the follower rejected an append. Return False for a stale
        rejection.
        """
        if rejected <= self.match:
            return False
        if self.state == REPLICATE:
            self.next = self.match + 1
            return True
        if self.next - 1 != rejected:
            return False
        self.next = max(min(rejected, hint + 1), self.match + 1)
        self.probed = False
        return True

    def snapshot_failed(self) -> None:
        """Return to the probe state after a failed snapshot, and pause until the next heartbeat."""
        self.pending_snapshot = 0
        self.become_probe()
        self.probed = True
