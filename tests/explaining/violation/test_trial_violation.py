"""The sentence that names one violation of a trial."""

from random import Random

import pytest
from support.operations import operation

from capray.explaining.violation.one_sentence import (
    describe_level_violation,
    describe_trial_violation,
)
from capray.measures.checkers.check import check
from capray.measures.checkers.linearizability.check import linearizable_register
from capray.record.record import Operation, Record

S = 1_000_000


def read(node: int, at: float, result: object, **more: object) -> Operation:
    return operation(node, "read", int(at * S), int(at * S) + 9, node=node, result=result, **more)


def write(node: int, at: float, value: object, until: float | None = 0, **more) -> Operation:
    """A write that ends at once, or at `until`, or with None never."""
    end = None if until is None else max(int(until * S), int(at * S) + 9)
    return operation(
        10 + node, more.pop("f", "write"), int(at * S), end, node=node, value=value, **more
    )


def describe(history: list[Operation]) -> str:
    given = {"policy": "", "seed": 0, "scenario": "", "placement": {}, "counters": {}}
    record = Record(nodes=3, history=history, faults=[], versions=None, end=10 * S, **given)
    return describe_trial_violation(record)


@pytest.mark.parametrize(
    ("history", "sentence"),
    [
        (
            [write(0, 1, 1), write(0, 2, 2), read(1, 3, 1), read(2, 9, 1, final=True)],
            "node 1 read x = 1 at 3 s, 1 s after a newer write was acknowledged",
        ),
        (
            [write(0, 1, 1), read(2, 9, None, final=True)],
            "node 2 found no value for x at 9 s in a final read, 8 s after a newer write was acknowledged",
        ),
        (
            [write(0, 1, 1), write(0, 2, 2, None), read(0, 3, 2), read(1, 9, 1)],
            "node 0 read x = 2 at 3 s from a write that was never acknowledged, and that value later disappeared: node 1 read x = 1 at 9 s",
        ),
        (
            [write(0, 0, 1, 5), read(2, 0.2, 1), read(2, 1, None), read(1, 2, 1)],
            "node 2 read x = 1 at 0.2 s, and then node 2 found no value for x at 1 s, which is the older state",
        ),
        (
            [write(0, 1, 1, 9), write(1, 1, 2, 9), read(2, 2, 1), read(2, 3, 2), read(2, 4, 1)],
            "node 2 read x = 1 at 2 s, node 2 read x = 2 at 3 s, and then node 2 read x = 1 at 4 s, which no order of the two writes explains",
        ),
        ([read(1, 3, 7)], "node 1 read x = 7 at 3 s, although no client wrote that value"),
        (
            [write(0, 1, 7, type="fail"), read(1, 3, 7)],
            "node 1 read x = 7 at 3 s, although the write of that value had failed",
        ),
        ([read(1, 3, 7), write(0, 4, 7)], "node 1 read x = 7 at 3 s, before that value was written"),
        (
            [write(0, 1, 1), write(1, 1, 2), read(2, 3, [1, 2])],
            "node 2 read x = 1, 2 at 3 s, although a register has one value and no siblings",
        ),
        (
            [write(0, 1, 1), write(0, 2, [1, 2], f="cas", result=True), write(1, 3, [1, 3], f="cas", result=True)],
            "node 1 acknowledged a request that writes x = 3 if 1 at 3 s, which no order of the requests explains",
        ),
    ],
)  # fmt: skip
def test_a_linearizability_violation_is_described_in_a_sentence(
    history: list[Operation], sentence: str
) -> None:
    assert describe(history) == sentence


def test_every_small_non_linearizable_history_gets_a_description() -> None:
    described = 0
    for seed in range(400):
        dice = Random(seed)
        history = []
        for value in (1, 2, 3):
            at = dice.randrange(6)
            history.append(write(value - 1, at, value, dice.choice([0, at + 4, None])))
        history += [read(n % 3, n + 2.5, dice.choice([None, 1, 2, 3])) for n in range(4)]
        history.sort(key=lambda op: op.invoke)
        if linearizable_register(history).status == "invalid":
            assert describe(history).startswith("node "), seed
            described += 1
    assert described > 100


def test_a_monotonic_reads_violation_is_described_in_a_sentence() -> None:
    history = [write(0, 1, 1), read(1, 2, 1), read(1, 3, None)]
    evidence = check(history, "monotonic-reads").evidence
    assert describe_level_violation(history, "monotonic-reads", evidence) == (
        "a process read an older value than it had read before: node 1 found no value for x at 3 s"
    )
