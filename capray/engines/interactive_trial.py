"""The operations with which a program drives one trial step by step.

`capray.Cluster` (`interactive_cluster.py`) calls these operations. They are implemented once in the
calling process and once by the network actor, so that both engines behave alike.
"""

from __future__ import annotations

from typing import Any

from capray.record.record import Operation
from capray.scenario.faults import Fault
from capray.simulation.net.network import Network


class InteractiveTrial:
    """A trial whose requests, faults and virtual time are controlled by the caller."""

    def _network(self) -> Network:
        raise NotImplementedError

    def advance(self, until: int) -> None:
        """Run everything up to and including `until` (virtual microseconds)."""
        raise NotImplementedError

    def call(self, node: int, at: int, f: str, key: str, value: Any) -> int:
        """A client of `node` asks at `at`.  Returns the request's id."""
        raise NotImplementedError

    def finished(self, node: int, request: int) -> Operation | None:
        """The operation of the newest request, once it is over."""
        raise NotImplementedError

    def ask(
        self, at: int, node: int, f: str, key: str, value: Any, step: int
    ) -> tuple[int, Operation]:
        """`call`, then let time pass in steps until the client has its answer or gives up. Returns
        when that is, and the operation."""
        request = self.call(node, at, f, key, value)
        while (operation := self.finished(node, request)) is None:
            at += step
            self.advance(at)
        return at, operation

    def begin_fault(self, at: int, fault: Fault) -> int:
        """A fault begins now.  Returns its index, for `end_fault`."""
        return self._network().begin(at, fault)

    def struck(self, index: int) -> tuple[int, ...]:
        """The nodes that a fault has struck."""
        return self._network().windows[index].nodes

    def end_fault(self, at: int, index: int) -> None:
        """A fault ends now."""
        self._network().end_fault(at, index)

    def roles(self) -> dict[int, str]:
        """The newest role that each node announced."""
        return dict(self._network().roles)
