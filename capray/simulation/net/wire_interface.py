"""Where a node's traffic goes: what a node asks of whatever carries it.

Decides: how traffic is written down that goes to the network later (engines on Ray).
On engine `local` the network itself is the wire, and judges everything at once.
Times are virtual microseconds; a message's `counter` is its sender's own; `kind` is its class, `size`
its bytes.
"""

from __future__ import annotations

from typing import Any, Final

from mypy_extensions import mypyc_attr

ANNOUNCED: Final = -1  # a deed's kind, where it is not a message
CLOSED: Final = -2
DIALED: Final = -3
EXITED: Final = "exited"  # what a process announces as it ends by itself
LEFT: Final = "removed"


@mypyc_attr(allow_interpreted_subclasses=True)
class Wire:
    """What carries a node's traffic: here, it writes down what the network will judge."""

    # Plain Python runs a tenth faster where nodes and networks, which have dozens of attributes, have
    # slots. Compiled classes need none.
    __slots__ = ("deeds",)

    def __init__(self) -> None:
        # (time, node, counter, dst, kind, size, body); a message to several is one deed
        self.deeds: list[tuple[int, int, int, int | tuple[int, ...], int, int, Any]] = []

    def post(
        self, t: int, src: int, counter: int, dst: int, body: Any, kind: int, size: int
    ) -> None:
        """Carry a message to `dst`."""
        self.deeds.append((t, src, counter, dst, kind, size, body))

    def carry(
        self, t: int, src: int, counter: int, dsts: tuple[int, ...], body: Any, kind: int, size: int
    ) -> None:
        """`post` to each of `dsts`, in that order; the sender's counter goes up by 2 each."""
        if dsts:
            self.deeds.append((t, src, counter, dsts, kind, size, body))

    def connect(self, t: int, src: int, dst: int, name: str = "") -> None:
        """A node dials a peer, for the connection with this name."""
        self.deeds.append((t, src, 0, dst, DIALED, 0, name))

    def close(self, t: int, src: int, dst: int, name: str = "") -> None:
        """A node closes its end of a connection."""
        self.deeds.append((t, src, 0, dst, CLOSED, 0, name))

    def announce(self, t: int, node: int, name: str) -> None:
        """A node has a new role; or its process ends by itself (EXITED, LEFT); or its disk has what it
        persisted (PERSISTED, simulation/nodes/fault_trigger_disk.py)."""
        self.deeds.append((t, node, 0, 0, ANNOUNCED, 0, name))
