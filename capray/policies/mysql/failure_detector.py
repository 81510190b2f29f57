"""Group Replication's failure detector, which decides when a member is suspected and expelled.

A member checks once a second, and suspects every member that was silent for 5 s
(DETECTOR_LIVE_TIMEOUT and detector_task in xcom_detector.cc). A separate thread examines the
suspicions when a new suspicion is added, and then every 15 s (SUSPICION_PROCESSING_THREAD_PERIOD
and run_process_suspicions in gcs_xcom_control_interface.cc). At an examination, the first reachable
member expels the suspects whose member_expel_timeout has passed, provided that it reaches a
majority. The default timeout of 5 s therefore has the same effect as a timeout of 15 s.
"""

from collections.abc import Callable, Iterable

from capray.replica import Replica

SILENT_AFTER_US = 1_500_000  # A member that is silent for this long has missed a heartbeat.
SUSPECT_AFTER_US = 5_000_000
EXAMINATION_US = 15_000_000


class Detector:
    """One member's opinion of which other members are reachable."""

    def __init__(self, owner: Replica, expel_timeout_us: int, expel: Callable[[int], None]) -> None:
        self.owner, self.expel_timeout_us, self.expel = owner, expel_timeout_us, expel
        self.heard_at: dict[int, int] = {}  # has an entry for each other member
        self.suspected_at: dict[int, int] = {}

    def watch(self, members: Iterable[int]) -> None:
        """Watch exactly the other `members` from now on."""
        now, node = self.owner.elapsed, self.owner.node
        self.heard_at = {peer: self.heard_at.get(peer, now) for peer in members if peer != node}
        self.suspected_at = {
            peer: since for peer, since in self.suspected_at.items() if peer in self.heard_at
        }

    def hear(self, peer: int) -> None:
        """Record a message from `peer`, which ends any suspicion of that member."""
        if peer in self.heard_at:
            self.heard_at[peer] = self.owner.elapsed
            self.suspected_at.pop(peer, None)

    def reachable(self) -> list[int]:
        """Return the members that are not suspected, including this member, in order."""
        return sorted({self.owner.node, *self.heard_at} - self.suspected_at.keys())

    def has_majority(self) -> bool:
        """Return whether more than half of the members are reachable."""
        return 2 * len(self.suspected_at) <= len(self.heard_at)

    def responsive(self, within_us: int = SILENT_AFTER_US) -> list[int]:
        """Return this member and the members that it has heard from in the last `within_us`."""
        since = self.owner.elapsed - within_us
        return sorted(
            {self.owner.node, *(peer for peer, at in self.heard_at.items() if at >= since)}
        )

    def check(self) -> None:
        """Suspect the members that have been silent for too long."""
        now, known = self.owner.elapsed, len(self.suspected_at)
        for peer, heard_at in self.heard_at.items():
            if now - heard_at >= SUSPECT_AFTER_US:
                self.suspected_at.setdefault(peer, now)
        if len(self.suspected_at) > known:
            self._examine()

    def _examine(self) -> None:
        if self.suspected_at:
            self.owner.later(EXAMINATION_US, self._examine)
        if self.has_majority() and self.reachable()[0] == self.owner.node:
            for peer, since in self.suspected_at.items():
                if self.owner.elapsed - since >= self.expel_timeout_us:
                    self.expel(peer)
