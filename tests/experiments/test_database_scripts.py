"""The scripts about one database or one mechanism: their findings, formulas and input errors."""

import polars as pl
import pytest
from msgspec.structs import replace
from support.extended import extended
from support.script_runs import means, plan, run

import capray
from capray.experiments import (
    cassandra_repair,
    kafka,
    locks,
    members,
    mongodb,
    mysql,
    postgres_failover,
    production_latency,
    redis_failover,
    zookeeper_minority,
)
from capray.record.record import Unsettled
from capray.sweep.grid import build_trial_scenario, points


def simulate_first(name: str, options: str) -> capray.Record:
    sweep = plan(name, options)
    return capray.simulate(build_trial_scenario(sweep, points(sweep)[0], 0), 0)


@pytest.mark.parametrize(
    ("name", "options", "complaint"),
    [
        ("cassandra_repair", "--ablation --durations 0s", "durations: '0s' is not accepted"),
        ("cassandra_repair", "--window x", "window: 'x' is not accepted"),
        ("cassandra_repair", "--repair-every 0s", "repair-every: '0s' is not accepted"),
        ("cassandra_repair", "--ablation --nodes 2", "the replication factor"),
        ("locks", "--durations 5s,9s", "it takes one duration above 0"),
        ("members", "--policy oracle", "policy: 'oracle' is not accepted"),
        ("mongodb", "--nodes 2", "nodes: 2 is not accepted"),
        ("mongodb", "--durations 0s", "a duration above 0"),
        ("mysql", "--nodes 2", "nodes: 2 is not accepted"),
        ("mysql", "--durations 0s", "a duration above 0"),
        ("postgres_failover", "--durations 0s", "a duration above 0"),
        ("production_latency", "--links moon", "'moon' is not accepted"),
        ("redis_failover", "--minority 5", "minority: 5 is not accepted"),
        ("redis_failover", "--quorum 9", "quorum"),
        ("sensitivity", "--nodes 3,5", "Give one value"),
        ("zookeeper_minority", "--tick-time soon", "tick-time: 'soon' is not accepted"),
        ("zookeeper_minority", "--tick-time 0s", "it takes a duration above 0"),
        ("zookeeper_minority", "--sync-limit 0", "sync-limit: 0 is not accepted"),
    ],
)
def test_invalid_options_get_one_line_before_any_trial(name, options, complaint):
    with pytest.raises(capray.InputError) as error:
        simulate_first(name, options)
    assert complaint in str(error.value)
    assert "\n" not in str(error.value)


# ---- Kafka, MongoDB, MySQL and PostgreSQL --------------------------------------------------------
@pytest.mark.extended
def test_unclean_leader_election_delivers_more_messages_but_loses_some(tmp_path):
    waits, goes_on, two = (f"acks=all, {topic}" for topic in kafka.TOPICS)
    results = run("kafka", f"--policy '{waits}' '{goes_on}' '{two}'", tmp_path)
    arrived, lost, unacked = (means(results, fate) for fate in kafka.COLOURS)
    assert [arrived[it] + lost[it] + unacked[it] for it in lost] == pytest.approx([1, 1, 1])
    assert lost[waits] == lost[two] == 0 < lost[goes_on]
    assert arrived[waits] < arrived[goes_on] < arrived[two]
    assert f"With {kafka.UNCLEAN}, Kafka lost acknowledged" in kafka.answer(results)
    assert f"With {kafka.TWO}, these trials lost no" in kafka.answer(results)


@pytest.mark.extended
def test_a_message_has_no_fate_while_it_can_still_be_lost():
    record = simulate_first("kafka", f"--policy 'acks=1, {kafka.UNCLEAN}'")
    assert kafka.fates(record)["lost_fraction"] > 0
    fates = kafka.fates(replace(record, unsettled=[Unsettled(0, "was starting")]))
    assert fates["arrived_fraction"] is fates["lost_fraction"] is None


@pytest.mark.extended
def test_mongodb_is_cp_only_with_the_strictest_concerns(tmp_path):
    weakest, *_, strictest = mongodb.CONCERNS
    results = run("mongodb", f"--policy '{weakest}' '{strictest}'", tmp_path)
    neither, cp = mongodb.answer(results).splitlines()
    assert neither.startswith("MongoDB was neither CP nor AP")
    assert neither.endswith(f'"{weakest}".')
    assert cp.startswith("MongoDB was CP")
    assert means(results, "lost_a_write") == {weakest: 1, strictest: 0}


@pytest.mark.parametrize(
    ("linearizable", "omitted", "served", "seconds", "start"),
    [
        (1.0, 0, 0.0, 60, "CP"),
        (1.0, 1, 0.0, 60, "of no class"),
        (1.0, 0, 0.0, 5, "of no class"),
        (None, 2, 0.0, 60, "of no class"),
        (0.5, 0, 1.0, 60, "AP"),
        (0.5, 0, None, 60, "of no class"),
        (0.5, 0, 0.3, 60, "neither"),
    ],
)
def test_mongodb_gets_a_class_only_with_evidence(linearizable, omitted, served, seconds, start):
    columns = {
        "metric": ["linearizable", mongodb.WRITES, mongodb.READS],
        "mean": [linearizable, served, served],
    }
    summary = pl.DataFrame(columns).with_columns(omitted=omitted, duration_s=seconds)
    assert mongodb.classify(summary).startswith(start)


@pytest.mark.extended
def test_semisync_loses_writes_while_group_replication_has_a_longer_outage(tmp_path):
    semisync, *_, after_commit, group, _ = list(mysql.MODES)[1:]
    results = run("mysql", f"--policy '{semisync}' '{after_commit}' '{group}'", tmp_path)
    lost, outage, seen = (
        means(results, it) for it in ("lost_writes", "write_outage", "read_then_lost")
    )
    assert lost[group] == lost[after_commit] == 0 < lost[semisync]
    assert 15e6 < outage[semisync] < 17e6 < outage[group]  # The promotion takes 15 s.
    assert seen[group] == 0 < seen[semisync] <= lost[semisync]
    assert seen[after_commit] > 0  # Such a write is visible before it is acknowledged.
    assert "in 1 of 3 configurations, and the trials of 2 rule out" in mysql.answer(results)


@pytest.mark.extended
def test_the_majoritys_outage_in_postgresql_is_unknown_until_it_has_ended():
    record = simulate_first("postgres_failover", "--policy 'Patroni, ttl 20 s' --durations 40s")
    [outage_us] = postgres_failover.time_majority_outage(record).values()
    assert 15e6 < outage_us < 27e6  # The leader key expires 15 to 20 s after the partition begins.
    early = [op for op in record.history if op.invoke < record.faults[0].at + 10e6]
    [outage_us] = postgres_failover.time_majority_outage(replace(record, history=early)).values()
    assert outage_us is None


# ---- the formulas for Redis and ZooKeeper --------------------------------------------------------
@pytest.mark.extended
def test_lost_writes_match_jepsens_split_brain_formula(tmp_path):
    """The formula leaves out up to 4 s from the heal until the old primary steps down."""
    results = run("redis_failover", "--durations 14s --rate 2", tmp_path)
    rate, partition_s, limited_s = 2, 14, 10 + 1
    failover_s = means(results, "failover_write")[redis_failover.BASELINE] / 1e6
    lost = means(results, "lost_writes")
    for placement, other_clients in (("beside", 0), ("outside", 3)):
        expected = rate * (2 * partition_s + other_clients * failover_s)
        assert 0.95 * expected <= lost[placement] <= 1.05 * expected + 4 * rate * 2
        expected = rate * (2 * limited_s + other_clients * failover_s)
        assert 0.8 * expected <= lost[f"{placement}, min-replicas 2"] <= 1.05 * expected
    assert f"The failover took {failover_s:.1f} s." in redis_failover.answer(results)


@pytest.mark.extended
def test_a_partition_shorter_than_redis_failover_loses_no_writes(tmp_path):
    results = run("redis_failover", "--durations 4s --rate 2 --min-replicas 0", tmp_path)
    assert set(means(results, "lost_writes").values()) == {0}
    assert "Only 0 of 1 trials failed over" in redis_failover.answer(results)


@pytest.mark.extended
@pytest.mark.parametrize(("tick_s", "limit"), [(1, 2), (1, 5), (0.5, 5)])
def test_sync_limit_times_tick_time_bounds_the_minoritys_reads_and_the_failover(
    tick_s, limit, tmp_path
):
    """A follower's last ping came up to half a tick before the partition, and a leader steps down up
    to two ticks after the limit. An election takes less than a second.
    """
    results = run("zookeeper_minority", f"--tick-time {tick_s}s --sync-limit {limit}", tmp_path)
    serves, stalest, first_write = (
        [us / 1e6 for us in means(results, metric).values()]
        for metric in zookeeper_minority.METRICS
    )
    limit_s, earliest_s = limit * tick_s, (limit - 0.5) * tick_s - 0.3
    assert earliest_s <= serves[0] <= limit_s + 0.1
    assert stalest[0] == pytest.approx(serves[0], abs=0.6)
    assert limit_s - 0.3 <= serves[1] <= limit_s + 2 * tick_s
    assert earliest_s <= first_write[1] <= limit_s + 1


@pytest.mark.extended
def test_a_short_partition_does_not_time_how_long_zookeepers_minority_serves(tmp_path):
    options = "--tick-time 2s --variant follower_cut --durations 3s"
    results = run("zookeeper_minority", options, tmp_path)
    assert "was not seen to stop serving reads" in zookeeper_minority.answer(results)


# ---- locks, membership changes, repair and latencies ---------------------------------------------
@pytest.mark.extended
def test_a_paused_lock_holder_breaks_mutual_exclusion_except_in_postgresql(tmp_path):
    labels = " ".join(f"'{lock}: the holder stands still'" for lock in locks.LOCKS)
    results = run("locks", f"--policy {labels}", tmp_path)
    for label, overlap_us in means(results, "lock_two_holders").items():
        assert overlap_us == 0 if label.startswith("PostgreSQL") else 15e6 < overlap_us < 23e6
    assert locks.answer(results).startswith("Yes. With 6 of 8 locks")


@pytest.mark.parametrize(
    ("store", "added_first"),
    [
        extended("etcd", "rejected"),
        extended("etcd, unchecked", "outage"),
        ("ZooKeeper, reconfig", "rejected"),
        extended("ZooKeeper, restarts", "outage"),
        extended("Cassandra, QUORUM", "outage"),
    ],
)
def test_adding_a_member_first_is_rejected_or_causes_an_outage(store, added_first, tmp_path):
    labels = (f"'{store} | 3 servers, one dead | {it}'" for it in (members.ADD, members.REMOVE))
    results = run("members", f"--policy {' '.join(labels)}", tmp_path)
    assert members.read_outcomes(results)["outcome"].to_list() == [added_first, "available"]
    verdict = (
        "Remove the failed server first." if added_first == "outage" else "These trials do not"
    )
    assert members.answer(results).startswith(verdict)


def test_the_name_of_a_replacement_selects_only_its_own_cases():
    assert {it.about["store"] for it in plan("members", "--policy etcd").variants} == {"etcd"}


@pytest.mark.parametrize(
    ("shortest_s", "longest_s", "survived", "outcome"),
    [
        (30, 53, 1, "outage"),
        (30, None, 1, "outage"),
        (1, 53, 1, "unknown"),
        (1, None, 1, "unknown"),
        (0, 0.2, None, "unknown"),
        (0, 0.2, 0, "no spare left"),
        (0, 0.2, 1, "available"),
    ],
)
def test_time_without_a_write_is_no_outage(shortest_s, longest_s, survived, outcome):
    trial = {
        "shortest_outage_us": shortest_s * 1e6,
        "longest_outage_us": longest_s and longest_s * 1e6,
        "survived_fraction": survived,
        "rejected_fraction": 0,
    }
    assert members.outcome_of(trial) == outcome


def test_the_ablation_has_all_eight_combinations_and_every_hint_window():
    labels = [it.label for it in plan("cassandra_repair", "--window 5s --window 3h").variants]
    assert labels[:3] == ["nothing", "anti-entropy", "read repair"]
    assert labels[7:] == ["hints + read repair + anti-entropy", "hint window 5s", "hint window 3h"]


@pytest.mark.extended
def test_hints_or_anti_entropy_converge_but_read_repair_and_a_short_window_do_not(tmp_path):
    labels = "nothing hints 'read repair' anti-entropy 'hint window 5s'"
    options = f"--window 5s --durations 20s --seeds 2 --policy {labels}"
    results = run("cassandra_repair", options, tmp_path)
    assert cassandra_repair.answer(results) == (
        'Within 80 s of the heal, replicas converged in 2 of 2 trials with "anti-entropy" or "hints", '
        'and in 0 of 2 trials with "hint window 5s" or "nothing" or "read repair".'
    )
    converged, differing = means(results, "convergence"), means(results, "divergence_final")
    assert converged["hints"] < 35e6  # A hint is flushed within 10 s, and sent within 10 s more.
    assert converged["anti-entropy"] < 45e6
    assert differing["read repair"] < differing["nothing"] / 2
    assert 0 < differing["hint window 5s"] <= differing["nothing"]


def test_convergence_that_the_final_reads_cause_does_not_count():
    trials = pl.DataFrame({"duration_us": 1, "convergence_us": [5_000_000, 80_000_001]})
    assert cassandra_repair.count_converged(trials, 80_000_000) == "1 of 2"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "text"),
    [
        ("--durations 0s,43s", "Without a partition, the median write latency was"),
        ("--durations 43s --policy rdbms,zookeeper", "The database changed the availability"),
        ("--durations 1s", "The partition had too few requests"),
        ("--durations 43s --nodes 2", "The table shows the partition of 43s."),
    ],
)
def test_the_answer_on_production_latencies_follows_its_trials(options, text, tmp_path):
    policy = "" if "--policy" in options else "--policy rdbms"
    results = run("production_latency", f"--links ymmr {policy} {options}", tmp_path)
    assert production_latency.answer(results).startswith(text)
    assert len(production_latency.table(results)) == len(set(results.frame()["label"]))
