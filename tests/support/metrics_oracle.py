"""Draw random trials, and compute their metrics from the definitions in the manual alone.

Each seed draws a policy, one to three faults and a workload. The faults include zones, random
minorities and named groups. The oracle reads only a trial's record, and uses none of capray's metric
code. It learns which writes were lost as Jepsen's set test does: every write has a key of its own,
and at the end every node reads every key. There are four kinds of trial:

- `many` has such writes at fixed times.
- `few` has the same requests on 1 to 5 keys. If every write has the same outcome, `many` tells which
  writes were lost.
- `settled` has capray's own workload, and runs until the cluster has settled. A twin of that fixed
  length must have the same history, and a replay with a key for each write tells which were lost.
- `remote` has remote clients. Its lost writes are checked only against a lower bound.
"""

import random
import statistics
from collections import defaultdict

import msgspec

import capray
from support import outage_bounds_oracle as bounds
from support.contention import contended
from support.set_test_oracle import healthy_moments

S = 1_000_000
NEVER = float("inf")
LOAD, READ = 32, 75
MY = {"routing": "local", "promote_after": "3s"}
PAT = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "4s"}
KAF = {"broker_session_timeout": "3s", "broker_heartbeat_interval": "1s"}
RED = {"down_after": "3s", "failover_timeout": "6s"}
PG = {"standby": 1, "promotion": "automatic", "failover_timeout": "3s"}
CONFIGS = [
    ("redis", RED),
    ("mysql", {**MY, "replication": "async"}),
    ("mongodb", {"w": "1", "election_timeout": "3s"}),
    ("patroni", PAT),
    ("kafka", {**KAF, "acks": "1"}),
    ("postgres", PG),
    ("etcd", {}),
    ("zookeeper", {"tick_time": "1s"}),
    ("cassandra", {"replication_factor": 3, "read_consistency": "ONE", "write_consistency": "ONE"}),
    ("dynamo", {}),
    ("crdt", {}),
    ("abd", {}),
    ("omnipaxos", {}),
    ("write-all", {}),
    ("rdbms", {}),
    ("redis", {**RED, "appendonly": "everysec"}),
    ("mysql", {**MY, "replication": "semisync", "rpl_semi_sync_source_timeout": "2s"}),
    ("mysql", {**MY, "replication": "async", "errant_transactions": "discard"}),
    ("mysql", {"replication": "group"}),
    ("mongodb", {"election_timeout": "3s"}),
    ("patroni", {**PAT, "synchronous_mode": True}),
    ("kafka", KAF),
    (
        "cassandra",
        {"replication_factor": 3, "read_consistency": "QUORUM", "write_consistency": "QUORUM"},
    ),
]
LEADERLESS = {"cassandra", "dynamo", "crdt", "abd", "write-all"}
SHAPES = ["isolate-leader", "leader-minority", "leader-random-minority", "named"] * 3
SHAPES += [
    "random-minority",
    "majority",
    "halves",
    "isolate",
    "bridge-leader-end",
    "one-way",
    "flapping",
]
DOWN = ("crash-host", "crash-process", "pause")


def faults_of(rng, nodes, zones):
    faults, at = [], rng.uniform(3, 6)
    for _ in range(rng.choice((1, 2, 2, 3))):
        length = rng.uniform(1, 16)
        if at + length > 30:
            break
        fault = {"at": f"{at:.3f}s", "for": f"{length:.3f}s"}
        kind = rng.choice(["partition"] * 7 + [*DOWN, "power"])
        shape = rng.choice(SHAPES + ["leader-zone", "leader-zone", "zone"] * 2 * zones)
        if kind == "partition" and nodes == 2:
            fault["shape"] = "isolate-leader"
        elif kind == "partition" and shape == "named":
            order = rng.sample(range(nodes), nodes)
            cuts = [0, *sorted(rng.sample(range(1, nodes), rng.choice((1, 2)))), nodes]
            fault["groups"] = {
                name: sorted(order[a:b]) for name, a, b in zip(("eu", "us", "asia"), cuts, cuts[1:])
            }
        elif kind == "partition":
            fault["shape"] = shape
        elif kind == "power":
            fault |= {"kind": "crash-host", "nodes": list(range(nodes))}
        else:
            fault |= {
                "kind": kind,
                "nodes": rng.choice(
                    ["leader", [rng.randrange(nodes)]] + ["zone:b", "zone:leader"] * bool(zones)
                ),
            }
        faults.append(fault)
        at += length * rng.choice((0.5, 1, 1)) + rng.uniform(0.2, 3)
    return faults


def run(raw, seed, measured=True):
    record = capray.simulate(contended(raw), seed=seed)
    return msgspec.to_builtins(record), capray.measure(record) if measured else None


def is_write(op):
    return op["f"] in ("write", "append")


def due(op):
    return op.get("intended", op["invoke"])


def ok(op):
    return op["type"] == "ok" and op["complete"] <= op.get("deadline", op["complete"])


def active(fault, at):
    return fault["at"] <= at < (fault["until"] or NEVER)


def requests(record):
    return [op for op in record["history"] if not op.get("final")]


def outcomes(it):
    return {op["value"]: op["type"] for op in it["history"] if is_write(op)}


def share(ops):
    return sum(map(ok, ops)) / len(ops) if ops else None


def values(op):
    if op["f"] == "poll":
        return [value for _, value in op["result"]]
    return list(op["result"]) if isinstance(op["result"], (list, tuple)) else [op["result"]]


def client_node(record, op):
    """Return the node on whose side the client of a request is, or -1 if it is on no side."""
    return op["node"] if op.get("session") is None else record["visitors"][op["session"]][1]


def availabilities(record):
    """Return the expected columns of availability. Sides are checked if there is a single fault."""
    faults = record["faults"]
    inside = [op for op in requests(record) if any(active(f, due(op)) for f in faults)]
    columns = {"availability_during": share(inside)}
    if len(faults) > 1:
        return columns
    groups = faults[0]["groups"]
    for group, name in zip(groups, faults[0].get("group_names", ())):
        columns[f"availability_during_{name}_group"] = share(
            [op for op in inside if client_node(record, op) in group]
        )
    for group in groups:
        if 2 * len(group) > record["nodes"]:
            columns["availability_during_majority"] = share(
                [op for op in inside if client_node(record, op) in group]
            )
            columns["availability_during_minority"] = share(
                [op for op in inside if client_node(record, op) not in (-1, *group)]
            )
    return columns


def stale_reads(record, by_order, with_siblings=True):
    """Count the reads that missed a later write, which was acknowledged before they began."""
    order = {}
    for _, _, key, value, position, *_ in record["versions"] if by_order else ():
        order.setdefault((key, value), tuple(position))
    writes, stale = defaultdict(list), 0
    for op in record["history"]:
        if op["f"] == "write":
            writes[op["key"]].append(op)
    for op in requests(record):
        if op["f"] == "read" and op["type"] == "ok" and (with_siblings or len(values(op)) < 2):
            own = writes[op["key"]]
            end = max(
                (
                    w["complete"] if w["type"] == "ok" else NEVER
                    for w in own
                    if w["value"] in values(op)
                ),
                default=-1,
            )
            position = order.get((op["key"], op["result"])) if by_order else None

            def is_later(w, end=end, position=position):
                return w["invoke"] > end or (
                    position is not None and order.get((w["key"], w["value"]), ()) > position
                )

            stale += any(
                w["type"] == "ok" and w["complete"] < op["invoke"] and is_later(w) for w in own
            )
    return stale


def leaders_at(record, at):
    """Return the leaders just before `at`, in the order of their promotion. A restart is no promotion."""
    leaders = {}
    for time, node, role in record["roles"] or ():
        if time < at and role == "leader":
            leaders[node] = time  # An existing entry keeps its place.
        elif time < at:
            leaders.pop(node, None)
    crashes = [f for f in record["faults"] if f["kind"].startswith("crash")]
    return [
        node
        for node, since in leaders.items()
        if not any(node in f["nodes"] and since <= f["at"] < at for f in crashes)
    ]


def leader_at(record, at):
    return [None, *leaders_at(record, at)][-1]


def serving(record, at, node=None):
    """Return the nodes that serve at a time, by the rules in measures/inputs/serving_side.py.

    If `node` is on one of several equal sides that serve, only that side is returned.
    """
    faults, everyone = record["faults"], set(range(record["nodes"]))
    running = everyone.difference(
        *(f["nodes"] for f in faults if f["kind"] in DOWN and active(f, at))
    )
    last_start = max(f["at"] for f in faults if f["at"] <= at)
    # Of several overlapping partitions, the one that heals last keeps its side.
    last_cut = max(
        [last_start] + [min(at, f["until"] - 1) for f in faults if f["groups"] and f["at"] <= at]
    )
    cuts = [f for f in faults if f["groups"] and active(f, last_cut)]
    running = running or everyone
    if not cuts:
        return running
    sides = [everyone]
    for cut in cuts:
        sides = [side & set(group) for side in sides for group in cut["groups"]]
    sides = [side for side in sides if side & running]
    largest = [side for side in sides if len(side) == max(map(len, sides))]
    is_partial = any(
        cut["shape"] in ("bridge-leader-end", "one-way") for cut in cuts
    )  # It has no separate sides.
    leaders = [] if is_partial else leaders_at(record, cuts[-1]["at"])
    largest = [side for side in largest if side.isdisjoint(leaders)] or largest
    own = [side for side in largest if node in side and not is_partial]
    return set().union(*(own or largest)) & running


def outage(record, lost):
    """Return the proven and the longest possible write outage of the serving side's worst shard."""
    start = min(f["at"] for f in record["faults"])

    def ends(op):
        return op["complete"] if ok(op) else due(op)

    writes = [
        op
        for op in requests(record)
        if is_write(op) and ends(op) >= start and op["node"] in serving(record, ends(op))
    ]
    if not writes:
        return None, None

    def durable(op):
        return ok(op) and op["value"] not in lost

    def shard_of(op):
        return (
            op["key"]
            if op["f"] in ("append", "poll")
            else frozenset(record["placement"].get(op["key"], ()))
        )

    is_sharded = len({shard_of(op) for op in record["history"]}) > 1
    failures = [
        (due(op), min(op["complete"] or NEVER, op["deadline"]), shard_of(op))
        for op in writes
        if not durable(op)
    ]
    successes = [(op["complete"], shard_of(op)) for op in writes if durable(op)]
    spans = [(f["at"], f["until"] or NEVER) for f in record["faults"]]
    healthy = (
        healthy_moments(spans, failures, successes, max(map(due, writes))) if is_sharded else []
    )

    def unit(own):
        asked = [
            bounds.Request(op["node"], shard_of(op), "write", due(op), ended(op), durable(op))
            for op in own
        ]
        sent = [it for it in asked if it.sent >= start]
        return bounds.Unit(
            [it for it in sent if not it.is_ok], [it for it in asked if it.is_ok], sent
        )

    def strikes(node):
        for fault, span in zip(record["faults"], spans):
            struck = {*range(record["nodes"])} - serving(record, fault["at"], node) | {
                *fault["nodes"]
            }
            has_leader = record["roles"] is not None
            yield (
                span,
                {
                    shard_of(op): bounds.damage(record["placement"][op["key"]], struck, has_leader)
                    for op in record["history"]
                },
            )

    faults = bounds.Faults(spans, max(map(due, writes)))
    found = [bounds.unit_bounds_us(unit(writes), faults, watched=[(0, NEVER)])]
    for node in (None, *range(record["nodes"])):
        own = [op for op in writes if op["node"] in serving(record, ends(op), node)]
        found.append(bounds.bounds_us(unit(own), faults, list(strikes(node)), healthy))
    return bounds.worst(found)


def ended(op):
    return min(op["complete"] or NEVER, op["deadline"])


def prompt_limit(ops):
    """Return the latency above which one of these requests has waited."""
    latencies = [op["complete"] - due(op) for op in ops if ok(op)]
    return min(S, 2 * statistics.median_low(latencies or [0]) + 200_000)


def write_recovery(record):
    """Return the time until every node accepts writes again, without the clients' idle time."""
    ends = [f["until"] or NEVER for f in record["faults"]]
    for index, since, until in record["whole"]:  # A flapping partition may end in a healed phase.
        ends[index] = since if until >= ends[index] else ends[index]
    heal = max(ends)
    writes = [op for op in requests(record) if is_write(op)]
    booted = min([op["complete"] for op in writes if ok(op)] + [record["faults"][0]["at"]])
    has_failed_boot = any(not ok(op) and due(op) < booted for op in writes)
    limit = prompt_limit([op for op in writes if due(op) >= booted or not has_failed_boot])
    times = []
    for node in {op["node"] for op in writes if op["invoke"] >= heal}:
        own = [op for op in writes if op["node"] == node and op["invoke"] >= heal]
        first = min(filter(ok, own), key=lambda op: op["complete"], default=None)
        if first is None:
            return None
        latency = first["complete"] - due(first)
        busy = max([heal] + [ended(op) for op in own if op["invoke"] < first["invoke"]])
        is_late_client = latency <= limit and busy < first["invoke"]
        times.append((busy + latency if is_late_client else first["complete"]) - heal)
    return max(times, default=None)


def is_undisturbed(record, lost):
    """Return whether every write that the serving side got succeeded at once and was kept."""
    start = min(f["at"] for f in record["faults"])
    writes = [op for op in requests(record) if is_write(op) and ended(op) >= start]
    return all(
        ok(op) and op["value"] not in lost and op["complete"] - due(op) < 100_000
        for op in writes
        if op["node"] in serving(record, max(start, due(op)))
    )


def missed_leaders(raw, record):
    """Return the crashes and pauses of `leader` that struck another node although some node led."""
    return [
        window
        for fault, window in zip(raw["faults"], record["faults"])
        if fault.get("nodes") == "leader"
        and (leaders := leaders_at(record, window["at"]))
        and window["nodes"][0] not in leaders
    ]


def lost_values(record, since):
    """Return the acknowledged values that the reads from `since` on show as lost, or None if unknown."""
    reads = defaultdict(list)
    for op in record["history"]:
        if not is_write(op) and op["invoke"] >= since:
            reads[op["node"]].append(op)
    views = {
        n: {v for op in own for v in values(op)}
        for n, own in reads.items()
        if all(op["type"] == "ok" for op in own)
    }
    writes = [op for op in record["history"] if is_write(op)]
    acked = {op["value"] for op in writes if op["type"] == "ok"}
    if record["policy"] == "kafka":
        return acked.difference(*views.values()) if views else None
    if len({op["key"] for op in writes}) < len(writes):
        return None
    if record["policy"] in LEADERLESS:
        # Reads at ONE can all miss the last copy, so a copy on a node that never crashed counts too.
        crashed = {
            node for f in record["faults"] if f["kind"].startswith("crash") for node in f["nodes"]
        }
        copies = {value for _, node, _, value, *_ in record["versions"] if node not in crashed}
        return acked.difference(copies, *views.values()) if views else None
    leader = leader_at(record, NEVER)
    return acked - views[leader] if leader in views else None


def lost_at_least(history):
    """Count the acknowledged writes that began after every value of the final reads was written."""
    final = defaultdict(set)
    for op in history:
        if op.get("final") and op["type"] == "ok":
            final[op["key"]].update(values(op))
    ends = {
        op["value"]: op["complete"] if op["type"] == "ok" else NEVER
        for op in history
        if op["f"] == "write"
    }
    return sum(
        op["f"] == "write"
        and op["type"] == "ok"
        and op["key"] in final
        and all(ends.get(v, -1) < op["invoke"] for v in final[op["key"]])
        for op in history
    )


def rpo_bounds(history, lost):
    runs, open_run = [], {}
    for op in sorted(filter(is_write, history), key=lambda op: op["invoke"]):
        if op["value"] not in lost:
            open_run.pop(op["node"], None)
        elif op["node"] in open_run:
            open_run[op["node"]][1] = max(open_run[op["node"]][1], op["complete"])
        else:
            runs.append(open_run.setdefault(op["node"], [op["invoke"], op["complete"]]))
    least = end = 0
    for a, b in sorted(runs):
        least, end = least + max(0, b - max(a, end)), max(end, b)
    return least, end - min((a for a, _ in runs), default=0)


def longest_possible_rpo(record, lost):
    """Return the time between the writes around the losses, in a trial with a single shard."""
    writes = [
        bounds.Request(op["node"], None, "write", due(op), ended(op), op["value"] not in lost)
        for op in filter(is_write, requests(record))
    ]
    starts = [fault["at"] for fault in record["faults"]]
    untested = []
    if len(starts) == 1:
        [fault] = record["faults"]
        at, side = fault["at"], serving(record, fault["at"])
        if fault["groups"] and leader_at(record, at) not in side:
            later = [it.sent for it in writes if it.sent >= at and it.client not in side]
            untested = [(at, min([fault["until"], *later]))]
        elif fault["kind"].startswith("crash") and leader_at(record, at) in fault["nodes"]:
            untested = [(max([0, *(it.sent for it in writes if it.sent < at)]), at)]
    return bounds.lossy_gaps_us(writes, starts, max(map(due, requests(record))), untested)


def has_promised_shape(record, fault):
    """Check the sides of a zone's or a random minority's partition against docs/faults.md."""
    small, nodes = set(min(fault["groups"], key=len)), record["nodes"]
    if "zone" in fault["shape"]:
        fits = any(
            set(group) == set(range(zone, nodes, 3))
            for zone in range(3)
            for group in fault["groups"]
        )
    else:
        fits = len(small) == (nodes - 1) // 2
    leader = leader_at(record, fault["at"])
    if (
        leader is None
        or record["policy"] == "kafka"
        or fault is not record["faults"][0]
        or 2 * len(small) == nodes
    ):
        return fits
    return fits and (leader in small) == fault["shape"].startswith("leader")


def read_everything(policy, keys, nodes, at):
    read = {"f": "poll", "value": 0} if policy == "kafka" else {"f": "read"}
    return [
        {"at_us": at + 500 * i, "node": n, "key": key, **read}
        for i, key in enumerate(dict.fromkeys(keys))
        for n in range(nodes)
    ]


def trials(seed):
    """Yield the kind, scenario, record and metrics of each trial, its lost values and further checks."""
    rng = random.Random(seed)
    policy, settings = CONFIGS[seed % len(CONFIGS)]
    nodes = 2 if policy == "postgres" else rng.choice((3, 3, 4, 5, 5, 6))
    zones = rng.choice((0, 3)) if nodes > 2 else 0
    base = {
        "policy": policy,
        "settings": settings,
        "nodes": nodes,
        "zones": zones,
        "faults": faults_of(rng, nodes, zones),
    }
    kind = rng.choice(["settled"] * 3 + ["many"] * 3 + ["remote"])
    keys = rng.choice((1, 2, 5))
    if kind == "remote":
        clients = [{"name": "a", "count": 2}, {"name": "b", "count": 2, "beside": 0}]
        raw = base | {"clients": clients, "workload": {"rate": 2, "keys": keys}, "duration": "45s"}
        yield kind, raw, *run(raw, seed), None, {}
    elif kind == "settled":
        raw = base | {"workload": {"rate": 4 / nodes, "read_share": 0.25, "keys": keys}}
        record, row = run(raw, seed)
        checks, at = {}, record["end"] - S
        if record["extension_us"]:
            fixed, _ = run(raw | {"duration_us": at - 5 * S}, seed, False)
            checks["same_as_fixed_length"] = [record["history"] == fixed["history"]]
        if policy == "kafka":  # The final polls read each log from its start.
            yield kind, raw, record, row, lost_values(record, at), checks
            return

        def own_key(op):
            return f"w{op['value']}" if op["f"] == "write" else op["key"]

        replay = [
            {
                "at_us": due(op),
                "node": op["node"],
                "f": op["f"],
                "key": own_key(op),
                "value": op["value"],
            }
            for op in requests(record)
        ]
        replay += read_everything(policy, (op["key"] for op in replay if is_write(op)), nodes, at)
        twin, _ = run(
            base
            | {
                "workload": {"rate": 0, "keys": keys},
                "duration_us": at + S,
                "quiet": "1s",
                "requests": replay,
            },
            seed,
            False,
        )
        yield (
            kind,
            raw,
            record,
            row,
            lost_values(twin, at) if outcomes(twin) == outcomes(record) else None,
            checks,
        )
    else:
        writes = [
            {
                "at_us": at,
                "node": rng.randrange(nodes),
                "f": "write",
                "key": f"w{i}",
                "value": i + 1,
            }
            for i, at in enumerate(sorted(rng.randrange(2 * S, LOAD * S) for _ in range(90)))
        ]
        few = [op | {"key": f"w{op['value'] % keys}"} for op in writes]
        reads = [
            {
                "at_us": rng.randrange(2 * S, LOAD * S),
                "node": rng.randrange(nodes),
                "f": "read",
                "key": f"w{rng.randrange(keys)}",
            }
            for _ in range(60)
        ]
        if policy == "kafka":  # A log keeps every record, so it needs no key for each write.
            writes, reads = [op | {"f": "append"} for op in few], []
        base |= {"workload": {"rate": 0}, "duration": f"{READ + 1}s", "quiet": "1s"}
        raw = base | {
            "requests": writes
            + reads
            + read_everything(policy, (op["key"] for op in writes), nodes, READ * S)
        }
        record, row = run(raw, seed)
        lost = lost_values(record, READ * S)
        yield "many", raw, record, row, lost, {}
        if policy != "kafka":
            raw = base | {"requests": few + reads}
            twin, row = run(raw, seed)
            yield "few", raw, twin, row, lost if outcomes(twin) == outcomes(record) else None, {}
