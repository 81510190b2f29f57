"""Split the operations of Jepsen's and Maelstrom's Kafka workload into appends and polls.

An operation of this workload is a list of micro-operations. `[:send key value]` completes as
`[:send key [offset value]]`, and `[:poll]` completes as `[:poll {key [[offset value] ...]}]`.
`:assign` and `:subscribe` choose the topic partitions that a client reads, and an `:assign` with
`:seek-to-beginning?` rewinds the client.

The parts of one operation become concurrent operations. Each part gets its own process number, and
`session` names the original client.

Source: jepsen.tests.kafka.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from capray.record.importers.edn import key_text
from capray.record.record import Operation

# Operations that neither send nor poll: they choose topic partitions, restart a client or debug.
_BESIDE = frozenset(("assign", "subscribe", "crash", "debug-topic-partitions"))


def are_kafka_micro_ops(value: Any) -> bool:
    """Return whether `value` is a non-empty list of `:send` and `:poll` micro-operations."""
    return isinstance(value, list) and bool(value) and all(map(_is_part, value))


def _is_part(part: Any) -> bool:
    if not isinstance(part, list) or not part:
        return False
    name, *rest = part
    is_poll = str(name) in (":poll", "poll") and len(rest) <= 1
    return (
        is_poll
        and all(isinstance(read, (dict, type(None))) for read in rest)
        or (str(name) in (":send", "send") and len(rest) == 2)
    )


def split_sends_and_polls(
    ops: Sequence[Operation], lines: Sequence[int], rewinds: Sequence[Any]
) -> tuple[list[Operation], list[int]]:
    """Split Kafka operations into single appends and polls, and return their line numbers too.

    `rewinds` says for each operation whether it is an `:assign` that seeks to the beginning.
    Assignments, subscriptions, client crashes and debugging operations are left out of the result.
    """
    clients = max([op.process for op in ops]) + 1
    rewound: dict[int, set[str | None]] = {}  # client -> topic partitions read since its rewind
    singles, places = [], []
    for op, line, begins in zip(ops, lines, rewinds):
        if op.f in _BESIDE:
            rewound.pop(op.process, None)
            if begins is True and op.type == "ok":
                rewound[op.process] = set()
            continue
        for number, part in enumerate(_parts(op)):
            part.process, part.session = clients * number + op.process, op.process
            if part.f == "poll" and part.key is not None and op.process in rewound:
                part.value = None if part.key in rewound[op.process] else 0
                rewound[op.process].add(part.key)
            singles.append(part)
            places.append(line)
    return singles, places


def _parts(op: Operation) -> Iterator[Operation]:
    """Yield an append for each send of a Kafka operation, and a poll for each polled topic
    partition.

    A poll that returned nothing has the key None.
    """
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
                placed = [
                    list(record)
                    for record in records
                    if _is_placed(record) and record[0] is not None
                ]
                yield replace(op, f="poll", key=key, value=None, result=placed)


def _is_placed(value: Any) -> bool:
    """Return whether `value` is a pair of the form `[offset record]`."""
    return isinstance(value, list) and len(value) == 2
