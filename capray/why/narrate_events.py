"""What happened in a trial between two of its moments, in words.

Decides: the words for each event, and which of several tells most.
May not know: why anybody asks.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

import msgspec

from capray.record.record import Record
from capray.report.prose.story_formatting import format_partition
from capray.report.prose.trial_faults import describe_trial_faults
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
    """An event: what tells most is greatest."""

    weight: int
    at: int
    said: str


FAULT, ROLE, OTHER, LITTLE = 3, 2, 1, 0
# what a message is, by its class
MESSAGES = dict(zip(range(4), ("a write", "an acknowledgement", "a question", "an answer")))
Called = Callable[[int], str]  # what a machine is called


def collect_event_times(trial: Trial, until: int) -> list[int]:
    """Every instant up to `until` at which something happens, as the trial runs through them."""
    found: list[int] = []
    while (soonest := trial.soonest()) is not None and soonest <= until:
        at = int(trial.step()[0])
        if not found or found[-1] != at:
            found.append(at)
    return found


def narrate_events_until(
    trial: Trial, until: int, record: Record, names: Sequence[str] = ()
) -> list[NarratedEvent]:
    """What happens up to `until` in a trial that stands at a moment; `record`: of the whole trial;
    `names`: of its machines, where a story gives them some."""
    out: list[NarratedEvent] = []
    called = partial(_called, names)
    network = trial.network
    while (soonest := trial.soonest()) is not None and soonest <= until:
        roles, windows = len(network.role_changes), len(network.windows)
        event = trial.step()
        said = _said(event, called) or _asked(trial, event, called)
        if said and event[1] >= 0 and event[2] == TIMER and event[5] == REPLICA_TIMER:
            said += _doing(trial, event[1], called)
        for index in range(windows, len(network.windows)):
            out.append(
                NarratedEvent(FAULT, event[0], describe_fault_at_index(record, index, names))
            )
        took = [(node, role) for _, node, role in network.role_changes[roles:]]
        if took:
            became = ", and ".join(f"{called(node)} became {role}" for node, role in took)
            out.append(NarratedEvent(ROLE, event[0], f"{said}, and {became}" if said else became))
        elif said:
            out.append(NarratedEvent(OTHER if event[1] >= 0 else LITTLE, event[0], said))
    return out


def _called(names: Sequence[str], node: int) -> str:
    return names[node] if node < len(names) else f"machine {node}"


def describe_fault_at_index(record: Record, index: int, names: Sequence[str] = ()) -> str:
    """`2 of 5 machines, the leader among them, were cut off for 20 s`; with `names`, which they
    were."""
    fault = record.faults[index]
    said = describe_trial_faults(msgspec.structs.replace(record, faults=[fault]))
    who = ", ".join(names[node] for node in fault.nodes if node < len(names))
    if fault.groups and names and max(map(max, fault.groups)) < len(names):
        who = format_partition(fault, names)
        who = min(who.split(" | "), key=lambda side: side.count(","))  # of two sides the smaller
    return said[0].lower() + said[1:] + (f" ({who})" if who else "")


def _doing(trial: Trial, node: int, called: Called) -> str:
    """What a replica is about by its own account, as a part of a sentence; "" where it has none."""
    replica = trial.nodes[node].replica
    doing = getattr(replica, "replica", replica).doing() if trial.nodes[node].up else None
    if doing is None:
        return ""
    return ", and now it " + re.sub(r"\{(\d+)\}", lambda it: called(int(it[1])), doing.says)


def _said(event: Entry, called: Called) -> str:
    """An event of a machine, or of the network; "" for what nobody would call one."""
    node, cls = event[1], event[2]
    if node < 0:
        return {"end": "a fault ended"}.get(event[5], "")
    if cls == DELIVERY:
        return _delivery(node, event, called)
    if cls == TIMER:
        return _timer(node, event, called)
    return "the machines started" if event[5] == "start" else ""


def _asked(trial: Trial, event: Entry, called: Called) -> str:
    """What a client has just asked; "" where the event was no request."""
    if event[1] < 0 or event[2] != REQUEST:
        return ""
    client = trial.nodes[event[1]].client
    newest = [*client.open.values(), *client.history[-1:]]
    asked = next((op for op in reversed(newest) if op.invoke == event[0]), None)
    return "" if asked is None else f"a client asked {called(event[1])} to {asked.f} {asked.key}"


def _delivery(node: int, event: Entry, called: Called) -> str:
    if event[6] < 0:
        how = "stood" if event[6] == CONNECTED else "was gone"
        return f"the connection of {called(event[3])} and {called(node)} {how}"
    what = MESSAGES.get(getattr(event[5], "kind", -1), "a message")
    whose = "itself" if event[3] == node else called(event[3])
    return f"{called(node)} got {what} from {whose} ({type(event[5]).__name__})"


def _timer(node: int, event: Entry, called: Called) -> str:
    what = event[5]
    if what == DISK_DONE:
        return f"the disk of {called(node)} had what it was to write"
    if what == REPLICA_TIMER:
        return f"{_name(event[7])} of {called(node)} ran out"
    if what == SERVED and event[7][2] == DELIVERY:
        return _delivery(node, event[7], called)
    return ""


def _name(timer: Any) -> str:
    """A timer by the name that it was given. One that calls a method has none: where that method's
    name is several words, they say what it is for."""
    first = timer[0] if isinstance(timer, tuple) and timer else timer
    if not callable(first):
        return f"the timer `{first}`"
    words = [word for word in first.__name__.split("_") if word not in ("", "on", "timer")]
    return f"a timer ({' '.join(words)})" if len(words) > 1 else "a timer"
