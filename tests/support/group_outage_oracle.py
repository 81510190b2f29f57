"""Random trials with named groups of clients, and their outages computed with plain loops.

The computation follows the docstring of capray/measures/service/outages.py, and shares no code with
capray. It covers a single fault.
"""

import random
from collections import defaultdict
from math import inf

from support import outage_bounds_oracle as bounds
from support.outage_bounds_oracle import SECOND_US, Request


def draw_scenario(policy, seed):
    """Return a scenario with one to three groups, one or two data centres, and one fault."""
    draw = random.Random(seed)
    has_two_sites = draw.random() < 0.5
    nodes = 6 if policy == "cassandra" else draw.choice([4, 5]) if has_two_sites else 3
    sites = [list(range(first, nodes, 2)) for first in (0, 1)]
    scenario = {"policy": policy, "nodes": nodes, "final_reads": False}
    if policy == "cassandra":
        level = draw.choice(["ONE", "QUORUM", "LOCAL_QUORUM"])
        scenario["settings"] = {"read_consistency": level, "write_consistency": level}
        scenario["settings"]["num_tokens"] = draw.choice([1, 16])
        if has_two_sites:
            scenario["settings"] |= {"strategy": "network_topology", "datacenters": 2}
    elif has_two_sites:
        scenario["zones"] = 2
    struck = draw.choice([[0], [draw.randrange(nodes)], *(sites if has_two_sites else [])])
    rest = [node for node in range(nodes) if node not in struck]
    fault = {"kind": draw.choice(["crash-host", "crash-process"]), "nodes": struck}
    if draw.random() < 0.5:
        fault = {"shape": "|".join(",".join(map(str, side)) for side in (struck, rest))}
    length_s = draw.choice([8, 25, 45])
    scenario["faults"] = [{**fault, "at": "6s", "for": f"{length_s}s"}]
    scenario["duration"] = f"{length_s + draw.choice([10, 60, 60])}s"
    scenario["workload"] = {"keys": draw.choice([1, 3, 12 if policy == "kafka" else 100])}
    scenario["clients"] = []
    for number in range(draw.randint(1, 3)):
        group = {"name": f"app{number}", "count": draw.randint(1, 3)}
        group["rate"] = draw.choice([0.3, 2, 4])
        if draw.random() < 0.3:
            group["read_share"] = 1.0
        if draw.random() < 0.5:
            group["knows"] = draw.choice([[draw.randrange(nodes)], *sites])
        # The history does not show the leader, which decides between two equal sides.
        if draw.random() < 0.4 and (len(struck) != len(rest) or policy == "cassandra"):
            group["beside"] = draw.randrange(nodes)
        scenario["clients"].append(group)
    return scenario


def requests_of(record, lost=()):
    """Return the requests in the order of sending. Those at the positions `lost` have failed."""
    requests = []
    for position, op in enumerate(record.history):
        shard = op.key if op.f in ("append", "poll") else record.placement[op.key]
        kind = "read" if op.f in ("read", "poll") else "write"
        over = op.deadline if op.complete is None else min(op.complete, op.deadline)
        is_ok = op.type == "ok" and op.complete <= op.deadline and position not in lost
        requests.append(Request(op.session, shard, kind, op.invoke, over, is_ok))
    return sorted(requests, key=lambda it: it.sent)


def counted_requests(record, kind, lost=()):
    """Return the reads or writes of the clients that are not on a smaller side, or else of all."""
    fault = record.faults[0]
    cut_off = {node for side in fault.groups if 2 * len(side) < record.nodes for node in side}
    requests = [it for it in requests_of(record, lost) if it.kind == kind]
    counted = [it for it in requests if record.visitors[it.client].beside not in cut_off]
    return counted if any(it.sent >= fault.at for it in counted) else requests


def split(requests, *fields):
    parts = defaultdict(list)
    for request in requests:
        parts[tuple(getattr(request, field) for field in fields)].append(request)
    return list(parts.values())


def _assumed_successes(own, fault):
    """Return the time at which a client's idle shards recovered with it, and its last request."""
    failed = [it for it in own if not it.is_ok and it.sent >= fault.at]
    calm = max([fault.until, *(it.over for it in failed)])
    shards = {it.shard for it in failed}
    proofs = [it.over for it in own if it.is_ok and it.over >= calm and it.shard in shards]
    if proofs and min(proofs) - fault.until <= own[-1].sent - min(proofs):
        return [min(proofs), own[-1].sent]
    return []


def _unit(requests, fault):
    sent = [it for it in requests if it.sent >= fault.at]
    good = [it for it in requests if it.is_ok and it.over >= fault.at]
    return bounds.Unit([it for it in sent if not it.is_ok], good, sent)


def _damages(record, fault):
    """Return what a fault means for each shard, as the clients of the serving side see it."""
    sizes = list(map(len, fault.groups))
    smaller = [side for side in fault.groups if len(side) < max(sizes)]
    if len(set(sizes)) == 1 and record.roles is not None:
        leader = [node for at, node, role in record.roles if role == "leader" and at < fault.at][-1]
        smaller = [side for side in fault.groups if leader in side]
    struck = {*fault.nodes, *(node for side in smaller for node in side)}
    return {
        it.shard: bounds.damage(record.placement[op.key], struck, record.roles is not None)
        for it, op in zip(requests_of(record), sorted(record.history, key=lambda op: op.invoke))
    }


def bounds_us(record, requests):
    """Return the lower and the upper bound of the outage of the counted reads or writes."""
    fault = record.faults[0]
    span, damages = (fault.at, fault.until or inf), _damages(record, fault)
    faults = bounds.Faults([span], requests[-1].sent)
    cut_off = {node for side in fault.groups if 2 * len(side) < record.nodes for node in side}
    found = [bounds.unit_bounds_us(_unit(requests, fault), faults, watched=[(0, inf)])]
    groups = defaultdict(list)
    for request in requests:
        groups[record.visitors[request.client]].append(request)
    for placement, of_group in groups.items():
        strikes = [] if placement.beside in cut_off else [(span, damages)]
        for own in (*split(of_group, "client"), of_group):
            if own[-1].sent >= fault.at:
                assumed = _assumed_successes(own, fault) if len(damages) > 1 and fault.until else []
                unit = _unit(own, fault)
                found.append(bounds.bounds_us(unit, faults, strikes, assumed, own is of_group))
    lower, upper = bounds.worst(found)
    latencies = sorted(it.over - it.sent for it in requests if it.is_ok)
    prompt_us = (
        min(SECOND_US, 2 * latencies[(len(latencies) - 1) // 2] + 200_000) if latencies else 0
    )
    whole = _unit(requests, fault)
    is_disturbed = whole.bad or any(it.over - it.sent > prompt_us for it in whole.good)
    return max(lower, 1) if is_disturbed else 0, upper


def has_recovered(requests):
    """Return whether the last 30 s had only successes, of every client and shard that had failed."""
    last = [it for it in requests if it.sent >= requests[-1].sent - 30 * SECOND_US]
    failed = {(it.client, it.shard) for it in requests if not it.is_ok}
    return all(it.is_ok for it in last) and failed <= {(it.client, it.shard) for it in last}
