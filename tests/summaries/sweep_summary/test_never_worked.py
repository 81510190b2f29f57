"""A summary begins by saying that a cluster failed before any fault, and names the cause."""

from typing import Any

import pytest
from support.contention import contended
from support.headline_rows import SERVER, SLOW, cut_of, summary_text

import capray
from capray.commands.terminal.run_output.seeds_summary import SeededTrial, format_seeds_summary
from capray.explaining.trial.headline import describe_trial_outcome
from capray.explaining.trial.summary import summarize_trial
from capray.replica import Replica
from capray.reports.pages.sweep_page import summarize_default_and_sizes
from capray.scenario.scenario import Scenario
from capray.summaries.curves.panels import build_curves
from capray.summaries.headline.sentences import headline
from capray.summaries.headline.summary_by_database import NO_RESULT
from capray.summaries.points.plot_series import normalize_rows

PARTITION = {"shape": "0|rest", "at": "2s", "for": "1s"}
FORGETFUL = f"{__name__}:ForgetsToAnswerWrites"


class ForgetsToAnswerWrites(Replica):
    def on_request(self, request: Any) -> None:
        if request.f == "read":
            self.reply(request.id, "ok", None)


class AlsoAnswersReadsLate(ForgetsToAnswerWrites):
    def on_request(self, request: Any) -> None:
        delay_us = 1_100_000 if self.now > 2_000_000 else 0
        self.later(delay_us, super().on_request, request)


def simulate(policy: str, seed: int = 0, **fields: Any) -> capray.Record:
    scenario = {"policy": policy, "nodes": 3, "duration": "4s", "faults": [PARTITION], **fields}
    return capray.simulate(contended(scenario), seed)


def outcome(record: capray.Record) -> str:
    return describe_trial_outcome(summarize_trial(record), "It", record)


def test_a_missing_reply_is_named_first_and_is_no_result() -> None:
    record = simulate(FORGETFUL)
    assert outcome(record) == (
        'No write succeeded before the first fault. The most frequent error was "timeout". '
        "Does the policy call `reply` for every write? "
        "It showed no anomaly, which proves little if its cluster does not work."
    )
    early = [op for op in record.history if op.f == "write" and op.intended < 2_000_000]
    assert capray.measure(record)["never_worked_write"] == len(early)
    assert outcome(simulate(FORGETFUL, faults=[])).startswith("No write succeeded. The most")


def test_a_profile_names_the_cause_even_if_another_error_is_more_frequent() -> None:
    text = outcome(simulate("mysql", nodes=5, settings={"max_connections": 3}))
    assert text.startswith("No request succeeded before the first fault.")
    assert "read-only" in text
    assert "`max_connections`" in text


def test_late_responses_point_to_the_timeout() -> None:
    text = outcome(simulate("abd", link="wan", workload={"deadline": "1ms"}))
    assert "the workload's `deadline` may be too short" in text


def test_late_reads_do_not_explain_writes_that_are_never_answered() -> None:
    record = simulate(f"{__name__}:AlsoAnswersReadsLate")
    assert record.counters["late_answers"]
    assert "`reply`" in outcome(record)


def test_a_cluster_without_a_leader_says_so() -> None:
    text = outcome(simulate("etcd", settings={"election_timeout": "50s"}, duration="3s"))
    assert "No leader had been elected." in text


@pytest.mark.repeats
@pytest.mark.parametrize("policy", ["etcd", "zookeeper", "mongodb", "kafka"])
@pytest.mark.parametrize("at", ["100ms", "250ms", "1500ms"])
def test_clients_that_wait_for_the_first_election_are_no_failure(policy: str, at: str) -> None:
    faults = [PARTITION | {"at": at}]
    record = simulate(
        policy, faults=faults, duration="15s", workload={"rate": 10, "deadline": "50ms"}
    )
    assert not [name for name in capray.measure(record) if name.startswith("never_worked")]


def test_the_summary_of_several_seeds_begins_with_the_failure() -> None:
    trials = [
        SeededTrial(seed, "", capray.measure(simulate(FORGETFUL, seed)), [], [], [], "")
        for seed in range(2)
    ]
    first = next(format_seeds_summary(Scenario(policy=FORGETFUL, nodes=3), trials, []))
    assert first.startswith("No write succeeded before the first fault in 2 of 2 trials. The most")


def test_every_summary_of_a_sweep_begins_with_the_failure(tmp_path) -> None:
    variants = [
        capray.Variant(label="mine", policy=FORGETFUL),
        capray.Variant(label="abd", policy="abd"),
    ]
    grid = capray.Grid(nodes=[3], durations=["2s", "3s"])
    sweep = capray.Sweep(name="broken", variants=variants, grids=[grid], seeds=1, after="1s")
    results = capray.run_sweep(sweep, tmp_path, "local")
    rows, manifest = results.rows(), results.manifest()
    text = summary_text(rows, manifest)
    opening = "No write succeeded before the first fault in 2 of 2 trials of "
    assert text.startswith(opening)
    assert "`reply`" in text.splitlines()[1]
    assert text.splitlines()[2].startswith("2 of 4 trials could not be fully checked")
    assert summarize_default_and_sizes(rows, manifest)[0].configurations[0].heading == NO_RESULT
    assert build_curves(normalize_rows(rows), manifest).caption.startswith(opening)
    assert opening in results._repr_html_()


def test_older_results_show_the_failure_in_their_availability_at_any_point() -> None:
    broken = SLOW | {"nodes": 153, "availability_before_write": 0.0, "operations_during": 5}
    bold, proof = headline(cut_of(SLOW, SERVER, broken))
    assert bold == "No write succeeded before the first fault in 1 of 2 trials of slow."
    assert proof.startswith("3 of 3 trials could not be fully checked")
