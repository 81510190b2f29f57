"""`--require` confirms no limit on a fraction that holds only because the trial was extended."""

import pytest
from msgspec.structs import replace
from support.command_line import run_cli
from support.contention import contended
from support.record_builders import S, read, record, write

import capray
from capray.addons.choose.constraints import parse_constraint
from capray.addons.choose.planned_fractions import PLANNED_FRACTIONS, measure_planned_fractions

ONE = {"read_consistency": "ONE", "write_consistency": "ONE"}
DILUTED = {"availability": 0.9, PLANNED_FRACTIONS: {"availability": 0.7}}


@pytest.mark.parametrize(
    ("policy", "settings"), [("zookeeper", {}), ("cassandra", ONE | {"hinted_handoff": False})]
)
def test_the_planned_fractions_are_those_of_a_trial_of_fixed_length(policy, settings):
    fields = {"policy": policy, "settings": settings, "nodes": 3}
    fields["workload"] = {"total_rate": 8, "keys": 80}
    fields["faults"] = [{"shape": "majority", "at": "5s", "for": "65s"}]
    scenario = contended(fields)
    record = capray.simulate(scenario, seed=1)
    planned = measure_planned_fractions(scenario, record)[PLANNED_FRACTIONS]
    fixed = capray.measure(
        capray.simulate(contended(fields | {"duration_us": scenario.load_us}), seed=1)
    )
    extended = capray.measure(record)
    assert planned == {name: fixed[name] for name in planned}
    assert planned != {name: extended[name] for name in planned}
    assert not measure_planned_fractions(scenario, replace(record, extension_us=0))


def test_a_waiting_read_is_not_stale_if_it_saw_a_delete_of_the_extension():
    scenario = contended({"policy": "abd", "nodes": 3, "duration": "10s"})
    history = [write(1, 0, S, S + 5), write(2, 0, 2 * S, 2 * S + 5), read(1, 1, 3 * S)]
    history.append(replace(read(None, 2, 9 * S), complete=12 * S))
    history.append(replace(write(3, 0, 11 * S, 11 * S + 5), f="delete", value=None))
    extended = replace(record(history, None), extension_us=10 * S)
    planned = measure_planned_fractions(scenario, extended)[PLANNED_FRACTIONS]
    assert planned["provably_stale_read_fraction"] == 1 / 2  # Only the read of 1 is stale.


@pytest.mark.parametrize(
    ("limit", "is_violated", "is_unknown"),
    [(0.6, False, False), (0.8, False, True), (0.95, True, False)],
)
def test_only_a_limit_between_both_values_is_unconfirmed(limit, is_violated, is_unknown):
    constraint = parse_constraint(f"availability>={limit}")
    assert constraint.is_violated_by(DILUTED) is is_violated
    assert ("0.7 over the planned length" in constraint.why_unknown(DILUTED)) is is_unknown


@pytest.mark.extended
@pytest.mark.parametrize("options", [(), ("--seeds", "2")])
@pytest.mark.parametrize(("limit", "is_confirmed"), [("0.23", False), ("0.5", True)])
def test_a_run_fails_if_only_its_extension_meets_a_limit(
    options, limit, is_confirmed, monkeypatch, capsys
):
    command = "run cassandra --nodes 3 --partition majority --for 60s --total-rate 8 --keys 80"
    settings = [f"--set={name}={value}" for name, value in ONE.items()]
    options += ("--set=hinted_handoff=false", f"--require=stale_read_fraction<={limit}")
    status, _, error = run_cli(monkeypatch, capsys, *command.split(), *settings, *options)
    assert (status == 0) is is_confirmed
    assert ("over the planned length" in " ".join(error.split())) is not is_confirmed


def test_a_flawless_trial_does_not_make_up_for_a_diluted_one():
    trials = [DILUTED, {"availability": 1.0}]
    assert parse_constraint("availability>=0.6").worst_of(trials) == 0.9
    assert parse_constraint("availability>=0.85").worst_of(trials) is None
