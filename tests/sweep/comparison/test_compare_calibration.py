"""How often `capray compare` mistakes chance for a change, and whether it finds a real change.

The long form measures the rates that the manual states. To see them, run
`CAPRAY_FULL=1 pytest -n0 -s tests/sweep/comparison/test_compare_calibration.py`.

The comparisons are drawn from 60 seeds of Redis and ZooKeeper at 16 points, four of which lose
writes in only some trials. The rate for 3 paired seeds covers all default metrics, and the other
rates cover the five main ones.

The configurations with a doubled timeout cover every policy that fails over. MySQL Group
Replication starts from an expel timeout of 10 s, because its default of 5 s expels a member at the
same time.
"""

import math
import os
import random
from collections import Counter

import pytest

import capray
from capray.sweep import stats
from capray.sweep.compare import DEFAULT_MEASURES, default_metrics_to_compare
from capray.sweep.comparison.point_differences import compare_rows, is_significant

long_form = pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="needs CAPRAY_FULL=1")
MOST_FALSE_ALARMS = 0.07
POOL_SEEDS = 60
MAIN_METRICS = [
    "availability_during",
    "write_outage_us",
    "stale_read_fraction",
    "lost_writes",
    "linearizable",
]
# The numbers of seeds of the two results, and whether their trials are paired.
DESIGNS = [(3, 3, True), (10, 10, True), (10, 10, False), (30, 3, False)]
# The policy, its fixed settings, its failover timeout, and that timeout's usual value in ms.
FAILOVERS = {
    "etcd": ("etcd", {}, "election_timeout", 1_000),
    "omnipaxos": ("omnipaxos", {}, "election_timeout", 500),
    "zookeeper": ("zookeeper", {}, "tick_time", 2_000),
    "redis": ("redis", {}, "down_after", 30_000),
    "kafka": ("kafka", {}, "broker_session_timeout", 9_000),
    "mongodb": ("mongodb", {}, "election_timeout", 10_000),
    "mysql": ("mysql", {"replication": "semisync"}, "promote_after", 15_000),
    # A group examines its suspicions every 15 s, so its default of 5 s acts exactly like 10 s.
    "group": ("mysql", {"replication": "group"}, "group_replication_member_expel_timeout", 10_000),
    "patroni": ("patroni", {}, "ttl", 30_000),
    "repmgr": ("postgres", {"promotion": "automatic", "standby": 1}, "reconnect_interval", 10_000),
    "cloudnativepg": ("cloudnativepg", {}, "node_monitor_grace_period", 50_000),
}
PARTITIONS = {"etcd": "20s", "omnipaxos": "20s", "repmgr": "160s", "cloudnativepg": "160s"}


def count_false_alarms(pool, metrics, design, pairs):
    """Draw pairs of sweeps with disjoint seeds from `pool`, and count those with each verdict.

    For a paired design, the seeds are renumbered. That imitates a change that alters the course of
    every trial, but not the distribution of any metric.
    """
    first_size, second_size, is_paired = design
    draw = random.Random(str(design))
    all_seeds = sorted({row["seed"] for row in pool})
    exact = stats.t_critical_value
    failures = Counter()
    with pytest.MonkeyPatch.context() as patch:
        # Whole degrees of freedom are cached. Rounding up can only add false alarms.
        patch.setattr(stats, "t_critical_value", lambda freedom: exact(math.ceil(freedom)))
        for _ in range(pairs):
            drawn = draw.sample(all_seeds, first_size + second_size)
            first = [row for row in pool if row["seed"] in drawn[:first_size]]
            second = [row for row in pool if row["seed"] in drawn[first_size:]]
            if is_paired:
                partners = dict(zip(drawn[first_size:], drawn))
                second = [row | {"seed": partners[row["seed"]]} for row in second]
            table = compare_rows(first, second, metrics)
            failures["significant"] += any(
                is_significant(it) and not it["new_anomaly"] for it in table
            )
            failures["new anomaly"] += any(line["new_anomaly"] for line in table)
            failures["always much worse"] += any(line["always_much_worse"] for line in table)
    return failures


def synthetic_trials(seeds, timeout_us=10e6):
    """Return eight points, at four of which half of the trials lose writes."""
    rows = []
    for seed in seeds:
        draw = random.Random(f"{seed} {timeout_us}")
        for nodes in range(1, 9):
            row = {"key": f"{nodes}|{seed}", "label": "a", "nodes": nodes, "duration": "60s"}
            row["seed"] = seed
            row["write_outage_us"] = timeout_us * draw.uniform(1, 1.5)
            row["lost_writes"] = draw.choice([0, draw.randint(48, 52)]) if nodes > 4 else 0
            rows.append(row)
    return rows


@pytest.mark.extended
@pytest.mark.parametrize("design", DESIGNS, ids=str)
def test_synthetic_sweeps_that_differ_only_in_their_seeds_rarely_fail(design):
    pool = synthetic_trials(range(200))
    failures = count_false_alarms(pool, ["write_outage_us", "lost_writes"], design, pairs=100)
    assert failures["significant"] / 100 <= MOST_FALSE_ALARMS


@pytest.mark.extended
def test_a_few_noisy_trials_rarely_differ_from_many_steady_trials_with_the_same_mean():
    draw = random.Random(16)

    def trials(seeds, deviation):
        return [
            row | {"write_outage_us": draw.gauss(100, deviation)} for row in synthetic_trials(seeds)
        ]

    count = 1000 if os.environ.get("CAPRAY_FULL") else 60
    tables = (
        compare_rows(trials(range(30), 1), trials(range(30, 33), 5), ["write_outage_us"])
        for _ in range(count)
    )
    failures = sum(any(map(is_significant, table)) for table in tables)
    print(f"With unequal variances, {failures} of {count} pairs fail.")
    assert failures / count <= MOST_FALSE_ALARMS


@pytest.mark.parametrize("seeds", [range(10), range(10, 20)])
def test_ten_seeds_find_a_doubled_timeout_at_every_synthetic_point(seeds):
    doubled = synthetic_trials(seeds, timeout_us=20e6)
    table = compare_rows(synthetic_trials(range(10)), doubled, ["write_outage_us", "lost_writes"])
    assert [line["measure"] for line in table if line["told_apart"]] == ["write_outage_us"] * 8


def simulate(directory, configurations, grids, seeds):
    variants = tuple(
        capray.Variant(label=str(number), policy=policy, settings=settings, shape="leader-minority")
        for number, (policy, settings) in enumerate(configurations)
    )
    base = {"workload": {"rate": 5}}
    sweep = capray.Sweep(
        name="calibration", variants=variants, grids=grids, seeds=seeds, after="10s", base=base
    )
    rows = capray.run_sweep(sweep, directory, engine="local").ordered()
    return list(rows)


@long_form
@pytest.mark.timeout(3600)
def test_simulated_sweeps_that_differ_only_in_their_seeds_rarely_fail(tmp_path):
    redis = [("redis", {"down_after": timeout}) for timeout in ("3s", "12s")]
    grid = capray.Grid(nodes=(3, 5), durations=("10s", "20s"))
    # These partitions end so close to the timeout that only some trials fail over.
    borderline = capray.Grid(nodes=(3, 5), durations=("3200ms", "3500ms"), labels=("1",))
    pool = simulate(tmp_path, [("zookeeper", {}), *redis], [grid, borderline], POOL_SEEDS)
    losing = {(row["label"], row["nodes"], row["duration"]) for row in pool if row["lost_writes"]}
    safe = {(row["label"], row["nodes"], row["duration"]) for row in pool if not row["lost_writes"]}
    print(f"\n{len(losing & safe)} of {len(losing | safe)} points lose writes in only some trials.")
    assert losing & safe
    for design in DESIGNS:
        metrics = default_metrics_to_compare(pool, pool) if design == DESIGNS[0] else MAIN_METRICS
        failures = count_false_alarms(pool, metrics, design, pairs=1000)
        print(f"Of 1,000 pairs of the design {design}, these fail: {dict(failures)}")
        assert failures["significant"] / 1000 <= MOST_FALSE_ALARMS


@long_form
@pytest.mark.parametrize("name", FAILOVERS)
def test_ten_seeds_find_a_doubled_failover_timeout(tmp_path, name):
    policy, settings, timeout, usual_ms = FAILOVERS[name]
    grid = capray.Grid(nodes=(3,), durations=(PARTITIONS.get(name, "80s"),))
    usual = simulate(tmp_path / name, [(policy, settings | {timeout: f"{usual_ms}ms"})], [grid], 20)
    slower = [(policy, settings | {timeout: f"{2 * usual_ms}ms"})]
    doubled = simulate(tmp_path / "doubled", slower, [grid], 10)
    for baseline in (usual[:10], usual[10:]):  # These are the same seeds, and then other seeds.
        table = compare_rows(baseline, doubled, DEFAULT_MEASURES)
        regressions = [line["measure"] for line in table if line["told_apart"] and line["worse"]]
        print(name, regressions)
        assert regressions
