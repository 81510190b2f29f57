"""The invariants of Dynamo (DeCandia et al., SOSP 2007, sections 4.4 to 4.6)."""

from itertools import permutations
from typing import Any

from capray.policies.common import vector_clock
from capray.policies.common.storage_invariants import describe_too_few_copies
from capray.policies.common.vector_clock import Version
from capray.policies.dynamo.messages import Store
from capray.policies.dynamo.replica import Dynamo
from capray.replica.invariant import Invariant

Siblings = dict[str, tuple[Version, ...]]  # by key


class VersionInvariant(Invariant):
    """The base class of invariants about the versions in the nodes' memories and on their disks."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.saved: list[Siblings] = [{} for _ in self.replicas]  # Each node's own synced data.

    @staticmethod
    def watch(replica: Dynamo) -> Any:
        return replica.data.copy()

    def check_synced(self, node: int, record: Any) -> str:
        if record[0] == "put":
            self.save(node, *record[1:])
        return ""

    def save(self, node: int, key: str, version: Version) -> None:
        self.saved[node][key] = vector_clock.add(self.saved[node].get(key, ()), version)[0]


class KeepsConcurrentVersions(VersionInvariant):
    """Section 4.4: a node forgets a version if and only if it has a descendant of that version."""

    name = "keeps-concurrent-versions"

    def check_state(self, replica: Dynamo, before: Any, now: Any) -> str:
        node = replica.node
        earlier = self.saved[node] if before is None else before
        for key in {**earlier, **now}:
            old, new = earlier.get(key, ()), now.get(key, ())
            if new is old:
                continue
            for version in old:
                if not vector_clock.has(new, version):
                    return (
                        f"node {node} drops {key} = {version[1]} without a version that replaces it"
                    )
            for one, other in permutations(new, 2):
                if vector_clock.descends(one[0], other[0]):
                    return f"node {node} keeps {key} = {other[1]}, which {key} = {one[1]} replaces"
        return ""


class ClocksAreUnique(Invariant):
    """Two writes of a key never have the same vector clock, because one would hide the other."""

    name = "clocks-are-unique"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.values: dict[Any, tuple[int, Any]] = {}  # key and counters -> node, value

    def applies(self) -> bool:
        return bool(self.scenario.nodes < self.settings.clock_threshold)  # No clock is truncated.

    def check_synced(self, node: int, record: Any) -> str:
        if record[0] in ("put", "hint"):
            key, (clock, value, _) = record[-2:]
            counters = tuple(entry[:2] for entry in clock)
            first, theirs = self.values.setdefault((key, counters), (node, value))
            if value != theirs:
                return (
                    f"{key} = {theirs} on node {first} and {key} = {value} on node {node} have the "
                    "same vector clock"
                )
        return ""


class DurableWhenAcknowledged(VersionInvariant):
    """Section 4.5: W nodes have synced a write or a descendant before the write is acknowledged."""

    name = "durable-when-acknowledged"
    messages = (Store,)  # A node that already has a descendant acknowledges without writing.

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.versions: dict[tuple[str, str], Version] = {}  # by key and value

    def check_synced(self, node: int, record: Any) -> str:
        if record[0] in ("put", "hint"):
            key, version = record[-2:]
            self.versions.setdefault((key, repr(version[1])), version)
            self.save(node, key, version)
        return ""

    def check_message(self, src: int, dst: int, message: Store) -> str:
        self.versions.setdefault((message.key, repr(message.version[1])), message.version)
        return ""

    def check_response(self, node: int, operation: Any) -> str:
        if operation.f != "write":
            return ""
        key = operation.key
        version = self.versions.get((key, repr(operation.value)))
        holders = [
            holder
            for holder, saved in enumerate(self.saved)
            if version is not None and vector_clock.has(saved.get(key, ()), version)
        ]
        if len(holders) < (needed := self.settings.quorums(self.scenario.nodes)[1]):
            return describe_too_few_copies(node, operation, holders, needed)
        return ""


class HintsKeptUntilDelivered(VersionInvariant):
    """Section 4.6: a node deletes a hint only after the intended replica has synced the version."""

    name = "hints-kept-until-delivered"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.hints: list[dict[int, Siblings]] = [{} for _ in self.replicas]  # Kept over a restart.

    @staticmethod
    def watch(replica: Dynamo) -> Any:
        hints = replica.handoff.hints
        return {target: rows.copy() for target, rows in hints.items()} if hints else {}

    def check_state(self, replica: Dynamo, before: Any, now: Any) -> str:
        earlier, self.hints[replica.node] = self.hints[replica.node], now
        for target, rows in earlier.items():
            for key, versions in rows.items():
                if (kept := now.get(target, {}).get(key, ())) is versions:
                    continue
                for version in versions:
                    if not vector_clock.has((*kept, *self.saved[target].get(key, ())), version):
                        return (
                            f"node {replica.node} drops its hint of {key} = {version[1]}, which is "
                            f"not on the disk of node {target} yet"
                        )
        return ""


INVARIANTS = (
    KeepsConcurrentVersions,
    ClocksAreUnique,
    DurableWhenAcknowledged,
    HintsKeptUntilDelivered,
)
