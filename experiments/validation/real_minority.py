"""What do real Redis and ZooKeeper lose and serve on the minority side of a longer partition?

The study repeats measurements of five real servers, two of which were partitioned from the others.
For Redis Sentinel, it compares the acknowledged writes that the old primary loses in partitions of
10 s to 90 s. For ZooKeeper, it compares how long the minority serves reads in a partition that
outlasts syncLimit x tickTime. capray/addons/validation/longer_partitions.toml has the real values.

In the JSON output, `within` says whether the real median agrees with the simulated trials under the
rule in docs/validation.md. If it does not, `why` gives the cause if it is known.

    python experiments/validation/real_minority.py --scale ci --engine local
    python experiments/validation/real_minority.py --policy redis --json
"""

from argparse import Namespace
from functools import partial
from typing import Any

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.validation.policy_presets import ZOOKEEPER_3_8
from capray.addons.validation.range_page import build_comparison_page
from capray.addons.validation.real_comparison import compare_by_label
from capray.addons.validation.real_measurements import Measurement
from capray.addons.validation.real_server_runs.data import LONGER_PARTITIONS
from capray.addons.validation.real_server_runs.metrics import BESIDE, TITLES, read_metric, row_of
from capray.replica import SECOND

NODES = 5
AT_S = 10
AFTER_S = {"redis": 40, "zookeeper": 20}  # The clients continue for this long after the heal.
QUICK_S = 26  # The scale ci repeats only the partitions of at most this duration.
REDIS = {"down_after": "5s", "quorum": 3, "min_replicas_max_lag": "10s"}
REDIS_WORKLOAD = {"rate": 10.0, "read_share": 0.0, "arrivals": "even", "keys": 5}
ZOOKEEPER_PARTITION_S = 26
ZOOKEEPER_SHAPES = {"follower_cut": "majority", "leader_cut": "leader-minority"}
ZOOKEEPER_BASE: dict[str, Any] = {
    "link": {"floor_us": 60, "latency": {"shape": "exponential", "mean_us": 40}, "rto_us": 200_200},
    "disk": "fsync-2ms",
    "quiet_us": SECOND,
    "workload": {"rate": 20, "keys": 5},
}


def partition_s(real: Measurement) -> int:
    """Return the duration of a measurement's partition."""
    return int(real.scenario.get("duration_s", ZOOKEEPER_PARTITION_S))


def repeat(real: Measurement) -> tuple[Variant, Grid]:
    """Return the configuration and the one point that repeat a real measurement."""
    settings: dict[str, Any]
    if real.source == "zookeeper":
        settings = {"tick_time": "2s", "sync_limit": 5, **ZOOKEEPER_3_8}
        shape = ZOOKEEPER_SHAPES[real.scenario["variant"]]
        base = ZOOKEEPER_BASE
    else:
        settings = REDIS | {"min_replicas_to_write": real.scenario["min_replicas"]}
        shape = "0,1|2,3,4"
        workload = REDIS_WORKLOAD | {"client_placement": real.scenario["placement"]}
        # The clients continue until the Sentinels have pointed every replica to the new primary.
        base = {"workload": workload, "until_settled": True}
    fault = {"shape": shape, "at": f"{AT_S}s", "for": f"{partition_s(real)}s"}
    variant = Variant(
        label=real.name,
        policy=real.source,
        settings=settings,
        shape="none",  # The scenario has the fault, so the grid gives only the trial's length.
        base=base | {"faults": [fault]},
    )
    length_s = AT_S + partition_s(real) + AFTER_S[real.source]
    return variant, Grid(nodes=(NODES,), durations=(f"{length_s}s",), labels=(real.name,))


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep that repeats the real measurements."""
    runs = LONGER_PARTITIONS.measurements
    chosen = [real for real in runs if given.scale != "ci" or partition_s(real) <= QUICK_S]
    variants, grids = zip(*map(repeat, chosen))
    return Sweep(name="real-minority", variants=variants, grids=grids, at_us=0, after_us=0)


STUDY = Study(
    question="Do simulated Redis and ZooKeeper minorities behave like real ones?",
    sweep=sweep_of,
    row_of=row_of,
    titles=TITLES,
    beside=BESIDE,
    answers=partial(compare_by_label, LONGER_PARTITIONS, read_metric),
    page=partial(build_comparison_page, "Redis and ZooKeeper"),
    seeds={"ci": 2, "default": 16, "full": 40},
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
    fixed=dict.fromkeys(
        ("durations", "nodes"),
        "each trial repeats a measurement of real servers (use `capray experiment redis_failover` or `zookeeper_minority`)",
    ),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
