"""The claim `recovers`, and the nodes that must serve at the end of a trial.

The claim needs a trial whose clients keep writing until the cluster has settled. The simulator ends
such a trial after ten minutes at the latest, and `Record.unsettled` then lists the nodes that do not
write or replicate, and the procedures that have not finished. The only general excuse is that the
policy itself reports a state that needs an operator (see `excused_nodes`).
"""

from msgspec.structs import replace

from capray.addons.searching.finished_trial import FinishedTrial, Undecided, reason_of_failure
from capray.errors import show_us
from capray.ray_actors.jobs.watchdog import watch_for_stall
from capray.record.record import Operation, Unsettled
from capray.replica import SECOND, PendingWork, majority
from capray.scenario.fault_kinds import kind_named
from capray.simulation.member_positions import final_node_by_member_position
from capray.simulation.nodes.node_status import WRITES
from capray.simulation.trial import Trial

RECOVERS = "recovers"
# If a minority stays down, the others get this long to accept writes again.
WITHOUT_MINORITY_US = 120 * SECOND
LAST_WRITES = 8  # A client that fails this many writes at the end has not recovered.


def check_recovery(ended: FinishedTrial) -> str:
    """Check that writes succeed and replicate again, and that every procedure finishes."""
    trial = ended.trial
    if not trial.scenario.runs_until_settled or not _writes_by_client(ended):
        return Undecided("the clients do not keep writing until the cluster has settled")
    if not ended.record.faults:
        return Undecided("no fault occurred", is_vacuous=True)
    unsettled = _unexcused_work(trial)
    if unsettled and work_for_an_operator(trial):
        # The trial can end just after a node has given up, before the others have noticed that.
        unsettled = _unexcused_work(_rerun_with_time_to_react(trial, unsettled))
    if unsettled:
        return f"the cluster does not recover: {_describe(unsettled[0])}"
    for node, work in work_for_an_operator(trial).items():
        subject = min(work.peers, default=node)
        return Undecided(f"node {subject} {work.what}, which needs an operator", is_vacuous=True)
    if any(fault.until is None for fault in ended.record.faults):
        return _check_majority_writes(ended)
    return ""


def work_for_an_operator(trial: Trial) -> dict[int, PendingWork]:
    """Return the state of each node that, according to its policy, cannot recover by itself."""
    states = {}
    for node in trial.nodes[: trial.scenario.nodes]:
        if node.is_non_member or (node.crashed_by_fault and not node.up):
            continue
        work = node.replica.pending_work()
        if work is not None and work.remedy:
            states[node.id] = work
    return states


def excused_nodes(trial: Trial) -> set[int]:
    """Return the nodes that need not recover, because they wait for an operator.

    A remedy excuses the nodes that it names. It excuses the whole cluster only if the policy says
    that it can cause a loss or an outage, or if the remaining members are no majority.
    """
    states = work_for_an_operator(trial)
    named = {subject for node, work in states.items() for subject in work.peers or (node,)}
    if not named:
        return named
    everyone = set(range(trial.scenario.nodes))
    remaining = everyone - named - excluded_nodes(trial)
    can_harm_others = any(work.can_cause_outage or work.can_lose_writes for work in states.values())
    return everyone if can_harm_others or len(remaining) < majority(len(everyone)) else named


def _unexcused_work(trial: Trial) -> list[Unsettled]:
    """Return the unfinished work that neither an endless fault nor a missing operator explains."""
    unsettled = [it for it in trial.network.settling.unsettled if not it.may_be_blocked]
    # Replicas may differ until a key is written again, which the claims on convergence judge.
    unsettled = [it for it in unsettled if not it.is_disagreement]
    if excused := excused_nodes(trial):
        # A procedure or a remote client, which has no node, may be waiting for an excused node.
        return [it for it in unsettled if it.node is not None and it.node not in excused]
    return unsettled


def _rerun_with_time_to_react(trial: Trial, unsettled: list[Unsettled]) -> Trial:
    """Run the trial again, with a workload that is longer by the database's slowest reaction."""
    scenario, settling = trial.scenario, trial.network.settling
    load_us = min(settling.load_us + settling.reaction_time_us(unsettled), scenario.longest_load_us)
    longer = Trial(replace(scenario, duration_us=load_us, until_settled=True), trial.seed)
    with watch_for_stall(lambda: longer.now):
        longer.run_to_end()
    return longer


def _describe(unsettled: Unsettled) -> str:
    return unsettled.what if unsettled.node is None else f"node {unsettled.node} {unsettled.what}"


def _check_majority_writes(ended: FinishedTrial) -> str:
    """Check that every client of a running majority can write, although a fault never ends."""
    record = ended.record
    excluded = excluded_nodes(ended.trial)
    endless = [kind_named(fault.kind) for fault in record.faults if fault.until is None]
    has_majority = record.nodes - len(excluded) >= majority(record.nodes)
    if not has_majority or not all(kind.is_node_down for kind in endless):
        return Undecided("a fault never ends, and it does more than stop a minority")
    calm_us = ended.load_us - max(fault.until or fault.at for fault in record.faults)
    for host, writes in _writes_by_client(ended).items():
        if host in excluded or any(op.type == "ok" for op in writes[-LAST_WRITES:]):
            continue
        if calm_us < WITHOUT_MINORITY_US:
            return Undecided(f"the writes end only {show_us(calm_us)} after the last fault")
        client = f"node {host}" if host < record.nodes else "a remote client"
        return f"{client} cannot write although a majority runs: {reason_of_failure(writes[-1])}"
    return ""


def _writes_by_client(ended: FinishedTrial) -> dict[int, list[Operation]]:
    """Return the writes of each host that runs a workload. Remote clients follow the nodes."""
    writes: dict[int, list[Operation]] = {}
    for op in ended.record.history:
        host = op.node if op.session is None else ended.record.nodes + op.session
        if op.f in WRITES and host is not None and ended.trial.scenario.rates[host]:
            writes.setdefault(host, []).append(op)
    return writes


def excluded_nodes(trial: Trial) -> set[int]:
    """Return the nodes that are not required to respond at the end of a trial.

    These are the nodes with a permanent fault, and those that were removed or never admitted.
    """
    record = trial.build_record(trial.now)
    positions = final_node_by_member_position(trial.scenario, record.faults)
    outside = set() if positions is None else set(range(record.nodes)) - set(positions.values())
    struck = [fault.nodes for fault in record.faults if fault.until is None]
    return trial.network.non_members.union(outside, *struck)
