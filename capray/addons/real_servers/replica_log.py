"""Derive a record's versions from repeated readings of a real replica's log.

A simulated replica reports each write at the instant when it applies the write. A real replica can
only be polled. `ReplicaLog` compares each reading with the previous one. New entries become `apply`
versions, and entries that have disappeared become `discard` versions. A version has the time of
the reading that first showed the change, so the time is late by up to the gap between two readings.
A write that is applied and rolled back between two readings is not recorded.
"""

import json
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from itertools import takewhile

from msgspec.structs import replace

from capray.addons.real_servers.database import LogEntry
from capray.record.record import Operation, Version

ReadLog = Callable[[int], Awaitable[list[LogEntry] | None]]


class ReplicaLog:
    """The last known log of one replica, and the versions that describe how the log changed."""

    def __init__(self, node: int) -> None:
        self.node = node
        self.entries: list[LogEntry] = []
        self.newest: dict[str, str] = {}  # The newest value of each key in `entries`.
        self.versions: list[Version] = []

    async def refresh(self, read_log: ReadLog, now_us: Callable[[], int]) -> bool:
        """Read the end of the log and record the changes. Return False if there is no log."""
        # Reading the last known entry again shows whether the log still has the same history.
        start = max(0, len(self.entries) - 1)
        tail = await read_log(start)
        if tail is not None and start and tail[:1] != self.entries[-1:]:
            start, tail = 0, await read_log(0)
        if tail is None:
            return False
        pairs = zip(self.entries[start:], tail)
        unchanged = len(list(takewhile(lambda pair: pair[0] == pair[1], pairs)))
        at_us = max(0, now_us())
        self._discard_from(start + unchanged, at_us)
        for entry in tail[unchanged:]:
            self._apply(entry, at_us)
        return True

    def _discard_from(self, length: int, at_us: int) -> None:
        if length == len(self.entries):
            return
        while len(self.entries) > length:
            key, value, epoch = self.entries.pop()
            order = (epoch, len(self.entries))
            self.versions.append(
                Version(at_us, self.node, key, json.loads(value), order, "discard")
            )
        self.newest = {entry.key: entry.value for entry in self.entries}

    def _apply(self, entry: LogEntry, at_us: int) -> None:
        key, value, epoch = entry
        replaced = (json.loads(self.newest[key]),) if key in self.newest else ()
        order = (epoch, len(self.entries))
        self.versions.append(
            Version(at_us, self.node, key, json.loads(value), order, "apply", replaced)
        )
        self.entries.append(entry)
        self.newest[key] = value


def add_overwritten_writes(
    versions: Sequence[Version], history: Sequence[Operation]
) -> list[Version]:
    """Add the acknowledged writes that a higher timestamp replaced before any reading saw them.

    Such a write is placed just before the first version of its key that has a higher timestamp. A
    write without such a version is not added, and therefore counts as lost.
    """
    seen = {(version.key, json.dumps(version.value)) for version in versions}
    missed: defaultdict[str | None, list[tuple[int, Operation]]] = defaultdict(list)
    for op in sorted(history, key=lambda op: op.ts or 0, reverse=True):
        if op.type == "ok" and op.ts is not None and (op.key, json.dumps(op.value)) not in seen:
            missed[op.key].append((op.ts, op))
    completed = []
    for version in versions:
        waiting, replaced = missed[version.key], version.superseded
        while waiting and version.kind == "apply" and waiting[-1][0] < version.order[0]:
            timestamp, write = waiting.pop()
            order = (timestamp, 0)
            completed.append(replace(version, value=write.value, order=order, superseded=replaced))
            replaced = (write.value,)
        completed.append(replace(version, superseded=replaced))
    return completed
