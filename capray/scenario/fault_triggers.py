"""Events that set a fault off: a message is sent, a disk has what was written, a node takes a role.

Decides: what such an event is called, and which names are refused.
May not know: how it is noticed (simulation/net/network.py), what the fault then does.

    message:NAME  a node sends a message of this class to another: NAME is one of the policy's
                  MESSAGES. Sent, not received: the fault begins while that very message is on its
                  way; what a node does about one that it received shows in what it sends then
    persisted     a node's disk has what a handler persisted with `sync`, and its answer leaves
    role:NAME     a node announces this role
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from capray.errors import describe_failed_checks

if TYPE_CHECKING:
    from capray.replica.messages import Message
    from capray.scenario.faults import Fault

PERSISTED = "persisted"
MESSAGE, ROLE = "message:", "role:"
FORMS = "persisted, message:NAME or role:NAME"


def trigger_problems(fault: Fault, machines: int) -> list[str]:
    """Complaints about the event that a fault waits for, in a cluster of so many machines."""
    on, where, waits = fault.on, fault.on_node, bool(fault.event)
    known = (
        not on
        or on == PERSISTED
        or any(on.startswith(form) and on != form for form in (MESSAGE, ROLE))
    )
    beside = "a value only together with a trigger, which is on = " + FORMS
    checks = [
        ("on", on, known, FORMS),
        ("on_role", fault.on_role, not (on and fault.on_role), "no value if `on` is set"),
        ("nth", fault.nth, fault.nth >= 1, "1 or more"),
        ("nth", fault.nth, fault.nth < 2 or waits, beside),
        ("on_node", where, where is None or waits, beside),
        (
            "on_node",
            where,
            where is None or 0 <= where < machines,
            f"a node from 0 to {machines - 1}",
        ),
    ]
    return describe_failed_checks(checks, "fault.")


def unknown_message_problems(
    faults: Iterable[Fault], policy: str, messages: Iterable[type[Message]]
) -> list[str]:
    """Complaints about events that never come, since the policy has no such message."""
    names = [message.__name__ for message in messages]
    known = f"a message of {policy}: {', '.join(names) or 'the policy has none'}"
    checks = [
        ("on", fault.on, fault.on.removeprefix(MESSAGE) in names, known)
        for fault in faults
        if fault.on.startswith(MESSAGE)
    ]
    return describe_failed_checks(checks, "fault.")
