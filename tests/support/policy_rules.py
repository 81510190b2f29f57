"""What a search asks of one policy beyond what it asks of all: functions for `withstands(also=...)`."""

from __future__ import annotations

from collections import defaultdict
from itertools import permutations
from typing import Any

from capray.measures.measure import measure
from capray.record.record import Operation, Record
from capray.simulation.trial import Trial

# what a client is told of a node that is down
DOWN = ("connection refused", "host down", "connection reset", "timeout")


def whole(trial: Trial) -> Record:
    """The record of a trial that is run to its end."""
    trial.advance(trial.scenario.end_us)
    return trial.record()


def replicas_agree(trial: Trial) -> None:
    """In the end no replica lacks what another has, all answer the same, and nothing acknowledged
    is lost."""
    record = whole(trial)
    answers = {(op.key, op.type, str(op.result)) for op in record.history if op.final}
    assert len(answers) == len({key for key, *_ in answers}), f"last reads differ: {answers}"
    row = measure(record)
    assert row["divergence_final"] == 0, "replicas differ in the end"
    assert row["lost_writes"] == 0, "acknowledged writes are lost"


def always_available(trial: Trial) -> None:
    """The same, and a node that is up refuses nothing."""
    replicas_agree(trial)
    refused = {op.error for op in trial.record().history if op.type != "ok"} - set(DOWN)
    assert not refused, f"a node that is up refuses: {refused}"


def one_order(trial: Trial) -> None:
    """Zab (DSN 2011): integrity, total order, agreement; and an acknowledged write is ordered after
    all that were acknowledged before it began."""
    record = whole(trial)
    value_at: dict[tuple[int, ...], Any] = {}
    for version in record.versions or ():
        assert version.kind != "discard", "an applied write was taken back"
        applied = value_at.setdefault(version.order, version.value)
        assert applied == version.value, "two values under one zxid"
    order_of = {value: order for order, value in value_at.items()}
    writes: dict[str, list[Operation]] = defaultdict(list)  # of each key
    for op in record.history:
        if op.f == "write":
            assert op.type != "fail" or op.value not in order_of, "a failed write was applied"
            assert op.type != "ok" or op.value in order_of, "an acknowledged write was not applied"
            writes[op.key or ""] += [op] if op.type == "ok" else []
    for done in writes.values():
        for one, other in permutations(done, 2):
            if (one.complete or 0) < other.invoke:
                assert order_of[one.value] < order_of[other.value], "order against real time"
    for op in record.history:
        if op.final and op.type == "ok" and (done := writes[op.key or ""]):
            newest = max(order_of[write.value] for write in done)
            assert order_of.get(op.result, ()) >= newest, "the last read lacks a write"
