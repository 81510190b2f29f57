"""Validate the events that can trigger a fault.

A fault's field `on` has one of these forms:

- `message:NAME` occurs when a node sends a message of that class to another node. It occurs on
  sending, so the fault can still affect that message.
- `persisted` occurs when a node's disk completes a sync, which is also when the effects that waited
  for the sync are carried out.
- `role:NAME` occurs when a node announces that role.

`simulation/net/network.py` detects the events.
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
    """Return an error message for each invalid trigger field of a fault among `machines` hosts."""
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
    """Return an error message for each trigger that names a message the policy does not have."""
    names = [message.__name__ for message in messages]
    known = f"a message of {policy}: {', '.join(names) or 'the policy has none'}"
    checks = [
        ("on", fault.on, fault.on.removeprefix(MESSAGE) in names, known)
        for fault in faults
        if fault.on.startswith(MESSAGE)
    ]
    return describe_failed_checks(checks, "fault.")
