"""The invariants of state-based CRDTs with delta gossip, as replica.py and types.py state them.

The joins are those of the data type, and not the replica's own, which a subclass may have replaced.
"""

from typing import Any

from capray.policies.crdt.replica import Crdt
from capray.policies.crdt.type_adapters import LATTICES
from capray.replica.invariant import Invariant


class LatticeInvariant(Invariant):
    """The base class of invariants that compare states with the states on the nodes' disks."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.lattice = LATTICES[self.settings.type]
        self.saved: list[dict[str, Any]] = [
            {} for _ in self.replicas
        ]  # The joins of synced deltas.

    def check_synced(self, node: int, record: Any) -> str:
        if record[0] == "delta":
            saved, key = self.saved[node], record[1]
            saved[key] = self.lattice.join(saved.get(key, self.lattice.empty), record[2])
        return ""

    def find_missing(self, states: dict[str, Any], others: dict[str, Any]) -> str | None:
        """Return a key whose state in `states` has an update that its state in `others` lacks."""
        for key, state in states.items():
            other = others.get(key, self.lattice.empty)
            if other != state and self.lattice.join(other, state) != other:
                return key
        return None

    def show(self, states: dict[str, Any], key: str) -> str:
        return (
            f"{key} = {self.lattice.read(states[key])}" if key in states else f"nothing for {key}"
        )


class StateOnlyGrows(LatticeInvariant):
    """A state only moves up in its lattice, and a restart recovers all synced updates."""

    name = "state-only-grows"

    @staticmethod
    def watch(replica: Crdt) -> Any:
        return replica.states.copy()

    def check_state(self, replica: Crdt, before: Any, now: Any) -> str:
        earlier = self.saved[replica.node] if before is None else before
        if (key := self.find_missing(earlier, now)) is not None:
            change = f"from {self.show(earlier, key)} to {self.show(now, key)}"
            return f"node {replica.node} loses an update when it goes {change}"
        return ""


class AcknowledgedDeltasArrived(LatticeInvariant):
    """A peer that has acknowledged all of a node's deltas has that node's state on its disk.

    The node relies on this, because it never sends those deltas again.
    """

    name = "acknowledged-deltas-arrived"

    def applies(self) -> bool:
        return bool(self.settings.replication == "delta")

    @staticmethod
    def watch(replica: Crdt) -> Any:
        return replica.acked.copy()

    def check_state(self, replica: Crdt, before: Any, now: Any) -> str:
        for peer in replica.peers if before else ():
            if before[peer] != now[peer] == replica.sequence:
                key = self.find_missing(replica.states, self.saved[peer])
                if key is not None:
                    return (
                        f"node {replica.node} has {self.show(replica.states, key)} and no delta left "
                        f"for node {peer}, whose disk has {self.show(self.saved[peer], key)}"
                    )
        return ""


class ReadsOnlyDurable(LatticeInvariant):
    """A read returns only a synced state, so a power loss never undoes what a client has read."""

    name = "reads-only-durable"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        # A hash of each value that a node's disk has had for a key, because a set can be large.
        self.durable: set[int] = set()

    def check_synced(self, node: int, record: Any) -> str:
        super().check_synced(node, record)
        if record[0] == "delta":
            value = self.lattice.read(self.saved[node][record[1]])
            self.durable.add(hash((node, record[1], repr(value))))
        return ""

    def check_response(self, node: int, operation: Any) -> str:
        key, value = operation.key, operation.result
        is_read = operation.f == "read" and value is not None
        if is_read and hash((node, key, repr(value))) not in self.durable:
            return f"node {node} reads {key} = {value}, which is not on its disk"
        return ""


class BootNumbersIncrease(Invariant):
    """A node never reuses a sequence number, because each process has a new boot number."""

    name = "boot-numbers-increase"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.boots = [0] * scenario.nodes

    def check_synced(self, node: int, record: Any) -> str:
        if record[0] == "boot":
            last, self.boots[node] = self.boots[node], record[1]
            if record[1] <= last:
                return f"node {node} restarts with the boot number {record[1]}, after {last}"
        return ""


INVARIANTS = (StateOnlyGrows, AcknowledgedDeltasArrived, ReadsOnlyDurable, BootNumbersIncrease)
