"""How long does a partitioned ZooKeeper minority serve stale reads, and how long is the write
outage?

The study measures both times for several values of tickTime and syncLimit. A follower's connection
to its leader times out after syncLimit x tickTime without a message. A leader steps down at the
first tick at which it has had no quorum of synced followers for that long (Learner and Leader.lead
in ZooKeeper 3.8). A minority therefore serves local reads for that time, and a partitioned leader
for up to two more ticks. A majority that lost its leader accepts no writes for the same time plus
an election.

The workload is that of the real runs in real_servers.toml. There are 5 servers with one
client each, and a client sends 20 operations per second (Poisson, half reads, 5 keys). Two nodes
are partitioned from the other three. With `follower_cut` the leader is in the majority, and with
`leader_cut` it is in the minority. A partition begins at a random point of the leader's tick.
Without `--durations`, it lasts 3 ticks and 10 s longer than the limit, and the defaults, tickTime
2 s and syncLimit 5, are also run with the measured partition of 10 s and its point in the tick.

All metrics are in seconds:

- serves is the time from the start of the partition to the minority's last successful read in it.
- stale is the maximum staleness of a read.
- leaderless is the time from the start of the partition to the majority's first successful write.
  It is reported only for `leader_cut`.
- returns is the time from the heal until every node has served a read.

In the JSON output, `published` is the median of 3 real runs with a partition of 10 s. For the
partition of 26 s it comes from longer_partitions.toml, and it is null for any other scenario. `within`
follows the rule of docs/validation.md, which needs `--seeds 16` to show a difference.
`limit` is syncLimit x tickTime. To adapt a copy, edit the constants at its top.

    python experiments/zookeeper_minority.py --tick-time 1s 2s --sync-limit 5 --json
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from itertools import product
from typing import Any

from capray import Grid, Study, Sweep, Variant, duration_us, run_sweep_script
from capray.addons.builtin_studies.zookeeper import (
    LEADER_SIDES,
    LIMIT,
    MEASURED_CUT,
    MEASURED_PHASE,
    RECOVERY_TITLES,
    SERVES,
    TICK,
    TITLES,
    Report,
    invalid_value,
    only_value,
    partition_seconds,
    require_two_sides,
    row_of,
    show_us,
)
from capray.replica import SECOND

# Each setting varies by itself, while the other keeps ZooKeeper's default (TICK and LIMIT).
TICKS = {
    "ci": ("1s", "2s"),
    "default": ("500ms", "1s", "2s", "4s"),
    "full": ("250ms", "500ms", "1s", "2s", "3s", "4s", "6s"),
}
LIMITS = {"ci": (2, 5), "default": (2, 3, 5, 10), "full": (1, 2, 3, 5, 7, 10, 15)}
NODES = 5

# The partition topologies that leave the leader in the majority and in the minority.
SHAPES = {"follower_cut": "majority", "leader_cut": "leader-minority"}
# The workload, the links and the disks are those of the real servers with which the report compares
# the trials. After any change, the trials are not compared with those servers.
WORKLOAD = {"rate": 20, "keys": 5}  # The rate is in requests per second and node.
BASE: dict[str, Any] = {
    "link": {"floor_us": 60, "latency": {"shape": "exponential", "mean_us": 40}, "rto_us": 200_200},
    "disk": "fsync-2ms",
    "quiet_us": SECOND,
}


PLOTTED = ("serves", "stale", "leaderless")  # The docstring defines the metrics.


def options(parser: ArgumentParser) -> None:
    """Add the options for tickTime, syncLimit and the leader's side."""
    add = parser.add_argument
    help_text = (
        "The values of tickTime, with units. Each is combined with each --sync-limit. The "
        "default depends on --scale."
    )
    add("--tick-time", nargs="+", help=help_text)
    add(
        "--sync-limit",
        nargs="+",
        type=int,
        help="The values of syncLimit, in ticks. The default depends on --scale.",
    )
    sides = list(SHAPES)
    add(
        "--variant",
        nargs="+",
        choices=sides,
        default=sides,
        help="Whether the leader is in the majority (follower_cut) or the minority (leader_cut).",
    )


def tick_and_limit_pairs(given: Namespace) -> list[tuple[str, int]]:
    """Return the pairs of tickTime and syncLimit to simulate.

    If either option is given, return all combinations. Otherwise vary each setting by itself while
    the other setting keeps its default.
    """
    if given.tick_time or given.sync_limit:
        return list(dict.fromkeys(product(given.tick_time or [TICK], given.sync_limit or [LIMIT])))
    pairs = [(tick, LIMIT) for tick in TICKS[given.scale]]
    return list(dict.fromkeys([*pairs, *((TICK, limit) for limit in LIMITS[given.scale])]))


def partition_durations(given: Sequence[str], tick: str, limit: int) -> tuple[str, ...]:
    """Return the `given` partition durations, or else one that outlasts syncLimit x tickTime."""
    if given:
        return tuple(given)
    return (show_us((limit + 3) * duration_us(tick, "tick-time") + 10 * SECOND),)


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = (NODES,)
) -> Sweep:
    """Build a sweep of every pair of settings in each variant. Raise InputError for invalid
    options.
    """
    size = only_value("nodes", nodes, "the figure compares timeouts at one cluster size")
    require_two_sides(nodes)
    for duration in durations:
        partition_seconds(duration)
    variants: list[Variant] = []
    grids: list[Grid] = []

    def add(settings: dict[str, Any], cuts: tuple[str, ...], rest: str) -> None:
        added = [variant(where, rest, settings) for where in dict.fromkeys(given.variant)]
        variants.extend(added)
        labels = tuple(added_variant.label for added_variant in added)
        grids.append(Grid(nodes=(size,), durations=cuts, labels=labels))

    for tick, limit in tick_and_limit_pairs(given):
        if limit < 1:
            raise invalid_value("sync-limit", limit, "at least 1 tick")
        if not duration_us(tick, "tick-time"):
            raise invalid_value("tick-time", tick, "a duration above 0")
        settings = {"tick_time": tick, "sync_limit": limit}
        add(
            settings,
            partition_durations(durations, tick, limit),
            f"tickTime {tick}, syncLimit {limit}",
        )
        if (duration_us(tick), limit) == (duration_us(TICK), LIMIT) and not durations:
            add({**settings, **MEASURED_PHASE}, (MEASURED_CUT,), "as measured")
    return Sweep(
        name="zookeeper-minority",
        variants=tuple(variants),
        grids=tuple(grids),
        base=BASE | {"workload": WORKLOAD},
        at_us=10 * SECOND,
        after_us=20 * SECOND,
    )


def variant(where: str, rest: str, settings: dict[str, Any]) -> Variant:
    """Build a ZooKeeper variant with the leader in the majority (`where` is `follower_cut`) or in
    the minority (`leader_cut`). `rest` describes the settings in the variant's label.
    """
    return Variant(
        label=f"{where}, {rest}",
        policy="zookeeper",
        shape=SHAPES[where],
        settings=settings,
        name=f"ZooKeeper, leader in the {LEADER_SIDES[where]}, {rest}",
    )


REPORT = Report(shapes=SHAPES, plotted=PLOTTED)
STUDY = Study(
    question="How long does ZooKeeper take to detect a network partition?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    titles=RECOVERY_TITLES | {SERVES: TITLES["serves"]},
    beside=(SERVES,),
    answers=REPORT.answers,
    page=REPORT.page,
    seeds={"ci": 3, "default": 6, "full": 40},
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
