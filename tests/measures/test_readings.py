"""A reading claims no more than its trials show."""

import random
from statistics import fmean, median

import pytest

from capray.addons.choose.constraints import parse_constraint
from capray.measures.reading_types import NEVER, Kind
from capray.measures.readings import combine, read
from capray.measures.wording import IN_SENTENCE, word

OUTAGE = "write_outage_us"
UNSETTLED = {"unsettled": "node 0 was starting", "unsettled_outage": True}
SPARSE = {"outage_unresolved_write": True}
PROVEN = {"outage_lower_bound_write_us": 4}
UNENDED = {"write_outage_censored": True}


@pytest.mark.parametrize(
    ("column", "row", "cell", "sentence"),
    [
        (OUTAGE, {OUTAGE: 9}, "9 s", "9 s"),
        (OUTAGE, {OUTAGE: 9} | PROVEN, "9 s", "9 s"),
        (OUTAGE, {OUTAGE: 9} | SPARSE, "<=9 s", "at most 9 s"),
        (OUTAGE, {OUTAGE: 9} | UNSETTLED, "9+ s", "at least 9 s"),
        (OUTAGE, {OUTAGE: 9} | UNSETTLED | SPARSE, "n/a", "unknown"),
        (OUTAGE, {OUTAGE: 9} | UNENDED, ">9 s", "never ended (at least 9 s)"),
        (OUTAGE, {OUTAGE: 9} | UNENDED | SPARSE | PROVEN, "n/a", "unknown"),
        (OUTAGE, {OUTAGE: None}, "n/a", "n/a"),
        ("convergence_us", {"convergence_censored": True}, "never", "never converged"),
        ("lost_writes", {"lost_writes": 0, "availability_write": 0.0}, "n/a", "unknown"),
        ("stale_reads", {"stale_reads": 0, "operations_write": 0}, "n/a", "unknown"),
        (
            "staleness_max_us",
            {"staleness_max_us": None, "provably_stale_read_fraction": 0.0},
            "0 s",
            "0 s",
        ),
    ],
)
def test_each_kind_of_row_has_its_words(column, row, cell, sentence):
    reading = read(row, column)
    assert word(reading, "{} s".format) == cell
    assert word(reading, "{} s".format, IN_SENTENCE) == sentence


def draw_trial(chance):
    """Return a true outage, and a row that a trial with that outage could have stored."""
    true_us = chance.randint(5, 50)
    return chance.choice(
        [
            (true_us, {OUTAGE: true_us}),
            (true_us, {OUTAGE: true_us + chance.randint(1, 30)} | SPARSE),
            (true_us, {OUTAGE: true_us + chance.randint(1, 30)} | SPARSE | PROVEN),
            (true_us, {OUTAGE: chance.randint(0, true_us)} | UNSETTLED),
            (NEVER, {OUTAGE: true_us} | UNENDED),
        ]
    )


@pytest.mark.parametrize("statistic", [fmean, median, min, max])
def test_a_combined_reading_is_true_of_the_real_values(statistic):
    chance = random.Random(0)
    kinds = set()
    for _ in range(300):
        truths, rows = zip(*(draw_trial(chance) for _ in range(chance.randint(1, 4))))
        truth = statistic(truths)
        reading = combine((read(row, OUTAGE) for row in rows), statistic)
        kinds.add(reading.kind)
        assert reading.low <= truth <= reading.high
        assert reading.kind is Kind.AT_LEAST or reading.rank >= truth
        assert reading.kind is Kind.AT_MOST or reading.rank <= truth
    assert kinds == {Kind.EXACT, Kind.AT_LEAST, Kind.AT_MOST, Kind.NEVER_ENDED}


def test_a_condition_is_decided_only_as_the_real_value_would_decide_it():
    chance = random.Random(1)
    for _ in range(300):
        truth, row = draw_trial(chance)
        sign, limit = chance.choice(["<=", ">="]), chance.randint(0, 60)
        condition = parse_constraint(f"write_outage{sign}{limit}us")
        holds = truth <= limit if sign == "<=" else truth >= limit
        if condition.is_violated_by(row):
            assert not holds
        elif not condition.why_unknown(row):
            assert holds


def test_a_verdict_that_is_false_is_not_mistaken_for_a_count_of_zero():
    assert not parse_constraint("linearizable=invalid").why_unknown({"linearizable": "invalid"})


def test_a_trial_without_writes_has_no_known_time_to_converge():
    row = {"convergence_us": 0, "convergence_censored": False, "operations_write": 0}
    assert read(row, "convergence_us").kind is Kind.UNKNOWN


@pytest.mark.parametrize(
    "flag", ["write_outage", "slowest_node_write_outage", "client_outage_web_read"]
)
def test_a_flag_of_an_unsettled_trial_is_no_lower_bound(flag):
    column = f"{flag}_censored"
    assert read({column: False, "unsettled_outage": True}, column).kind is Kind.EXACT


def test_an_upper_bound_on_the_side_says_nothing_about_a_node_with_a_longer_gap():
    row = {"write_outage_us": 5_000_000, "outage_unresolved_write": True}
    row |= {"slowest_node_write_outage_us": 5_000_000, "outage_upper_bound_node_us": 20_000_000}
    node = read(row, "slowest_node_write_outage_us")
    assert (node.kind, node.position, node.high) == (Kind.UNKNOWN, None, 20_000_000)
