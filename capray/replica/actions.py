"""A fault that the policy carries out, such as an operator's command or one process's crash."""

import msgspec

FIRST_PROCESS = "*"  # Stands for the first of a policy's `process_names` in `World.act`.
SWITCHOVER = "switchover"
POLL_US = 50_000  # How often an operator's script checks a server that it has started.
BY_SETTING = -1  # The value of `Action.fault` if one of the policy's settings scheduled the action.


class Action(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An operator's action on one node, such as a switchover, as `Replica.on_action` receives it.

    Attributes:
        what: One of the policy's `operator_actions`, such as `switchover`.
        process: One of the policy's `process_names`, or "" if the action is for the whole node.
        fault: The index of this fault among the trial's faults, in the order in which they began.
        to: The node that a switchover should make the leader, or -1 for the product's own choice.

    Example:
        >>> Action("crash-one-process", "patroni").process
        'patroni'
    """

    what: str
    process: str = ""
    fault: int = BY_SETTING
    to: int = -1
