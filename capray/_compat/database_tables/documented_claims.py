"""The tables of documented guarantees that releases had, built from the databases' profiles."""

from __future__ import annotations

from capray.addons.builtin_studies.ladder.configurations import COMPARED_POLICIES, RUNGS
from capray.addons.databases.crdt.guarantees import TAKES_AWAY
from capray.policies.profiles import profile_of

__all__ = ["RUNGS", "SOURCES", "TAKES_AWAY"]

SOURCES: dict[str, str] = {
    key: text
    for policy in COMPARED_POLICIES
    for key, text in vars(profile_of(policy).part("guarantees"))["SOURCES"].items()
}
