"""Compute lost writes as Jepsen's set test does, and from them the RPO and the write outage.

Every acknowledged write has a key and a value of its own, and every node finally reads every key.
This module imports nothing from capray, so it cannot share a mistake with `capray/measures/`.
"""

from collections import defaultdict
from itertools import groupby
from math import inf

from support import outage_bounds_oracle as bounds

WRITES = ("write", "append", "delete")
DOWN = ("crash-host", "crash-process", "pause", "stop")
PROBE = "probe"  # After the faults, each node is sent one write whose key begins with this word.


def acknowledged(history):
    return [op for op in history if op.f in ("write", "append") and op.type == "ok"]


def values_read(op):
    """Return the values in the response to a read, which can have siblings, or to a poll."""
    if op.f == "poll":
        return [value for _, value in op.result]
    return op.result if isinstance(op.result, list) else [op.result]


def final_views(history, since_us):
    """Return the values that each node found, for the nodes that answered all their final reads."""
    reads = defaultdict(list)
    for op in history:
        if op.f in ("read", "poll") and op.invoke >= since_us:
            reads[op.node].append(op)
    return {
        node: frozenset(value for op in own for value in values_read(op))
        for node, own in reads.items()
        if all(op.type == "ok" for op in own)
    }


def possible_losses(history, views, has_leader):
    """Return each set of lost values that the final reads allow. Usually there is only one.

    Without a leader, a write survives if any node returns it. With a leader, the probes show which
    node serves: its probe was acknowledged and reached the most nodes, whereas the probe of a
    deposed leader stays in that leader's branch. Node 0 is the first leader, so it loses a tie.
    """
    written = acknowledged(history)
    values = {op.value for op in written}
    probes = [op for op in written if op.key.startswith(PROBE) and op.node in views]
    if not has_leader or not probes:
        return [values.difference(*views.values())]
    reach = {
        op.node: (sum(op.value in view for view in views.values()), op.node > 0) for op in probes
    }
    serving = [views[node] for node in reach if reach[node] == max(reach.values())]
    # A node that forwards its writes may read from a replica that lags.
    newest = [view for view in serving if not any(view < other for other in serving)]
    losses = [values - view for view in newest]
    for view in newest:
        # A write that timed out can arrive after its retry, and then replaces the retry's value.
        late = {op.key for op in history if op.type == "info" and op.value in view}
        losses += [values - view - {op.value for op in written if op.key in late}] if late else []
    return losses


def possibly_stale_reads(history):
    """Return the reads that any order of the writes that respects real time could make stale.

    Such a read follows the acknowledgement of another write that did not end before its own began.
    """
    began = {op.value: op.invoke for op in history if op.f == "write"}
    writes = acknowledged(history)
    return [
        read
        for read in history
        if (read.f, read.type, read.final) == ("read", "ok", False)
        and any(
            began.get(read.result, 0) <= write.complete < read.invoke
            for write in writes
            if write.key == read.key and write.value != read.result
        )
    ]


def loss_bounds_us(history, lost_values, shard_of, faults):
    """Return the least and the greatest time for which writes can be said to have been lost.

    The least time is covered by the runs in which one client lost every write that it sent, or
    every write that it sent to one shard within one fault. An acknowledged delete may have been lost
    too, so it ends no run. The greatest time reaches from the first lost write to the last.
    The RPO is 0 only if nothing was lost, so a lost write without any latency counts as 1 us.
    """
    writes = sorted(
        (op for op in history if op.f in WRITES and (op.f, op.type) != ("delete", "ok")),
        key=lambda op: op.invoke,
    )
    sequences = defaultdict(list)
    for op in writes:
        sequences[op.node].append(op)
        begun = sum(fault.at <= op.invoke for fault in faults)
        sequences[op.node, shard_of(op.key), begun].append(op)
    runs = []
    for own in sequences.values():
        for is_lost, run in groupby(own, key=lambda op: op.value in lost_values):
            if is_lost:
                run = list(run)
                runs.append((run[0].invoke, max(op.complete for op in run)))
    least = reached = 0
    for start, end in sorted(runs):
        least += max(0, end - max(start, reached))
        reached = max(reached, end)
    if not runs:
        return 0, 0
    return max(least, 1), max(reached - min(start for start, _ in runs), 1)


def still_down(fault, at_us):
    """Return the nodes of an active fault, without the stopped nodes that accept clients again."""
    back = {stop.node for stop in fault.stops or () if (stop.port_open or inf) <= at_us}
    return set(fault.nodes) - back


def serving_nodes(faults, nodes, at_us):
    """Return the nodes that should serve at a time. The partitions must not overlap.

    A partition's largest side serves until a fault begins after its end. Nodes that are down do not.
    """
    begun = [fault for fault in faults if fault.at <= at_us]
    active = [fault for fault in begun if fault.until is None or at_us < fault.until]
    down = {node for fault in active if fault.kind in DOWN for node in still_down(fault, at_us)}
    running = set(range(nodes)) - down or set(range(nodes))
    cut = max((fault for fault in begun if fault.groups), key=lambda it: it.at, default=None)
    if cut is None or (cut not in active and any(fault.at >= cut.until for fault in begun)):
        return running
    sides = [side for side in cut.groups if running & set(side)]
    return running & {n for side in sides if len(side) == max(map(len, sides)) for n in side}


def healthy_moments(spans, failures, successes, last_request):
    """Return the start and the end of each period in which the cluster had recovered.

    `spans` has the start and end of each fault. A failure is a tuple of its start, end and shard,
    and a success is a tuple of its end and shard.
    """
    moments = []
    for healed in {end for _, end in spans if not any(a <= end < b for a, b in spans)}:
        next_fault = min((start for start, _ in spans if start > healed), default=inf)
        past = [(end, shard) for _, end, shard in failures if end < next_fault]
        later = [start for start, end, _ in failures if end >= next_fault]
        calm = max([healed, *(end for end, _ in past)])
        hit = {shard for _, shard in past}
        proofs = [at for at, shard in successes if at >= calm and (shard in hit or not hit)]
        until = min(next_fault, last_request, *later)
        if proofs and min(proofs) <= (healed + until) / 2:
            moments += [min(proofs), until]
    return moments


def write_outage(record, history, lost_values, shard_of):
    """Return the longest write outage, and whether one never ended, or None if that is debatable.

    It is debatable if only a few writes failed after the last durable write.
    """
    faults, nodes = record.faults, record.nodes
    begins = min(fault.at for fault in faults)

    def succeeded(op):
        return op.type == "ok" and op.complete <= op.deadline and op.value not in lost_values

    def on_side(op, at_us):
        return at_us >= begins and op.node in serving_nodes(faults, nodes, at_us)

    writes = [op for op in history if op.f in WRITES]
    groups = defaultdict(list, {None: writes})
    for op in writes if len({shard_of(op.key) for op in writes}) > 1 else ():
        groups[shard_of(op.key)].append(op)
    requests = [op for op in writes if on_side(op, op.invoke)]
    lasting = [op for op in writes if succeeded(op) and on_side(op, op.complete)]
    lasting = [op for op in lasting if op.f != "delete" or not lost_values]
    healthy = healthy_moments(
        [(fault.at, fault.until or inf) for fault in faults],
        [
            (op.invoke, min(op.complete or inf, op.deadline), shard_of(op.key))
            for op in requests
            if not succeeded(op)
        ],
        [(op.complete, shard_of(op.key)) for op in lasting],
        max(op.invoke for op in requests),
    )
    trailing = []
    for shard, own in groups.items():
        durable = [op for op in lasting if shard in (None, shard_of(op.key))]
        idle = [at for at in healthy if not any(op.invoke < at < op.complete for op in durable)]
        idle = [] if shard is None else idle
        sent = [op for op in own if on_side(op, op.invoke)]
        failures = [op.invoke for op in sent if not succeeded(op)]
        times = [begins, *sorted([op.complete for op in durable] + idle)]
        trailing.append([at - times[-1] for at in failures if at >= times[-1]])

    def as_request(op):
        over = min(op.complete or inf, op.deadline)
        return bounds.Request(op.node, shard_of(op.key), "write", op.invoke, over, succeeded(op))

    def damages(fault):
        struck = {*range(nodes)} - {*serving_nodes(faults, nodes, fault.at)} | {*fault.nodes}
        return {
            shard_of(key): bounds.damage(record.placement[key], struck, record.roles is not None)
            for key in {op.key for op in history}
        }

    asked = list(map(as_request, requests))
    unit = bounds.Unit([it for it in asked if not it.is_ok], list(map(as_request, lasting)), asked)
    spans = [(fault.at, fault.until or inf) for fault in faults]
    timeline = bounds.Faults(spans, max(op.invoke for op in requests))
    strikes = list(zip(spans, map(damages, faults)))
    lengths = [
        bounds.unit_bounds_us(unit, timeline, watched=[(0, inf)])[1],
        bounds.bounds_us(unit, timeline, strikes, healthy if len(groups) > 1 else ())[1],
    ]
    is_clear = not any(trailing) or max(map(len, trailing)) >= 4 * nodes
    return max(lengths), any(trailing) if is_clear else None
