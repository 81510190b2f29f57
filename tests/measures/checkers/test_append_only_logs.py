"""Logs: each thing that one must not do, the same verdict as its definition on many small
histories, and the count of what a real Kafka lost."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.operations import operation
from support.recordings import KAFKA

from capray.measures.checkers.append_only_logs import FAULTS, judge_log, partitions
from capray.measures.checkers.check import check
from capray.record.history_files import read_history, write_history
from capray.record.record import Operation
from capray.replica.random_streams import Stream

UNREAD = "No poll returned 1 of the 2 acknowledged records"


def log(*rows: tuple[str, int, int | None]) -> list[Operation]:
    """`("+a@0", 0, 5)` appends a, which is told that it is at 0; `("+a", 0, 5)` is told nothing,
    `("-a", 0, 5)` that it was refused. `("0a 1b", 6, 9)` polls these, `("=0a 1b", 6, 9)` is the last
    reading, `("3>4e", 6, 9)` was to read from 3 on."""
    return [_one(i, *row) for i, row in enumerate(rows)]


def _one(client: int, what: str, begin: int, end: int | None) -> Operation:
    if what[:1] in "+-":
        value, _, offset = what[1:].partition("@")
        kind = {"type": "fail"} if what[0] == "-" else {}
        told = int(offset) if offset else None
        return operation(client, "append", begin, end, value=value, result=told, **kind)
    begins, _, read = what.lstrip("=").rpartition(">")
    return operation(
        client,
        "poll",
        begin,
        end,
        value=int(begins) if begins else None,
        result=[[int(one[:-1]), one[-1]] for one in read.split()],
        final=what.startswith("="),
    )


@pytest.mark.parametrize(
    ("rows", "says"),
    [
        ([("+a@0", 0, 1), ("+b@1", 2, 3), ("=0a 1b", 4, 5)], ""),
        ([("+a@0", 0, 1), ("+b@1", 2, 3), ("=0a", 4, 5)], "an acknowledged record was lost"),
        ([("+a@0", 0, 1), ("+b@1", 2, 4), ("=0a", 4, 5)], UNREAD),  # acknowledged while it was read
        ([("+a", 0, 1), ("=", 4, 5)], "an acknowledged record was lost"),
        ([("+a", 0, None), ("=", 4, 5)], ""),
        ([("+a@0", 0, 1), ("0a", 2, 3), ("=", 4, 5)], "lost, after somebody had read it"),
        ([("+a", 0, None), ("0a", 2, 3), ("=", 4, 5)], "a record that had been read is gone"),
        ([("-a", 0, 1), ("=0a", 4, 5)], "a refused record was written"),
        ([("+a@0", 0, 1), ("=0a 1z", 4, 5)], "a record was read that nobody had sent"),
        ([("+a@1", 0, 1), ("=0z 1a", 4, 5)], ""),  # it was there before
        ([("0a", 0, 1), ("+a@0", 2, 3)], "a record was read that nobody had sent"),
        ([("+a@1", 0, 1), ("=0a 1a", 4, 5)], "a record was written twice"),
        ([("+a@0", 0, 1), ("+a@1", 0, 1), ("=0a 1a", 4, 5)], ""),
        ([("+a@1", 0, 1), ("+b@1", 0, 1)], "two records were told one place"),
        ([("+a@0", 0, 1), ("+b@1", 2, 3), ("=0b 1a", 4, 5)], "out of order"),
        ([("+a", 0, 2), ("+b", 2, 3), ("=0b 1a", 4, 5)], ""),
        ([("+a", 0, None), ("+b", 0, None), ("1a 0b", 4, 5)], "a record is out of order"),
        # without a last reading
        ([("+a@0", 0, 1), ("+b@1", 2, 3), ("0a", 4, 5)], UNREAD),
        ([("+a@0", 0, 1), ("+b@1", 0, 3), ("+c@2", 0, 3), ("0a 2c", 4, 5)], "record was lost"),
        ([("+a@0", 0, 1), ("+b@1", 0, 3), ("1b", 4, 5)], UNREAD),
        ([("+a@0", 0, 1), ("+b@1", 0, 3), ("0>1b", 4, 5)], "an acknowledged record was lost"),
        ([("+a@0", 0, 1), ("+b@0", 2, 9), ("0a", 4, 5), ("0b", 8, 9)], "lost, after somebody"),
    ],
)
def test_each_log_anomaly_is_detected_and_described(rows: list[Any], says: str) -> None:
    verdict = judge_log(log(*rows))
    assert verdict.status == {"": "valid", UNREAD: "unknown"}.get(says, "invalid")
    assert says in (verdict.evidence.problem if verdict.evidence else verdict.note)


def test_offset_read_by_another_consumer_does_not_count_as_skipped() -> None:
    """A partition changes hands: a reader goes on behind what another one had."""
    ops = [
        operation(client, "poll", at, at + 1, result=[[offset, offset]])
        for at, (client, offset) in enumerate([(1, 0), (2, 1), (1, 2)], 20)
    ]
    ops += [operation(9, "append", 2 * n, 2 * n + 1, value=n, result=n) for n in range(3)]
    assert judge_log(ops).status == "valid"
    assert judge_log([*ops[:1], *ops[2:]]).status == "invalid"


# ---- the definition ------------------------------------------------------------------------------
def by_definition(ops: list[Operation]) -> set[str]:
    """What is wrong with a log whose last reading is the last operation, whose values are distinct:
    each fault as it is defined, by trying all."""
    *others, last = ops
    there = [value for _, value in last.result]
    at = {value: offset for offset, value in reversed(last.result)}
    sent = [op for op in others if op.f == "append"]
    acked = [op for op in sent if op.type == "ok"]
    lost = [op.value for op in acked if op.value not in there]
    read = [(op, value) for op in others if op.f == "poll" for _, value in op.result]
    told = {op.value: op for op in sent}
    found = {"lost"} if lost else set[str]()
    found |= {"gone" for _, value in read if value not in there and value not in lost}
    found |= {"refused" for value in there if value in told and told[value].type == "fail"}
    early = [op.complete < told[value].invoke for op, value in read if value in told]
    found |= {"unsent"} if any(early) or any(value not in told for value in there) else set()
    found |= {"twice" for value in there if there.count(value) > 1 and told[value].type != "fail"}
    places = dict(map(tuple, last.result))
    for op in acked:
        if op.value in there and places.get(op.result, op.value) != op.value:
            found.add("moved")
    written = [op for op in sent if op.type != "fail" and op.value in there]
    for one in written:
        for other in written:
            earlier = one.complete is not None and one.complete < other.invoke
            if earlier and max(o for o, v in last.result if v == other.value) < at[one.value]:
                found.add("order")
    return found


def small_logs(count: int) -> Iterator[list[Operation]]:
    """Some records in a log, some readings, then one or two things that a log must not do."""
    for seed in range(count):
        stream = Stream(seed, "log")
        sent = [
            operation(
                n, "append", begin := 3 * n + stream.below(4), begin + stream.below(6), value=n
            )
            for n in range(stream.between(2, 5))
        ]
        order = sorted(sent, key=lambda op: stream.between(op.invoke, op.complete or 0))
        order = sorted(order, key=lambda op: (op.invoke + (op.complete or 0)) / 2)
        for offset, op in enumerate(order):
            op.result = offset
        records = [[offset, op.value] for offset, op in enumerate(order)]
        early = operation(7, "poll", 40, 41, result=records[: stream.below(len(records) + 1)])
        for op in sent:
            kind = stream.below(8)
            if kind < 2:
                op.type, op.result = ("info", "fail")[kind], None
                op.complete = None if kind == 0 else op.complete
        for _ in range(stream.below(3)):
            _disturb(stream, records)
        yield [*sent, early, operation(8, "poll", 50, 60, result=records, final=True)]


def _disturb(stream: Stream, records: list[Any]) -> None:
    at = stream.below(len(records)) if records else 0
    what = stream.below(4)
    if what == 0:
        del records[at:]
    elif what == 1:
        records.append([len(records), records[at][1] if records else 0])
    elif what == 2 and at:
        records[at][1], records[0][1] = records[0][1], records[at][1]
    elif what == 3 and records:
        records[:] = [[n, value] for n, (_, value) in enumerate(records[:at] + records[at + 1 :])]


def test_log_checker_matches_the_anomaly_definitions_on_small_histories() -> None:
    seen = dict.fromkeys(FAULTS, 0)
    for ops in small_logs(900):
        [part] = partitions(ops).values()
        found = {fault.how for fault in part.faults}
        assert found == by_definition(ops), ops
        for how in found:
            seen[how] += 1
    assert min(seen[how] for how in seen if how != "unsent") > 15, seen


# ---- files ---------------------------------------------------------------------------------------
@pytest.mark.slow
@pytest.mark.parametrize("name", ["h.jsonl", "h.edn"])
def test_log_history_round_trips_through_every_file_format(tmp_path: Path, name: str) -> None:
    for ops in small_logs(40):
        write_history(tmp_path / name, ops)
        back = read_history(tmp_path / name)
        assert sorted(back, key=str) == sorted(ops, key=str)


@pytest.mark.parametrize(
    ("run", "says"),
    [
        ("leader_10.acks1", "102 acknowledged records were lost"),
        ("last_50.acks1_unclean", "110 acknowledged records were lost, all after somebody"),
        ("last_50.acks1", "a record was written twice"),
        ("leader_10.all_mi2", ""),
    ],
)
def test_recorded_kafka_histories_get_the_expected_verdict(run: str, says: str) -> None:
    index = json.loads((KAFKA / "index.json").read_text())
    ops = read_history(KAFKA / f"{run}.jsonl.gz")
    verdict = check(ops)
    assert (
        verdict.status == ("invalid" if says else "valid") and len(ops) == index[run]["operations"]
    )
    assert says in (verdict.evidence.problem if verdict.evidence else "")
