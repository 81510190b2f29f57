"""Less evidence never gives a stronger verdict.

A checker cannot see a violation whose operations are gone, so an invalid history may become valid
if the offending reads are removed. The properties here are those that do hold: the loss of a
response never turns `unknown` into `valid`, a verdict about the final state needs every final read,
and a smaller search budget only turns a verdict into `unknown`.
"""

import os
from collections.abc import Callable, Sequence
from functools import cache
from random import Random

import pytest
from msgspec.structs import replace
from support.contention import contended
from support.ladders import status_of
from support.operations import operation

from capray.addons.guarantees.trial_levels import check_trial_levels
from capray.measures.checkers.append_only_logs import judge_log
from capray.measures.checkers.check import check
from capray.measures.checkers.consistency_levels import check_all_levels
from capray.measures.checkers.specs.builtin import MODELS
from capray.measures.checkers.weak.eventual import check_eventual
from capray.record.record import Operation, Record
from capray.simulation.trial import simulate

SEEDS = range(2_000 if os.environ.get("CAPRAY_FULL") else 150)
Ops = Sequence[Operation]


def without_response(op: Operation) -> Operation:
    return replace(op, type="fail", result=None, error="timeout")


def lose_final_reads(ops: Ops, dice: Random) -> list[Operation]:
    """Let some final reads time out, or leave out all final reads of one key."""
    finals = [op for op in ops if op.final]
    if dice.random() < 0.5:
        key = dice.choice(finals).key
        return [op for op in ops if not (op.final and op.key == key)]
    lost = {id(op) for op in dice.sample(finals, dice.randint(1, len(finals)))}
    return [without_response(op) if id(op) in lost else op for op in ops]


def registers(dice: Random) -> list[Operation]:
    """Two writes to each of two keys, and final reads at three nodes, which mostly agree."""
    ops = []
    for number, key in enumerate("xy"):
        ops += [operation(number, "write", 2 * n, 2 * n + 1, key, value=n) for n in (1, 2)]
        for node in range(3):
            result = 2 if dice.random() < 0.85 else 1
            read = operation(node, "read", 10 + number, 10 + number, key, result=result)
            read = replace(read, node=node, final=True)
            ops.append(read if dice.random() < 0.9 else without_response(read))
    return ops


def logs(dice: Random) -> list[Operation]:
    """Three records in each of two logs, and a final poll that sometimes lacks one."""
    ops = []
    for number, key in enumerate("xy"):
        ops += [
            operation(number, "append", 2 * n, 2 * n + 1, key, value=n, result=n) for n in range(3)
        ]
        kept = [[n, n] for n in range(3) if dice.random() < 0.85]
        ops.append(operation(9, "poll", 10 + number, 10 + number, key, result=kept, final=True))
    return ops


@pytest.mark.parametrize(("build", "checker"), [(registers, check_eventual), (logs, judge_log)])
def test_final_state_is_never_valid_if_final_reads_are_missing(
    build: Callable[[Random], Ops], checker
) -> None:
    statuses = set()
    for seed in SEEDS:
        dice = Random(seed)
        whole = build(dice)
        before, after = checker(whole).status, checker(lose_final_reads(whole, dice)).status
        assert after == "unknown" or before == after == "invalid", seed
        statuses.add(before)
    assert {"valid", "invalid"} <= statuses


@cache
def trial(policy: str) -> Record:
    faults = [{"shape": "0|1,2", "at": "1s", "for": "2s"}]
    given = {"nodes": 3, "faults": faults, "duration": "4s", "workload": {"rate": 3, "keys": 2}}
    return simulate(contended({"policy": policy, **given}), 0)


@pytest.mark.parametrize("policy", ["abd", "cassandra", "dynamo", "crdt"])
def test_lost_responses_never_turn_an_unknown_verdict_into_valid(policy: str) -> None:
    record = trial(policy)
    before = check_trial_levels(record)
    assert before["eventual"].status == "valid"
    for seed in SEEDS[::15]:
        after = check_trial_levels(
            replace(record, history=lose_final_reads(record.history, Random(seed)))
        )
        assert after["eventual"].status == "unknown", seed
        for level, verdict in before.items():
            assert (verdict.status, after[level].status) != ("unknown", "valid"), (seed, level)
    for history in ([], [without_response(op) for op in record.history]):
        verdicts = check_trial_levels(replace(record, history=history))
        assert {verdict.status for verdict in verdicts.values()} == {"unknown"}


def test_smaller_search_budget_changes_a_verdict_only_to_unknown() -> None:
    changed = 0
    for seed in SEEDS[::3]:
        dice = Random(seed)
        ops = []
        for process in range(7):
            begin, value = dice.randrange(12), dice.randrange(3)
            given = (
                {"f": "write", "value": value} if process % 2 else {"f": "read", "result": value}
            )
            ops.append(
                operation(process, invoke=begin, complete=begin + dice.randint(1, 9), **given)
            )
        for level in ("linearizable", "sequential"):
            whole, short = (check(ops, level, budget=states).status for states in (100_000, 2))
            assert short in (whole, "unknown"), seed
            changed += short != whole
    assert changed


def test_keys_of_a_dead_node_leave_eventual_consistency_unknown() -> None:
    crash = {"kind": "crash-host", "nodes": [2], "at": "2s"}
    given = {"policy": "cassandra", "nodes": 4, "faults": [crash], "duration": "4s"}
    given |= {"workload": {"rate": 3, "keys": 8}}
    for replicas, status in ((1, "unknown"), (3, "valid")):
        record = simulate(contended({**given, "settings": {"replication_factor": replicas}}), 0)
        assert check_trial_levels(record)["eventual"].status == status


def test_repeated_values_do_not_hide_a_session_violation() -> None:
    """Process 1 misses its own write, although the history is sequentially consistent."""
    ops = [
        operation(0, "write", 0, 1, value=1),
        operation(1, "write", 2, 3, value=2),
        operation(1, "read", 4, 5, result=1),
    ]
    repeats = [operation(2, "write", at, at + 1, "y", value=7) for at in (0, 2)]
    for history, status in ((ops, "invalid"), ([*ops, *repeats], "unknown")):
        ladder = check_all_levels(history, MODELS["register"])
        assert status_of(ladder, "sequential") == "valid"
        assert status_of(ladder, "read-your-writes") == status


def test_no_level_is_reported_valid_after_a_program_order_violation() -> None:
    ops = [operation(0, "write", 0, 1, value=1), operation(0, "read", 1, 2)]
    ops += [operation(2, "write", at, at + 1, "y", value=7) for at in (0, 2)]
    ladder = check_all_levels(ops, MODELS["register"])
    assert status_of(ladder, "linearizable") == "invalid"
    assert "valid" not in {verdict.status for verdict in ladder.levels}
