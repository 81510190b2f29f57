"""Each script's answer for its stored trials, and for trials under which that answer would be false."""

from functools import cache
from pathlib import Path
from types import SimpleNamespace

import polars as pl
import pytest

import capray
from capray.reports.pages.sweep_page import summarize_default_partition
from capray.sweep.grid import build_trial_scenario, points, sweep_to_dict
from capray.sweep.study_framework.scripts import load_script

pytestmark = pytest.mark.extended

RESULTS = Path(__file__).parents[2] / "results"
STORED = {
    "two_nodes": "ci-two-nodes",
    "by_partition_duration": "partition-duration",
    "cassandra_repair": "cassandra-repair",
    "by_cluster_size": "cluster-size",
    "loss_probability": "loss-probability",
    "planned_restarts": "planned-restarts",
    "sensitivity": "sensitivity",
}


@cache
def stored(name):
    return capray.Results(RESULTS / STORED[name]).frame()


def as_results(trials, manifest):
    return SimpleNamespace(
        path=Path("nowhere/results"),
        frame=lambda *_: trials,
        ordered=trials.to_dicts,
        manifest=lambda: manifest,
    )


def answer(name, trials=None):
    """Return a script's answer for these trials, or by default for its stored trials."""
    manifest = capray.Results(RESULTS / STORED[name]).manifest()
    script = load_script(name)
    return getattr(script, "REPORT", script).answer(
        as_results(stored(name) if trials is None else trials, manifest)
    )


@pytest.mark.parametrize("directory", ["ci-textbook", "ci-cap-tradeoff", "ci-partition-sweep"])
def test_the_theorem_is_confirmed_only_while_the_available_store_shows_a_violation(directory):
    results = capray.Results(RESULTS / directory)
    rows = results.rows()
    unchecked = [
        row
        | {
            name: None
            for name in row
            if name.startswith(("stale", "provably_stale", "linearizable"))
        }
        for row in rows
    ]
    assert summarize_default_partition(rows, results.manifest()).shows_theorem
    assert not summarize_default_partition(unchecked, results.manifest()).shows_theorem


def test_two_nodes_give_up_writes_or_fresh_reads():
    assert "100% of the writes and 100% of the reads (53% stale)" in answer("two_nodes")
    assert "(2PC) served 0% of the writes and 100% of the reads (0% stale)" in answer("two_nodes")


def test_two_nodes_get_no_verdict_from_a_partition_within_the_timeout():
    trials = stored("two_nodes").with_columns(pl.col("duration_us") // 100)
    assert "too short to tell" in answer("two_nodes", trials)


def test_long_partitions_lose_writes():
    [mysql] = [it for it in answer("by_partition_duration").splitlines() if "MySQL" in it]
    assert mysql.endswith("acknowledged writes at 16 s.")


def test_an_answer_without_a_loss_names_the_longest_partition_and_guesses_no_reason():
    trials = stored("by_partition_duration").filter(duration="5s")
    text = answer("by_partition_duration", trials)
    assert text.startswith("Of 6 databases in partitions of up to 5 s, 6 gave up availability")
    assert "acknowledged writes" not in text


def test_trials_without_a_successful_write_rule_out_no_loss():
    trials = stored("by_partition_duration").filter(policy="etcd")
    no_write = trials.with_columns(availability_write=0.0)
    assert "may have lost" not in answer("by_partition_duration", trials)
    assert "may have lost" in answer("by_partition_duration", no_write)
    no_write = stored("loss_probability").with_columns(availability_write=0.0, lost_writes=0)
    assert "lost no" not in answer("loss_probability", no_write)
    no_write = stored("planned_restarts").with_columns(availability_write=0.0, lost_writes=0)
    assert "lost no" not in answer("planned_restarts", no_write)


def test_cassandra_converges_with_repair():
    counts = "12 of 12 trials with hints and read repair, and in 0 of 12 trials with neither."
    assert counts in answer("cassandra_repair")


def test_trials_that_did_not_converge_say_for_how_long_they_ran():
    trials = stored("cassandra_repair").filter(label="Hints only").with_columns(convergence_us=None)
    assert "in an unknown number of 12 trials" in answer("cassandra_repair", trials)
    assert answer("cassandra_repair", trials.with_columns(convergence_censored=True)) == (
        "Replicas converged in 0 of 12 trials with hints only. "
        "The clients kept reading at QUORUM for 60 s after the heal."
    )


def test_cassandras_replicas_and_writes_follow_the_axes():
    sweep = load_script("cassandra_repair").build_sweep(True, nodes=(4, 7), durations=("1500ms",))
    for point in points(sweep):
        scenario = build_trial_scenario(sweep, point, 0)
        assert len(scenario.placement("k0")) == point.nodes
        assert {it.node for it in scenario.requests} == set(range(point.nodes))
        assert 3_400_000 < max(it.at_us for it in scenario.requests) < 3_500_000


@pytest.mark.parametrize(
    ("duration_us", "start"),
    [
        (9e6, "A failover took 4.5 to 8.0 s, or 1.5 to 2.0 times"),
        (4e6, "The majority acknowledged"),
    ],
)
def test_only_a_write_before_the_heal_counts_as_a_failover(duration_us, start):
    script = load_script("timeout_vs_failover")
    labels = ["etcd, timeout 3 s", "etcd, timeout 4 s"]
    point = {"nodes": 3, "duration": "", "duration_us": duration_us}
    trials = pl.DataFrame({"label": labels, "failover_write_us": [4.5e6, 8e6], **point})
    manifest = {"spec": sweep_to_dict(script.build_sweep(True))}
    assert script.answer(as_results(trials, manifest)).startswith(start)


@pytest.mark.filterwarnings("ignore:.*ttl")
def test_a_failover_is_divided_by_the_timeout_that_patroni_has_raised():
    script = load_script("timeout_vs_failover")
    script.DATABASES = {"Patroni": ("patroni", "ttl")}
    point = {"nodes": 3, "duration": "", "duration_us": 45e6}
    trials = pl.DataFrame({"label": ["Patroni, timeout 3 s"], "failover_write_us": [24e6], **point})
    manifest = {"spec": sweep_to_dict(script.build_sweep(True))}
    assert "1.2 to 1.2 times the timeout" in script.answer(as_results(trials, manifest))


def test_more_nodes_do_not_help():
    text = answer("by_cluster_size")
    assert text.startswith("No, ")
    assert "They hurt it in 3 of 6 configurations. ZooKeeper (3 voters) suffered most" in text
    assert "from 77% to 33% if the leader's zone was isolated, and from 77% to 11% if" in text


def test_the_answer_changes_if_more_nodes_help():
    trials = stored("by_cluster_size").with_columns(nodes=1000 - pl.col("nodes"))
    assert answer("by_cluster_size", trials).startswith("Yes, ")


def test_one_seed_one_size_or_a_few_writes_give_no_verdict_on_the_size():
    trials = stored("by_cluster_size")
    few_writes = trials.with_columns(operations_during=12)
    for small in (trials.filter(seed=0), trials.filter(nodes=9), few_writes):
        assert answer("by_cluster_size", small).startswith("This run is too small to tell")


def unsettle(trials, policy):
    """Return the trials as if those of one policy had ended while they could still lose writes."""
    is_own = pl.col("policy") == policy
    reason = pl.when(is_own).then(pl.lit("node 0 was starting"))
    return trials.with_columns(unsettled=reason, unsettled_loss=is_own)


def test_a_first_loss_is_an_upper_bound_if_shorter_trials_had_not_settled():
    text = answer("loss_probability", unsettle(stored("loss_probability"), "patroni"))
    assert "lasted 7 s for Kafka acks=1, 10 s for MongoDB w:1, " in text
    assert "23 s or less for PostgreSQL (Patroni async) and 27 s for Redis Sentinel." in text


def test_only_settled_trials_are_said_to_have_lost_no_write():
    trials = unsettle(stored("loss_probability").filter(lost_writes=0), "kafka")
    text = answer("loss_probability", trials)
    assert "It is unknown whether Kafka acks=1 loses writes" in text
    assert "(promoted after 15 s) lost no acknowledged write in partitions of up to 14 s." in text


def test_up_to_is_the_longest_outage_and_only_a_database_that_stands_out_is_named():
    kills = stored("planned_restarts").filter(pl.col("label").str.ends_with("Kill the leader"))
    longest_s = kills["write_outage_us"].max() / 1e6
    text = answer("planned_restarts")
    assert f"Killing the leader paused writes for up to {longest_s:.0f} s." in text
    assert " s in Redis and up to 1.7 s in the other databases." in text
    assert "lost acknowledged writes in Redis." in text


def test_planned_restarts_rule_out_a_loss_only_in_settled_trials():
    trials = stored("planned_restarts").filter(policy="etcd")
    unsettled = trials.with_columns(unsettled=pl.lit("node 0 was starting"), unsettled_loss=True)
    assert "lost no acknowledged write in 64 trials" in answer("planned_restarts", trials)
    assert answer("planned_restarts", unsettled).endswith("etcd could not rule out a loss.")


def test_the_sensitivity_names_the_largest_change():
    conclusion, availability, *_ = answer("sensitivity").splitlines()
    assert conclusion.startswith('The results depend most on "Clients reach all", which had')
    assert availability.startswith('Availability for all clients changed most with "Clients reach')
    assert availability.endswith("from 59% to >99% for MongoDB w:1.")


def test_the_sensitivity_names_no_change_of_a_constant_metric():
    trials = stored("sensitivity").filter(policy="etcd")
    assert "Lost writes did not change in these trials." in answer("sensitivity", trials)
