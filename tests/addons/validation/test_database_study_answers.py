"""The answers of the studies of single databases follow their rows, and not the stock outcome.

The rows here are made up, so that each conclusion is tried where it holds and where it is false.
"""

import re

import pytest

from capray.addons.builtin_studies.mongodb.real_data import MEASURES as MONGODB_METRICS
from capray.addons.builtin_studies.mongodb.trial_metrics import COMPARED_METRICS
from capray.addons.builtin_studies.mysql.real_data import METRICS as MYSQL_METRICS
from capray.addons.builtin_studies.postgres_failover.real_data import MEASURES
from capray.addons.validation.measured_outages import UNENDED
from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.addons.validation.real_server_runs.metrics import COLUMNS
from capray.commands.experiment import parse_request
from capray.errors import InputError
from capray.experiments.mysql import MODE_COLUMNS
from capray.replica import SECOND
from capray.sweep.grid import build_trial_scenario, coordinates, points

pytestmark = pytest.mark.extended


def report(name, words, measure, seeds=2):
    """Return a study's page and its results, for rows from `measure(label, seed)`."""
    study, sweep, _ = parse_request(name, ["--scale", "ci", *words])
    rows = [
        coordinates(sweep, point, build_trial_scenario(sweep, point, seed), seed)
        | {UNENDED: ""}
        | measure(point.variant.label, seed)
        for point in points(sweep)
        for seed in range(seeds)
    ]
    answers = study.answers(sweep, rows)
    page = study.page(sweep, rows, answers)
    assert len(page.table) > 1
    assert page.figures or name == "transactions"
    return page, answers


def conclude(name, words, measure, seeds=2):
    """Return a study's answer as plain text, and its results."""
    page, answers = report(name, words, measure, seeds)
    return re.sub("</?b>", "", page.answer), answers


@pytest.mark.parametrize(("lost", "cell"), [(7, "0 to 7"), (0, "0")])
def test_mysql_shows_a_write_that_any_trial_lost(lost, cell):
    def measure(label, seed):
        row = dict.fromkeys([*MODE_COLUMNS, "write_outage_us"], 0)
        return row | {"lost": lost * seed * label.startswith("Async")}

    page, _ = report("mysql", ["--durations", "40s,2s", "--nodes", "5"], measure)
    assert "5 nodes, for 2 or 40 s" in page.answer
    assert ["Asynchronous, 40 s", cell, "0", "0", "0"] in page.table


@pytest.mark.parametrize(
    ("duration", "verdict", "cell"),
    [
        ("60s", "valid", "2 of 2 trials"),
        ("60s", "unknown", "0 of 2 trials (2 unknown)"),
        ("6s", "invalid", "0 of 2 trials"),
    ],
)
def test_mongodb_counts_the_linearizable_trials_and_says_if_the_partition_is_too_short(
    duration, verdict, cell
):
    row = dict.fromkeys(COMPARED_METRICS, 0) | {
        "linearizable": verdict,
        "write_outage_us": 11 * SECOND,
    }
    page, _ = report("mongodb", ["--durations", duration], lambda *_: row)
    assert {(line[1], line[-1]) for line in page.table[1:]} == {(cell, "11")}
    assert ("too short to tell" in page.answer) is (duration == "6s")


@pytest.mark.parametrize(("lost", "amount"), [(0, "0"), (3, "0 to 3")])
def test_kafka_gives_the_outage_and_any_loss_with_acks_all(lost, amount):
    page, _ = report("kafka_cuts", [], lambda _, seed: {"gap_out": 30 + seed, "lost": lost * seed})
    place = "leader partitioned, 30 s; acks=all min.insync.replicas=2"
    assert [place, "not observed", "30 to 31", amount] in page.table


@pytest.mark.parametrize(("outage_s", "words"), [(30, "30"), (180, "never ended (at least 180)")])
def test_a_postgres_outage_that_outlasts_the_trial_is_a_lower_bound(outage_s, words):
    def measure(label, seed):
        unended = "gap_majority" if outage_s == 180 else ""
        return dict.fromkeys(MEASURES, outage_s) | {"lost": seed, UNENDED: unended}

    page, _ = report("postgres_failover", ["--policy", "Patroni 3.0.2"], measure)
    assert page.table[1] == ["Patroni 3.0.2, 120s", words, "0 to 1"]
    assert ("had not ended" in page.answer) is (outage_s == 180)


def test_kafka_reports_a_loss_under_a_fault_that_its_plot_leaves_out():
    def measure(label, seed):
        return {"gap_out": 1, "lost": 9 * seed * label.startswith("every broker alone, 60 s")}

    page, _ = report("kafka_cuts", ["--scale", "default"], measure)
    assert {line[-1] for line in page.table if line[0].startswith("every broker alone, 60 s")} == {
        "0 to 9"
    }
    assert f"of the {len(page.table) - 1} rows" in page.figures[
        "kafka_cuts"
    ].layout.title.text.replace("<br>", " ")


def test_a_real_patroni_run_does_not_judge_trials_with_another_outcome():
    words = ["--real", "alone", "--policy", "measured: primary cut off, takes the key back"]
    row = dict.fromkeys(MEASURES, 30) | {"returned": False}
    text, answers = conclude("postgres_failover", words, lambda *_: row, ENOUGH_TRIALS)
    assert {answer.within for answer in answers} == {None}
    assert "no trial ended with the same primary" in text


@pytest.mark.parametrize(("seeds", "is_decided"), [(2, False), (ENOUGH_TRIALS, True)])
@pytest.mark.parametrize(
    ("name", "words", "columns"),
    [
        ("real_servers", ["--system", "postgres"], COLUMNS.values()),
        ("transactions", [], ("others_go_on", "client_hears", "others_refused", "is_done")),
        ("mysql", ["--only", "innodb", "replicas", "group"], MYSQL_METRICS),
        ("mongodb", ["--only", "ours"], MONGODB_METRICS),
    ],
)
def test_a_wrong_model_differs_from_real_servers_once_it_has_enough_trials(
    name, words, columns, seeds, is_decided
):
    text, _ = conclude(name, words, lambda *_: dict.fromkeys(columns, 10**9), seeds)
    assert "The simulation matches 0 of" in text
    assert ("differs from" in text) is is_decided
    assert ("undecided" in text) is not is_decided


@pytest.mark.parametrize(
    ("losing", "is_concluded"),
    [({"acks=1"}, True), (set(), False), ({""}, False)],
)
def test_kafka_names_the_values_of_acks_that_lost_writes_if_others_did_not(losing, is_concluded):
    def measure(label, seed):
        return {"gap_out": 1, "lost": seed * any(acks in label for acks in losing)}

    text, _ = conclude("kafka_cuts", [], measure)
    assert text.startswith("In these trials, Kafka lost writes only with acks=1.") is is_concluded
    assert ("only with" in text) is is_concluded


def measure_redis(label, seed):
    return {"lost_writes": 830 + 28 * seed, "failover_write_us": 7 * SECOND}


def test_redis_gives_the_largest_loss_of_the_longest_partition_and_names_its_formula():
    text, answers = conclude("redis_failover", ["--durations", "31s,13s"], measure_redis)
    assert text.startswith("In a partition of 31 s, Redis lost up to 858 acknowledged writes")
    assert {answer.expected_from for answer in answers if answer.measure == "lost"} == {"formula"}


@pytest.mark.parametrize("words", [["--durations", "4s"], ["--nodes", "3"], ["--quorum", "4"]])
def test_redis_has_no_expected_loss_without_a_failover(words):
    text, answers = conclude(
        "redis_failover", words, lambda *trial: measure_redis(*trial) | {"lost_writes": 0}
    )
    assert "Redis lost 0 acknowledged writes" in text
    assert "No failover was completed" in text
    assert {answer.published for answer in answers} == {None}


@pytest.mark.parametrize("label", ["outside", "failover"])
def test_redis_answers_for_a_single_configuration(label):
    assert "up to 858" in conclude("redis_failover", ["--policy", label], measure_redis)[0]


@pytest.mark.parametrize(
    ("words", "opening", "is_compared"),
    [
        ([], "ZooKeeper's minority side kept serving reads for 2.9 s", True),
        (["--nodes", "7"], "ZooKeeper's minority side kept serving reads for 2.9 s", False),
        (["--durations", "3s"], "A partition of 3 s is too short to tell", False),
    ],
)
def test_zookeeper_gives_measured_times_or_says_that_the_partition_is_too_short(
    words, opening, is_compared
):
    columns = ("staleness_max_us", "failover_write_us", "recovery_first_read_us")
    text, _ = conclude(
        "zookeeper_minority",
        words,
        lambda _, seed: dict.fromkeys(columns, 2 * SECOND * seed) | {"beside_serves_s": 2.9},
    )
    assert text.startswith(opening)
    assert "up to 2 s stale" in text
    assert ("real servers" in text) is is_compared


@pytest.mark.parametrize(
    ("overlap_us", "sentence"),
    [
        (4000, "1 of 1 lock, two clients held the lock at once, for up to 0.004 s"),
        (0, "did not hold a lock at once"),
    ],
)
def test_any_overlap_of_lock_holders_counts_and_another_duration_is_not_judged(
    overlap_us, sentence
):
    def measure(label, seed):
        return {
            "lock_two_holders_us": overlap_us * seed,
            "lock_handover_time_us": None,
            "held": "[]",
            "both": "[]",
        }

    text, answers = conclude("locks", ["--durations", "10500ms", "--policy", "etcd"], measure)
    assert sentence in text
    assert {answer.published for answer in answers} == {None}


@pytest.mark.parametrize(
    ("name", "words", "reason"),
    [
        ("mysql", "--only group --nodes 5", "cannot change a real measurement"),
        ("mongodb", "--only ours --durations 5s", "cannot change a real measurement"),
        ("mongodb", "--nodes 2", "a minority from a majority"),
        ("zookeeper_minority", "--durations 0s", "a duration above 0"),
        ("real_servers", "--system etcd --policy redis", "one of etcd"),
    ],
)
def test_a_value_that_a_study_cannot_use_is_refused_with_the_reason(name, words, reason):
    with pytest.raises(InputError, match=reason):
        parse_request(name, words.split())
