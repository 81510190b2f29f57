"""Describe the workload of a trial or a sweep in one phrase.

Captions state the workload because the results depend on it. For example, far fewer reads are stale
if the same requests are spread over thousands of keys instead of five.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from capray.report.prose.sweep_faults import Place
from capray.scenario.clients import ClientGroup
from capray.scenario.workload import Workload
from capray.sweep.grid import points, raw_scenario, sweep_of
from capray.theme import format_count, format_duration, percent


def describe_workload(
    workload: Workload,
    clients: Sequence[ClientGroup] = (),
    transactions: bool = False,
    key_noun: str = "key",
) -> str:
    """Return the rate, the mix, the number of keys and the timeout of a workload.

    >>> describe_workload(Workload(rate=8, read_share=0.9, keys=1))
    '8 requests/s per node, 90% reads, 1 key, 1 s timeout'
    """
    timeout = f"{format_duration(workload.deadline_us)} timeout"
    rates = {workload.rate if group.rate is None else group.rate for group in clients}
    rates = rates or {workload.rate}
    if not any(rates):
        return f"no background load, {timeout}"
    shares = {workload.read_share if g.read_share is None else g.read_share for g in clients}
    shares = shares or {workload.read_share}
    rate = " to ".join(f"{each:g}" for each in sorted({min(rates), max(rates)}))
    sender = "client" if clients else "node"
    if transactions:
        return f"{rate} transactions/s per {sender}, {timeout}"
    reads = " to ".join(map(percent, sorted({min(shares), max(shares)})))
    keys = format_count(workload.keys, key_noun)
    return f"{rate} requests/s per {sender}, {reads} reads, {keys}, {timeout}"


def describe_sweep_workloads(manifest: Mapping[str, Any]) -> dict[Place, str]:
    """Return the workload of each point of a sweep. Other kinds of results have no entries."""
    if manifest.get("kind") != "sweep":
        return {}
    sweep, descriptions = sweep_of(dict(manifest)), {}
    for point in points(sweep):
        raw = raw_scenario(sweep, point, 0)
        try:
            workload = msgspec.convert(raw.get("workload", {}), Workload)
            clients = msgspec.convert(raw.get("clients", ()), tuple[ClientGroup, ...])
        except msgspec.ValidationError:
            continue  # Another version of capray may have stored fields that this version lacks.
        place = point.variant.label, point.nodes, point.duration
        descriptions[place] = describe_workload(workload, clients, bool(raw.get("transactions")))
    return descriptions
