"""Cooperative threads for policies, written as generators.

Daemons such as Patroni and repmgrd are written as long sequences of blocking calls. With this
module, their models can keep that shape. A thread yields a `Wait` and is resumed with the event's
value, or with None after a timeout.
"""

from collections import deque
from collections.abc import Generator, Hashable
from typing import Any, NamedTuple

from capray.replica import Replica

FOREVER = -1


class Wait(NamedTuple):
    """A thread's request to wait for the named event, for at most `us` microseconds."""

    event: Hashable
    us: int = FOREVER


type Thread[T] = Generator[Wait, Any, T]  # T is the type of the thread's result.


def sleep(us: int) -> Thread[None]:
    """Suspend the calling thread for `us` microseconds."""
    yield Wait("", us)


class Threads:
    """The scheduler for the cooperative threads of one simulated process."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        # name -> (thread, awaited event, deadline)
        self.waiting: dict[str, tuple[Thread[None], Hashable, int]] = {}
        # (thread name, value) pairs that are ready to run
        self.events: deque[tuple[str, Any]] = deque()
        self.runs = False

    def start(self, name: str, thread: Thread[None]) -> None:
        """Start a thread, and run it until its first wait."""
        self.waiting[name] = (thread, None, -1)
        self._go_on(name, None)

    def end(self, name: str) -> None:
        """Stop the thread `name` if it exists. A thread must not stop itself this way."""
        self.waiting.pop(name, None)

    def alive(self, name: str) -> bool:
        """Return whether the thread `name` has started and has not ended."""
        return name in self.waiting

    def tell(self, event: Hashable, value: Any = True) -> None:
        """Resume every thread that waits for `event`, and pass it `value`."""
        for name, (_, awaited, _) in list(self.waiting.items()):
            if awaited == event:
                self._go_on(name, value)

    def time_is_up(self, name: str) -> None:
        """Resume a thread whose wait has timed out. A timer of an earlier wait is ignored."""
        if name in self.waiting and 0 <= self.waiting[name][2] <= self.owner.elapsed:
            self._go_on(name, None)

    def _go_on(self, name: str, value: Any) -> None:
        thread = self.waiting[name][0]
        self.waiting[name] = (thread, None, -1)
        self.events.append((name, value))
        if self.runs:
            return  # A thread is running, so this one continues after that thread's step.
        self.runs = True
        while self.events:
            self._step(*self.events.popleft())
        self.runs = False

    def _step(self, name: str, value: Any) -> None:
        if name not in self.waiting:
            return  # An earlier thread in the queue has stopped this thread.
        thread = self.waiting[name][0]
        try:
            event, us = thread.send(value)
        except StopIteration:
            del self.waiting[name]
            return
        until = -1 if us < 0 else self.owner.elapsed + us
        self.waiting[name] = (thread, event, until)
        if us >= 0:
            self.owner.later(us, self.time_is_up, name)
