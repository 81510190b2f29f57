"""Descriptions of the simulation events between two times of a trial, for `capray why`.

The trial is replayed one event at a time. Each description has a weight, so that faults and role
changes are reported in preference to ordinary messages and timers.
"""

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

import msgspec

from capray.explaining.trial.faults import describe_trial_faults
from capray.explaining.trial.story_formatting import format_partition
from capray.record.record import Record
from capray.simulation.events import (
    CONNECTED,
    DELIVERY,
    DISK_DONE,
    REPLICA_TIMER,
    REQUEST,
    SERVED,
    TIMER,
    Entry,
)
from capray.simulation.trial import Trial


class NarratedEvent(NamedTuple):
    """A described event at the time `at`. A higher `weight` means a more informative event."""

    weight: int
    at: int
    description: str


FAULT, ROLE, OTHER, LITTLE = 3, 2, 1, 0
# The description of a message, by its `kind`.
MESSAGES = {0: "a write", 1: "an acknowledgement", 2: "a read request", 3: "a read response"}
Called = Callable[[int], str]  # Returns the name of a node.


def collect_event_times(trial: Trial, until: int) -> list[int]:
    """Advance a trial to `until`, and return the distinct times of its events."""
    times: list[int] = []
    while (soonest := trial.next_event_time()) is not None and soonest <= until:
        at = int(trial.step()[0])
        if not times or times[-1] != at:
            times.append(at)
    return times


def narrate_events_until(
    trial: Trial, until: int, record: Record, names: Sequence[str] = ()
) -> list[NarratedEvent]:
    """Advance a trial to `until`, and describe the events on the way.

    `record` is the record of the complete trial, and `names` are the nodes' names in a story.
    """
    events: list[NarratedEvent] = []
    called = partial(_node_name, names)
    network = trial.network
    while (soonest := trial.next_event_time()) is not None and soonest <= until:
        roles, windows = len(network.role_changes), len(network.fault_windows)
        event = trial.step()
        description = _describe_event(event, called) or _describe_request(trial, event, called)
        if description and event[1] >= 0 and event[2] == TIMER and event[5] == REPLICA_TIMER:
            description += _describe_activity(trial, event[1], called)
        for index in range(windows, len(network.fault_windows)):
            events.append(
                NarratedEvent(FAULT, event[0], describe_fault_at_index(record, index, names))
            )
        new_roles = [(node, role) for _, node, role in network.role_changes[roles:]]
        if new_roles:
            became = ", and ".join(f"{called(node)} became {role}" for node, role in new_roles)
            events.append(
                NarratedEvent(
                    ROLE, event[0], f"{description}, and {became}" if description else became
                )
            )
        elif description:
            events.append(NarratedEvent(OTHER if event[1] >= 0 else LITTLE, event[0], description))
    return events


def _node_name(names: Sequence[str], node: int) -> str:
    return names[node] if node < len(names) else f"node {node}"


def describe_fault_at_index(record: Record, index: int, names: Sequence[str] = ()) -> str:
    """Describe one fault of a record as a clause, and add the affected nodes if they have names."""
    fault = record.faults[index]
    description = describe_trial_faults(msgspec.structs.replace(record, faults=[fault]))
    affected = ", ".join(names[node] for node in fault.nodes if node < len(names))
    if fault.groups and names and max(map(max, fault.groups)) < len(names):
        affected = format_partition(fault, names)
        affected = min(
            affected.split(" | "), key=lambda side: side.count(",")
        )  # Name the smaller side.
    return description[0].lower() + description[1:] + (f" ({affected})" if affected else "")


def _describe_activity(trial: Trial, node: int, called: Called) -> str:
    """Return a clause with what a replica reports that it is doing, or "" if it reports nothing."""
    replica = trial.nodes[node].replica
    status = (
        getattr(replica, "replica", replica).describe_activity() if trial.nodes[node].up else None
    )
    if status is None:
        return ""
    return ", and now it " + re.sub(r"\{(\d+)\}", lambda it: called(int(it[1])), status.says)


def _describe_event(event: Entry, called: Called) -> str:
    """Describe a delivery, a replica's timer, a disk write, the trial's start or a fault's end.

    Return "" for any other event.
    """
    node, cls = event[1], event[2]
    if node < 0:
        return {"end": "a fault ended"}.get(event[5], "")
    if cls == DELIVERY:
        return _describe_delivery(node, event, called)
    if cls == TIMER:
        return _describe_timer_event(node, event, called)
    return "the nodes started" if event[5] == "start" else ""


def _describe_request(trial: Trial, event: Entry, called: Called) -> str:
    """Describe the client request that an event started, or return "" if it started none."""
    if event[1] < 0 or event[2] != REQUEST:
        return ""
    client = trial.nodes[event[1]].client
    newest = [*client.open.values(), *client.history[-1:]]
    request = next((op for op in reversed(newest) if op.invoke == event[0]), None)
    return (
        "" if request is None else f"a client asked {called(event[1])} to {request.f} {request.key}"
    )


def _describe_delivery(node: int, event: Entry, called: Called) -> str:
    if event[6] < 0:
        how = "was established" if event[6] == CONNECTED else "was closed"
        return f"the connection between {called(event[3])} and {called(node)} {how}"
    what = MESSAGES.get(getattr(event[5], "kind", -1), "a message")
    whose = "itself" if event[3] == node else called(event[3])
    return f"{called(node)} received {what} from {whose} ({type(event[5]).__name__})"


def _describe_timer_event(node: int, event: Entry, called: Called) -> str:
    what = event[5]
    if what == DISK_DONE:
        return f"the disk of {called(node)} completed a write"
    if what == REPLICA_TIMER:
        return f"{_timer_name(event[7])} of {called(node)} fired"
    if what == SERVED and event[7][2] == DELIVERY:
        return _describe_delivery(node, event[7], called)
    return ""


def _timer_name(timer: Any) -> str:
    """Describe a timer by its name, or by its callback's name if that has several words."""
    first = timer[0] if isinstance(timer, tuple) and timer else timer
    if not callable(first):
        return f"the timer `{first}`"
    words = [word for word in first.__name__.split("_") if word not in ("", "on", "timer")]
    return f"a timer ({' '.join(words)})" if len(words) > 1 else "a timer"
