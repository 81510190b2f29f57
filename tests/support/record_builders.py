"""Build small records by hand, with the versions that each replica applied."""

from __future__ import annotations

from typing import Any

from capray.record.record import FaultWindow, Operation, Record, Version
from support.operations import operation

S = 1_000_000


def write(value: int, node: int, invoke: int, complete: int | None, key: str = "x") -> Operation:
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
    return Version(
        at, node, key, value, (order,) if isinstance(order, int) else order, kind, replaced
    )


def everywhere(
    at: int, value: int, order: int, *replaced: int, nodes: tuple[int, ...] = (0, 1, 2)
) -> list[Version]:
    return [applied(at, node, value, order, *replaced) for node in nodes]


def record(
    history: list[Operation],
    versions: list[Version] | None,
    faults: list[FaultWindow] | None = None,
    nodes: int = 3,
    end: int = 20 * S,
    **more: Any,
) -> Record:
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


def cut(at: int, until: int | None, *groups: tuple[int, ...], **touched: int) -> FaultWindow:
    return FaultWindow(kind="partition", at=at, until=until, groups=groups, touched=touched)


def crash(at: int, until: int | None, node: int) -> FaultWindow:
    return FaultWindow(kind="crash-host", at=at, until=until, nodes=(node,))


def read(value: int | None, node: int, invoke: int, final: bool = False) -> Operation:
    return operation(
        900 + node, "read", invoke, invoke + 5, node=node, result=value, type="ok", final=final
    )
