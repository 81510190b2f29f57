"""What a story says about increments, aborted transactions and serialization anomalies."""

from typing import Any

import pytest

from capray.commands.support.trials.narrate_story import narrate_story
from capray.explaining.trial.story_formatting import NarratedStory
from capray.measures.measure import measure
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate


def narrate(steps: str, **fields: Any) -> NarratedStory:
    raw = {"story": "A test", "policy": "rdbms", "nodes": 1, "workload": {"deadline": "9s"}}
    story = story_from_dict({**raw, "steps": steps, **fields})
    record = simulate(story.scenario(), 0)
    return narrate_story(story, record, measure(record))


@pytest.mark.parametrize("policy", ["redis", "postgres", "etcd", "mongodb"])
def test_the_total_of_an_increment_is_shown_and_can_be_expected(policy: str) -> None:
    steps = "3s kim adds 4 to hits, expect 4\n4s kim adds 3 to hits, expect 3"
    told = narrate(steps, policy=policy, nodes=3, workload={}, duration="5s")
    answers = [line.answer for line in told.lines if line.kind == "request"]
    assert answers == ["ok (total 4)", "ok (total 7)"]
    assert [(result.expect, result.found) for _, result in told.failed()] == [("3", "7")]


def test_deadlock_victim_counts_as_aborted_and_not_as_timed_out() -> None:
    steps = "2s kim pays 3 from a to b\n2s lee pays 4 from b to a"
    told = narrate(steps, transactions={"style": "for_update", "think": "50ms"})
    assert told.verdict.endswith("Yes. 1 of 2 requests was aborted by a conflict.")


def test_read_only_transaction_anomaly_is_reported_as_a_violation() -> None:
    told = narrate(
        "1s kim leaves if lee stays\n2s max pays 2 from till to lee\n3s ned checks kim and lee",
        settings={"isolation": "repeatable-read"},
        transactions={"style": "in_place", "balances": {"till": 9}},
        clients=[{"name": "kim", "settings": {"think": "4s"}}, {"name": "max"}, {"name": "ned"}],
    )
    assert told.wrong == "a reader saw a state that no serial order of the transactions gives"


def test_harmless_serialization_anomaly_is_mentioned_in_a_passing_verdict() -> None:
    steps = "1s kim pays 3 from a to b\n1.1s lee pays 4 from a to c"
    told = narrate(steps, transactions={"style": "in_place", "think": "1s"})
    assert told.truth == "yes"
    assert "not serializable, but the stored data is correct" in told.summary


@pytest.mark.parametrize(("last", "wrong"), [("ned", ""), ("kim", "nobody was on call")])
def test_on_call_write_skew_is_reported_only_for_a_dependency_cycle(last: str, wrong: str) -> None:
    steps = f"1s kim leaves if lee stays\n1s lee leaves if max stays\n1s max leaves if {last} stays"
    assert narrate(steps, transactions={"think": "1s"}).wrong == wrong
