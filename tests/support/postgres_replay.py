"""A trial that reads at a PostgreSQL standby just after each commit."""

from __future__ import annotations

from capray import Cluster


def reads_after_commits(mode: str, count: int) -> tuple[float, int]:
    """The share of stale reads at the standby, each sent when a commit was answered; the median
    commit, microseconds."""
    cluster = Cluster(
        "postgres", 2, standby=1, standby_reads=True, synchronous=True, synchronous_commit=mode
    )
    missed, took = 0, []
    for value in range(1, count + 1):
        cluster.now, write = cluster.engine.ask(cluster.now, 0, "write", "x", value, 10)
        took.append(write.complete - write.invoke)
        cluster.advance(135)  # half of what a read took there
        missed += cluster.read(1, "x").result != value
        cluster.advance("10ms")
    return missed / count, sorted(took)[count // 2]
