"""No kind of operation that changes data can be lost or hidden with an all-clear.

The tests take their cases from `OPERATION_KINDS`, and find the policies and models for each kind.
"""

from typing import get_args, get_type_hints

import pytest
from msgspec.structs import replace
from support.contention import contended
from support.operations import operation

from capray.addons.choose.constraints import parse_constraint
from capray.addons.play.animation.anomalies import find_trial_anomalies
from capray.addons.play.animation.verdict import NO, YES, verdict_of
from capray.commands.terminal.run_output.story_outcome_text import summarize_verdict
from capray.explaining.trial.headline import describe_trial_outcome
from capray.explaining.trial.summary import summarize_trial
from capray.measures.checkers.check import check
from capray.measures.checkers.specs.builtin import MODELS
from capray.measures.findings import findings_of
from capray.measures.measure import measure
from capray.policies import POLICIES
from capray.record.operation_kinds import OPERATION_KINDS, Effect
from capray.scenario.workload import ROWS_PER_TRANSACTION, ScheduledRequest
from capray.simulation.trial import simulate

S = 1_000_000
REQUESTS = set(get_args(get_type_hints(ScheduledRequest)["f"]))
SIMULATED = REQUESTS - set(ROWS_PER_TRANSACTION) | {"txn"}
CHANGES = [
    name for name, kind in OPERATION_KINDS.items() if kind.effect not in (Effect.READ, Effect.LOCK)
]
SETUPS = {name: {"policy": name} for name in POLICIES} | {
    "or-set": {"policy": "crdt", "settings": {"type": "or-set"}},
    "bank": {"policy": "postgres", "transactions": {"balances": {"a": 5, "b": 5}}},
}
BASE = {"nodes": 3, "clients": [{"rate": 0}], "workload": {"rate": 0}, "duration": "12s"}
BASE |= {"quiet": "0s"}


def operations_of(setup):
    scenario = contended(BASE | setup)
    if scenario.transactions:
        return {"txn"}
    plain = ("write", scenario.policy_class.deletes(scenario.policy_settings))
    return {*scenario.answers, *(() if scenario.keeps_logs else plain)}


OFFERED = {name: operations_of(setup) for name, setup in SETUPS.items()}


def cases():
    """Yield each simulated kind with each policy. A kind that no policy offers gets None."""
    for f in sorted(SIMULATED.intersection(CHANGES)):
        setups = [name for name in SETUPS if f in OFFERED[name]] or [None]
        for ttl_us in [0] if OPERATION_KINDS[f].ttl_index is None else [3 * S, 3600 * S]:
            for name in setups:
                marks = () if name == setups[0] else pytest.mark.extended
                yield pytest.param(f, name, ttl_us, marks=marks)


def requests_around(f, ttl_us):
    """Return a request that prepares a key, the request `f` and a read, from the declaration."""
    kind = OPERATION_KINDS[f]
    if kind.effect is Effect.TRANSACTION:
        pay = {"f": "pay", "key": "a,b", "value": 1}
        return [pay, pay, {"f": "check", "key": "a,b"}]
    value = {Effect.DELETE: None, Effect.REMOVE: 1}.get(kind.effect, 2)
    if kind.value_index is not None:
        value = [2 if index == kind.value_index else ttl_us or 1 for index in range(2)]
    first = f if kind.effect in (Effect.ADD, Effect.COUNT) else "write"
    read = {"f": "poll", "value": 0} if kind.effect is Effect.ADD else {"f": "read"}
    return [{"f": first, "value": 1}, {"f": f, "value": value}, read]


def verdicts(record):
    """Return a trial's row, the player's answer, and the sentences of a story and of a run."""
    row = measure(record)
    anomalies = find_trial_anomalies(record)
    verdict = verdict_of(record, anomalies, "ABC")
    sentences = (
        summarize_verdict(record, anomalies, verdict, "ABC"),
        describe_trial_outcome(summarize_trial(record, row=row), "It", record),
    )
    return row, verdict.truth, sentences


def assert_no_all_clear(record):
    row, truth, sentences = verdicts(record)
    findings = findings_of(row)
    assert findings.anomalies or findings.unchecked
    assert truth != YES
    for sentence in sentences:
        is_clear = any(it in sentence for it in ("is linear", "stayed cons", "no anom", "No cons"))
        assert not is_clear or "not checked" in sentence
    return row


def test_every_request_of_a_scenario_is_declared():
    assert SIMULATED <= set(OPERATION_KINDS)


@pytest.mark.parametrize(("f", "setup", "ttl_us"), list(cases()))
def test_a_lost_or_hidden_operation_gets_no_all_clear(f, setup, ttl_us):
    first, change, read = (
        {"at_us": at_s * S, "node": 3, **request}
        for at_s, request in zip((5, 7, 9), requests_around(f, ttl_us))
    )
    scenario = BASE | SETUPS[setup]
    healthy = simulate(contended(scenario | {"requests": [first, change, read]}), 0)
    assert [op.type for op in healthy.history] == ["ok"] * 3
    row, truth, _ = verdicts(healthy)
    assert not findings_of(row).anomalies
    assert truth != NO

    # The client has its acknowledgement, but the cluster behaves as if it never got the request.
    without = simulate(contended(scenario | {"requests": [first, read]}), 0)
    before, after = without.history
    history = [before, healthy.history[1], after]
    effect = OPERATION_KINDS[f].effect
    if effect is not Effect.ADD:  # A poll may lag behind its log.
        assert_no_all_clear(replace(healthy, history=history))
    assert_no_all_clear(replace(without, history=history))
    row = assert_no_all_clear(replace(without, history=history[:2]))
    for requirement in map(parse_constraint, ("lost_writes=0", "lost_updates=0")):
        if requirement.measure == "lost_writes" or effect is Effect.COUNT:
            assert requirement.is_violated_by(row) or requirement.why_unknown(row)


# For each data type, the operations before and after a change, with results that ignore the change.
UNCHANGED = {
    "kv": ([], "1", [("get", None, "")]),
    "set": ([], 1, [("read", None, [])]),
    "counter": ([], 1, [("read", None, 0)]),
    "queue": ([("enqueue", 1, None)], 2, [("dequeue", None, 1), ("dequeue", None, None)]),
    "bank": (
        [("read", None, {"a": 5, "b": 5})],
        {"from": "a", "to": "b", "amount": 1},
        [("read", None, {"a": 4, "b": 5})],
    ),
}


@pytest.mark.parametrize("f", sorted(set(CHANGES) - SIMULATED))
def test_the_checker_notices_a_hidden_operation_of_an_imported_history(f):
    model = next(name for name in UNCHANGED if f in MODELS[name].functions)
    before, value, after = UNCHANGED[model]
    change = (f, None, 1) if OPERATION_KINDS[f].effect is Effect.REMOVE else (f, value, None)
    history = [
        operation(0, name, 10 * turn, 10 * turn + 1, value=value, result=result)
        for turn, (name, value, result) in enumerate([*before, change, *after])
    ]
    assert check(history, model=model).status == "invalid"
