"""Generate large linearizable histories for the benchmarks of the checkers."""

from typing import Any

from capray.record.record import Operation
from capray.replica.random_streams import Stream


def register_history(
    ops: int, keys: int = 1, processes: int = 10, seed: int = 1
) -> list[Operation]:
    """Generate a linearizable history of `ops` reads and writes of distinct values on `keys` keys.

    At most `processes` operations are in flight at a time.
    """
    stream = Stream(seed, "history/large")
    free = [0] * processes
    rows: list[tuple[int, int, Operation]] = []
    for i in range(ops):
        process = i % processes
        invoke = max(free[process], i * 10) + stream.below(5)
        complete = invoke + 1 + stream.below(80)
        free[process] = complete + 1
        write = stream.below(2) == 0
        op = Operation(
            process=process,
            f="write" if write else "read",
            key=f"k{stream.below(keys)}",
            value=i if write else None,
            result=None,
            invoke=invoke,
            complete=complete,
            type="ok",
        )
        rows.append((stream.between(invoke, complete), i, op))
    held: dict[str | None, Any] = {}
    for _, i, op in sorted(rows, key=lambda row: row[:2]):
        if op.f == "write":
            held[op.key] = i
        else:
            op.result = held.get(op.key)
    return sorted((op for _, _, op in rows), key=lambda op: op.invoke)
