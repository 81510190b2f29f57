"""The execution and checking of one schedule in a search.

A trial runs until the cluster is quiescent, or for at most two virtual minutes after the workload,
and its claims are then checked. In a schedule that tests recovery, the workload itself continues
until the cluster has settled.

A violation is confirmed by running the schedule again exactly as
it will be saved. The outcome also lists the abstract states that the trial reached and the times at
which another fault might do harm, which guide the choice of later schedules.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from capray.addons.searching.claims import (
    OWN,
    MissingMeasureError,
    claim_named,
    needs_quiescence,
)
from capray.addons.searching.default_claims import Promises
from capray.addons.searching.finished_trial import FinishedTrial, Undecided
from capray.addons.searching.generate import FaultOpportunity
from capray.addons.searching.invariant_monitor import (
    Checkable,
    InvariantMonitor,
    promised_invariants,
)
from capray.addons.searching.recovery_claim import excluded_nodes
from capray.errors import InputError, error_text, summarize_traceback
from capray.measures.checkers.value_equality import canonical
from capray.ray_actors.cluster.pickle_by_value import wrap_user_function_for_pickling
from capray.ray_actors.jobs.watchdog import watch_for_stall
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.faults import Fault
from capray.scenario.partition_shapes import resolve
from capray.scenario.scenario import Scenario
from capray.simulation.events import DELIVERY, FINAL, REQUEST, push
from capray.simulation.trial import Trial

RUNS = "runs"  # The claim that the policy raises no exception.
# The shortest and the longest quiet period. Every built-in policy is quiescent after the longest.
FIRST_REST_US, REST_US = 2 * SECOND, 120 * SECOND
LAST = 30  # A client's final reads are among this many of its latest operations.


class Outcome(msgspec.Struct, kw_only=True):
    """The result of checking one schedule in a search."""

    broken: str = ""  # The first violated claim, or "" if all claims held.
    complaint: str = ""  # The description of the violation.
    quiet_us: int = 0  # The quiet period after which the violation was observed.
    states: tuple[str, ...] = ()  # The abstract states that the trial reached.
    moments: tuple[FaultOpportunity, ...] = ()  # The times at which a fault might do harm.
    judged: tuple[str, ...] = ()  # The claims that were checked.
    unmeasured: dict[str, str] = {}  # The error for each claim whose metric is missing.


class ClaimChecker:
    """A checker of trials against the named `claims`, or else against the policy's guarantees
    and invariants.

    The claims in `also` are checked in either case. They extend the policy's guarantees, so a fault
    that voids those voids them too, unless the user asked for it (`has_named_faults`). A violation
    is ignored if the baseline policy `against` violates the same claim on the same schedule.
    """

    def __init__(
        self,
        promises: Promises,
        claims: Sequence[str] = (),
        against: str = "",
        also: Sequence[str] = (),
        has_named_faults: bool = False,
    ) -> None:
        self.promises = promises
        self.named, self.also = tuple(claims), tuple(also)
        self.against = against
        self.has_named_faults = has_named_faults
        self.done: set[str] = set()  # Claims that already have a counterexample.

    def __getstate__(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Include the user's claim functions, because a Ray worker cannot import a lambda."""
        names = OWN.keys() & {*self.named, *self.also}
        return self.__dict__, {name: wrap_user_function_for_pickling(OWN[name]) for name in names}

    def __setstate__(self, state: tuple[dict[str, Any], dict[str, Any]]) -> None:
        attributes, functions = state
        self.__dict__.update(attributes)
        OWN.update(functions)

    def claims(self, scenario: Scenario) -> list[str]:
        """Return the claims that apply to a scenario and do not have a counterexample yet."""
        return [name for name in self.owed(scenario) if name not in self.done]

    def owed(self, scenario: Scenario) -> list[str]:
        """Return all claims that apply to a scenario, including those with a counterexample."""
        # Invariants come last, because a violation that a client has seen is easier to understand.
        chosen = self.named or self.promises.of(scenario)
        if not self.named and not self.promises.promises_only_recovery(scenario):
            chosen = (*chosen, *promised_invariants(scenario))
        elif not self.named and not self.has_named_faults:
            return list(chosen)
        return list(dict.fromkeys((*chosen, *self.also)))

    def __call__(self, scenario: Scenario, record: Record) -> Outcome:
        """Check a trial that an engine has run, by simulating it again with access to its state."""
        return self.whole(scenario, record.seed)

    def whole(self, scenario: Scenario, seed: int) -> Outcome:
        """Run a schedule until it is quiescent, and check the claims that apply to it.

        Claims that already have a counterexample are skipped, and checking stops at the first
        confirmed violation.
        """
        claims = {name: claim_named(name, scenario.policy_class) for name in self.claims(scenario)}
        invariants = {
            name: invariant for name, (_, invariant) in claims.items() if invariant is not None
        }
        states: set[str] = set()
        try:
            patient = "converges" in claims
            ended = run_until_quiescent(scenario, seed, states, invariants, patient)
        except (Exception, SystemExit) as error:  # noqa: BLE001 (a policy's own)
            return Outcome(broken=RUNS, complaint=summarize_traceback(error_text(error)))
        states |= _coverage_of_record(ended.record)
        if has_fault_after_load(ended):
            return Outcome(states=tuple(sorted(states)))
        rest_us = ended.quiet_us if ended.last else scenario.quiet_us
        moments, state = _moments(ended.record)
        outcome = Outcome(quiet_us=rest_us, states=tuple(sorted({*states, state})), moments=moments)
        for name, (claim, _) in claims.items():
            try:
                violation = claim(ended)
            except MissingMeasureError as error:
                outcome.unmeasured[name] = str(error)
                continue
            if isinstance(violation, Undecided):
                if name in (*self.named, *self.also):  # The search fails if no trial decides it.
                    outcome.unmeasured[name] = (
                        f"claim: {name} could not be checked in any schedule, because {violation.reason}"
                    )
                continue
            is_promised = name not in (*self.named, *self.also)
            if violation and is_promised and self.promises.excuses(name, ended):
                continue
            outcome.judged += (name,)
            if violation:
                quiet_us = REST_US if needs_quiescence(name, scenario.keeps_logs) else rest_us
                rested = msgspec.structs.replace(scenario, quiet_us=quiet_us)
                if complaint := self.complaint(rested, seed, name):
                    outcome.broken, outcome.complaint, outcome.quiet_us = name, complaint, quiet_us
                    break
        return outcome

    def complaint(self, scenario: Scenario, seed: int, name: str) -> str:
        """Run a trial and return how it violates the claim `name`, or "" if the claim holds.

        The result is also "" if the baseline policy `against` violates the claim in the same trial.
        """
        promised = not self.named and name not in self.also
        complaint = run_and_check_claim(scenario, seed, name, self.promises if promised else None)
        if complaint and self.against:
            try:
                other = msgspec.structs.replace(scenario, policy=self.against).resolved()
            except InputError:  # A fault's trigger is a message that the baseline does not have.
                return complaint
            return "" if run_and_check_claim(other, seed, name) else complaint
        return complaint


def run_and_check_claim(
    scenario: Scenario, seed: int, name: str, promises: Promises | None = None
) -> str:
    """Run a scenario, and return its violation of the claim `name`, or "".

    A violation that `promises` excuses is ignored. An exception violates only the claim `RUNS`.
    """
    try:
        claim, invariant = (
            claim_named(name, scenario.policy_class) if name != RUNS else (lambda ended: "", None)
        )
        ended = run(scenario, seed, {} if invariant is None else {name: invariant})
        excused = promises is not None and promises.excuses(name, ended)
        return "" if excused or has_fault_after_load(ended) else claim(ended)
    except (Exception, SystemExit) as error:  # noqa: BLE001 (a policy's own)
        return summarize_traceback(error_text(error)) if name == RUNS else ""


def has_fault_after_load(ended: FinishedTrial) -> bool:
    """Return whether an event-triggered fault began after the workload had ended, or a rolling
    restart was still stopping nodes when half of the longest rest was over.

    Such a trial may not become quiescent, so its claims are not checked.
    """
    load_us, record = ended.load_us, ended.record
    is_late = any(fault.at > load_us + REST_US // 2 for fault in record.faults)
    return is_late or any(fault.at > load_us for fault in record.scheduled_faults)


# ---- running -------------------------------------------------------------------------------------
Invariants = Mapping[str, Checkable]
NONE: Invariants = {}


def run(scenario: Scenario, seed: int, invariants: Invariants = NONE) -> FinishedTrial:
    """Run a scenario for its full length, and check the invariants on the way."""
    trial = Trial(scenario, seed)
    monitor = InvariantMonitor(trial, invariants)
    with watch_for_stall(lambda: trial.now):
        monitor.run_to_end()
    return FinishedTrial(trial, trial.end_us, monitor.noticed)


def run_until_quiescent(
    scenario: Scenario, seed: int, states: set[str], invariants: Invariants, patient: bool
) -> FinishedTrial:
    """Run a trial until every node responds after the workload, or for at most `REST_US` longer.

    If `patient` is true, the replicas must also have converged. The abstract states in which the
    faults begin are added to `states`.
    """
    if scenario.until_settled:
        return run(msgspec.structs.replace(scenario, quiet_us=FIRST_REST_US), seed, invariants)
    scenario = msgspec.structs.replace(scenario, quiet_us=REST_US)
    trial = Trial(scenario, seed)
    monitor = InvariantMonitor(trial, invariants)
    with watch_for_stall(lambda: trial.now):
        before = ""
        for fault in sorted(scenario.faults, key=lambda planned: planned.at_us):
            if fault.at_us > trial.now:
                monitor.advance(fault.at_us - 1)
            whom, met = _describe_fault_target(trial, fault)
            states.update(met, [f"{before}, then {whom}" if before else whom])
            before = whom
        rest_us = FIRST_REST_US
        while rest_us < REST_US:
            monitor.advance(scenario.load_us + rest_us)
            is_calm = not _is_restarting(trial) and (not patient or _agree(trial))
            if is_calm and _all_answer(monitor):
                return FinishedTrial(trial, trial.now, monitor.noticed)
            rest_us *= 3
        monitor.advance(scenario.end_us)
    return FinishedTrial(trial, scenario.end_us, monitor.noticed)


def _is_restarting(trial: Trial) -> bool:
    """Return whether a clean stop or a rolling restart has yet to bring a node back."""
    starts = trial.network.starts
    is_waiting = any(
        fault.fault_kind.is_procedure for fault in trial.network.active_faults.values()
    )
    return bool(starts.awaiting_exit or starts.due) or is_waiting


def _agree(trial: Trial) -> bool:
    """Return whether all running replicas of each key hold the same value."""
    drawn = (f"k{number}" for number in range(trial.scenario.workload.keys))
    for key in dict.fromkeys((*drawn, *(ask.key for ask in trial.scenario.requests))):
        up = [trial.nodes[node] for node in trial.scenario.placement(key)]
        if len({repr(node.peek(key)) for node in up if node.up}) > 1:
            return False
    return True


def _all_answer(monitor: InvariantMonitor) -> bool:
    """Make the nodes issue their final reads, and return whether each had a successful read.

    Nodes that are not required to respond (`excluded_nodes`) are skipped.
    """
    trial = monitor.trial
    gone = excluded_nodes(trial)
    nodes = [node for node in trial.nodes[: trial.scenario.nodes] if node.id not in gone]
    read_at = trial.now + 1
    for node in nodes:
        # A node ignores final reads until its quiet period is over, so that period ends now.
        node.load_us = read_at - trial.scenario.quiet_us
        push(trial.node_events, (read_at, node.id, REQUEST, node.id, 0, FINAL))
    for wait_us in (20_000, 200_000, trial.scenario.workload.deadline_us):
        monitor.advance(read_at + wait_us)
        if not any(node.client.open for node in nodes):
            break
    return all(
        any(op.type == "ok" and op.invoke == read_at for op in node.client.history[-LAST:])
        for node in nodes
    )


# ---- what leads the search -----------------------------------------------------------------------
def _describe_fault_target(trial: Trial, fault: Fault) -> tuple[str, set[str]]:
    """Return abstract states for a fault that is about to begin.

    The first names the roles of the affected nodes. The set combines that with each type of message
    that is in flight from or to those nodes.
    """
    network = trial.network
    leader = max(network.targeted_leader(None), 0)
    struck = fault.targets(leader, network.roles) if fault.nodes else ()
    what = fault.kind
    roles = sorted({network.roles.get(node, "node") for node in struck}) or [_side(trial, fault)]
    target, states = f"{what} of {' and '.join(roles)}", set()
    for _, dst, cls, src, _, *about in trial.network_events:
        on_its_way = dst >= 0 and cls == DELIVERY and src != dst
        if on_its_way and (not struck or dst in struck or src in struck):
            states.add(f"{target} under {type(about[0]).__name__}")
    return target, states


def _side(trial: Trial, fault: Fault) -> str:
    """Describe a partition by the number of nodes that remain on the leader's side."""
    network = trial.network
    leader = max(network.targeted_leader(None), 0)
    cut = resolve(fault.shape, network.scenario.nodes, leader, (), network.regions)
    sizes = [len(group) for group in cut.groups if leader in group]
    return f"the leader with {sizes[0] - 1}" if sizes else "links"


def _coverage_of_record(record: Record) -> set[str]:
    """Return abstract states for a trial's number of leaders and for its kinds of version."""
    led = sum(role == "leader" for _, _, role in record.roles or ())
    kinds = {version.kind for version in record.versions or ()}
    return {f"{min(led, 6)} leaders", *(f"a {kind} version" for kind in kinds)}


def _moments(record: Record) -> tuple[tuple[FaultOpportunity, ...], str]:
    """Return the times at which a fault might do harm, and an abstract state for early reads.

    An early read returns a write that is not yet acknowledged. The times are those of the reads
    that were furthest ahead of the acknowledgement, of some acknowledged writes, and of the last
    leader changes.
    """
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
