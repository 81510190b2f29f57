"""Describe the faults of one trial in a clause.

The clause says how many nodes were affected, whether the leader was among them, and how long the
fault lasted. Each kind of fault supplies its own wording.
"""

from collections.abc import Sequence
from typing import NamedTuple

from capray.common.theme import format_duration, join_names
from capray.explaining.trial.story_formatting import is_partial
from capray.measures.inputs.leadership_spans import leaders_at
from capray.record.record import FaultWindow, Record
from capray.scenario.fault_kinds import FaultWording, kind_named

MOST_PARTS = 4  # the most sides of a partition that are reported separately


class FaultDetails(NamedTuple):
    """Details of a trial's only fault that are in its scenario but not in its record.

    `manner` says how links or a clock were degraded, as in `took 50 ms longer`. `nodes` lists the
    nodes whose links were affected. `stalls` says how often the disks stall.
    """

    manner: str = ""
    nodes: tuple[int, ...] = ()
    stalls: str = ""


NO_FAULT_DETAILS = FaultDetails()


def format_seconds(us: int) -> str:
    """Format a time of the trial in seconds, because "2.2 min" would hide 130 s."""
    if us >= 100_000_000:
        return f"{us / 1_000_000:,.0f} s"
    return format_duration(us) if us else "0 s"


def fault_wording(fault: FaultWindow) -> FaultWording:
    """Return the phrases for the kind of `fault`, with its name and its process filled in."""
    return kind_named(fault.kind).wording.of(fault.kind, fault.process or "")


def describe_server_stop(record: Record) -> str:
    """Describe the first stop of a running database server, or return "" if none stopped.

    A policy can stop a server without a fault, as Patroni does when it demotes a primary.
    """
    for at, node, role in record.roles or ():
        if role == "down" and at > 0:
            return f"the server process on node {node} stopped at {format_duration(at)}"
    return ""


def describe_unfinished_restart(record: Record) -> str:
    """Return a sentence on the first rolling restart that did not finish, or ""."""
    outcome = unfinished_restart_outcome(record)
    return f"The rolling restart {outcome}." if outcome else ""


def unfinished_restart_outcome(record: Record) -> str:
    """Return a phrase without a subject on why a rolling restart did not finish, or ""."""
    for fault in record.faults:
        if kind_named(fault.kind).is_procedure and fault.until is None:
            return f"did not finish, because {fault.note}"
    return ""


def describe_trial_faults(record: Record, fault_details: FaultDetails = NO_FAULT_DETAILS) -> str:
    """Describe a trial's faults, as in `2 of 5 nodes, including the leader, were isolated for 20
    s`.
    """
    faults = record.scheduled_faults
    if not faults:
        if stop := describe_server_stop(record):
            return stop[0].upper() + stop[1:]
        if fault_details.stalls:
            return f"The disks were slow ({fault_details.stalls})"
        return (
            f"{record.nodes} nodes ran without faults" if record.nodes > 1 else "No fault occurred"
        )
    if len(faults) > 1:
        return _describe_several(record)
    fault = faults[0]
    clause = (
        _describe_partition(record, fault)
        if fault.groups
        else _describe_node_fault(record, fault, fault_details)
    )
    return f"{clause[0].upper()}{clause[1:]}{_describe_duration(record, fault)}"


def _describe_duration(record: Record, fault: FaultWindow) -> str:
    if fault.until == fault.at or kind_named(fault.kind).is_command:
        return ""
    if fault.until is None:
        return f" from {format_duration(fault.at)} on"
    return f" for {format_duration(fault.until - fault.at)}"


def _describe_several(record: Record) -> str:
    """Describe several faults by their number and their time span.

    If all faults are of one kind and each affected a different single node, the clause names that
    kind instead.
    """
    faults = record.scheduled_faults
    first = min(fault.at for fault in faults)
    last = max(record.end if fault.until is None else fault.until for fault in faults)
    within = f" within {format_duration(last - first)}" if last > first else ""
    struck = {node for fault in faults for node in fault.nodes}
    alike = len({fault.kind for fault in faults}) == 1 and not any(f.groups for f in faults)
    if alike and len(struck) == len(faults) and all(len(fault.nodes) == 1 for fault in faults):
        every = len(struck) == record.nodes
        who = f"all {record.nodes} nodes" if every else f"{len(struck)} of {record.nodes} nodes"
        clause = _fill_wording(faults[0], who, many=True)
        return f"{clause[0].upper()}{clause[1:]}, one after another,{within}".rstrip(",")
    return f"{len(faults):,} faults occurred{within}"


def _describe_partition(record: Record, fault: FaultWindow) -> str:
    if fault.blocked and is_partial(fault):
        return "the network was partially partitioned"
    if len(fault.groups) != 2 and fault.group_names and all(fault.group_names):
        return f"the network was partitioned into {join_names(fault.group_names)}"
    if len(fault.groups) != 2:
        return f"the network was partitioned into {len(fault.groups)} groups"
    few = min(fault.groups, key=len)
    whole = any(record.faults[number] is fault for number, _, _ in record.whole)
    again = " repeatedly" if whole else ""
    return _fill_wording(fault, _name_nodes(record, fault, few), many=len(few) > 1) + again


def _describe_node_fault(record: Record, fault: FaultWindow, fault_details: FaultDetails) -> str:
    nodes = fault_details.nodes or fault.nodes
    return _fill_wording(
        fault, _name_nodes(record, fault, nodes), len(nodes) > 1, fault_details.manner
    )


def _fill_wording(fault: FaultWindow, who: str, many: bool, manner: str = "") -> str:
    words = fault_wording(fault)
    return words.clause.format(
        who=who,
        was="were" if many else "was",
        its="their" if many else "its",
        manner=manner or words.manner,
    )


def _name_nodes(record: Record, fault: FaultWindow, struck: Sequence[int]) -> str:
    """Name the nodes that a fault hit, as in `2 of 5 nodes` or `1 of 5 nodes, the leader,`."""
    if not struck:
        return "the cluster"
    if record.nodes == 1:
        return "the node"
    who = f"{len(struck)} of {record.nodes} nodes"
    if len(struck) == record.nodes:
        return f"all {record.nodes} nodes"
    if set(struck).isdisjoint(leaders_at(record, max(0, fault.at - 1))):
        return who
    return f"{who}, including the leader," if len(struck) > 1 else f"{who}, the leader,"
