"""The tables of documented guarantees that releases had, built from the databases' profiles."""

from __future__ import annotations

from capray.addons.databases.crdt.guarantees import TAKES_AWAY
from capray.policies.profiles import profile_of
from capray.sweep.specification.study_registry import import_study_module

__all__ = ["RUNGS", "SOURCES", "TAKES_AWAY"]

_ladder = import_study_module("ladder")
RUNGS = _ladder.RUNGS
SOURCES: dict[str, str] = {
    key: text
    for policy in _ladder.COMPARED_POLICIES
    for key, text in vars(profile_of(policy).part("guarantees"))["SOURCES"].items()
}
