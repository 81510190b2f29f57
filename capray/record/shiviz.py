"""A trial's trace in ShiViz's log format: every event with its host and its vector clock.

Decides: which events a host has, their clocks, the text of the file.
May not know: engines, policies.
Sources: ShiViz (Beschastnikh et al., "Debugging distributed systems", CACM 2016;
bestchai.net/shiviz): the first line of a file is the regular expression that parses it, the second
the delimiter of executions (none here), then the events; a host's n-th event has n in its own place
of its clock, and a clock that holds another host's n says that its n-th event happened before.
Vector clocks: Fidge 1988, Mattern 1989.

Hosts are the nodes, and `faults` for the fault schedule. Events are messages sent (with the reason
where one was dropped, so that it is received nowhere) and received, and clients' operations asked
and answered. A message that arrives after the traced window is received all the same. At one
instant a node's events stand in the order of the engine: what it received, what it was asked, what
it sent, what it answered.
"""

from __future__ import annotations

import json
from typing import NamedTuple

from capray.errors import invalid_value, show_us
from capray.record.record import FaultWindow, Operation, Record

REGEX = r"(?<event>.*)\n(?<host>\S*) (?<clock>{.*})"
RECEIVE, ASK, SEND, ANSWER = range(4)
FAULTS = "faults"


class Event(NamedTuple):
    """One event in the total order; `number` is the message's place in the trace, -1 for none."""

    at: int
    turn: int
    host: str
    number: int
    text: str


def format_shiviz_log(record: Record) -> str:
    """The file's text.  Raises InputError where the record carries no trace."""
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
    """Every event of the trace's window, in the order in which a clock is reckoned: a message is
    sent before it is received."""
    first = record.trace[0].sent
    last = max(max(event.sent, event.arrived or 0) for event in record.trace)
    out = []
    for number, message in enumerate(record.trace):
        what, src, dst = f"{message.label} ({message.kind})", f"n{message.src}", f"n{message.dst}"
        lost = "" if message.arrived is not None else f", dropped: {message.dropped or 'not told'}"
        out.append(Event(message.sent, SEND, src, number, f"send {what} to {dst}{lost}"))
        if message.arrived is not None:
            out.append(Event(message.arrived, RECEIVE, dst, number, f"receive {what} from {src}"))
    for op in record.history:
        out += [event for event in _asked(op) if first <= event.at <= last]
    for fault in record.faults:
        out += [event for event in _fault(fault) if first <= event.at <= last]
    return sorted(out)


def _asked(op: Operation) -> list[Event]:
    if op.node is None:
        return []
    host, asked = f"n{op.node}", f"{op.f} {op.key}"
    asked += "" if op.f == "read" else f" = {json.dumps(op.value)}"
    out = [Event(op.invoke, ASK, host, -1, f"client {op.process} asks {asked}")]
    if op.complete is not None:
        answer = f" -> {json.dumps(op.result)}" if op.f == "read" and op.type == "ok" else ""
        text = f"client {op.process} gets {op.type} for {asked}{answer}"
        out.append(Event(op.complete, ANSWER, host, -1, text))
    return out


def _fault(fault: FaultWindow) -> list[Event]:
    where = " | ".join(
        ",".join(f"n{node}" for node in group) for group in fault.groups
    ) or ",".join(f"n{node}" for node in fault.nodes)
    ends = [(fault.at, "begins"), *([(fault.until, "ends")] if fault.until is not None else [])]
    return [Event(at, ASK, FAULTS, -1, f"{fault.kind} {where} {what}") for at, what in ends]
