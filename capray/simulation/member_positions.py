"""Work out which node holds each member's position after a trial's membership changes."""

from capray.record.record import FaultWindow
from capray.scenario.membership_changes import CHANGES
from capray.scenario.scenario import Scenario


def final_node_by_member_position(
    scenario: Scenario, faults: list[FaultWindow]
) -> dict[int, int] | None:
    """Map each remaining member to itself, or to the node that replaced it during the trial.

    Returns None if the trial has no membership changes.
    """
    changes = [fault for fault in faults if fault.kind in CHANGES and not fault.note]
    if not changes and not scenario.outsiders:
        return None
    slots = {node: node for node in scenario.first_members}
    for fault in changes:
        node = fault.nodes[0]
        joiner = fault.nodes[-1]
        if fault.kind == "add":
            slots[node] = node
        elif fault.kind == "replace":
            slots = {slot: joiner if holder == node else holder for slot, holder in slots.items()}
        elif fault.kind != "wipe":
            keeps_only_node = fault.kind == "force-new-cluster"
            slots = {
                slot: holder
                for slot, holder in slots.items()
                if (holder == node) == keeps_only_node
            }
    return slots
