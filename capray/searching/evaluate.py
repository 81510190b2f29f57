"""One schedule tried: what it broke, what was new about it, and where it might be hit next.

Decides: how long a trial rests in the end, and what is remembered of it.
May not know: how schedules are drawn, files.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from capray.checkers.value_equality import canonical
from capray.engines.pickle_by_value import make_portable
from capray.engines.watchdog import watch_for_stall
from capray.errors import InputError, error_text, show_us, summarize_traceback
from capray.record.record import Record
from capray.scenario.faults import Fault
from capray.scenario.partition_shapes import resolve
from capray.scenario.scenario import Scenario
from capray.searching.claims import (
    INVARIANTS,
    OWN,
    Invariant,
    MissingMeasureError,
    claim_named,
    excluded_nodes,
    needs_quiescence,
)
from capray.searching.default_claims import Promises
from capray.searching.finished_trial import FinishedTrial
from capray.searching.generate import SECOND, FaultOpportunity
from capray.simulation.events import DELIVERY, FINAL, REQUEST, push
from capray.simulation.trial import Trial

RUNS = "runs"  # the claim that the policy itself raises no error
# after the load: by the second every store of the table has come to rest
FIRST_REST_US, REST_US = 2 * SECOND, 120 * SECOND
LOOK_US = 20_000  # how often our invariants are looked at
LAST = 30  # operations of a client, the last reads among them


class Outcome(msgspec.Struct, kw_only=True):
    """What a search learns of a trial."""

    broken: str = ""  # the first claim that was; "": all were kept
    complaint: str = ""  # how
    quiet_us: int = 0  # the rest after which it was
    states: tuple[str, ...] = ()  # in which faults struck
    moments: tuple[FaultOpportunity, ...] = ()  # at which others would hurt
    judged: tuple[str, ...] = ()  # the claims that it was held against
    unmeasured: dict[str, str] = {}  # those whose measure it has not, each with what is wrong


class ClaimChecker:
    """Holds trials against claims: those that are named, or what the store promises under the faults
    of each. What the policy `against` breaks on the same schedule is no find."""

    def __init__(
        self,
        promises: Promises,
        claims: Sequence[str] = (),
        against: str = "",
        also: Sequence[str] = (),
    ) -> None:
        """`also`: claims beside those."""
        self.promises = promises
        self.named, self.also = tuple(claims), tuple(also)
        self.against = against
        self.done: set[str] = set()  # claims that are not looked at any more
        for name in (*claims, *also):
            claim_named(name)

    def __getstate__(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Include the user's claim functions, because a Ray worker cannot import a lambda."""
        names = OWN.keys() & {*self.named, *self.also}
        return self.__dict__, {name: make_portable(OWN[name]) for name in names}

    def __setstate__(self, state: tuple[dict[str, Any], dict[str, Any]]) -> None:
        attributes, functions = state
        self.__dict__.update(attributes)
        OWN.update(functions)

    def claims(self, scenario: Scenario) -> list[str]:
        """What must hold of a trial."""
        return [name for name in self.owed(scenario) if name not in self.done]

    def owed(self, scenario: Scenario) -> list[str]:
        """The same with those that have been found broken already."""
        return list(dict.fromkeys((*(self.named or self.promises.of(scenario)), *self.also)))

    def __call__(self, scenario: Scenario, record: Record) -> Outcome:
        """Of a trial that an engine has run already: the same once more, to look into it."""
        return self.whole(scenario, record.seed)

    def whole(self, scenario: Scenario, seed: int) -> Outcome:
        """Try a schedule."""
        claims = {name: claim_named(name) for name in self.claims(scenario)}
        invariants = {name: one for name, (_, one) in claims.items() if one is not None}
        states: set[str] = set()
        try:
            patient = "converges" in claims
            ended = run_until_quiescent(scenario, seed, states, invariants, patient)
        except (Exception, SystemExit) as error:  # noqa: BLE001 (a policy's own)
            return Outcome(broken=RUNS, complaint=summarize_traceback(error_text(error)))
        states |= _came_of_it(ended.record)
        if has_fault_after_load(ended):
            return Outcome(states=tuple(sorted(states)))
        rest_us = ended.last[0].invoke - scenario.load_us if ended.last else scenario.quiet_us
        moments, state = _moments(ended.record)
        found = Outcome(quiet_us=rest_us, states=tuple(sorted({*states, state})), moments=moments)
        for name, (claim, _) in claims.items():
            try:
                said = claim(ended)
            except MissingMeasureError as error:
                found.unmeasured[name] = str(error)
                continue
            found.judged += (name,)
            if said:
                quiet_us = REST_US if needs_quiescence(name, scenario.keeps_logs) else rest_us
                rested = msgspec.structs.replace(scenario, quiet_us=quiet_us)
                if complaint := self.complaint(rested, seed, name):
                    found.broken, found.complaint, found.quiet_us = name, complaint, quiet_us
                    break
        return found

    def complaint(self, scenario: Scenario, seed: int, name: str) -> str:
        """What a trial, run as it is written, has against one claim; "" where that is kept."""
        promised = not self.named and name not in self.also
        complaint = run_and_check_claim(scenario, seed, name, self.promises if promised else None)
        if complaint and self.against:
            try:
                other = msgspec.structs.replace(scenario, policy=self.against).resolved()
            except InputError:  # a fault waits for a message that the other does not have
                return complaint
            return "" if run_and_check_claim(other, seed, name) else complaint
        return complaint


def run_and_check_claim(
    scenario: Scenario, seed: int, name: str, promises: Promises | None = None
) -> str:
    """The same of one policy; nothing of what its `promises` do not cover."""
    try:
        claim, invariant = claim_named(name) if name != RUNS else (lambda ended: "", None)
        ended = run(scenario, seed, {} if invariant is None else {name: invariant})
        excused = promises is not None and promises.excuses(name, ended)
        return "" if excused or has_fault_after_load(ended) else claim(ended)
    except (Exception, SystemExit) as error:  # noqa: BLE001 (a policy's own)
        return summarize_traceback(error_text(error)) if name == RUNS else ""


def has_fault_after_load(ended: FinishedTrial) -> bool:
    """Whether a fault struck after the load, since the event that it waited for came then: such a
    trial never comes to rest, and says nothing."""
    return any(fault.at > ended.trial.scenario.load_us for fault in ended.record.faults)


# ---- running -------------------------------------------------------------------------------------
Invariants = Mapping[str, Invariant]
NONE: Invariants = {}


def run(scenario: Scenario, seed: int, invariants: Invariants = NONE) -> FinishedTrial:
    """Run a trial as it is written."""
    trial, noticed = Trial(scenario, seed), dict[str, str]()
    with watch_for_stall(lambda: trial.now):
        _advance(trial, scenario.end_us, invariants, noticed)
    return FinishedTrial(trial, scenario.end_us, noticed)


def _advance(trial: Trial, until_us: int, invariants: Invariants, noticed: dict[str, str]) -> None:
    """Run every event up to `until_us`, and look at all replicas on the way if anybody wants to: after
    each instant for functions of the user's own, often enough for ours."""
    pace_us = LOOK_US if INVARIANTS.keys() >= invariants.keys() else 0
    while invariants and (due := trial.soonest()) is not None and due <= until_us:
        trial.advance(min(until_us, max(due, trial.now + pace_us)))
        replicas = [_replica(node) for node in trial.nodes[: trial.scenario.nodes]]
        for name, invariant in invariants.items():
            if name not in noticed and (said := invariant(replicas)):
                noticed[name] = f"{said}, at {show_us(trial.now)}"
    trial.advance(until_us)


def _replica(node: Any) -> Any:
    """A node's replica; None while its process is down."""
    return getattr(node.replica, "replica", node.replica) if node.up else None


def run_until_quiescent(
    scenario: Scenario, seed: int, states: set[str], invariants: Invariants, patient: bool
) -> FinishedTrial:
    """Run a trial until the replicas agree and every node answers, or REST_US are over. It stops at
    each fault to see what that meets. `patient`: the replicas are to agree in the end."""
    scenario = msgspec.structs.replace(scenario, quiet_us=REST_US)
    trial, noticed = Trial(scenario, seed), dict[str, str]()
    with watch_for_stall(lambda: trial.now):
        before = ""
        for fault in sorted(scenario.faults, key=lambda one: one.at_us):
            if fault.at_us > trial.now:
                _advance(trial, fault.at_us - 1, invariants, noticed)
            whom, met = _met_by(trial, fault)
            states.update(met, [f"{before}, then {whom}" if before else whom])
            before = whom
        rest_us = FIRST_REST_US
        while rest_us < REST_US:
            _advance(trial, scenario.load_us + rest_us, invariants, noticed)
            if (not patient or _agree(trial)) and _all_answer(trial):
                return FinishedTrial(trial, trial.now, noticed)
            rest_us *= 3
        _advance(trial, scenario.end_us, invariants, noticed)
    return FinishedTrial(trial, scenario.end_us, noticed)


def _agree(trial: Trial) -> bool:
    """Whether all replicas of each key show the same."""
    drawn = (f"k{number}" for number in range(trial.scenario.workload.keys))
    for key in dict.fromkeys((*drawn, *(ask.key for ask in trial.scenario.requests))):
        up = [trial.nodes[node] for node in trial.scenario.placement(key)]
        if len({repr(node.peek(key)) for node in up if node.up}) > 1:
            return False
    return True


def _all_answer(trial: Trial) -> bool:
    """Have every node read every key, as in the end of a trial. Returns whether each got answers."""
    gone = excluded_nodes(trial)
    nodes = [node for node in trial.nodes[: trial.scenario.nodes] if node.id not in gone]
    asked = trial.now + 1
    for node in nodes:
        push(trial.node_events, (asked, node.id, REQUEST, node.id, 0, FINAL))
    for wait_us in (20_000, 200_000, trial.scenario.workload.deadline_us):
        trial.advance(asked + wait_us)
        if not any(node.client.open for node in nodes):
            break
    return all(
        any(op.type == "ok" and op.invoke == asked for op in node.client.history[-LAST:])
        for node in nodes
    )


# ---- what leads the search -----------------------------------------------------------------------
def _met_by(trial: Trial, fault: Fault) -> tuple[str, set[str]]:
    """Whom a fault strikes, by their roles, and which kinds of messages are on their way from them
    or to them."""
    network = trial.network
    struck = fault.targets(network.leader, network.roles) if fault.nodes else ()
    what = fault.kind if fault.kind != "partition" else "cut"
    roles = sorted({network.roles.get(node, "node") for node in struck}) or [_side(trial, fault)]
    whom, met = f"{what} of {' and '.join(roles)}", set()
    for _, dst, cls, src, _, *about in trial.network_events:
        on_its_way = dst >= 0 and cls == DELIVERY and src != dst
        if on_its_way and (not struck or dst in struck or src in struck):
            met.add(f"{whom} under {type(about[0]).__name__}")
    return whom, met


def _side(trial: Trial, fault: Fault) -> str:
    """Where a cut leaves the leader: alone, with fewer, or with more."""
    network = trial.network
    cut = resolve(fault.shape, network.scenario.nodes, network.leader, (), network.regions)
    sizes = [len(group) for group in cut.groups if network.leader in group]
    return f"the leader with {sizes[0] - 1}" if sizes else "links"


def _came_of_it(record: Record) -> set[str]:
    """What a trial went through, told by its versions and its leaders."""
    led = sum(role == "leader" for _, _, role in record.roles or ())
    kinds = {version.kind for version in record.versions or ()}
    return {f"{min(led, 6)} leaders", *(f"a {kind} version" for kind in kinds)}


def _moments(record: Record) -> tuple[tuple[FaultOpportunity, ...], str]:
    """Where a fault would hurt: just after reads of what was not acknowledged yet, the earliest first,
    after some acknowledged writes, and when somebody new leads. And how early the first of them
    was, as a state."""
    acked = {(op.key, canonical(op.value)): op.complete for op in record.history if op.f == "write"}
    early, writes = [], []
    for op in record.history:
        if op.type != "ok" or op.final or op.complete is None or op.node is None:
            continue
        moment = FaultOpportunity(op.complete, op.node)
        if op.f == "read":
            at = acked.get((op.key, canonical(op.result)), 0)
            ahead_us = 1 if at is None else at - op.complete
            early += [(ahead_us, moment)] if ahead_us > 0 else []
        elif op.f == "write":
            writes.append(moment)
    led = [FaultOpportunity(at, node) for at, node, role in record.roles or () if role == "leader"]
    early.sort(reverse=True)
    state = f"a read 2^{early[0][0].bit_length()} us early" if early else "no early read"
    earliest = [moment for _, moment in early[:6]]
    moments = (*earliest, *writes[len(writes) // 2 :: max(1, len(writes) // 8)][:3], *led[-3:])
    return moments, state
