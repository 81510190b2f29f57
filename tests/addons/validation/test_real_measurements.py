"""The file format for measurements of real servers, and their comparison with simulated trials."""

import json

import pytest

from capray.addons.validation.real_comparison import (
    ENOUGH_TRIALS,
    compare_measurement,
    describe_real_agreement,
)
from capray.addons.validation.real_measurements import parse_measurements
from capray.measures.readings import read
from capray.sweep.study_framework.measured_vs_published import answers_table, print_answers
from capray.sweep.study_framework.study import build_mismatch_section

TEXT = """
metrics.lost = { title = "lost writes", is_loss = true }
metrics.elected = { title = "time until the election (s)", is_event = true }
metrics.back = { title = "time until the return (s)", is_event = true }
metrics.p50 = { title = "median latency (ms)", is_judged = false }
causes.slow = "The real disk was slow."

[sources.ours]
database = "Example"
server = "Example 1.0"
method = "One client wrote ten times per second."
precision = { lost = 1, elected = 0.1, back = 0.1, p50 = 0 }

[[measurements]]
name = "partition"
source = "ours"
scenario = {}
values.lost = { median = 1 }
values.elected = { median = 10, least = 9, most = 12, precision = 0.5, cause = "slow" }
values.back = { median = inf }
values.p50 = { median = 4 }
"""
STORED = parse_measurements(TEXT)


def compare(metric, simulated, repeats=ENOUGH_TRIALS):
    return compare_measurement(STORED, STORED.named("partition"), metric, simulated * repeats)


@pytest.mark.parametrize(
    ("metric", "simulated", "agrees"),
    [
        ("lost", [2, 3], True),
        ("lost", [3, 4], False),
        ("lost", [0, 0], False),  # The precision does not turn a loss into no loss.
        ("lost", [None], None),
        ("elected", [10.4, None], True),  # The value's own precision replaces the source's.
        ("elected", [10.6], False),
        ("elected", [None], False),
        ("back", [5, None], True),
        ("back", [5], False),
        ("p50", [4], None),
    ],
)
def test_agreement_depends_on_the_metrics_kind_and_stored_precision(metric, simulated, agrees):
    assert compare(metric, simulated).within is agrees


@pytest.mark.parametrize(
    ("doubt", "agrees"),
    [({"unsettled_loss": True}, True), ({"unchecked_writes": "keys expire"}, None)],
)
def test_only_the_doubt_about_later_losses_is_dropped_beside_a_real_run(doubt, agrees):
    reading = read({"lost_writes": 1, **doubt}, "lost_writes")
    assert reading.exact is None
    assert compare("lost", [reading]).within is agrees


def test_an_unknown_verdict_is_counted_but_a_metric_that_is_not_judged_is_not():
    answers = [compare(*case) for case in (("lost", [1]), ("lost", [None]), ("p50", [4]))]
    assert "matches 1 of 2 values" in describe_real_agreement(answers)
    assert "undecided for 1, because no simulated trial" in describe_real_agreement(answers)


def test_too_few_trials_leave_a_difference_undecided_and_do_not_make_it_an_agreement():
    answers = [compare("lost", [lost], ENOUGH_TRIALS - 1) for lost in (1, 9)]
    assert [answer.within for answer in answers] == [True, None]
    assert "matches 1 of 2 values" in describe_real_agreement(answers)
    assert "undecided for 1, because fewer than 16 trials" in describe_real_agreement(answers)
    assert "undecided against our real servers: 1" in answers_table(answers)


def test_a_cause_is_shown_only_for_values_that_differ():
    answers = [compare("elected", [10]), compare("elected", [5]), compare("lost", [9])]
    assert [answer["why"] for answer in answers] == [None, "The real disk was slow.", None]
    section = build_mismatch_section("real servers", answers, STORED.titles, lambda _: "")
    assert section.text.count("disk was slow") == section.text.count("cause is not known") == 1


def test_text_output_uses_the_metric_title_and_json_uses_its_key(capsys):
    answers = [compare("back", [5, None])]
    print_answers(answers, (), as_json=False)
    assert "time until the return" in capsys.readouterr().out
    assert "time until the return" in answers_table(answers)
    fields = json.loads(json.dumps(answers[0].as_json(), allow_nan=False))
    assert (fields["measure"], fields["published"], fields["most"]) == ("back", "never", 5)


@pytest.mark.parametrize(
    ("correct", "wrong", "complaint"),
    [
        ('source = "ours"', 'source = "theirs"', "unknown source 'theirs'"),
        ("values.lost", "values.gone", "unknown metric 'gone'"),
        ("{ lost = 1, ", "{ ", "no precision for 'lost'"),
        ('cause = "slow"', 'cause = "fast"', "unknown cause 'fast'"),
        ("precision = 0.5", "precision = -1", ">= 0"),
        ("least = 9", "lowest = 9", "unknown field `lowest`"),
        (TEXT, TEXT + TEXT[TEXT.index("[[measurements]]") :], "two measurements"),
    ],
    ids=range(7),
)
def test_an_inconsistent_file_is_rejected(correct, wrong, complaint):
    with pytest.raises(ValueError, match=complaint):
        parse_measurements(TEXT.replace(correct, wrong))
