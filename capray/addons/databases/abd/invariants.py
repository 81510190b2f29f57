"""The invariants of the ABD register, on which its linearizability rests (see replica.py)."""

from typing import Any

from capray.policies.abd.messages import Store, Tag
from capray.policies.abd.replica import NOTHING, Abd
from capray.policies.common.storage_invariants import describe_too_few_copies
from capray.replica import majority
from capray.replica.invariant import Invariant


class TagInvariant(Invariant):
    """The base class of invariants about the tags in the replicas' memories and on their disks."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        # For each node, the newest synced tag and value of each key.
        self.saved: list[dict[str, tuple[Tag, Any]]] = [{} for _ in self.replicas]

    @staticmethod
    def watch(replica: Abd) -> Any:
        return replica.data.copy()

    def check_synced(self, node: int, record: Store) -> str:
        self.saved[node][record.key] = record.tag, record.value
        return ""


class TagsAreUnique(TagInvariant):
    """Two writes of a key never have the same tag."""

    name = "tags-are-unique"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.values: dict[tuple[str, Tag], tuple[int, Any]] = {}  # key and tag -> node, value

    def check_state(self, replica: Abd, before: Any, now: Any) -> str:
        for key, held in now.items():
            if before is None or before.get(key) is not held:
                tag, value = held
                first, theirs = self.values.setdefault((key, tag), (replica.node, value))
                if value != theirs:
                    return (
                        f"the tag {tag} belongs to {key} = {theirs} on node {first} and to "
                        f"{key} = {value} on node {replica.node}"
                    )
        return ""


class TagsOnlyIncrease(TagInvariant):
    """A replica replaces a value only by one with a higher tag, and recovers its synced tags."""

    name = "tags-only-increase"

    def check_state(self, replica: Abd, before: Any, now: Any) -> str:
        for key, (tag, value) in (self.saved[replica.node] if before is None else before).items():
            if (new_tag := now.get(key, NOTHING)[0]) < tag:
                return (
                    f"node {replica.node} goes back from {key} = {value} with the tag {tag} to the "
                    f"tag {new_tag}"
                )
        return ""


class DurableWhenAcknowledged(TagInvariant):
    """An operation ends only after a majority has synced its tag or a higher tag."""

    name = "durable-when-acknowledged"
    messages = (Store,)

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.tags: dict[tuple[str, str], Tag] = {}  # key and value -> the value's first tag

    def check_synced(self, node: int, record: Store) -> str:
        self.tags.setdefault((record.key, repr(record.value)), record.tag)
        return super().check_synced(node, record)

    def check_message(self, src: int, dst: int, message: Store) -> str:
        self.tags.setdefault((message.key, repr(message.value)), message.tag)
        return ""

    def check_response(self, node: int, operation: Any) -> str:
        is_read, key = operation.f == "read", operation.key
        value = operation.result if is_read else operation.value
        if value is None or (is_read and not self.settings.write_back):
            return ""
        tag = self.tags.get((key, repr(value)))
        holders = [
            holder
            for holder, saved in enumerate(self.saved)
            if tag is not None and saved.get(key, NOTHING)[0] >= tag
        ]
        needed = majority(len(self.saved))
        if len(holders) < needed:
            return describe_too_few_copies(node, operation, holders, needed)
        return ""


INVARIANTS = (TagsAreUnique, TagsOnlyIncrease, DurableWhenAcknowledged)
