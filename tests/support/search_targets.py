"""Targets that were mistakes before anybody broke anything on purpose.

`released`: eight faults that reading has found in the policies of the released version c73122d,
which this repository's history has. The ninth, hints that are sent twice, shows in no answer.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).parents[2]
RELEASED = "c73122d"


class Other(NamedTuple):
    """A mistake, with the policy that has it and the one that has not."""

    name: str
    policy: str
    settings: dict[str, Any]
    sound: str
    keeps: tuple[str, ...]
    kinds: tuple[str, ...] = ()  # of faults; none: all that the policy bears


QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM", "replication_factor": 3}
STANDBYS = {"standbys": [1, 2], "promotion": "automatic"}
REJOINS = {"standbys": [1], "promote_at": "8s", "rejoin": "rewind", "synchronous_commit": "off"}
FAULTS = (
    ("a clock set back stops a thread", "postgres", STANDBYS, "answers-with-a-majority", ("clock", "crash")),
    ("records journalled twice", "postgres", REJOINS, "converges", ("cut", "crash")),
    ("reads behind a refused write", "zookeeper", {}, "answers", ()),
    ("the record takes a member for empty", "etcd", {}, "tells-the-record", ()),
    ("acknowledged on its way to the disk", "abd", {}, "linearizable", ()),
    ("read before it is on disk", "redis", {"appendonly": "always"}, "linearizable", ("power",)),
    (
        "read before it is in the commit log",
        "cassandra",
        {**QUORUM, "commitlog_sync": "batch"},
        "linearizable",
        ("power",),
    ),
    ("a clock set forward ends requests", "cassandra", QUORUM, "clocks-end-nothing", ("clock",)),
)  # fmt: skip


def _importable() -> Path:
    """A new folder whose modules can be imported."""
    folder = Path(tempfile.mkdtemp())
    sys.path.append(str(folder))
    return folder


def released() -> list[Other]:
    """The faults of the released version; none where the history does not have it."""
    folder = _importable()
    asked = ["git", "-C", str(ROOT), "archive", RELEASED, "capray/policies"]
    packed = subprocess.run(asked, capture_output=True, check=False).stdout
    if not packed:
        return []
    subprocess.run(["tar", "x", "-C", str(folder)], input=packed, check=True)
    (folder / "capray" / "policies").rename(folder / "released_policies")
    for file in (folder / "released_policies").rglob("*.py"):
        file.write_text(file.read_text().replace("capray.policies", "released_policies"))
    from released_policies import POLICIES

    return [
        Other(f"released: {name}", POLICIES[policy], settings, policy, (claim,), kinds)
        for name, policy, settings, claim, kinds in FAULTS
    ]
