"""A summary gives a cause or a distinction only if the trials show it."""

import random

import pytest
from support.headline_rows import MAGIC, cut_of, summary_text

import capray
from capray.commands.terminal.run_output.story_outcome_text import describe_failure
from capray.replica import Replica
from capray.summaries.headline.sentences import headline
from capray.summaries.points.outcomes import has_distinct_outcomes


class Careless(Replica):
    """Reject every read without an error text, and store only the first write."""

    is_empty = True

    def on_request(self, request):
        if request.f == "write" and self.is_empty:
            self.applied(request.key, request.value, (request.value,))
            self.is_empty = False
        self.reply(request.id, "ok" if request.f == "write" else "fail")


def summarize(policy, duration, directory):
    variants = [capray.Variant(label="mine", policy=policy)]
    grids = [capray.Grid(nodes=[3], durations=[duration])]
    sweep = capray.Sweep(
        name="causes", variants=variants, grids=grids, seeds=1, at="1s", after="2s"
    )
    capray.run_sweep(sweep, directory, "local")
    results = capray.Results(directory)
    return summary_text(results.ordered(), results.manifest())


@pytest.mark.extended
def test_a_partition_that_requests_outlasted_is_called_short(tmp_path):
    text = summarize("abd", "500ms", tmp_path)
    assert "no longer than the clients' timeout, some requests succeeded only after" in text


def test_a_configuration_that_gave_up_nothing_gets_no_cause():
    summary = cut_of(MAGIC | {"policy": "abd"})
    assert headline(summary)[1] == ""
    assert summary.configurations[0].why == ""


@pytest.mark.extended
def test_a_loss_of_a_custom_policy_gets_a_command_although_the_table_shows_it(tmp_path):
    text = summarize(Careless, "1s", tmp_path)
    assert "To replay a trial in which mine lost acknowledged writes" in text


def test_a_rejection_without_an_error_text_is_no_timeout():
    record = capray.simulate({"policy": Careless, "nodes": 1, "duration": "1s"}, seed=0)
    assert {describe_failure(op, record.timeouts) for op in record.history if op.f == "read"} == {
        "rejected"
    }


@pytest.mark.repeats
@pytest.mark.parametrize("trials", [6, 3, 4, 5, 7, 8, 9, 10, 11, 12, 20])
def test_at_most_5_percent_of_normal_samples_have_distinct_outcomes(trials):
    dice = random.Random(trials)
    for deviation in (0.05, 10):
        samples = [[dice.gauss(0.5, deviation) for _ in range(trials)] for _ in range(4000)]
        for is_fraction in (True, False):
            assert sum(has_distinct_outcomes(it, is_fraction) for it in samples) <= 200
