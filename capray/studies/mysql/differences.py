"""The reasons why some medians of real MySQL servers lie outside of the simulated range."""

from __future__ import annotations

from typing import NamedTuple


class Difference(NamedTuple):
    """The reason for a difference in `metrics`, in the runs whose name contains `run`."""

    run: str
    metrics: tuple[str, ...]
    reason: str


_BACKLOG = (
    "The real server probably needed this time to work off the writes that had queued up. "
    "Simulated statements take no CPU time."
)
DIFFERENCES = (
    Difference(
        "no fault",
        ("deadlocks_per_1000", "lost_per_1000", "nobody_pct", "done_pct"),
        "The value depends on how long transactions overlap, which varied with the load on the real "
        "machine. The real runs themselves differ by more than this gap.",
    ),
    Difference(
        "async, promote_after",
        ("lost", "errant"),
        "Every write in the partition is lost in both cases. By chance, two of the three real runs "
        "sent only about 265 writes, where 300 are expected.",
    ),
    Difference(
        "source restarted while partitioned for 20 s",
        ("fresh_s", "stalest_s"),
        "The real kernel presumably sends the killed source's FIN behind data that has waited since the start "
        "of the partition. The simulated network counts the retransmissions from the kill, 5 s later.",
    ),
    Difference("no timeout", ("write_gap_s",), _BACKLOG),
    Difference(
        "no timeout",
        ("stalest_s",),
        "One real replica probably received TCP's retransmission 2 s after the other replica, which "
        "is one step of the kernel's timer. The simulated replicas resume together.",
    ),
    Difference("source killed", ("write_gap_s",), _BACKLOG),
    Difference("primary partitioned for 8 s", ("write_gap_s",), _BACKLOG),
    Difference("consistency=AFTER", ("write_gap_s",), _BACKLOG),
    Difference(
        "consistency=BEFORE",
        ("write_gap_s", "expelled_s"),
        "The real group asked for the expulsion after 20 s, but decided it 40 s later, presumably "
        "behind the messages of all waiting reads. The model has no such queue.",
    ),
    Difference(
        "secondary partitioned",
        ("write_gap_s", "expelled_s"),
        "Real XCom probably stalled while it tried to reconnect to the silent member, which can also "
        "delay the expulsion. The attempts begin only after a socket's send buffer has filled, and "
        "the model has no send buffers.",
    ),
    Difference(
        "primary paused",
        ("stalest_s",),
        "The paused member recovered within 5 s in all real runs. The model samples from the recovery "
        "times after all faults, which are mostly longer.",
    ),
)


def explain_difference(run: str, metric: str) -> str:
    """Return why the real median of `metric` in the run named `run` differs from the trials.

    Return "Not explained." if no reason is known.
    """
    reasons = (
        known.reason for known in DIFFERENCES if known.run in run and metric in known.metrics
    )
    return next(reasons, "Not explained.")
