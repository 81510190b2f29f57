"""The answers of the studies of single databases follow their rows, and not the stock outcome.

The rows here are made up, so that each conclusion is tried where it holds and where it is false.
"""

import re

import pytest

from capray.addons.validation.measured_outages import UNENDED
from capray.addons.validation.mongodb.real_data import MEASURES as MONGODB_METRICS
from capray.addons.validation.mysql.real_data import METRICS as MYSQL_METRICS
from capray.addons.validation.patroni.real_data import MEASURES
from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.addons.validation.real_server_runs.metrics import COLUMNS
from capray.commands.experiment import parse_request
from capray.errors import InputError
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


@pytest.mark.parametrize(("lost", "amount"), [(0, "0"), (3, "0 to 3")])
def test_kafka_gives_the_outage_and_any_loss_with_acks_all(lost, amount):
    page, _ = report("kafka_cuts", [], lambda _, seed: {"gap_out": 30 + seed, "lost": lost * seed})
    place = "leader partitioned, 30 s; acks=all min.insync.replicas=2"
    assert [place, "not observed", "30 to 31", amount] in page.table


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
    words = ["--scale", "default", "--policy", "measured: primary cut off, takes the key back"]
    row = dict.fromkeys(MEASURES, 30) | {"returned": False}
    text, answers = conclude("real_patroni", words, lambda *_: row, ENOUGH_TRIALS)
    assert {answer.within for answer in answers} == {None}
    assert "no trial ended with the same primary" in text


@pytest.mark.parametrize(("seeds", "is_decided"), [(2, False), (ENOUGH_TRIALS, True)])
@pytest.mark.parametrize(
    ("name", "words", "columns"),
    [
        ("real_servers", ["--system", "postgres"], COLUMNS.values()),
        ("transactions", [], ("others_go_on", "client_hears", "others_refused", "is_done")),
        ("real_mysql", ["--only", "innodb", "replicas", "group"], MYSQL_METRICS),
        ("real_mongodb", ["--only", "ours"], MONGODB_METRICS),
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


@pytest.mark.parametrize(
    ("overlap_us", "seeds", "verdict"),
    [(0, 2, True), (4000, 2, None), (4000, ENOUGH_TRIALS, False)],
)
def test_any_overlap_of_holders_differs_from_real_locks_that_had_none(overlap_us, seeds, verdict):
    row = {"lock_two_holders_us": overlap_us, "lock_handover_time_us": 9 * SECOND}
    _, answers = conclude("real_locks", [], lambda *_: row, seeds)
    assert [answer.within for answer in answers[:2]] == [True, verdict]


@pytest.mark.parametrize(
    ("name", "words", "reason"),
    [
        ("real_mysql", "--nodes 5", "repeats a measurement of real servers"),
        ("real_mongodb", "--durations 5s", "repeats a measurement of real servers"),
        ("real_mysql", "--only galera", "one of innodb; replicas; group"),
        ("real_mongodb", "--only theirs", "only: 'theirs' is not accepted"),
        ("real_cluster_size", "--engine local", "judges real trials"),
        ("real_servers", "--system etcd --policy redis", "one of etcd"),
    ],
)
def test_a_value_that_a_study_cannot_use_is_refused_with_the_reason(name, words, reason):
    with pytest.raises(InputError, match=reason):
        parse_request(name, words.split())
