"""What a replica holds, as far as it told the record.

Decides: the newest value of a key, for policies that have no `peek` of their own; what an emptied disk
drops.
May not know: the replica.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from capray.record.record import Version


def newest_held(versions: Iterable[Version], key: str) -> Any:
    """The newest value of a key after these announcements of one replica; all of them, as a list,
    where they are merged. None where it holds none."""
    held: dict[tuple[int, ...], Any] = {}
    merged: list[Any] = []
    for version in versions:
        if not version.key:  # back from a crash: what it holds it tells anew
            held, merged = {}, []
        if version.key != key:
            continue
        if version.kind == "merge":
            merged += [] if version.value is None else [version.value]
            merged = [value for value in merged if value not in version.superseded]
        elif version.kind == "discard":
            held.pop(version.order, None)
        elif version.kind == "purge":
            held = {order: value for order, value in held.items() if order > version.order}
        else:
            held[version.order] = version.value
    return merged or (held[max(held)] if held else None)


def make_discard_versions(versions: Iterable[Version], at: int, node: int) -> list[Version]:
    """What a replica held after these announcements, as dropped at this time."""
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
