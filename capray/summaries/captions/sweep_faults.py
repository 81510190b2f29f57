"""Describe the faults that a sweep injects in addition to its network partition.

A description is a phrase that follows "with", such as `2 of 5 nodes without power for 20 s`. The
faults are read from the manifest, because result rows do not contain them.
"""

from collections.abc import Iterator, Sequence

from capray.common.theme import format_duration
from capray.explaining.trial.faults import fault_wording
from capray.record.record import FaultWindow
from capray.scenario.partition_shapes import needs_zones
from capray.scenario.workload import LEADER_ZONE
from capray.sweep.grid import points
from capray.sweep.specification.partition_side_sizes import certain_side_sizes
from capray.sweep.specification.workload_and_faults import planned_fault_windows
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.stored_scenarios import sweep_from_manifest

Place = tuple[str, int, str]  # label, cluster size, partition duration


def describe_sweep_faults(manifest: Manifest) -> dict[Place, str]:
    """Map each grid point that has additional faults to a phrase that describes these faults."""
    return {
        place: describe_faults(faults, place[1]) for place, faults in _faults(manifest) if faults
    }


def _faults(manifest: Manifest) -> Iterator[tuple[Place, Sequence[FaultWindow]]]:
    if manifest.get("kind") == "recorded":
        from capray.sweep.storage.recorded_runs import runs_listed_in_manifest

        for run in runs_listed_in_manifest(manifest):
            others = [fault for fault in run.faults if fault.kind != "partition"]
            yield (run.label, run.nodes, run.duration), others
    elif manifest.get("kind") == "sweep":
        sweep = sweep_from_manifest(manifest)
        for point in points(sweep, every_spelling=True):
            place = point.variant.label, point.nodes, point.duration
            yield place, planned_fault_windows(sweep, point)


def describe_faults(faults: Sequence[FaultWindow], nodes: int) -> str:
    """Return a phrase for the faults, such as `2 of 5 nodes without power for 20 s`.

    Faults of several kinds, or several partitions, are only counted: `3 faults among 5 nodes`.
    """
    first, cuts = faults[0], any(fault.kind == "partition" for fault in faults)
    if len({fault.kind for fault in faults}) > 1 or (cuts and len(faults) > 1):
        return f"{len(faults):,} faults among {nodes} nodes"
    lengths = {None if fault.until is None else fault.until - fault.at for fault in faults}
    length = lengths.pop() if len(lengths) == 1 else None
    lasting = f" for {format_duration(length)}" if length else ""
    if cuts and needs_zones(first.shape):
        return f"{nodes} nodes partitioned between zones{lasting}"
    if cuts:
        # A topology such as `isolate` takes its sides from the nodes that the fault lists.
        sides = None if first.nodes[1:] else certain_side_sizes(first.shape, nodes)
        return describe_partition((nodes,) if sides is None else sides, nodes) + lasting
    state = fault_wording(first).state.format(who=_who(faults, nodes))
    in_turn = len({fault.at for fault in faults}) > 1
    return state + lasting + (", one after another" if in_turn else "")


def _who(faults: Sequence[FaultWindow], nodes: int) -> str:
    struck = {node for fault in faults for node in fault.nodes}
    if not struck:
        return f"some of {nodes} nodes"
    if LEADER_ZONE in struck:
        return f"the leader's zone of {nodes} nodes"
    if min(struck) < 0:  # A negative number stands for a role at the time of the fault.
        others = f" and {len(struck) - 1} more" if len(struck) > 1 else ""
        return f"{'the leader' if -1 in struck else 'a follower'}{others} of {nodes} nodes"
    return f"all {nodes} nodes" if len(struck) == nodes else f"{len(struck)} of {nodes} nodes"


def describe_partition(sides: Sequence[int], nodes: int) -> str:
    """Return a phrase such as `2 of 5 nodes partitioned`, given the node count of each side."""
    if len(sides) == 2:
        return f"{sides[0]} of {nodes} nodes partitioned"
    if not sides:
        return f"a partial partition of {nodes} nodes"
    if len(sides) == 1:  # The sizes are unknown, or differ between the trials.
        return f"a network partition among {nodes} nodes"
    return f"{nodes} nodes partitioned into {len(sides)} sides"
