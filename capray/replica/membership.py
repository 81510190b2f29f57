"""Members that come and go, as a policy sees them, and as the record keeps them.

Decides: the form of what an administrator asks, and of what a replica tells of it.
May not know: protocols, schedules.
"""

from __future__ import annotations

import msgspec


class Change(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An administrator's request to one of the members.

    `what`: `add`, `remove` or `replace` `node` (`replace`: by the newcomer `by`), or
    `force-new-cluster`: this node is to go on alone. `fault`: how many faults of the trial began before.
    """

    fault: int
    what: str
    node: int
    by: int = -1

    @property
    def newcomer(self) -> int:
        """The node that joins; -1: none does."""
        return self.node if self.what == "add" else self.by
