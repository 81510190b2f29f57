"""Build small records by hand, with the versions that each replica applied."""

from typing import Any

from capray.measures.measure import count_nodes, measure
from capray.record.record import FaultWindow, Operation, Record, Version
from capray.sweep.storage.recorded_runs import build_record
from support.operations import operation

S = 1_000_000


def write(value: int, node: int, invoke: int, complete: int | None, key: str = "x") -> Operation:
    """Return a write whose process number is its value. It times out if `complete` is None."""
    return operation(value, "write", invoke, complete, node=node, key=key, value=value)


def applied(
    at: int,
    node: int,
    value: int,
    order: int | tuple[int, ...],
    *replaced: int,
    kind: Any = "apply",
    key: str = "x",
) -> Version:
    """Return the event in which `node` applies `value` and overwrites the `replaced` values."""
    return Version(
        at, node, key, value, (order,) if isinstance(order, int) else order, kind, replaced
    )


def applied_everywhere(
    at: int, value: int, order: int, *replaced: int, nodes: tuple[int, ...] = (0, 1, 2)
) -> list[Version]:
    """Return the events in which all `nodes` apply `value` at the same time."""
    return [applied(at, node, value, order, *replaced) for node in nodes]


def record(
    history: list[Operation],
    versions: list[Version] | None,
    faults: list[FaultWindow] | None = None,
    nodes: int = 3,
    end: int = 20 * S,
    **more: Any,
) -> Record:
    """Return a record in which, by default, every node holds a replica of every key."""
    keys = sorted({op.key for op in history if op.key})
    placement = more.pop("placement", {key: tuple(range(nodes)) for key in keys})
    ordered = None if versions is None else sorted(versions, key=lambda v: (v.at, v.node))
    return Record(
        policy="by-hand",
        nodes=nodes,
        seed=1,
        scenario="",
        history=history,
        faults=faults or [],
        versions=ordered,
        placement=placement,
        counters=more.pop("counters", {}),
        end=end,
    )


def partition_window(
    at: int, until: int | None, *groups: tuple[int, ...], **touched: int
) -> FaultWindow:
    """Return a network partition into `groups`. `touched` counts its effects, such as `dropped`."""
    return FaultWindow(kind="partition", at=at, until=until, groups=groups, touched=touched)


def crash_window(at: int, until: int | None, node: int) -> FaultWindow:
    """Return a host crash of `node`."""
    return FaultWindow(kind="crash-host", at=at, until=until, nodes=(node,))


def read(value: int | None, node: int, invoke: int, final: bool = False) -> Operation:
    """Return a successful read of the key x that returns `value` after 5 microseconds."""
    return operation(
        900 + node, "read", invoke, invoke + 5, node=node, result=value, type="ok", final=final
    )


def measure_history(history, faults=(), nodes=None, initial=None):
    """Measure a history of client operations as `capray import` does."""
    nodes = count_nodes(history, faults) if nodes is None else nodes
    return measure(build_record("imported", nodes, list(history), list(faults), {}), initial)
