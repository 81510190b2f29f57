"""`Invariant`, the base class of the rules that a protocol's internal state must always obey.

A client sees a bug only if one chain of faults damages a replica's state and a second chain exposes
the damage. An invariant reports the damage itself. `capray search` checks a policy's invariants by
default (`capray/addons/searching/invariant_monitor.py`), and no other trial pays for them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from capray.replica.messages import Message

if TYPE_CHECKING:
    from capray.record.record import Operation


class Invariant:
    """A rule about the state of a policy's replicas, which `capray search` checks in each trial.

    Subclass `Invariant`, override one or more of the `check_...` methods, and list the subclass in
    the policy's attribute `INVARIANTS`. Each check returns a sentence that describes the violation,
    or an empty string. Every trial gets a new instance, which can remember earlier states. Unlike a
    replica, an invariant sees all nodes, and it must not change anything that it sees.

    The checks run at the end of each simulated instant, in this order: `check_synced`,
    `check_state`, `check_message` and `check_response`.

    Attributes:
        name: The name for the option `--claim` and for saved counterexamples.
        void_after: The kinds of fault under which the protocol does not promise the invariant. The
            default is all membership changes, because most of them erase a disk or change a quorum.
        messages: The message classes that `check_message` receives.
        scenario: The trial's `Scenario`.
        settings: The trial's instance of the policy's `Settings`.
        replicas: The current replica of each node, or None while its process is down.

    Example:
        >>> class CounterNeverDecreases(Invariant):
        ...     name = "counter-never-decreases"
        ...     @staticmethod
        ...     def watch(replica):
        ...         return replica.counter
        ...     def check_state(self, replica, before, now):
        ...         if before is not None and now < before:
        ...             return f"node {replica.node} lowers its counter from {before} to {now}"
        ...         return ""
    """

    # The class docstring describes these attributes.
    name: ClassVar[str] = ""
    void_after: ClassVar[tuple[str, ...]] = (
        "add",
        "remove",
        "replace",
        "wipe",
        "force-new-cluster",
    )
    messages: ClassVar[tuple[type[Message], ...]] = ()

    def __init__(self, scenario: Any) -> None:
        """Create the invariant for one trial. Extend this method to set up what it remembers.

        Args:
            scenario: The trial's `Scenario`.
        """
        self.scenario = scenario
        self.settings = scenario.policy_settings
        self.replicas: list[Any] = [None] * scenario.nodes

    def applies(self) -> bool:
        """Return whether the protocol promises the invariant with the trial's settings.

        If the result is false, `capray search` skips the invariant unless `--claim` names it.
        """
        return True

    @staticmethod
    def watch(replica: Any) -> Any:
        """Return the part of a replica's state that the invariant concerns.

        This function runs after every event of the replica, so it should be cheap. Invariants that
        inherit the same function share one call.

        Args:
            replica: The replica that has just handled an event.

        Returns:
            A value that compares unequal to the previous value if the state has changed, such as a
            tuple of numbers or a copy of a dictionary. The default is a new object each time.
        """
        return object()

    def check_state(self, replica: Any, before: Any, now: Any) -> str:
        """Check a replica whose process has just started, or whose watched state has changed.

        Args:
            replica: The replica.
            before: The previous result of `watch`, or None if the process has just started.
            now: The current result of `watch`.
        """
        return ""

    def check_synced(self, node: int, record: Any) -> str:
        """Check a journal record that would now survive a power loss.

        Args:
            node: The node whose disk has the record.
            record: The record that the replica passed to `persist`.
        """
        return ""

    def check_message(self, src: int, dst: int, message: Any) -> str:
        """Check a message that has arrived at its receiver's host.

        Args:
            src: The sending node.
            dst: The receiving node.
            message: An instance of one of the classes in `messages`.
        """
        return ""

    def check_response(self, node: int, operation: Operation) -> str:
        """Check an operation that has just succeeded for the client on a node.

        Args:
            node: The client's node. The operations of remote clients are not checked.
            operation: The operation, as it appears in the history.
        """
        return ""
