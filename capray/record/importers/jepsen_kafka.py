"""Jepsen's kafka workload, which Maelstrom has too: its sends and polls, each as an operation of
its own.

Decides: what was asked of one partition, by whom, from where a reader went on.
May not know: files, checkers.
Source: jepsen.tests.kafka. An operation is a list of micro-operations. `[:send key value]` is
answered `[:send key [offset value]]`, and `[:poll]` `[:poll {key [[offset value] ...]}]`. `:assign`
and `:subscribe` say what a client reads next, the first with `:seek-to-beginning?` that it begins
anew.

An operation with several parts becomes as many that were under way at once: each is a process, and
`session` names the client that asked.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from capray.record.importers.edn import key_text
from capray.record.record import Operation

# what is asked beside: which partitions to read, a new client, what the cluster says of itself
_BESIDE = frozenset(("assign", "subscribe", "crash", "debug-topic-partitions"))


def are_kafka_micro_ops(value: Any) -> bool:
    """Whether a value is a list of this workload's micro-operations."""
    return isinstance(value, list) and bool(value) and all(map(_is_part, value))


def _is_part(one: Any) -> bool:
    if not isinstance(one, list) or not one:
        return False
    name, *rest = one
    is_poll = str(name) in (":poll", "poll") and len(rest) <= 1
    return (
        is_poll
        and all(isinstance(read, (dict, type(None))) for read in rest)
        or (str(name) in (":send", "send") and len(rest) == 2)
    )


def split_sends_and_polls(
    ops: Sequence[Operation], lines: Sequence[int], rewinds: Sequence[Any]
) -> tuple[list[Operation], list[int]]:
    """The sends and polls of these operations, and the line of each. `rewinds`: by operation
    whether it is an `:assign` that begins at the beginning."""
    clients = max([op.process for op in ops]) + 1
    rewound: dict[int, set[str | None]] = {}  # by client the partitions that it has read since then
    singles, places = [], []
    for op, line, begins in zip(ops, lines, rewinds):
        if op.f in _BESIDE:
            rewound.pop(op.process, None)
            if begins is True and op.type == "ok":
                rewound[op.process] = set()
            continue
        for number, one in enumerate(_parts(op)):
            one.process, one.session = clients * number + op.process, op.process
            if one.f == "poll" and one.key is not None and op.process in rewound:
                one.value = None if one.key in rewound[op.process] else 0
                rewound[op.process].add(one.key)
            singles.append(one)
            places.append(line)
    return singles, places


def _parts(op: Operation) -> Iterator[Operation]:
    """The parts of an operation, as far as their answers are known. A poll that found nothing names
    no partition."""
    if not are_kafka_micro_ops(op.value):
        yield op
        return
    is_ok = op.type == "ok" and are_kafka_micro_ops(op.result)
    for name, *rest in op.result if is_ok else op.value:
        if str(name).endswith("send"):
            key, value = rest
            offset, value = value if is_ok and _is_placed(value) else (None, value)
            yield replace(op, f="append", key=key_text(key), value=value, result=offset)
        else:
            answer = (rest and rest[0]) or {None: []}
            for key, records in answer.items():
                placed = [list(one) for one in records if _is_placed(one) and one[0] is not None]
                yield replace(op, f="poll", key=key, value=None, result=placed)


def _is_placed(value: Any) -> bool:
    """Whether it is a record with its offset."""
    return isinstance(value, list) and len(value) == 2
