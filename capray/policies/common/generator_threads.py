"""Threads of a program that waits, as generators.

Decides: which of them goes on when something happens or time is up.
May not know: what they do. A thread is a generator that yields what it waits for, and is handed
what came of it (None: the time is up). So a daemon that is written as one long sequence of calls,
as Patroni and repmgrd are, can stay one.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator, Hashable
from typing import Any, NamedTuple, TypeVar

from capray.replica import Replica

T = TypeVar("T")
FOREVER = -1


class Wait(NamedTuple):
    """For an event of this name, or for so many microseconds."""

    event: Hashable
    us: int = FOREVER


Thread = Generator[Wait, Any, T]  # which ends with a result


def sleep(us: int) -> Thread[None]:
    """Nothing but time passes."""
    yield Wait("", us)


class Threads:
    """The threads of one process."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        # name -> thread, what it waits for, until when
        self.waiting: dict[str, tuple[Thread[None], Hashable, int]] = {}
        self.events: deque[tuple[str, Any]] = deque()  # who is to go on, with what
        self.runs = False

    def start(self, name: str, thread: Thread[None]) -> None:
        """A new thread runs up to its first wait."""
        self.waiting[name] = (thread, None, -1)
        self._go_on(name, None)

    def end(self, name: str) -> None:
        """This thread goes on no more, if there is one; not called by itself."""
        self.waiting.pop(name, None)

    def alive(self, name: str) -> bool:
        """Whether a thread has not ended."""
        return name in self.waiting

    def tell(self, event: Hashable, value: Any = True) -> None:
        """Something has happened: who waits for it goes on."""
        for name, (_, awaited, _) in list(self.waiting.items()):
            if awaited == event:
                self._go_on(name, value)

    def time_is_up(self, name: str) -> None:
        """A thread goes on, unless it waits for something else by now."""
        if name in self.waiting and 0 <= self.waiting[name][2] <= self.owner.elapsed:
            self._go_on(name, None)

    def _go_on(self, name: str, value: Any) -> None:
        thread = self.waiting[name][0]
        self.waiting[name] = (thread, None, -1)
        self.events.append((name, value))
        if self.runs:
            return  # called by a thread: after its own step
        self.runs = True
        while self.events:
            self._step(*self.events.popleft())
        self.runs = False

    def _step(self, name: str, value: Any) -> None:
        if name not in self.waiting:
            return  # it was ended by the one before it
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
