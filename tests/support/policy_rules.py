"""Extra checks that hold only for some policies, for use as `withstands(also=...)`."""

from collections import defaultdict
from itertools import permutations
from typing import Any

from capray.measures.measure import measure
from capray.record.record import Operation, Record
from capray.simulation.trial import Trial

# The errors that a client receives from a node that is down.
NODE_DOWN_ERRORS = ("connection refused", "host down", "connection reset", "timeout")


def _run_to_end(trial: Trial) -> Record:
    """Run a trial to its end and return its record."""
    trial.advance(trial.scenario.end_us)
    return trial.build_record()


def replicas_agree(trial: Trial) -> None:
    """Assert that replicas converge, final reads agree and no acknowledged write is lost."""
    record = _run_to_end(trial)
    # Single reads can time out, but each key needs a successful read that can be compared.
    final_reads = [op for op in record.history if op.final]
    answers = {(op.key, str(op.result)) for op in final_reads if op.type == "ok"}
    unread = {op.key for op in final_reads} - {key for key, _ in answers}
    assert answers and not unread, f"no final read succeeded for {unread or 'any key'}"
    assert len(answers) == len({key for key, *_ in answers}), f"last reads differ: {answers}"
    row = measure(record)
    if row["divergence_final"] is not None:
        assert row["divergence_final"] == 0, "replicas differ in the end"
    assert row["lost_writes"] == 0, "acknowledged writes are lost"


def always_available(trial: Trial) -> None:
    """Assert everything that `replicas_agree` does, and that no running node rejects a request."""
    replicas_agree(trial)
    refused = {op.error for op in trial.build_record().history if op.type != "ok"} - set(
        NODE_DOWN_ERRORS
    )
    assert not refused, f"a node that is up refuses: {refused}"


def writes_are_totally_ordered(trial: Trial) -> None:
    """Assert Zab's integrity, total order and agreement (DSN 2011), and real-time order of writes.

    An acknowledged write must be ordered after all writes to its key that were acknowledged before
    it began.
    """
    record = _run_to_end(trial)
    value_at: dict[tuple[int, ...], Any] = {}
    for version in record.versions or ():
        assert version.kind != "discard", "an applied write was taken back"
        applied = value_at.setdefault(version.order, version.value)
        assert applied == version.value, "two values under one zxid"
    order_of = {value: order for order, value in value_at.items()}
    writes: dict[str, list[Operation]] = defaultdict(list)  # The acknowledged writes by key.
    for op in record.history:
        if op.f == "write":
            assert op.type != "fail" or op.value not in order_of, "a failed write was applied"
            assert op.type != "ok" or op.value in order_of, "an acknowledged write was not applied"
            writes[op.key or ""] += [op] if op.type == "ok" else []
    for acknowledged in writes.values():
        for earlier, later in permutations(acknowledged, 2):
            if (earlier.complete or 0) < later.invoke:
                assert order_of[earlier.value] < order_of[later.value], "order against real time"
    for op in record.history:
        if op.final and op.type == "ok":
            # A slow write can still be under way when the final reads begin.
            earlier_writes = [write for write in writes[op.key or ""] if write.complete < op.invoke]
            newest = max((order_of[write.value] for write in earlier_writes), default=())
            assert order_of.get(op.result, ()) >= newest, "the last read lacks a write"
