"""Partial partitions (experiments/validation/partial_partitions.py): what a trial comes to, and that every cell
has its rule."""

from pathlib import Path
from typing import Any

import pytest
from support.contention import contended

from capray.addons.validation.partial_partition.outcomes import (
    CHANGES,
    FEW,
    SERVES,
    SPLITS,
    STALLS,
    OutcomeCell,
    outcome_of,
    row_of,
)
from capray.addons.validation.partial_partition.report import (
    format_outcome_cell,
    summarize_outcomes,
)
from capray.addons.validation.partial_partition.rules import (
    OMNI,
    PAPER,
    PRE_VOTE,
    RAFT,
    RULES,
    ZAB,
)
from capray.commands.experiment import parse_request
from capray.errors import InputError
from capray.experiments.validation.partial_partitions import CUT_US, POLICIES, REPORT, SHAPES
from capray.reports.study_page import draw
from capray.simulation.trial import simulate
from capray.sweep.results import Results

ROOT = Path(__file__).parents[3]
STORED = ROOT / "results" / "ci-partial-partitions"


def stored() -> list[OutcomeCell]:
    return REPORT.build_outcome_cells(Results(STORED).rows())


def test_every_outcome_has_a_rule_and_matches_the_papers_except_zab_in_a_chain() -> None:
    every = {(policy.name, shape.name) for policy in POLICIES for shape in SHAPES}
    assert every == set(RULES) == {(cell.policy, cell.shape) for cell in stored()}
    (other,) = (cell for cell in stored() if cell.within is False)
    assert (other.policy, other.shape) == (ZAB, "chain") and "paper" in RULES[ZAB, "chain"]
    assert sum(cell.within is True for cell in stored()) >= 15


def test_omnipaxos_stays_available_under_every_partial_partition() -> None:
    own = [cell for cell in stored() if cell.policy in (OMNI, PAPER)]
    assert len(own) == 2 * len(SHAPES) and {cell.outcome for cell in own} == {SERVES.name}


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize(
    ("policy", "shape", "outcome"),
    [
        (OMNI, "constrained-election", SERVES),
        (RAFT, "constrained-election", STALLS),
        (PRE_VOTE, "quorum-loss", STALLS),
        (RAFT, "hanging-followers", CHANGES),
    ],
)
def test_a_trial_with_a_new_seed_has_the_expected_outcome(
    policy: str, shape: str, outcome: Any
) -> None:
    """With another seed than the stored one."""
    _, sweep, _ = parse_request("partial_partitions", ["--policy", policy, "--shape", shape])
    (variant,) = sweep.variants
    fault = {"shape": variant.shape, "at_us": 10_000_000, "for_us": CUT_US}
    raw = {"policy": variant.policy, "settings": variant.settings, "faults": [fault]}
    scenario = contended({**sweep.base, **raw, "nodes": 5, "duration": "72s"})
    assert row_of(scenario, simulate(scenario, 7))["outcome"] == outcome.name


def test_outcomes_are_classified_by_nodes_served_leader_changes_and_lost_writes() -> None:
    row = {"nodes_served": 5, "changes": 1, "lost_writes": 0}
    for changed, outcome in (
        ({}, SERVES),
        ({"nodes_served": 0, "changes": 9}, STALLS),
        ({"changes": 5}, CHANGES),
        ({"nodes_served": 2, "lost_writes": 3}, FEW),
        ({"lost_writes": 3}, SPLITS),
        ({"changes": None}, SERVES),
    ):
        assert outcome_of({**row, **changed}, 5, CUT_US) == outcome


@pytest.mark.extended
def test_the_report_is_rendered_from_the_stored_trials(tmp_path: Path) -> None:
    for name in ("manifest.json", "trials.jsonl"):
        (tmp_path / name).write_bytes((STORED / name).read_bytes())
    text = draw(tmp_path).read_text()
    assert text.count("deciding rule") == 1 and "Pre-vote prevents" in text
    assert "“hanging followers”, <b>Raft</b> changed leaders 11 times" in text
    assert "5 of 5 nodes" in format_outcome_cell(
        next(cell for cell in stored() if cell.policy == OMNI)
    )


def test_an_unknown_policy_or_shape_is_rejected() -> None:
    with pytest.raises(InputError, match="policy: 'riak' is not accepted; it takes one of Omni-P"):
        parse_request("partial_partitions", ["--policy", "riak"])
    with pytest.raises(InputError, match="shape: 'star' is not accepted; it takes one of quorum"):
        parse_request("partial_partitions", ["--shape", "star"])


def test_one_stalled_trial_ends_the_claim_that_omnipaxos_stays_available() -> None:
    assert summarize_outcomes(stored()).startswith("Only <b>Omni-Paxos</b> stayed available")
    rows = Results(STORED).rows()
    stalled = [{**row, "outcome": STALLS.name} for row in rows if row["shape"] == "chain"]
    finding = summarize_outcomes(REPORT.build_outcome_cells([*rows, *rows, *stalled]))
    assert finding.startswith("No configuration stayed available")
