"""Export a trial's message trace as a ShiViz log, in which every event has a vector clock.

The hosts are the nodes, plus a host named `faults` for the fault schedule. The events are sent and
received messages, and the invocations and completions of client operations. A dropped message has
only a send event, which gives the reason. Events of one node at the same time follow the engine's
order: receives, invocations, sends, completions.

The first line of the file is the regular expression that parses the events. The second line is the
delimiter between executions, which is empty here.

Sources: Beschastnikh et al., "Debugging distributed systems", CACM 2016 (bestchai.net/shiviz);
vector clocks by Fidge 1988 and Mattern 1989.
"""

import json
from typing import NamedTuple

from capray.errors import invalid_value, show_us
from capray.record.record import FaultWindow, Operation, Record

REGEX = r"(?<event>.*)\n(?<host>\S*) (?<clock>{.*})"
RECEIVE, ASK, SEND, ANSWER = range(4)
FAULTS = "faults"


class Event(NamedTuple):
    """One event of a ShiViz log. `number` is its message's index in the trace, or -1 for no
    message.
    """

    at: int
    turn: int
    host: str
    number: int
    text: str


def format_shiviz_log(record: Record) -> str:
    """Return a trial's trace as a ShiViz log. Raise InputError if the record has no trace."""
    if not record.trace:
        raise invalid_value("trace", "(none)", "a window of time in which the trial sent messages")
    clocks: dict[str, dict[str, int]] = {}
    sent: dict[int, dict[str, int]] = {}
    lines = [REGEX, ""]
    for event in events(record):
        clock = clocks.setdefault(event.host, {})
        if event.turn == RECEIVE and event.number >= 0:
            for host, count in sent[event.number].items():
                clock[host] = max(count, clock.get(host, 0))
        clock[event.host] = clock.get(event.host, 0) + 1
        if event.turn == SEND:
            sent[event.number] = dict(clock)
        stamp = json.dumps(clock, sort_keys=True)
        lines += [f"{show_us(event.at)}: {event.text}", f"{event.host} {stamp}"]
    return "\n".join(lines) + "\n"


def events(record: Record) -> list[Event]:
    """Return the events of the traced time window in order, so that a send precedes its receive.

    Operations that name no node are left out.
    """
    first = record.trace[0].sent
    last = max(max(event.sent, event.arrived or 0) for event in record.trace)
    out = []
    for number, message in enumerate(record.trace):
        what, src, dst = f"{message.label} ({message.kind})", f"n{message.src}", f"n{message.dst}"
        lost = (
            ""
            if message.arrived is not None
            else f", dropped: {message.dropped or 'unknown reason'}"
        )
        out.append(Event(message.sent, SEND, src, number, f"send {what} to {dst}{lost}"))
        if message.arrived is not None:
            out.append(Event(message.arrived, RECEIVE, dst, number, f"receive {what} from {src}"))
    for op in record.history:
        out += [event for event in _operation_events(op) if first <= event.at <= last]
    for fault in record.faults:
        out += [event for event in _fault_events(fault) if first <= event.at <= last]
    return sorted(out)


def _operation_events(op: Operation) -> list[Event]:
    if op.node is None:
        return []
    host, request = f"n{op.node}", f"{op.f} {op.key}"
    request += "" if op.f == "read" else f" = {json.dumps(op.value)}"
    out = [Event(op.invoke, ASK, host, -1, f"client {op.process} invokes {request}")]
    if op.complete is not None:
        answer = f" -> {json.dumps(op.result)}" if op.f == "read" and op.type == "ok" else ""
        text = f"client {op.process} completes {request}{answer} ({op.type})"
        out.append(Event(op.complete, ANSWER, host, -1, text))
    return out


def _fault_events(fault: FaultWindow) -> list[Event]:
    where = " | ".join(
        ",".join(f"n{node}" for node in group) for group in fault.groups
    ) or ",".join(f"n{node}" for node in fault.nodes)
    ends = [(fault.at, "begins"), *([(fault.until, "ends")] if fault.until is not None else [])]
    return [Event(at, ASK, FAULTS, -1, f"{fault.kind} {where} {what}") for at, what in ends]
