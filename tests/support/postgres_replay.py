"""Measure stale reads at a PostgreSQL standby just after each commit."""

from capray import Cluster


def reads_after_commits(mode: str, count: int) -> tuple[float, int]:
    """Commit `count` writes with `synchronous_commit=mode`, and read each from the standby at once.

    Return the fraction of stale reads and the median commit latency in microseconds.
    """
    cluster = Cluster(
        "postgres", 2, standby=1, standby_reads=True, synchronous=True, synchronous_commit=mode
    )
    stale, latencies = 0, []
    for value in range(1, count + 1):
        cluster.now, write = cluster.engine.submit_request_and_wait(
            cluster.now, 0, "write", "x", value, 10
        )
        latencies.append(write.complete - write.invoke)
        cluster.advance(135)  # Half of a read's latency on the real server, in microseconds.
        stale += cluster.read(1, "x").result != value
        cluster.advance("10ms")
    return stale / count, sorted(latencies)[count // 2]
