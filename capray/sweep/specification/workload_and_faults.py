"""Read the workload and the additional faults of a sweep from its specification.

The rows of a sweep hold neither, so captions and headlines get them from this module.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from capray.errors import InputError
from capray.record.record import FaultWindow
from capray.scenario.remote_clients import ClientGroup
from capray.scenario.scenario import from_dict
from capray.scenario.toml_format import convert_units
from capray.scenario.transaction_clients import with_transaction_workload
from capray.scenario.workload import LEADER, Workload
from capray.sweep.grid import Point, Sweep, build_scenario_dict


class OfferedLoad(NamedTuple):
    """The workload parameters that a figure's caption states.

    Groups of clients can have different request rates and fractions of reads, so both are sets.
    """

    rates: set[float]
    read_shares: set[float]
    keys: int
    timeout_us: int
    has_remote_clients: bool
    has_transactions: bool
    is_total: bool = False  # Whether `rates` holds the rate of all clients together.


def build_offered_load(
    workload: Workload, clients: Sequence[ClientGroup] = (), transactions: bool = False
) -> OfferedLoad:
    """Summarize a scenario's request rates, read fractions, keys and timeout for a caption.

    Each group in `clients` may override the request rate and the read fraction of `workload`.
    """
    groups = clients or [ClientGroup()]
    total = workload.shared_rate
    if total is None or any(each.rate for each in groups):
        own = [each.rate for each in groups for _ in range(each.count)]
        shared = workload.with_rate_per_client(1, own).rate
        rates = {shared if rate is None else rate for rate in own}
        is_total = False
    else:
        rates = {total}
        is_total = True
    reads = {workload.read_share if each.read_share is None else each.read_share for each in groups}
    return OfferedLoad(
        rates, reads, workload.keys, workload.deadline_us, bool(clients), transactions, is_total
    )


def offered_load_of_point(sweep: Sweep, point: Point) -> OfferedLoad | None:
    """Return the request rates and other workload parameters at one grid point of a sweep.

    The result is None if another version of capray stored fields that this version cannot read.
    """
    raw = with_transaction_workload(build_scenario_dict(sweep, point, 0))
    try:
        workload = msgspec.convert(convert_units(raw.get("workload", {})), Workload)
        clients = msgspec.convert(raw.get("clients", ()), tuple[ClientGroup, ...])
    except msgspec.ValidationError:
        return None
    return build_offered_load(workload, clients, bool(raw.get("transactions")))


def planned_fault_windows(sweep: Sweep, point: Point) -> list[FaultWindow]:
    """Return the faults at a grid point other than the partition whose duration the sweep varies.

    Each fault has its planned start and end. A fault that targets whichever node leads at its start
    has the placeholder `LEADER` in place of a node number.
    """
    raw = build_scenario_dict(sweep, point, 0)
    if not raw.get("faults"):
        return []
    try:
        faults = from_dict(raw).faults
    except InputError:  # a custom policy or fault cannot be imported here
        return [
            FaultWindow(kind=fault.get("kind", "a cut"), at=0, until=None)
            for fault in raw["faults"]
        ]
    return [
        FaultWindow(
            kind=fault.kind,
            at=fault.at_us,
            until=fault.at_us + fault.for_us if fault.for_us else None,
            shape=fault.shape,
            nodes=fault.numbers or ((LEADER,) if fault.seeks_leader else ()),
        )
        for fault in faults
    ]
