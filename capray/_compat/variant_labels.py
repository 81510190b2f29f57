"""Recover the coordinates of a study's configurations from the labels that released versions
stored.

Today a `Variant` holds its coordinates in `about`. Released results have only the label.
"""

from __future__ import annotations

import re

from msgspec.structs import replace

from capray.sweep.grid import Sweep

# study -> the pattern of its labels, with one named group for each coordinate
LABELS = {
    "locks": r"(?P<store>.+): (?P<event>.+)",
    "members": r"(?P<store>.+) \| (?P<case>.+) \| (?P<order>.+)",
    "postgres_failover": r"measured: (?P<real>.+)",
    "raft_elections": r"split (?P<split>.+)",
    "real_servers": r"(?P<system>\S+) (?P<variant>.+)",
    "repair_ablation": r"hint window (?P<window>.+)",
}


def with_coordinates(sweep: Sweep) -> Sweep:
    """Return a study's sweep with `about` filled in from the labels, if no variant has it yet."""
    if sweep.study not in LABELS or any(variant.about for variant in sweep.variants):
        return sweep
    read = re.compile(LABELS[sweep.study]).fullmatch
    variants = (
        replace(variant, about=match.groupdict()) if (match := read(variant.label)) else variant
        for variant in sweep.variants
    )
    return replace(sweep, variants=tuple(variants))
