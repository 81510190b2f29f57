"""Naive oracles for the metrics that experiments/cap_tradeoff.py plots, and for the write outages.

The oracles read only a record's history, faults, roles, placement and versions, and import nothing
from capray. They assume one fault, plain reads and writes, and the nodes' own clients.
"""

import random
from collections import defaultdict
from itertools import groupby, pairwise

SECOND = 1_000_000
NEVER = 1 << 62


def requests(record, f=None):
    return [op for op in record.history if not op.final and f in (None, op.f)]


def succeeded(op):
    return op.type == "ok" and op.complete <= op.deadline


def last_heal(record):
    """Return the end of the fault, or the start of a flapping partition's final healed phase."""
    until = record.faults[0].until
    return min([until, *(since for _, since, end in record.whole if end >= until)])


def during(record, op):
    return record.faults[0].at <= op.intended < record.faults[0].until


def majority(record):
    return next((set(g) for g in record.faults[0].groups if 2 * len(g) > record.nodes), None)


def availability(record, of_majority):
    if (side := majority(record)) is None:
        return None
    ops = [op for op in requests(record) if during(record, op) and (op.node in side) == of_majority]
    return sum(map(succeeded, ops)) / len(ops) if ops else None


def orders(record):
    return {(v.key, v.value): v.order for v in record.versions}


def surviving(record):
    """Return the keys and values that the final leader has, or any replica if there are no leaders.

    A node that copied a snapshot lacks the overwritten writes. Those survive too if a surviving write
    replaced them on the replica that first applied it.
    """
    leaders = [node for _, node, role in record.roles or () if role == "leader"][-1:]
    copies, replaced = set(), {}
    for v in record.versions:
        replaced.setdefault((v.key, v.value), v.superseded)
        if not leaders or v.node in leaders:
            (copies.discard if v.kind == "discard" else copies.add)((v.node, v.key, v.value))
    held = {(key, value) for _, key, value in copies}
    todo = list(held)
    for key, value in todo:
        todo += [(key, old) for old in replaced.get((key, value), ()) if (key, old) not in held]
        held.update((key, old) for old in replaced.get((key, value), ()))
    return held


def lost(record):
    held = surviving(record)
    writes = requests(record, "write")
    return [op for op in writes if op.type == "ok" and (op.key, op.value) not in held]


def rpo(record):
    """Return the time from the start of the first lost write to the end of the last."""
    ops = lost(record)
    return max(op.complete for op in ops) - min(op.invoke for op in ops) if ops else 0


def stale_fraction(record):
    """Return the fraction of reads that missed a newer write that had been acknowledged."""
    order, gone = orders(record), set(map(id, lost(record)))
    writes = defaultdict(dict)
    for op in requests(record, "write"):
        writes[op.key][op.value] = op

    def is_newer(new, old):
        if old is None or (old.type == "ok" and old.complete < new.invoke):
            return True
        if id(new) in gone and new.complete < old.invoke:
            return False
        return order.get((new.key, new.value), ()) > order[old.key, old.value]

    def is_stale(read):
        of_key = writes[read.key]
        acknowledged = [w for w in of_key.values() if w.type == "ok" and w.complete < read.invoke]
        return any(is_newer(write, of_key.get(read.result)) for write in acknowledged)

    reads = [op for op in requests(record, "read") if during(record, op) and op.type == "ok"]
    return sum(map(is_stale, reads)) / len(reads) if reads else None


def overwritten(record):
    """Count the branches of each key's history that last-write-wins cuts off.

    The parent of an acknowledged write is the newest older one that was known to a replica which the
    write reached at once. Every write without a child ends a branch, and only the newest branch wins.
    A write that found the next one on a replica before its acknowledgement was merely concurrent.
    A write that no replica ever showed is discarded too. With a leader, such writes are lost instead.
    """
    if record.roles:
        return 0
    order = orders(record)
    acknowledged = {(op.key, op.value): op for op in requests(record, "write") if op.type == "ok"}
    known, ancestors, parents = defaultdict(set), {}, defaultdict(set)
    overtaken = defaultdict(set)
    shown = {(v.key, v.value) for v in record.versions if v.kind == "apply"}
    for v in record.versions:
        write, here = (v.key, v.value), known[v.key, v.node]
        replaced = [(v.key, old) for old in v.superseded]
        ancestors.setdefault(write, set(replaced).union(*(ancestors[it] for it in replaced)))
        if write in acknowledged and v.at <= acknowledged[write].complete + SECOND // 5:
            parents[write] |= {it for it in here if it in acknowledged and order[it] < v.order}
        if write in acknowledged and v.at <= acknowledged[write].complete:
            overtaken[write] |= here
        here |= {write} | ancestors[write]
    has_child = {max(older, key=order.get) for older in parents.values() if older}
    in_order = sorted(acknowledged, key=lambda write: (write[0], order[write]))
    losing = {
        write
        for write, newer in pairwise(in_order)
        if write[0] == newer[0] and write not in has_child and newer not in overtaken[write]
    }
    return len(losing | (set(acknowledged) - shown))


def convergence(record, patience=2 * SECOND):
    """Return the time from the last heal until the replicas last showed different values.

    A difference that begins after the heal counts only if one version stays missing for `patience`.
    The result is None if the replicas still differ at the end.
    """
    heal, latest = last_heal(record), 0
    by_key = defaultdict(list)
    for v in record.versions:
        by_key[v.key].append(v)
    restarts = {v.node: v.at for v in by_key[""] if v.kind == "apply"}  # These start empty.
    gone, held = {(op.key, op.value) for op in lost(record)}, surviving(record)
    acknowledged = {(op.key, op.value): op.complete for op in requests(record) if op.type == "ok"}
    for key, versions in by_key.items():
        applied = [v for v in versions if key and v.kind == "apply"]
        lasting = [v for v in applied if (key, v.value) in held]
        for new in {v.value: v for v in reversed(lasting)}.values():
            date = acknowledged.get((key, new.value), new.at)
            for node in record.placement[key]:
                own = [v for v in lasting if v.node == node and v.at >= restarts.get(node, 0)]
                at = min((v.at for v in own if v.order >= new.order), default=NEVER)
                if date <= heal or min(at, record.end) - date >= patience:
                    latest = max(latest, at)
        for v in applied:  # A lost write is shown until it is dropped or replaced.
            if (key, v.value) in gone:
                later = (w.at for w in versions if w.node == v.node and w.at > v.at)
                latest = max(latest, min(later, default=NEVER))
    return None if latest == NEVER else max(0, latest - heal)


def serving_writes(record):
    """Return the writes of the majority's clients, or of all clients whose node was up."""
    fault, writes = record.faults[0], requests(record, "write")
    if fault.groups:
        return [op for op in writes if op.node in (majority(record) or [op.node])]
    return [op for op in writes if op.node not in fault.nodes or not during(record, op)]


def write_outage(record):
    """Return the least and the most that the longest time without a lasting write can be.

    That time is taken for all keys, and for each set of replicas. One set may be idle for long, so its
    gap counts only if a write failed in it, and may have ended with the last such failure. The refused
    connections of a node that is starting are no such failures. Any gap can count for all sets that
    lost the same number of replicas.
    """
    fault, gone = record.faults[0], set(map(id, lost(record)))
    ops, shards = serving_writes(record), defaultdict(list)
    for op in ops:
        shards[frozenset(record.placement[op.key])].append(op)

    def gaps(ops):
        good = [op.complete for op in ops if succeeded(op) and id(op) not in gone]
        times = sorted([fault.at, *(t for t in good if t >= fault.at)])
        return pairwise([*times, max([times[-1], *(op.intended for op in ops)])])

    def has_failed(op):
        is_starting = op.node in fault.nodes and op.error == "connection refused"
        return not (succeeded(op) or is_starting) and op.invoke >= fault.at

    least = most = max(until - since for since, until in gaps(ops))
    for own in shards.values() if len(shards) > 1 else ():
        for since, until in gaps(own):
            if failures := [
                op.intended for op in own if has_failed(op) and since <= op.intended <= until
            ]:
                least = max(least, max(failures) - min(failures))
                most = max(most, until - since)
    struck, groups = (
        {*range(record.nodes)} - {op.node for op in ops} | {*fault.nodes},
        defaultdict(list),
    )
    for replicas, own in shards.items():
        groups[len(replicas & struck)] += own
    last_us = max(op.intended for op in ops)
    for own in (groups[count] for count in groups if count):
        *earlier, (final_us, _) = gaps(own)
        most = max(most, *(b - a for a, b in [*earlier, (final_us, last_us)]))
    return least, most


def slowest_node_outage(record):
    """Return the bounds of one node's longest run of three or more failed writes, or the side's.

    A run lasts at least until its last write was sent, and at most until that write's deadline.
    """
    fault, gone = record.faults[0], set(map(id, lost(record)))
    by_node = defaultdict(list)
    for op in sorted(serving_writes(record), key=lambda op: op.intended):
        if op.invoke >= fault.at and (fault.groups or op.node not in fault.nodes):
            by_node[op.node].append(op)
    least, most = write_outage(record)
    for ops in by_node.values():
        for is_good, run in groupby(ops, lambda op: succeeded(op) and id(op) not in gone):
            run = list(run)
            since = run[0].intended
            if not is_good and len(run) >= 3 and accepts_writes(record, run[0].node, since):
                least = max(least, run[-1].intended - since)
                most = max(most, run[-1].deadline - since)
    return least, most


def accepts_writes(record, node, at):
    """Return whether a node is the leader at the time `at`, or ever served a write without leading."""

    def leads(at):
        roles = [role for since, who, role in record.roles or () if who == node and since <= at]
        return roles[-1:] == ["leader"]

    own = (op for op in requests(record, "write") if op.node == node and succeeded(op))
    return leads(at) or any(not leads(op.intended) and not leads(op.complete) for op in own)


# Each metric has an oracle and a tolerance. An oracle returns a value, or a pair of bounds.
ORACLES = {
    "availability_during_minority": (lambda record: availability(record, False), 1e-9),
    "availability_during_majority": (lambda record: availability(record, True), 1e-9),
    "stale_read_fraction_during": (stale_fraction, 1e-9),
    "lost_writes": (lambda record: len(lost(record)), 0),
    "lost_write_time": (rpo, SECOND // 2),
    "discarded_writes": (overwritten, 0),
    "convergence": (convergence, SECOND // 2),
    "write_outage": (write_outage, SECOND // 2),
    "slowest_node_write_outage": (slowest_node_outage, SECOND // 2),
}
POLICIES = ("mysql", "postgres", "zookeeper", "cassandra", "failover")
SHAPES = ("majority", "isolate", "one-way", "flapping", "crash")


def random_scenario(seed):
    """Return a small scenario with one fault. One in five isolates a primary that is replaced."""
    pick = random.Random(seed).choice
    policy, shape = POLICIES[seed % 5], SHAPES[seed // 5 % 5]
    must_fail_over = policy == "failover"
    if must_fail_over:
        policy, shape = pick(["mysql", "postgres"]), "isolate-leader"
    fails_over = must_fail_over or pick([True, False])
    is_synchronous = not must_fail_over and pick([True, False])
    mysql = {"promote_after": "5s", "failover_tool_node": 1, "errant_transactions": "discard"}
    postgres = {"promotion": "automatic", "reconnect_attempts": 2, "reconnect_interval": "2s"}
    postgres["rejoin"] = "rewind"  # The oracles need one history that survives.
    settings = {
        "mysql": {
            "routing": pick(["primary", "local-reads", "local-reads"]),
            "replication": "semisync" if is_synchronous else "async",
            **(mysql if fails_over else {}),
        },
        "postgres": {
            "standbys": [1, 2],
            "standby_reads": pick([True, False]),
            "synchronous": is_synchronous,
            **(postgres if fails_over else {}),
        },
        "zookeeper": {"voters": 3, "read_mode": pick(["local", "sync"])},
        "cassandra": {
            "read_consistency": pick(["ONE", "QUORUM", "ALL"]),
            "write_consistency": pick(["ONE", "ONE", "QUORUM"]),
            "hinted_handoff": pick([True, True, False]),
            "past_reads": 1000,
        },
    }[policy]
    fault = {"at": "5s", "for": pick(["12s", "24s"] if must_fail_over else ["4s", "12s", "24s"])}
    if shape == "crash":
        fault |= {"kind": pick(["crash-process", "crash-host"]), "nodes": [pick([0, 0, 1, 2])]}
    elif shape == "flapping":
        fault |= {"shape": shape, "period": pick(["2s", "3s", "6s"])}
    else:
        fault |= {"shape": pick([shape, "isolate-leader"]) if shape == "isolate" else shape}
    workload = {"total_rate": 24, "keys": pick([5, 50]), "deadline": pick(["200ms", "1s"])}
    return {
        "policy": policy,
        "nodes": pick([3, 5]),
        "settings": settings,
        "faults": [fault],
        "workload": workload,
        "final_reads": False,
        "clients": [],
    }


def find_disagreements(record, row):
    """Yield the name, capray's value and the oracle's value of each metric in which they differ."""
    for metric, (oracle, tolerance) in ORACLES.items():
        expected, measured = oracle(record), row[metric]
        least, most = expected if isinstance(expected, tuple) else (expected or 0, expected or 0)
        is_close = least - tolerance <= (measured or 0) <= most + tolerance
        if not is_close or (expected is None) != (measured is None):
            yield metric, measured, expected
