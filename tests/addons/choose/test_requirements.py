"""A condition of `--require` is met only if every trial has the evidence for it."""

import json
import math
from typing import Any

import pytest
from support.command_line import run_cli

from capray.addons.choose.constraints import parse_constraint
from capray.measures.consistency.lost_writes import UNAVAILABLE

MET, VIOLATED = "met", "violated"
HEALTHY = {"availability": 1.0, "availability_read": 1.0, "availability_write": 1.0}
NEVER_CONVERGED = {"convergence_us": None, "convergence_censored": True}
NO_FAILOVER = {"write_outage_us": 20_000_000, "failover_write_censored": True}
QUICK = ("run", "--policy", "abd", "--nodes", "3", "--rate", "2")


@pytest.mark.parametrize(
    ("condition", "metrics", "outcome"),
    [
        ("lost_writes=0", {"lost_writes": 0}, MET),
        ("lost_writes=0", {"lost_writes": 2}, VIOLATED),
        ("lost_writes=0", {"lost_writes": None}, "the trial has no value for lost_writes"),
        ("lost_writes=0", {"lost_writes": 0, "availability_write": 0.0}, "no write succeeded"),
        ("lost_writes=0", {"lost_writes": 0, "availability_write": None}, "no write succeeded"),
        ("lost_writes=0", {"lost_writes": 2, "availability_write": 0.0}, VIOLATED),
        ("stale_reads=0", {"stale_reads": 0, "availability_read": 0.0}, "no read succeeded"),
        ("stale_reads_final=0", {"stale_reads_final": 0, "availability_read": None}, MET),
        ("linearizable=valid", {"linearizable": "valid"}, MET),
        ("linearizable=valid", {"linearizable": "invalid"}, VIOLATED),
        ("linearizable=valid", {"linearizable": "unknown"}, "the checker reached no verdict"),
        ("linearizable=valid", {"linearizable": "valid", "availability": 0.0}, "no request succeeded"),
        ("convergence<=10s", NEVER_CONVERGED, VIOLATED),
        ("convergence>=10s", NEVER_CONVERGED, MET),
        ("write_outage<=30s", NO_FAILOVER, VIOLATED),
        ("write_outage<=30s", {**NO_FAILOVER, "failover_write_censored": False}, MET),
        ("recovery_last<=30s", {"recovery_last_us": 9, "recovery_first_read_censored": True}, VIOLATED),
        ("staleness_max<=1s", {"staleness_max_us": None, "provably_stale_read_fraction": 0.0}, MET),
        ("staleness_max_ordered_during<=1s", {"stale_read_fraction_during": 0.0}, MET),
        ("staleness_max<=1s", {"provably_stale_read_fraction": None}, "the trial has no value for staleness_max"),
        ("ttl_expired_early<=1s", {"ttl_expired_early_us": None}, MET),
        ("ttl_expired_early<=1s", {}, "the trial has no value for ttl_expired_early"),
        ("boot_write<=1s", {}, MET),
    ],
)  # fmt: skip
def test_requirement_is_met_violated_or_unknown_for_a_single_trial(
    condition: str, metrics: dict[str, Any], outcome: str
) -> None:
    constraint, trial = parse_constraint(condition), {**HEALTHY, **metrics}
    found = VIOLATED if constraint.is_violated_by(trial) else constraint.why_unknown(trial) or MET
    assert found == outcome


@pytest.mark.parametrize(
    ("text", "others", "worst", "is_met"),
    [
        ("convergence<=10s", [{"convergence_us": 4_000_000}], 4_000_000, True),
        ("convergence<=10s", [{"convergence_us": 11_000_000}], 11_000_000, False),
        ("convergence>=3s", [{"convergence_us": 11_000_000}], 2_000_000, False),
        ("convergence=2s", [{"convergence_us": 1}, {"convergence_us": 3_999_999}], 1, False),
        ("convergence<=10s", [NEVER_CONVERGED], math.inf, False),
        ("convergence<=10s", [{"convergence_us": None}], None, False),
        ("convergence<=1s", [{"convergence_us": None}], 2_000_000, False),
    ],
)
def test_the_worst_trial_decides_a_requirement(text, others, worst, is_met) -> None:
    constraint = parse_constraint(text)
    assert constraint.worst_of([{"convergence_us": 2_000_000}, *others]) == worst
    assert constraint.granted(worst) is is_met
    assert (constraint.short_by(worst) == 0) is is_met


def test_run_fails_if_a_required_metric_is_null(monkeypatch, capsys) -> None:
    status, _, err = run_cli(monkeypatch, capsys, *QUICK, "--require", "write_outage<=30s")
    assert status == 1
    assert "write_outage<=30s cannot be confirmed, because the trial has no value" in err


def test_run_fails_if_writes_never_resume(monkeypatch, capsys, tmp_path) -> None:
    scenario = tmp_path / "crash.toml"
    scenario.write_text(
        'duration = "4s"\nfaults = [{ kind = "crash-host", nodes = [0, 1], at = "2s" }]\n'
    )
    options = ("--require", "write_outage<=30s", "--json")
    status, out, err = run_cli(monkeypatch, capsys, *QUICK, scenario, *options)
    assert json.loads(out)["measurement"]["write_outage_us"] < 30_000_000
    assert status == 1 and "the trial violates write_outage<=30s" in err


def margin(record: Any) -> dict[str, int]:
    """A custom metric."""
    return {"margin": -3, "longest_wait_us": 5_000}


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("condition", "status"),
    [("margin>=-5", 0), ("margin>=0", 1), ("longest_wait<=1ms", 1), ("margins>=0", 2)],
)
def test_requirement_on_a_custom_metric_sets_the_exit_code(
    monkeypatch, capsys, condition: str, status: int
) -> None:
    options = ("--measure", f"{__name__}:margin", "--require", condition)
    assert run_cli(monkeypatch, capsys, *QUICK, *options)[0] == status


@pytest.mark.parametrize(("count", "writes"), [(1, "write was"), (2, "writes were")])
def test_an_unconfirmed_requirement_counts_the_writes_on_servers_that_are_down(count, writes):
    reason = parse_constraint("lost_writes=0").why_unknown(
        {"lost_writes": None, UNAVAILABLE: count}
    )
    assert reason.startswith(f"{count} acknowledged {writes} only on servers that were down")
