"""The reasons why some medians of real MySQL servers lie outside of the simulated range."""

from __future__ import annotations

from typing import NamedTuple


class Difference(NamedTuple):
    """The reason for a difference in `metrics`, in the runs whose name contains `run`."""

    run: str
    metrics: tuple[str, ...]
    reason: str


def _on_idle_machine(outages_s: str) -> str:
    return (
        "The busy machine needed this time to work off the writes that had queued up. On an idle "
        f"machine, three real runs had outages of {outages_s} s."
    )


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
        ("stalest_s",),
        "The real replicas probably needed half a second to reconnect and to apply the writes that "
        "they had missed. Simulated statements take no CPU time.",
    ),
    Difference(
        "for 30 s; AFTER_SYNC, no timeout", ("write_gap_s",), _on_idle_machine("53.7 to 55.7")
    ),
    Difference(
        "for 60 s; AFTER_SYNC, no timeout", ("write_gap_s",), _on_idle_machine("61.4 to 61.5")
    ),
    Difference(
        "no timeout",
        ("stalest_s",),
        "One real replica probably received TCP's retransmission 2 s after the other replica, which "
        "is one step of the kernel's timer. The simulated replicas resume together.",
    ),
    Difference("source killed", ("write_gap_s",), _BACKLOG),
    Difference("consistency=AFTER", ("write_gap_s",), _on_idle_machine("21.9 to 22.0")),
    Difference(
        "consistency=BEFORE",
        ("write_gap_s", "expelled_s"),
        "The group stalls until the old primary is reachable again at 54 s. The real old primary "
        "then had to catch up before it could fill its slots, which the model omits. On an idle "
        "machine, three real runs had outages of 57.5 to 58.3 s.",
    ),
    Difference(
        "paxos_single_leader=ON",
        ("write_gap_s",),
        "The model acknowledges commits in the pause of 0.1 s between XCom's first two attempts to "
        "reconnect. A real primary on an idle machine did not, and had an outage of 2.1 s. The "
        "busy machine probably caused the rest.",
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
