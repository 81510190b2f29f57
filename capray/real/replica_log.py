"""Derive a record's versions from repeated readings of a real replica's log.

A simulated replica reports each write at the instant when it applies the write. A real replica can
only be polled. `ReplicaLog` compares each reading with the previous one. New entries become `apply`
versions, and entries that have disappeared become `discard` versions. A version has the time of
the reading that first showed the change, so the time is late by up to the gap between two readings.
A write that is applied and rolled back between two readings is not recorded.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from itertools import takewhile

from capray.real.database import LogEntry
from capray.record.record import Version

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
