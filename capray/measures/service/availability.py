"""Availability, CAP availability, latency, failover and recovery.

Decides: these measures, from a history and its fault windows alone.
May not know: versions, policies.
Sources: yield, Fox and Brewer 1999; CAP availability, Gilbert and Lynch 2002 (every request
received by a non-failing node must result in a response); open loop, Schroeder et al. 2006.

Final reads are no part of the workload: they are left out of everything here. So is what a trial's
clients asked while its cluster booted (`find_boot_ends`): waiting for a first election says nothing
of the store that then serves. Counts are exact; a share is one division of integers.

availability: requests answered ok in time / requests due, final reads left out [yield: Fox & Brewer
    1999]
cap_available: whether nodes that had not failed answered all they received during the faults, ok
    and in time [Gilbert & Lynch 2002]
availability_worst_node: lowest availability of a node, while it had not failed
latency: p50 and p99 from when a request was due to its answer, of ok ones [open loop: Schroeder et
    al. 2006]
unanswered_share: requests that timed out or whose outcome is unknown / requests due. Rejected
    requests are not included
operations: requests due
boot: from the first request to the first ok, at most to the first fault; reads and writes apart.
    What was due then counts nowhere else here
failover: from the cut to the first ok of a request made after it, on the largest side
gap: longest time without an ok on the largest side, from the cut to the last request
recovery_first: from heal until every node has answered a request made after it
recovery_last: from heal to the start of the last request not answered ok
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec
import numpy as np

from capray.checkers.verdict import NEVER_US
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.history_columns import Flags, HistoryColumns, Times, with_columns
from capray.measures.inputs.phases import KINDS, FaultTimeline, metric_column_name
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import Operation

Row = dict[str, Any]
DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "availability",
        "H",
        lines={
            "availability": "availability*",
            "  reads": "availability*_read",
            "  writes": "availability*_write",
            "  majority side": "availability*_majority",
            "  minority side": "availability*_minority",
            "  largest side": "availability*_largest",
        },
    ),
    Definition("cap_available", "H", line="every live node was available (CAP)"),
    Definition("availability_worst_node", "H", lines={"  worst node": "availability_worst_node*"}),
    Definition(
        "latency",
        "H",
        how="us",
        lines={
            "latency, median": "latency_p50*_us",
            "latency, p99": "latency_p99*_us",
        },
    ),
    Definition("unanswered_share", "H", lines={"timed out": "unanswered_share*"}),
    Definition("operations", "H", how="count", lines={"operations": "operations*"}),
    Definition("boot", "H", how="us", line="time to the first {kind} after boot"),
    Definition("failover", "H", how="us", line="{kind} failover time"),
    Definition("gap", "H", how="us", line="longest {kind} outage, largest side"),
    Definition("recovery_first", "H", how="us", line="recovery of {kind}s on every node"),
    Definition("recovery_last", "H", how="us", line="last failure after healing"),
)
SERVED = ("availability", "unanswered_share", "latency_p50_us", "latency_p99_us", "operations")


class Tally(msgspec.Struct, eq=False):
    """Operations of one stretch of time, node and kind: due, answered `ok` in time, never answered;
    latencies of the `ok` ones."""

    intended: int = 0
    ok: int = 0
    unanswered: int = 0
    latencies: list[int] = []


class TallyKey(NamedTuple):
    """What the operations of a tally have in common."""

    cell: int  # the stretch of time: its number in FaultTimeline.cells
    node: int  # -1: unknown
    kind: str
    down: bool  # received by a node that was down


def find_boot_ends(history: Sequence[Operation], calendar: FaultTimeline) -> dict[str, int]:
    """Until when the store was booting, for reads and writes apart: to its first `ok` of that kind,
    or to the first fault.

    A kind is named only where some request of that time was not served: a store that serves from
    the first request on has no boot. One that never serves a kind has none either: its refusals
    count, all of them.
    """
    until_by_kind: dict[str, int] = {}
    ops = with_columns(history)
    for kind in ("read", "write"):
        mine = ops.of[kind]
        answered = ops.complete[mine & ops.ok]
        if len(answered):
            until = int(answered.min())
            if calendar.begins is not None:
                until = min(until, calendar.begins)
            if (mine & ~ops.ok & (ops.due < until)).any():
                until_by_kind[kind] = until
    return until_by_kind


def drop_boot_operations(
    history: Sequence[Operation], booting: dict[str, int]
) -> Sequence[Operation]:
    """The operations that were due when the boot was over."""
    if not booting:
        return history
    ops = with_columns(history)
    early = [ops.of[kind] & (ops.due < until) for kind, until in booting.items()]
    return ops.only(~np.any(early, axis=0))


def boot_columns(history: Sequence[Operation], booting: dict[str, int]) -> Row:
    """boot_read_us, boot_write_us; only where there was a boot to speak of."""
    if not booting:
        return {}
    ops = with_columns(history)
    first = int(ops.due[ops.of[""]].min())
    return {f"boot_{kind}_us": until - first for kind, until in booting.items()}


def tally_operations(
    history: Sequence[Operation], calendar: FaultTimeline
) -> dict[TallyKey, Tally]:
    """What was asked at each place, and how it ended; all measures of this module that are counts
    are sums over these."""
    ops = with_columns(history)
    places, place = ops.places(calendar)
    # one number for each TallyKey: 4 x its place, and 2 for a write, and 1 for a node that was down
    where = 4 * place + 2 * ops.of["write"] + _failed(ops, calendar)
    ok = ops.ok & ops.of[""]
    counts = [
        np.bincount(where[mask], minlength=4 * len(places)).tolist()
        for mask in (ops.of[""], ok, ops.unanswered & ops.of[""] & ~ok)
    ]
    latencies = _sorted_within(where[ok], (ops.complete - ops.due)[ok])
    by_place: dict[TallyKey, Tally] = {}
    begin = 0
    for number, (intended, answered, unanswered) in enumerate(zip(*counts)):
        if intended:
            tally = Tally(intended, answered, unanswered, latencies[begin : begin + answered])
            begin += answered
            cell, node = places[number // 4]
            kind = "write" if number & 2 else "read"
            by_place[TallyKey(cell, node, kind, bool(number & 1))] = tally
    return by_place


def _sorted_within(place: Times, values: Times) -> list[int]:
    """The values, place by place, ascending in each."""
    order = np.argsort(values)
    ordered: list[int] = values[order[np.argsort(place[order], kind="stable")]].tolist()
    return ordered


def _failed(ops: HistoryColumns, calendar: FaultTimeline) -> Flags:
    """Which operations were received by a node that was down before its client knew, or gave up."""
    failed = np.zeros(len(ops), bool)
    if calendar.down:
        given_up = np.where(ops.deadline < NEVER_US, ops.deadline, ops.invoke)
        ended = np.where(ops.complete < NEVER_US, ops.complete, given_up)
        for node, spans in calendar.down.items():
            begins, ends = np.array(spans, np.int64).T
            begun = np.searchsorted(begins, ended, "right")
            failed |= (ops.node == node) & (begun > 0) & (ops.due < ends[begun - 1])
    return failed


def share(part: int, whole: int) -> float | None:
    """part / whole, correctly rounded; null where there is nothing to divide by."""
    return part / whole if whole else None


def quantile(ordered: Sequence[int], per_mille: int) -> int | None:
    """The nearest-rank quantile: the least value that at least so many of a thousand do not exceed;
    null for none."""
    return ordered[-(-len(ordered) * per_mille // 1000) - 1] if ordered else None


def availability_columns(found: dict[TallyKey, Tally], calendar: FaultTimeline) -> Row:
    """availability, unanswered_share, operations and latency quantiles, overall and by phase, side
    and kind."""
    row: Row = {}
    numbered = [(where.kind, tally) for where, tally in found.items()]
    # many narrowings choose the same: the largest side is mostly the majority
    known: dict[tuple[int, ...], list[AvailabilityStats]] = {}
    places = [(where.cell, where.node) for where in found]
    for (phase, side), fitting in calendar.places(places).items():
        chosen = tuple(fitting)
        if chosen not in known:
            known[chosen] = _served([numbered[i] for i in fitting])
        for kind, numbers in zip(KINDS, known[chosen]):
            names = [metric_column_name(name, phase, side, kind) for name in SERVED]
            row.update(zip(names, numbers))
            if not numbers.intended and (phase or side):
                row[metric_column_name("operations", phase, side, kind)] = None
    return row


class AvailabilityStats(NamedTuple):
    """What some tallies say together: the columns of SERVED."""

    availability: float | None
    unanswered: float | None
    p50_us: int | None
    p99_us: int | None
    intended: int


def _served(chosen: list[tuple[str, Tally]]) -> list[AvailabilityStats]:
    """For each of KINDS."""
    reads = _together([tally for kind, tally in chosen if kind == "read"])
    writes = _together([tally for kind, tally in chosen if kind == "write"])
    return [
        AvailabilityStats(
            share(tally.ok, tally.intended),
            share(tally.unanswered, tally.intended),
            quantile(tally.latencies, 500),
            quantile(tally.latencies, 990),
            tally.intended,
        )
        for tally in (_together([reads, writes]), reads, writes)
    ]


def _together(tallies: list[Tally]) -> Tally:
    total = Tally()
    for tally in tallies:
        total.intended += tally.intended
        total.ok += tally.ok
        total.unanswered += tally.unanswered
        total.latencies += tally.latencies
    total.latencies.sort()
    return total


def node_availability_from_tallies(
    found: dict[TallyKey, Tally], calendar: FaultTimeline, phase: str = "", kind: str = ""
) -> dict[int, float]:
    """The availability of each node, in order, over the requests that it received while it was
    up."""
    ok: dict[int, int] = {}
    intended: dict[int, int] = {}
    for (cell, node, what, down), tally in found.items():
        if (
            node >= 0
            and not down
            and (not kind or kind == what)
            and (not phase or phase in calendar.cells[cell].phases)
        ):
            ok[node] = ok.get(node, 0) + tally.ok
            intended[node] = intended.get(node, 0) + tally.intended
    return {node: ok[node] / intended[node] for node in sorted(intended)}


def cap_availability_columns(found: dict[TallyKey, Tally], calendar: FaultTimeline) -> Row:
    """cap_available and availability_worst_node; null where nobody asked."""
    row: Row = {}
    for phase in ("", "before", "during", "after"):
        for kind in KINDS:
            nodes = node_availability_from_tallies(found, calendar, phase, kind)
            row[metric_column_name("availability_worst_node", phase, "", kind)] = min(
                nodes.values(), default=None
            )
    worst = row["availability_worst_node_during"]
    return {"cap_available": None if worst is None else worst == 1, **row}


# ---- failover, gap, recovery ---------------------------------------------------------------------


def failover_columns(history: Sequence[Operation], calendar: FaultTimeline) -> Row:
    """failover and gap, on the largest side of the first fault (Calendar.serving_side). A gap goes
    on through heal, so that an outage that healing brings shows."""
    row: Row = {}
    ops, cut = with_columns(history), calendar.begins
    if cut is not None:
        side, (places, place) = calendar.serving_side(), ops.places(calendar)
        there = np.array([node in side for _, node in places], bool)[place]
    for kind in ("read", "write"):
        names = (f"failover_{kind}_us", f"failover_{kind}_censored", f"gap_{kind}_us")
        row.update(dict.fromkeys(names))
        if cut is None:
            continue
        mine = ops.of[kind] & there
        later = mine & (ops.invoke >= cut)
        if later.any():
            first = int(ops.complete[later & ops.ok].min(initial=NEVER_US))
            answered = ops.complete[mine & ops.ok & (ops.complete >= cut)]
            points = np.concatenate(([cut], np.sort(answered), [ops.due[later].max()]))
            censored = first == NEVER_US
            gap = int(np.diff(points).max())
            row.update(zip(names, (None if censored else first - cut, censored, gap)))
    return row


def recovery_columns(history: Sequence[Operation], calendar: FaultTimeline) -> Row:
    """recovery_first and recovery_last, by operations invoked once the last fault had ended; null
    where one never ended, or nobody asked."""
    names = [f"recovery_first_{kind}_{what}" for kind in KINDS[1:] for what in ("us", "censored")]
    row: Row = dict.fromkeys([*names, "recovery_last_us"])
    heal = calendar.heals
    if heal is None:
        return row
    ops = with_columns(history)
    later = ops.invoke >= heal
    for kind in KINDS[1:]:
        mine = later & ops.of[kind]
        if mine.any():
            nodes = ops.node[mine]
            answered = np.where(ops.ok, ops.complete, NEVER_US)[mine]
            slowest = max(int(answered[nodes == node].min()) for node in set(nodes.tolist()))
            censored = slowest == NEVER_US
            row[f"recovery_first_{kind}_us"] = None if censored else slowest - heal
            row[f"recovery_first_{kind}_censored"] = censored
    if (later & ops.of[""]).any():
        bad = ops.due[later & ops.of[""] & ~ops.ok]
        row["recovery_last_us"] = max(0, int(bad.max(initial=heal)) - heal)
    return row


# ---- by node, for tables and figures -------------------------------------------------------------


def availability_of_nodes(
    history: Sequence[Operation], calendar: FaultTimeline, phase: str = "", kind: str = ""
) -> dict[int, float]:
    """Each node's availability (requests received while it was up), in a phase and for a kind, or
    over all ("")."""
    return node_availability_from_tallies(
        tally_operations(history, calendar), calendar, phase, kind
    )


def measure_availability(
    history: Sequence[Operation], calendar: FaultTimeline, from_boot: bool = False
) -> Row:
    """The columns of DEFINITIONS. `from_boot`: the cluster starts with the history, as in every
    trial; a real store was up before anyone recorded it."""
    history = with_columns(history)
    booting = find_boot_ends(history, calendar) if from_boot else {}
    row = boot_columns(history, booting)
    history = drop_boot_operations(history, booting)
    by_place = tally_operations(history, calendar)
    return {
        **row,
        **availability_columns(by_place, calendar),
        **cap_availability_columns(by_place, calendar),
        **failover_columns(history, calendar),
        **recovery_columns(history, calendar),
    }


def measure(seen: TrialData) -> Row:
    """`measure_availability`, of a history or a trial."""
    return measure_availability(seen.history, seen.calendar, seen.from_boot)
