"""Queues without a search: the four things that a history of one must not have, and the same answer
as the search on thousands of small histories."""

from typing import Any

import pytest
from support.operations import operation
from support.random_histories import random_history

from capray.measures.checkers.linearizability.check import check_linearizable
from capray.measures.checkers.linearizability.evidence import explain
from capray.measures.checkers.linearizability.queues import judge_queue
from capray.measures.checkers.linearizability.wing_gong import Search
from capray.measures.checkers.specs.builtin import MODELS
from capray.record.record import Operation

QUEUE = MODELS["queue"]


def queue(*rows: tuple[Any, int, int | None]) -> list[Operation]:
    """`("+a", 0, 5)` enqueues a from 0 to 5, `("a", 6, 9)` gets it, `("", 6, 9)` finds nothing,
    `("?", 6, None)` never answers."""
    return [
        operation(
            i,
            "enqueue" if what.startswith("+") else "dequeue",
            begin,
            end,
            key="q",
            value=what[1:] if what.startswith("+") else None,
            result=None if what.startswith("+") else what.strip("?") or None,
        )
        for i, (what, begin, end) in enumerate(rows)
    ]


@pytest.mark.parametrize(
    ("rows", "says"),
    [
        ([("+a", 0, 5), ("a", 6, 9)], ""),
        ([("+a", 10, 15), ("a", 6, 9)], "dequeued 'a', which nobody had enqueued"),
        ([("+a", 0, 5), ("a", 6, 9), ("a", 6, 9)], "dequeued 'a', and so did process 2"),
        ([("+a", 0, 5), ("+b", 6, 9), ("b", 10, 12), ("a", 13, 15)], "'a', enqueued before that"),
        ([("+a", 0, 5), ("+b", 6, 9), ("b", 10, 12)], "'a', enqueued before that was, never came"),
        ([("+a", 0, 5), ("+b", 6, 9), ("b", 10, 12), ("?", 9, None)], ""),
        ([("+a", 0, 5), ("+b", 6, 9), ("b", 10, 12), ("?", 13, None)], "never came out"),
        ([("+a", 0, 7), ("+b", 6, 9), ("b", 10, 12), ("a", 13, 15)], ""),
        ([("+a", 0, 5), ("", 6, 9), ("a", 10, 12)], "something was in the queue: 'a'"),
        ([("+a", 0, 5), ("", 6, 19), ("a", 10, 12)], ""),
        ([("+a", 0, 5), ("+b", 8, 9), ("", 6, 19), ("a", 10, 12), ("b", 20, 22)], "'a', 'b'"),
    ],
)
def test_each_queue_anomaly_is_detected_and_described(rows: list[Any], says: str) -> None:
    ops = queue(*rows)
    status, evidence = judge_queue(ops)
    assert status == ("invalid" if says else "valid")
    assert (evidence is None) is (not says) and says in (evidence.problem if evidence else "")
    assert check_linearizable(ops, QUEUE).status == status


@pytest.mark.slow
@pytest.mark.parametrize("pending", [0, 1, 2])
def test_queue_checker_matches_the_general_search_on_random_histories(pending: int) -> None:
    seen = {"valid": 0, "invalid": 0, "unknown": 0}
    for seed in range(1500):
        ops = random_history(QUEUE, seed, most_ops=5 + seed % 4, values=30, pending=pending)
        initial = [None, [91, 92]][seed % 2]
        status, _ = judge_queue(ops, initial)
        seen[status] += 1
        if status != "unknown":
            assert Search(ops, QUEUE, initial).run(10**6) == status, seed
    assert seen["valid"] > 200 < seen["invalid"] and seen["unknown"] < 400, seen


def test_evidence_indexes_refer_to_the_whole_multi_key_history() -> None:
    other = queue(("+z", 0, 1))
    other[0].key = "p"
    ops = [*other, *queue(("+a", 0, 5), ("", 6, 9))]
    verdict = check_linearizable(ops, QUEUE)
    assert verdict.evidence is not None and verdict.evidence.operations == [1, 2]
    assert explain(ops, QUEUE, None, verdict) is verdict.evidence
    assert verdict.evidence.key == "q"


@pytest.mark.extended
def test_large_queue_history_is_decided_without_a_search() -> None:
    rows = [
        row
        for i in range(0, 500_000, 10)
        for row in ((f"+{i}", i, i + 12), (str(i), i + 9, i + 19))
    ]
    verdict = check_linearizable(queue(*rows), QUEUE)
    assert (verdict.status, verdict.states) == ("valid", 0)
