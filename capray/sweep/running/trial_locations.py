"""Record where the trials of a sweep ran, and describe that to the user.

Whenever a trial finishes without an error, the sweep appends one line to `ran_on.jsonl` for each
result row of that trial. A trial has several rows if several points share its scenario. The file is
needed because a sweep can be killed and resumed, even on another engine. When the sweep is
complete, its manifest gets the totals, none of which is part of the digest:

    "ran_on": {"actors": 78, "tasks": 156, "local": 0}    each row of the table counts once
    "machines": 1          the most machines that one invocation of the sweep used
    "nodes_per_actor": {"5": 1, "25": 0}    by cluster size; 0 if no trial of a size used actors
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from capray.common.atomic_write import replace_generated_file
from capray.ray_actors.jobs.trial_jobs import SITE_KINDS, Site

if TYPE_CHECKING:
    from capray.sweep.storage.manifest import Manifest


RAN_ON_FILE = "ran_on.jsonl"
PHRASES = {"actors": "on Ray node actors", "tasks": "in Ray tasks", "local": "locally without Ray"}
PHRASES["real"] = "on real servers"


class _LogLine(msgspec.Struct, frozen=True, omit_defaults=True):
    """One line of `ran_on.jsonl`, which says where a trial ran, such as on Ray actors or locally.

    A later line with the same trial `key` replaces an earlier line.
    """

    key: str
    ran_on: str
    machines: int = 1  # The number of machines that the invocation had used up to this trial.
    nodes: int = 0  # The size of the cluster, or 0 if an earlier release ran the trial.
    nodes_per_actor: int = 0
    from_totals: bool = False  # Only the totals of such lines are known, and not their keys.


class RanOnLog:
    """The log of where each trial of a sweep ran, such as on Ray actors, in a Ray task or locally.

    The log is the file `ran_on.jsonl` in the results directory. Only the sweep's process may write
    it.
    """

    def __init__(self, directory: Path) -> None:
        """Read the lines that earlier invocations of the sweep wrote."""
        self.path = directory / RAN_ON_FILE
        self.entries: dict[str, _LogLine] = {}
        self.machines: set[str] = set()
        text = self.path.read_bytes() if self.path.exists() else b""
        # A kill can leave half a line, and the next line must not be appended to that half.
        self.separator = b"\n" if text and not text.endswith(b"\n") else b""
        for line in text.splitlines():
            with suppress(msgspec.DecodeError, UnicodeDecodeError):
                entry = msgspec.json.decode(line, type=_LogLine)
                self.entries[entry.key] = entry

    def restore_from_totals(self, keys: Collection[str], manifest: Manifest) -> None:
        """Rebuild a missing `ran_on.jsonl` from the manifest's counts of where the trials ran.

        Results under version control often lack that file. The manifest says how many trials ran on
        each engine but not which, so the trials `keys` are assigned to engines arbitrarily. This
        keeps the totals right if more trials are added later.
        """
        totals = manifest.get("ran_on") or {}
        kinds = [kind for kind in PHRASES for _ in range(totals.get(kind, 0))]
        if self.entries or len(kinds) != len(keys):
            return
        entries = [
            _LogLine(key, kind, machines=manifest.get("machines", 1), from_totals=True)
            for key, kind in zip(keys, kinds)
        ]
        self._append(entries)

    def add_unlogged_trials(self, keys: Iterable[str], kind: str) -> None:
        """Add a line with the engine `kind` to `ran_on.jsonl` for each trial in `keys` that lacks one."""
        self._append([_LogLine(key, kind) for key in keys if key not in self.entries])

    def add(self, keys: Iterable[str], site: Site, nodes: int = 0) -> None:
        """Record that a trial with `nodes` nodes ran on the engine and machines that `site` names.

        `keys` identifies the trial's result rows, one for each grid point that shares the trial.
        """
        self.machines |= site.machines
        count = max(1, len(self.machines))
        entry = partial(
            _LogLine,
            ran_on=site.kind,
            machines=count,
            nodes=nodes,
            nodes_per_actor=site.nodes_per_actor,
        )
        self._append([entry(key) for key in keys])

    def count_trials_by_where_they_ran(self, keys: Collection[str]) -> dict[str, Any]:
        """Count how many of the trials `keys` ran on Ray actors, in Ray tasks or elsewhere.

        The result holds the fields for manifest.json, which the module's docstring lists.
        """
        entries = [self.entries[key] for key in keys]
        counts = Counter(entry.ran_on for entry in entries)
        return {
            "ran_on": {kind: counts[kind] for kind in (*SITE_KINDS, *counts)},
            "machines": max((entry.machines for entry in entries), default=1),
            "nodes_per_actor": _max_nodes_per_actor_by_cluster_size(entries),
        }

    def _append(self, entries: list[_LogLine]) -> None:
        if entries:
            if self.path.is_symlink():
                known = msgspec.json.Encoder().encode_lines(self.entries.values())
                replace_generated_file(self.path, known)
                self.separator = b""
            with self.path.open("ab") as file:
                file.write(self.separator + msgspec.json.Encoder().encode_lines(entries))
            self.separator = b""
            self.entries.update((entry.key, entry) for entry in entries)


def _max_nodes_per_actor_by_cluster_size(entries: list[_LogLine]) -> dict[str, int]:
    """Map each cluster size in a sweep to the most simulated nodes that one Ray actor hosted.

    The value is 0 if no trial of that size ran on actors. The mapping is empty if the cluster size
    of some trial is unknown, because any of the values could then be wrong.
    """
    # In this order, the largest value of each size comes last and replaces the other values.
    pairs = sorted({(entry.nodes, entry.nodes_per_actor) for entry in entries})
    return {str(nodes): most for nodes, most in pairs} if all(nodes for nodes, _ in pairs) else {}


def describe_where_trials_ran(manifest: Manifest) -> str:
    """Say how many of a sweep's trials ran on Ray actors, in Ray tasks or elsewhere.

    The text also says which cluster sizes ran on actors.

    The text is empty if the manifest does not have the counts, because the sweep is not complete
    or an earlier release wrote the manifest.

    >>> describe_where_trials_ran({"ran_on": {"actors": 0, "tasks": 12, "local": 0}, "machines": 2})
    '12 trials ran in Ray tasks, on 2 machines.'
    """
    ran_on = manifest.get("ran_on")
    if not isinstance(ran_on, Mapping):
        return ""
    counts = [(ran_on[kind], phrase) for kind, phrase in PHRASES.items() if ran_on.get(kind)]
    if not counts:
        return ""
    (first_count, first_phrase), *others = counts
    parts = [f"{_count_with_noun(first_count, 'trial')} ran {first_phrase}"]
    parts += [f"{count} {phrase}" for count, phrase in others]
    sentence = (
        f"{_join_with_and(parts)}, on {_count_with_noun(manifest.get('machines', 1), 'machine')}"
    )
    return f"{sentence}.{_describe_actor_use_by_cluster_size(manifest.get('nodes_per_actor'))}"


def summarize_where_trials_ran(manifest: Manifest) -> str:
    """Say in one short sentence where the trials ran. The report has the details."""
    return describe_where_trials_ran({**manifest, "nodes_per_actor": {}})


def _describe_actor_use_by_cluster_size(nodes_per_actor: object) -> str:
    """Say how many simulated nodes each Ray actor hosted, for each cluster size of a sweep.

    An example is " Clusters of 3 and 5 nodes ran with one actor for each node." Each sentence
    starts with a space, so that the text can be appended to another sentence.
    """
    if not isinstance(nodes_per_actor, Mapping) or not any(nodes_per_actor.values()):
        return ""
    sizes: dict[int, list[str]] = {}
    for nodes in sorted(nodes_per_actor, key=int):
        sizes.setdefault(nodes_per_actor[nodes], []).append(nodes)
    ways = {0: "without actors", 1: "with one actor for each node"}
    text = ""
    for most, cluster_sizes in sizes.items():
        noun = "node" if cluster_sizes == ["1"] else "nodes"
        way = ways.get(most, f"with up to {most} nodes on each actor")
        text += f" Clusters of {_join_with_and(cluster_sizes)} {noun} ran {way}."
    return text


def _join_with_and(parts: list[str]) -> str:
    return f"{', '.join(parts[:-1])} and {parts[-1]}" if len(parts) > 1 else parts[0]


def _count_with_noun(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"
