"""A claim or an expectation holds only if the trial has the evidence for it."""

import pytest
from msgspec.structs import replace

from capray.addons.searching.claims import CLAIMS
from capray.addons.searching.evaluate import run
from capray.addons.searching.finished_trial import FinishedTrial, Undecided
from capray.commands.support.trials.narrate_story import narrate_story
from capray.measures.measure import measure
from capray.measures.story_expectations import ExpectationResult
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

WRITE = "1s write x = 1 at A\n"
READS = "40s read x at A\n40s read x at B\n40s read x at C\n"
NO_QUORUM = "0s partition A|B|C\n" + WRITE


def finished(**changes: object) -> FinishedTrial:
    given = {"policy": "abd", "nodes": 3, "duration": "2s", "workload": {"rate": 3, "keys": 2}}
    ended = run(from_dict(given), 0)
    ended.record = replace(ended.record, **changes)
    return ended


def undecided(ended: FinishedTrial) -> set[str]:
    results = {name: claim(ended) for name, claim in CLAIMS.items()}
    assert not any(results.values())
    return {name for name, result in results.items() if isinstance(result, Undecided)}


def test_a_property_is_undecided_without_the_evidence_needed_for_its_check() -> None:
    history, untested = finished().record.history, undecided(finished())
    assert untested == {
        "mutual-exclusion",
        "fenced",
        "balance-conserved",
        "isolated",
        "tolerates-clock-skew",
        "recovers",
    }
    assert undecided(finished(history=[], versions=None)) == set(CLAIMS)
    early = [op for op in history if not op.final]
    of_final_reads = {"eventual", "no-stale-final-reads", "responsive-with-majority"}
    assert undecided(finished(history=early)) - untested == of_final_reads
    of_versions = {"converges", "same-write-order", "applied-matches-state"}
    assert undecided(finished(versions=None)) - untested == of_versions
    of_either = {"no-lost-writes", "no-lost-acknowledged-writes"}
    neither = undecided(finished(history=early, versions=None)) - untested
    assert neither == of_final_reads | of_versions | of_either


def test_final_reads_prove_a_loss_without_replica_versions() -> None:
    history = [replace(op, result=None) if op.final else op for op in finished().record.history]
    assert "is lost" in CLAIMS["no-lost-acknowledged-writes"](
        finished(history=history, versions=None)
    )


def judged(steps: str, **fields: object) -> ExpectationResult:
    story = story_from_dict({"policy": "abd", "nodes": 3, "steps": steps, **fields})
    record = simulate(story.scenario(), 0)
    return narrate_story(story, record, measure(record)).expect[0]


@pytest.mark.parametrize(
    ("steps", "sentence", "holds", "found"),
    [
        (WRITE + READS, "eventual", True, "eventual"),
        (WRITE + READS, "not eventual", False, "eventual"),
        (WRITE, "eventual", False, "unknown, because no node answered a final read of x"),
        (WRITE, "not eventual", False, "unknown, because no node answered a final read of x"),
        (NO_QUORUM, "linearizable", False, "unknown, because no operation succeeded"),
        (NO_QUORUM, "linearizable != invalid", False, "unknown, because the checker reached no verdict"),
        (WRITE + READS, "every node answers in the end", True, "every node answered"),
        (WRITE, "every node answers in the end", False, "unknown, because no request was sent to B, C at the end"),
        ("1s partition A|B|C\n2s write x = 1 at A\n", "write_outage < 30s", False, "did not happen before the trial ended"),
        (WRITE, "write_outage != 30s", False, "not measured"),
        (WRITE + "2s read x at B\n", "staleness_max < 1s", True, "0us"),
    ],
)  # fmt: skip
def test_an_expectation_holds_only_if_the_trial_has_supporting_evidence(
    steps: str, sentence: str, holds: bool, found: str
) -> None:
    result = judged(steps, expect=[sentence])
    assert (result.holds, result.found) == (holds, found)


def test_a_scripted_scenario_fails_if_its_property_is_undecided() -> None:
    assert judged(WRITE + READS, claim="eventual").holds
    result = judged(WRITE, claim="eventual")
    assert not result.holds and result.found.startswith("unknown, because no node answered")


def test_the_durability_property_holds_if_no_write_was_acknowledged() -> None:
    result = judged(NO_QUORUM, claim="no-lost-acknowledged-writes")
    assert result.holds and result.found == "kept, because no write was acknowledged"


def test_unexpected_violation_is_described_by_node_names() -> None:
    steps = "1s partition A|B,C\n30s write x = 1 at A\n31s read x at B\n"
    assert judged(steps, policy="cassandra", expect=["linearizable"]).found == (
        "not linearizable: node B found no value for x at 31 s, 1 s after a newer write was "
        "acknowledged"
    )
