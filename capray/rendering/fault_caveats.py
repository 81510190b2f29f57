"""Notes on a trial's faults: those that met nobody, never began, or had a manner of their own.

Decides: the words for what a fault's window in the record does not say.
May not know: how a fault is carried out.

All are worked out from the record and the scenario, and are no part of the record's bytes.
"""

from __future__ import annotations

from collections.abc import Iterator

from capray.errors import show_us
from capray.record.record import FaultWindow, Record
from capray.report.prose.trial_faults import FaultDetails
from capray.scenario.fault_triggers import ROLE
from capray.scenario.faults import Fault, describe, placed_by_leader
from capray.scenario.partition_shapes import NOBODY_LED, WHO_LEADS
from capray.scenario.scenario import Scenario
from capray.theme import format_duration, percent


def note_of(window: FaultWindow, record: Record) -> str:
    """The record's note on a fault; of a cut written out with `leader` also that nobody led."""
    if window.note or window.kind != "partition" or not placed_by_leader(window.shape):
        return window.note
    led = any(role == WHO_LEADS and at < window.at for at, _, role in record.roles or ())
    return "" if led else NOBODY_LED


def describe_untriggered_faults(scenario: Scenario, record: Record) -> Iterator[str]:
    """A sentence for each fault that waited for its event to the end of the trial."""
    timed = {fault.at_us for fault in scenario.faults if not fault.event}
    for fault in scenario.faults:
        if fault.event and not _came(fault, scenario.lookahead_us, record, timed):
            role = fault.event.removeprefix(ROLE)
            why = f"no node took the role {role!r}"
            if role == fault.event or fault.nth > 1 or fault.on_node is not None:
                times = f" {fault.nth} times" if fault.nth > 1 else ""
                where = "" if fault.on_node is None else f" at node {fault.on_node}"
                why = f"{fault.event!r} did not happen{times}{where}"
            yield f"{describe(fault)}: never began; {why} after {show_us(fault.at_us)}"


def _came(fault: Fault, lookahead_us: int, record: Record, timed: set[int]) -> bool:
    """Whether it began. `timed`: when those of the clock do."""
    if record.roles is None or not fault.event.startswith(ROLE):  # only the windows tell
        return any(
            one.kind == fault.kind and one.at > fault.at_us and one.at not in timed
            for one in record.faults
        )
    latest = record.end - lookahead_us
    taken = [
        node
        for at, node, role in record.roles
        if ROLE + role == fault.event and fault.at_us <= at <= latest
    ]
    return (
        len(taken if fault.on_node is None else [n for n in taken if n == fault.on_node])
        >= fault.nth
    )


def extract_fault_details(scenario: Scenario, record: Record) -> FaultDetails:
    """What the scenario says of the trial's only fault; nothing where there were several."""
    kinds = [window.kind for window in record.faults]
    cause = next((fault for fault in scenario.faults if [fault.kind] == kinds), None)
    if cause is None or cause.kind not in ("link", "skew"):
        return FaultDetails()
    if cause.kind == "skew":
        return FaultDetails(
            f"{format_duration(abs(cause.offset_us))} {'fast' if cause.offset_us > 0 else 'slow'}"
        )
    ways = [f"took {format_duration(cause.delay_us)} longer"] * bool(cause.delay_us)
    ways += [f"lost {percent(cause.loss)} of their messages"] * bool(cause.loss)
    ways += ["were narrow"] * bool(cause.bandwidth)
    return FaultDetails(
        " and ".join(ways), tuple(node for node in cause.nodes if isinstance(node, int))
    )


def fault_notes(scenario: Scenario, record: Record) -> list[str]:
    """All notes on a trial's faults, a sentence each."""
    noted = [
        f"{window.kind} {window.shape}".rstrip() + f": {note}"
        for window in record.faults
        if (note := note_of(window, record))
    ]
    return [*noted, *describe_untriggered_faults(scenario, record)]
