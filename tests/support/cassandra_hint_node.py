"""A node that runs only Cassandra's hinted handoff, so that a test can drive the handoff alone."""

from typing import Any

from capray.policies.cassandra.hints import Hints
from capray.policies.cassandra.messages import HintMessage
from capray.policies.cassandra.settings import CassandraSettings

S = 1_000_000


class MockHintNode:
    """A mock replica that `Hints` uses. It records effects, and the test sets its clock."""

    def __init__(self, **settings: Any) -> None:
        self.now = 0
        self.nodes = 3
        self.settings = CassandraSettings(**settings)
        self.sent: list[HintMessage] = []
        self.timers: dict[Any, int] = {}
        self.journal: list[Any] = []
        self.alive = [True, True, True]
        self.down = 0
        self.hints = Hints(self, self.alive, lambda peer: self.down, 0, 5 * S)

    def send(self, dst: int, message: Any) -> None:
        self.sent.append(message)

    @property
    def elapsed(self) -> int:
        return self.now

    def later(self, delay_us: int, method: Any, *arguments: Any) -> None:
        self.timers[method.__name__, *arguments] = self.now + delay_us

    def cancel_later(self, method: Any, *arguments: Any) -> None:
        self.timers.pop((method.__name__, *arguments), None)

    def persist(self, record: Any, sync: bool = True) -> None:
        self.journal.append(record)

    def until(self, at: int) -> None:
        """Advance the clock to `at`, and fire the timers that expire on the way in order."""
        while self.timers and min(self.timers.values()) <= at:
            name = min(self.timers, key=lambda n: (self.timers[n], n))
            self.now = self.timers.pop(name)
            getattr(self.hints, name[0])(*name[1:])
        self.now = at

    def acknowledge(self, count: int | None = None) -> None:
        """Acknowledge the first `count` hints that were sent to node 1, or all of them."""
        messages = self.sent[:count]
        del self.sent[:count]
        for message in messages:
            self.hints.acknowledged(1, message.page, message.index)

    def write(self, count: int = 1) -> None:
        """Store `count` hints for node 1, each for a different key."""
        for i in range(count):
            self.hints.write(1, f"k{i}", (self.now + i, "v", 0))
