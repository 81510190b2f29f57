"""Simulate the etcd membership changes that were also run on real servers."""

from itertools import pairwise
from typing import Any

from capray.record.record import Record
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

S = 1_000_000


def simulate_steps(
    *steps: str, nodes: int = 4, seed: int = 0, rate: int = 5, **settings: Any
) -> Record:
    """Simulate an administrator's `steps` with clients at every member, and return the record.

    With the seeds that the tests use, node C is not the leader.
    """
    workload = {"rate": rate, "keys": 3}
    fields = {"duration": "30s", "quiet": "1s", "workload": workload, "settings": settings}
    story = story_from_dict({"policy": "etcd", "nodes": nodes, "steps": list(steps), **fields})
    return simulate(story.scenario(), seed)


def write_outages(record: Record, least: float = 1.8) -> list[tuple[float, float]]:
    """Return the start and end, in seconds, of each write outage longer than `least` seconds.

    The default is longer than an election takes.
    """
    ends = sorted(op.complete / S for op in record.history if op.f == "write" and op.type == "ok")  # type: ignore[operator]
    return [(a, b) for a, b in pairwise(ends) if b - a > least]
