"""Trials in which etcd members join and leave, as they were run on real servers."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

from capray.record.record import Record
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

S = 1_000_000


def trial(*steps: str, nodes: int = 4, seed: int = 0, rate: int = 5, **settings: Any) -> Record:
    """Clients at every member, and an administrator's steps; C does not lead with these seeds."""
    load = {"rate": rate, "keys": 3}
    plain = {"duration": "30s", "quiet": "1s", "workload": load, "settings": settings}
    story = story_from_dict({"policy": "etcd", "nodes": nodes, "steps": list(steps), **plain})
    return simulate(story.scenario(), seed)


def gaps(record: Record, least: float = 1.8) -> list[tuple[float, float]]:
    """When nobody's write was answered for longer than an election takes: from, until."""
    ends = sorted(op.complete / S for op in record.history if op.f == "write" and op.type == "ok")  # type: ignore[operator]
    return [(a, b) for a, b in pairwise(ends) if b - a > least]
