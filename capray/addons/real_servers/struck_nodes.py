"""Make the simulated faults strike the nodes that the faults of a stored real trial struck.

In some stored real trials, `leader` in a fault means the last node that had claimed the role, which
can be a restarted primary that had already stepped down. A simulation of the same scenario strikes the
current leader, so the two trials would not be comparable. Such a fault therefore gets the real
trial's node numbers. Any other fault keeps `leader`, because each simulated trial elects its own.
"""

from msgspec import UNSET
from msgspec.structs import replace

from capray.measures.inputs.leadership_spans import LEADER, newest_leader_at
from capray.record.record import Record
from capray.scenario.faults import Fault
from capray.scenario.partition_shapes import partition_seed, resolve
from capray.scenario.scenario import Scenario


def faults_as_they_struck(scenario: Scenario, real: Record) -> tuple[Fault, ...]:
    """Return the scenario's faults, with node numbers in those that missed the leader of `real`."""
    faults = list(scenario.faults)
    in_order = sorted(range(len(faults)), key=lambda index: faults[index].at_us)
    windows = [number for number, window in enumerate(real.faults) if window.step_of is UNSET]
    for index, number in zip(in_order, windows):
        faults[index] = _as_it_struck(faults[index], scenario, real, number)
    return tuple(faults)


def _as_it_struck(fault: Fault, scenario: Scenario, real: Record, number: int) -> Fault:
    """Return `fault`, or a copy without `leader` if the real window `number` missed the leader."""
    window = real.faults[number]
    leader = newest_leader_at(real, fault.at_us - 1)
    claims = [
        (at, node) for at, node, role in real.roles or () if role == LEADER and at < fault.at_us
    ]
    if leader is None or (claimant := max(claims)[1]) == leader:
        return fault
    targets = fault.targets(claimant, {}, scenario.nodes, scenario.regions)
    if fault.kind != "partition":
        has_missed = fault.seeks_leader and leader not in window.nodes
        return replace(fault, nodes=targets) if has_missed else fault
    seed = partition_seed(real.seed, [earlier.kind for earlier in real.faults[:number]])
    named = fault.targets(leader, {}, scenario.nodes, scenario.regions) if fault.nodes else ()
    intended = resolve(fault.shape, scenario.nodes, leader, named, scenario.regions, seed)
    if set(intended.blocked) == set(window.blocked):
        return fault
    links = ", ".join(f"{source}>{target}" for source, target in window.blocked)
    return replace(fault, shape=links, nodes=(), period_us=fault.cycle_us or None)
