"""Labels of released versions, whose variants had no `about`.

Decides: which coordinates the labels of each study's stored results stand for.
May not know: any study.
"""

from __future__ import annotations

import re

from msgspec.structs import replace

from capray.sweep.grid import Sweep

# study -> its labels, with the names of the coordinates in them
LABELS = {
    "locks": r"(?P<store>.+): (?P<event>.+)",
    "members": r"(?P<store>.+) \| (?P<case>.+) \| (?P<order>.+)",
    "postgres_failover": r"measured: (?P<real>.+)",
    "raft_elections": r"split (?P<split>.+)",
    "real_servers": r"(?P<system>\S+) (?P<variant>.+)",
    "repair_ablation": r"hint window (?P<window>.+)",
}


def with_coordinates(sweep: Sweep) -> Sweep:
    """A study's sweep, each variant with its coordinates also where a released version stored it."""
    if sweep.study not in LABELS or any(one.about for one in sweep.variants):
        return sweep
    read = re.compile(LABELS[sweep.study]).fullmatch
    variants = (
        replace(one, about=match.groupdict()) if (match := read(one.label)) else one
        for one in sweep.variants
    )
    return replace(sweep, variants=tuple(variants))
