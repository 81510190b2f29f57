"""Find the invariants of a policy, and check them while a trial runs.

The monitor runs a trial one event at a time. Only the node that handles an event can change, so at
the end of each instant the monitor looks at those nodes alone, and calls an invariant only if
something that it watches has changed. A trial without a monitor runs no code of this module.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from capray.errors import error_text, invalid_value, show_us, summarize_traceback
from capray.policies import POLICIES, load
from capray.policies.profiles import profile_of
from capray.replica.invariant import Invariant
from capray.replica.replica import Replica
from capray.scenario.scenario import Scenario
from capray.simulation.events import DELIVERY, Entry
from capray.simulation.trial import Trial

# An invariant's class, or a function of all replicas that returns a violation or a false value.
Checkable = type[Invariant] | Callable[[Sequence[Any]], object]
Check = tuple[str, Callable[..., object]]  # An invariant's name and one of its methods.


def invariants_of(policy: type[Replica]) -> dict[str, type[Invariant]]:
    """Return the invariants of a policy and of its base classes, by name.

    They come from each class's attribute `INVARIANTS` and from the part `invariants` of its profile.
    An invariant replaces an inherited invariant of the same name. Raises InputError if an entry is
    not an invariant.
    """
    found: dict[str, type[Invariant]] = {}
    profiles = []
    for owner in reversed(policy.__mro__):
        if not issubclass(owner, Replica):
            continue
        profile, stated = profile_of(owner), vars(owner).get("INVARIANTS", ())
        # A class that only borrows a built-in profile does not have that model's attributes.
        has_model = profile.name not in POLICIES or issubclass(owner, load(profile.name))
        if has_model and profile not in profiles:
            profiles.append(profile)
            found |= _by_name(getattr(profile.part("invariants"), "INVARIANTS", ()))
        found |= _by_name(stated)
    return found


def _by_name(stated: Any) -> dict[str, type[Invariant]]:
    accepts = "a tuple of subclasses of capray.replica.Invariant, each with a `name`"
    if not isinstance(stated, (tuple, list)):
        raise invalid_value("INVARIANTS", getattr(stated, "__name__", stated), accepts)
    for entry in stated:
        if not (isinstance(entry, type) and issubclass(entry, Invariant) and entry.name):
            raise invalid_value("INVARIANTS", getattr(entry, "__name__", entry), accepts)
    return {entry.name: entry for entry in stated}


def promised_invariants(scenario: Scenario) -> list[str]:
    """Return the names of the invariants that apply to a scenario's settings and faults."""
    faults = {fault.kind for fault in scenario.faults}
    return [
        name
        for name, invariant in invariants_of(scenario.policy_class).items()
        if faults.isdisjoint(invariant.void_after) and invariant(scenario).applies()
    ]


class _Seen:
    """What the monitor saw on one node when it last looked."""

    def __init__(self) -> None:
        self.journal: list[Any] | None = None
        self.synced = self.responses = 0
        self.process: Replica | None = None
        self.watched: dict[Callable[[Any], Any], Any] = {}


class InvariantMonitor:
    """A trial that is checked against invariants as it advances.

    Attributes:
        noticed: The description of each invariant's first violation, by name.
        noticed_us: The time of each of those violations.
    """

    def __init__(self, trial: Trial, invariants: Mapping[str, Checkable]) -> None:
        self.trial = trial
        self.noticed: dict[str, str] = {}
        self.noticed_us: dict[str, int] = {}
        self.count = len(invariants)
        self.replicas: list[Any] = [None] * trial.scenario.nodes
        self.seen = [_Seen() for _ in self.replicas]
        self.of_state: dict[Callable[[Any], Any], list[Check]] = {}  # by what they watch
        self.of_message: dict[type, list[Check]] = {}
        self.of_synced: list[Check] = []
        self.of_response: list[Check] = []
        self.of_cluster: list[Check] = []
        for name, invariant in invariants.items():
            if isinstance(invariant, type) and issubclass(invariant, Invariant):
                self._subscribe(name, invariant(trial.scenario))
            else:
                self.of_cluster.append((name, invariant))

    def _subscribe(self, name: str, invariant: Invariant) -> None:
        """Register the checks that an invariant overrides."""
        kind, invariant.replicas = type(invariant), self.replicas
        if kind.check_state is not Invariant.check_state:
            self.of_state.setdefault(invariant.watch, []).append((name, invariant.check_state))
        if kind.check_synced is not Invariant.check_synced:
            self.of_synced.append((name, invariant.check_synced))
        if kind.check_response is not Invariant.check_response:
            self.of_response.append((name, invariant.check_response))
        for message in kind.messages:
            self.of_message.setdefault(message, []).append((name, invariant.check_message))

    def advance(self, until_us: int) -> None:
        """Run every event up to and including `until_us`, and check the invariants on the way."""
        trial, servers, of_message = self.trial, len(self.replicas), self.of_message
        network_events, node_events = trial.network_events, trial.node_events
        changed: list[int] = []
        arrived: list[Entry] = []
        # `while True` is faster than a loop with a condition (see `Trial.advance`).
        while True:
            due = node_events[0][0] if node_events else until_us + 1
            if network_events and network_events[0][0] < due:
                due = network_events[0][0]
            if changed and due > trial.now:
                self._check_instant(changed, arrived)
                changed, arrived = [], []
            if due > until_us or len(self.noticed) == self.count:
                break
            event = trial.step()
            if 0 <= (node := event[1]) < servers:
                if node not in changed:
                    changed.append(node)
                if of_message and event[2] == DELIVERY and type(event[5]) in of_message:
                    arrived.append(event)
        trial.advance(until_us)

    def run_to_end(self) -> None:
        """Run and check all remaining events, including those of any extension of the trial."""
        while self.trial.now < self.trial.end_us:
            self.advance(self.trial.end_us)

    def _check_instant(self, changed: list[int], arrived: list[Entry]) -> None:
        """Check the nodes that handled an event in this instant, and the messages that arrived."""
        nodes, replicas = self.trial.nodes, self.replicas
        for number in changed:
            node, seen = nodes[number], self.seen[number]
            if (process := node.replica if node.up else None) is not seen.process:
                seen.process, seen.watched = process, {}
                # With remote clients, an adapter wraps the policy's replica.
                is_wrapped = process is not None and self.trial.scenario.clients
                replicas[number] = getattr(process, "replica", None) if is_wrapped else process
            disk = node.disk
            if disk.journal is not seen.journal:  # The disk is new or was erased.
                seen.journal, seen.synced = disk.journal, 0
            if disk.synced > seen.synced and self.of_synced:
                for record in disk.journal[seen.synced : disk.synced]:
                    self._run(self.of_synced, number, record)
                seen.synced = disk.synced
        for number in changed:
            if (replica := replicas[number]) is not None:
                self._check_state(replica, self.seen[number].watched)
        for event in arrived:
            self._run(self.of_message[type(event[5])], event[3], event[1], event[5])
        for number in changed if self.of_response else ():
            history, seen = nodes[number].client.history, self.seen[number]
            if len(history) > seen.responses:
                for operation in history[seen.responses :]:
                    if operation.type == "ok":
                        self._run(self.of_response, number, operation)
                seen.responses = len(history)
        for name, function in self.of_cluster:
            if name not in self.noticed and (violation := function([*replicas])):
                self._note(name, violation)

    def _check_state(self, replica: Any, watched: dict[Callable[[Any], Any], Any]) -> None:
        for watch, checks in self.of_state.items():
            try:
                now = watch(replica)
            except Exception as error:  # noqa: BLE001 (an invariant's own)
                for name, _ in checks:
                    self._note_error(name, error)
                continue
            before = watched.get(watch)
            if now != before or watch not in watched:
                watched[watch] = now
                self._run(checks, replica, before, now)

    def _run(self, checks: list[Check], *arguments: Any) -> None:
        for name, check in checks:
            try:
                if name not in self.noticed and (violation := check(*arguments)):
                    self._note(name, violation)
            except Exception as error:  # noqa: BLE001 (an invariant's own)
                self._note_error(name, error)

    def _note_error(self, name: str, error: Exception) -> None:
        """Count an exception as a violation, so that an unchecked invariant never seems to hold."""
        if isinstance(error, AssertionError) and str(error):
            self._note(name, error)
        elif name not in self.noticed:
            cause = summarize_traceback(error_text(error))
            self._note(name, f"the invariant {name} could not be checked: {cause}")

    def _note(self, name: str, violation: object) -> None:
        if name not in self.noticed:
            self.noticed[name] = f"{violation}, at {show_us(self.trial.now)}"
            self.noticed_us[name] = self.trial.now
