"""Compute lost writes as Jepsen's set test does, from the clients' history alone.

Every acknowledged write has a key and a value of its own, and every node finally reads every key.
This module imports nothing from capray, so it cannot share a mistake with `capray/measures/`.
"""

from collections import defaultdict
from itertools import groupby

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


def loss_bounds_us(history, lost_values):
    """Return the least and the greatest time for which writes can be said to have been lost.

    The least time is covered by the runs in which one client lost every write that it sent. The
    greatest time reaches from the first lost write to the last.
    """
    writes = sorted((op for op in history if op.f in ("write", "append")), key=lambda op: op.invoke)
    runs = []
    for node in {op.node for op in writes}:
        own = [op for op in writes if op.node == node]
        for is_lost, run in groupby(own, key=lambda op: op.value in lost_values):
            if is_lost:
                run = list(run)
                runs.append((run[0].invoke, max(op.complete for op in run)))
    least = reached = 0
    for start, end in sorted(runs):
        least += max(0, end - max(start, reached))
        reached = max(reached, end)
    return least, reached - min((start for start, _ in runs), default=0)
