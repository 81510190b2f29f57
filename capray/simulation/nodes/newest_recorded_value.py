"""Reconstruct a replica's data from the versions that it has reported.

A node uses this to show values for a policy without `peek`, and to record which writes are lost
when its disk is wiped.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from capray.record.record import Version


def newest_value_held_by_replica(versions: Iterable[Version], key: str) -> Any:
    """Return the newest value of `key`, given the log `versions` of what a replica has stored.

    The result is a list if the replica merges values, and None if the replica has no value.
    """
    held: dict[tuple[int, ...], Any] = {}
    merged: list[Any] = []
    for version in versions:
        if not version.key and version.kind != "late":
            # After this restart marker, the replica reports its data again.
            held = {}
            merged = []
        if version.key != key:
            continue
        if version.kind == "merge":
            if version.value is not None:
                merged.append(version.value)
            merged = [value for value in merged if value not in version.superseded]
        elif version.kind == "discard":
            held.pop(version.order, None)
        elif version.kind == "purge":
            held = {order: value for order, value in held.items() if order > version.order}
        else:
            held[version.order] = version.value
    return merged or (held[max(held)] if held else None)


def holds_only_versions_from(versions: Sequence[Version], at: int) -> bool:
    """Return whether a replica has stored data, and stored all of it at the instant `at`."""
    holds_any = False
    for version in reversed(versions):
        if version.key:
            if version.at != at:
                return False
            holds_any = True
        elif version.kind != "late":  # The replica restarted without its earlier versions.
            break
    return holds_any


def build_discard_records_for_held_writes(
    versions: Iterable[Version], at: int, node: int
) -> list[Version]:
    """Return records that mark every write on a replica as discarded at the time `at`."""
    held: dict[tuple[str, tuple[int, ...]], Version] = {}
    for version in versions:
        place = version.key, version.order
        if version.kind == "discard":
            held.pop(place, None)
        elif version.key and version.kind != "purge":
            held[place] = version
    return [
        Version(at, node, key, version.value, order, "discard")
        for (key, order), version in held.items()
    ]
