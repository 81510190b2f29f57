"""Targets that were mistakes before anybody broke anything on purpose.

`released`: eight faults that reading has found in the policies of the released version c73122d,
which this repository's history has. The ninth, hints that are sent twice, shows in no answer.
`chain`: mistakes made while chain replication (van Renesse and Schneider, OSDI 2004) was written, put
back into its source. That lies beside the project: without it there are none.
"""

from __future__ import annotations

import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).parents[2]
CHAIN = ROOT.parent / "shared" / "review" / "chain.patch"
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
# what is put back: the words of the source, and what stood there
MISTAKES = {
    "updates overtake each other at the disk": (
        "for update in new:\n            self.send(self.node, Written",
        "for update in reversed(new):\n            self.send(self.node, Written",
    ),
    "a link begins anew at one end": ("self.linked = self.fed = False\n        if", "self.fed = False\n        if"),
    "a newcomer answers before its disk has all": (
        "if self.fed and all(stamp > self.owed for stamp in self.writing):",
        "if self.fed:",
    ),
    "who died before it had anything is whole": (
        " and self.newest != NOTHING\n",
        "\n",
    ),
}  # fmt: skip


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


def chain() -> list[Other]:
    """Chain replication with each mistake put back."""
    if not CHAIN.exists():
        return []
    folder = _importable()
    added = re.search(
        r"\+\+\+ b/capray/policies/chain/replica.py\n@@.*?\n(.*?)\ndiff",
        CHAIN.read_text(),
        re.DOTALL,
    )
    assert added is not None
    source = re.sub(r"^\+", "", added[1], flags=re.MULTILINE)
    found = []
    for number, (name, (there, then)) in enumerate({"": ("", ""), **MISTAKES}.items()):
        assert there in source, name
        (folder / f"chain_{number}.py").write_text(source.replace(there, then, 1))
        if number:
            policy, sound = f"chain_{number}:ChainReplication", "chain_0:ChainReplication"
            claims = ("linearizable", "no-lost-writes", "converges")
            found.append(Other(f"chain: {name}", policy, {}, sound, claims, ("crash",)))
    return found
