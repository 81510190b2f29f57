"""Compare lost writes, the RPO and the write outage with an independent oracle, under random faults."""

import os
import random

import pytest
from support import set_test_oracle as oracle
from support.contention import contended
from support.extended import extended

from capray.measures.measure import measure
from capray.policies import load
from capray.record.record import Operation, Record
from capray.simulation.trial import simulate

S = 1_000_000
LOAD_S, READ_S = 30, 75
SEEDS = range(40 if os.environ.get("CAPRAY_FULL") else 2)
# In these policies a key does not affect the outcome of a write, so a first run shows what to retry.
RETRIED = ("mongodb", "patroni", "redis")
DELETING = ("mongodb", "mysql", "patroni", "postgres", "rdbms", "redis")
SHAPES = ("isolate-leader", "leader-minority", "0|rest", "isolate-leader", "bridge-leader-end")
MYSQL_FAILOVER = {"routing": "local", "promote_after": "3s"}
# These settings give up durability where the policy allows it, and make failovers fit into a trial.
CONFIGURATIONS = [
    ("abd", {}),
    ("cassandra", {"replication_factor": 3, "read_consistency": "ALL", "write_consistency": "ONE"}),
    ("crdt", {}),
    ("dynamo", {}),
    ("etcd", {}),
    ("kafka", {"acks": "1", "broker_session_timeout": "3s", "broker_heartbeat_interval": "1s"}),
    ("mongodb", {"w": "1", "election_timeout": "3s"}),
    ("mysql", {**MYSQL_FAILOVER, "replication": "async"}),
    ("mysql", {**MYSQL_FAILOVER, "replication": "async", "errant_transactions": "discard"}),
    ("mysql", {"replication": "group"}),
    ("omnipaxos", {}),
    ("patroni", {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "8s"}),
    (
        "postgres",
        {"standby": 1, "promotion": "automatic", "failover_timeout": "3s", "rejoin": "rewind"},
    ),
    ("rdbms", {}),
    ("redis", {"down_after": "3s", "failover_timeout": "6s"}),
    ("write-all", {}),
    ("zookeeper", {}),
]


def random_planned_fault(rng, nodes, can_switch):
    """Return the fields of a clean stop, a rolling restart or a switchover, without its start."""
    kind = rng.choice(("stop", "rolling-restart", "switchover")[: 2 + can_switch])
    if kind == "switchover":
        return {"kind": kind}
    settings = {
        "grace": rng.choice(("1s", "5s")),
        "switchover_first": rng.random() < can_switch / 2,
    }
    if kind == "stop":
        stopped = rng.choice((["leader"], [rng.randrange(nodes)], rng.sample(range(nodes), 2)))
        length = f"{rng.uniform(1, 12):.3f}s"
        return {"kind": kind, "nodes": stopped, "for": length, "settings": settings}
    settings["order"] = rng.choice(("leader-last", "highest-first"))
    settings["wait"] = rng.choice(("caught-up", "port", "1s"))
    return {"kind": kind, "settings": settings}


def random_maintenance(rng, nodes, policy):
    """Return one or two planned faults among up to two other faults."""
    can_switch = "switchover" in load(policy).operator_actions
    planned = [
        random_planned_fault(rng, nodes, can_switch) | {"at": f"{rng.uniform(*span):.3f}s"}
        for span in rng.sample([(3, 12), (12, 24)], rng.choice((1, 2)))
    ]
    return planned + random_faults(rng, nodes)[: rng.randrange(3)]


def random_faults(rng, nodes):
    """Return one to three faults. A crash can overlap other faults, and the last can outlast the
    writes, but all end before the final reads.
    """
    faults, at, healed = [], rng.uniform(3, 6), 0
    for _ in range(rng.choice((1, 2, 2, 3, 3))):
        length = rng.uniform(2, 20 if not faults else 12)
        kind = rng.choice(("partition",) * 4 + ("crash-host", "crash-process", "pause", "power"))
        at = max(at, healed) if kind == "partition" else at
        if at > LOAD_S - 3:
            break
        fault = {"at": f"{at:.3f}s", "for": f"{length:.3f}s"}
        if kind == "partition":
            fault["shape"] = rng.choice(SHAPES)
            healed = at + length + 0.1
        elif kind == "power":
            fault |= {"kind": "crash-host", "nodes": list(range(nodes))}
        else:
            fault |= {"kind": kind, "nodes": [rng.choice(("leader", rng.randrange(nodes)))]}
        faults.append(fault)
        at += length * rng.choice((0.5, 1, 1)) + rng.uniform(1, 3)
    return faults


def run_set_test(policy, settings, nodes, faults, rng, load_s=LOAD_S, rate=2, deletes=0, **fields):
    """Run a trial in which each write has its own key, and every node finally reads every key.

    A log keeps all its records, so three logs are enough. Each delete has an unused key.
    """
    write, read = ("append", "poll") if load(policy).keeps_logs(None) else ("write", "read")
    times = sorted(rng.randrange(2 * S, load_s * S) for _ in range(rate * load_s))
    count = 3 if write == "append" else len(times)
    requests = [
        {
            "at_us": at,
            "node": rng.randrange(nodes),
            "f": write,
            "key": f"w{i % count}",
            "value": i + 1,
        }
        for i, at in enumerate(times)
    ]
    requests += [
        {
            "at_us": (READ_S - 3) * S,
            "node": n,
            "f": write,
            "key": f"{oracle.PROBE}{n}",
            "value": -1 - n,
        }
        for n in range(nodes)
    ]
    keys = dict.fromkeys(request["key"] for request in requests)
    offset = {"value": 0} if read == "poll" else {}
    requests += [
        {"at_us": READ_S * S + 20_000 * i, "node": node, "f": read, "key": key, **offset}
        for i, key in enumerate(keys)
        for node in range(nodes)
    ]
    requests += [
        {
            "at_us": rng.randrange(2 * S, load_s * S),
            "node": rng.randrange(nodes),
            "f": "delete",
            "key": f"d{i}",
        }
        for i in range(deletes)
    ]
    scenario = {"policy": policy, "settings": settings, "nodes": nodes, "faults": faults} | fields
    scenario |= {"requests": requests, "workload": {"rate": 0}, "duration": f"{READ_S + 5}s"}
    seed = rng.randrange(1000)
    record = simulate(contended(scenario), seed)
    if policy in RETRIED:
        retry_failed_writes(requests[: len(times)], record.history)
        record = simulate(contended(scenario), seed)
    return record


def retry_failed_writes(writes, history):
    """Let each client keep a key until a write to it succeeds, as an application would retry."""
    succeeded = {op.value for op in oracle.acknowledged(history)}
    next_key = {}
    for request in reversed(writes):
        if request["value"] in succeeded:
            next_key[request["node"]] = request["key"]
        request["key"] = next_key.get(request["node"], request["key"])


def compare_with_oracle(record, can_stay_down=False):
    """Assert that the metrics agree with the oracle, and return the trial's metrics."""
    views = oracle.final_views(record.history, READ_S * S)
    assert views or can_stay_down, "no node answered its final reads"
    row = measure(record)
    losses = oracle.possible_losses(record.history, views, load(record.policy).has_leader)
    losses = losses if views else [set()]  # A consensus group that stays down loses nothing.
    assert row["lost_writes"] in [len(values) for values in losses]
    shard_of = shards_of(record)
    bounds = {
        frozenset(values): oracle.loss_bounds_us(record.history, values, shard_of, record.faults)
        for values in losses
        if len(values) == row["lost_writes"]
    }
    fitting = [it for it, (low, high) in bounds.items() if low <= row["lost_write_time_us"] <= high]
    assert fitting, f"an RPO of {row['lost_write_time_us']} us is outside {[*bounds.values()]}"
    lost = fitting[0]
    # The probes follow a long pause of the clients, which is no outage.
    history = [op for op in record.history if not op.key.startswith(oracle.PROBE)]
    outage_us, never = oracle.write_outage(record, history, lost, shard_of)
    unprobed = measure(record, history=history)
    assert unprobed["write_outage_us"] == outage_us
    assert never in (None, unprobed["write_outage_censored"])
    return row


def shards_of(record):
    """Return a function that names the shard of a key: its log, or the nodes that store it."""
    if load(record.policy).keeps_logs(None):
        return lambda key: key
    return lambda key: frozenset(record.placement[key])


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize(("policy", "settings"), CONFIGURATIONS)
@pytest.mark.parametrize("seed", [extended(seed) if seed else seed for seed in SEEDS])
def test_loss_and_outage_agree_with_the_oracle(policy, settings, seed):
    rng = random.Random(f"{policy} {seed}")
    nodes = rng.choice((3, 5))
    deletes = 20 if policy in DELETING else 0
    record = run_set_test(policy, settings, nodes, random_faults(rng, nodes), rng, deletes=deletes)
    # A MySQL group that has lost its majority waits for an operator.
    compare_with_oracle(record, can_stay_down=settings == {"replication": "group"})


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(max(6, len(SEEDS))))
def test_a_lasting_split_brain_loses_what_stopping_the_old_primary_loses(seed):
    """By default, nobody rewinds PostgreSQL's old primary, and libpq's clients can return to it.

    The final reads then do not show the promoted server's data. The oracle therefore judges the same
    trial with an operator who stops the old primary after the last write.
    """

    def run(repair):
        rng = random.Random(f"postgres {seed}")
        nodes = rng.choice((3, 5))
        settings = {"standby": 1, "promotion": "automatic", "failover_timeout": "3s"}
        faults = random_faults(rng, nodes) + repair
        return run_set_test("postgres", settings, nodes, faults, rng, deletes=20)

    record, repaired = run([]), run([{"kind": "crash-host", "at": "60s", "nodes": [0]}])
    views = oracle.final_views(repaired.history, READ_S * S)
    lost = oracle.possible_losses(repaired.history, views, has_leader=True)[0]
    # The probes follow the repair. Without it, those that the old primary accepts are lost too.
    probes = {op.value for op in oracle.acknowledged(record.history) if op.value < 0}
    on_1 = {version.value for version in record.versions if version.node == 1}
    assert measure(record)["lost_writes"] == len(lost) + len(probes - on_1)


@pytest.mark.extended
@pytest.mark.parametrize(("policy", "settings"), CONFIGURATIONS)
@pytest.mark.parametrize("seed", SEEDS[: len(SEEDS) // 2])
def test_loss_and_outage_of_planned_faults_agree_with_the_oracle(policy, settings, seed):
    rng = random.Random(f"{policy} {seed} planned")
    nodes = rng.choice((3, 5))
    faults = random_maintenance(rng, nodes, policy)
    # A short start lets a rolling restart finish before the final reads.
    record = run_set_test(policy, settings, nodes, faults, rng, start_time="1s")
    compare_with_oracle(record, can_stay_down=settings == {"replication": "group"})


def test_a_mysql_split_brain_loses_the_writes_of_the_old_source():
    partition = {"shape": "isolate-leader", "at": "5s", "for": "20s"}
    settings = {**MYSQL_FAILOVER, "replication": "async"}
    row = compare_with_oracle(run_set_test("mysql", settings, 3, [partition], random.Random(0)))
    assert row["lost_writes"] > 10 and row["lost_write_time_us"] > 20 * S


def test_the_clean_restart_of_a_deposed_source_does_not_make_it_the_survivor():
    partition = {"shape": "isolate-leader", "at": "5s", "for": "15s"}
    stop = {"kind": "stop", "nodes": [0], "at": "22s", "for": "2s"}
    settings = {**MYSQL_FAILOVER, "replication": "async"}
    record = run_set_test("mysql", settings, 3, [partition, stop], random.Random(0))
    assert compare_with_oracle(record)["lost_writes"] > 5


@pytest.mark.extended
def test_rejected_writes_of_the_majority_do_not_shorten_the_loss_of_the_minority():
    """Sentinel fails over after the partition, so the majority's clients then lose writes too."""
    partition = {"shape": "leader-minority", "at": "5s", "for": "29s"}
    record = run_set_test("redis", {}, 5, [partition], random.Random(1), load_s=45, rate=5)
    assert compare_with_oracle(record)["lost_write_time_us"] >= 29 * S


def test_deletes_on_a_deposed_primary_do_not_shorten_the_loss():
    partition = {"shape": "isolate-leader", "at": "5s", "for": "20s"}
    settings = {"down_after": "3s", "failover_timeout": "6s"}
    record = run_set_test("redis", settings, 3, [partition], random.Random(0), deletes=90)
    assert compare_with_oracle(record)["lost_write_time_us"] > 15 * S


def test_writes_to_other_topic_partitions_do_not_shorten_the_loss():
    """The isolated broker's client loses its records in one topic partition, and times out in two."""
    partition = {"shape": "isolate-leader", "at": "5s", "for": "20s"}
    settings = dict(CONFIGURATIONS)["kafka"]
    record = run_set_test("kafka", settings, 3, [partition], random.Random(0), rate=6)
    assert compare_with_oracle(record)["lost_write_time_us"] > 15 * S


def test_a_shard_with_failures_does_not_shorten_the_loss_in_another():
    """One client loses every record of the log `a`, and every second one of `b`."""

    def operation(at_s, f, key, value, result, outcome="ok", final=False):
        at = at_s * S
        return Operation(
            process=0,
            node=0,
            f=f,
            key=key,
            value=value,
            result=result,
            invoke=at,
            complete=at + 1000,
            type=outcome,
            final=final,
        )

    history = []
    for at_s in range(0, 30, 3):
        history += [
            operation(at_s, "append", "a", at_s, at_s),
            operation(at_s + 1, "append", "b", at_s + 1, None, "fail"),
            operation(at_s + 2, "append", "b", at_s + 2, at_s),
        ]
    lost = {op.value for op in history if op.type == "ok"}
    bounds = oracle.loss_bounds_us(history, lost, lambda key: key, [])
    history += [operation(40, "poll", key, 0, [], final=True) for key in "ab"]
    record = Record(
        policy="kafka",
        nodes=1,
        seed=0,
        scenario="",
        history=history,
        faults=[],
        versions=None,
        placement={},
        counters={},
        end=41 * S,
    )
    row = measure(record)
    assert row["lost_writes"] == 20 and 27 * S < bounds[0] <= row["lost_write_time_us"] <= bounds[1]


@pytest.mark.parametrize("retries", [1, 0])
def test_replicas_have_converged_only_if_the_final_reads_agree(retries):
    """A replica that may retry once gives up before its source returns. 0 means no limit."""
    settings = {"source_retry_count": retries, "source_connect_retry": "1s"}
    settings["routing"] = "local-reads"
    crash = {"kind": "crash-process", "at": "5s", "for": "5s", "nodes": [0]}
    record = run_set_test("mysql", settings, 3, [crash], random.Random(0), rate=1)
    views = oracle.final_views(record.history, READ_S * S)
    assert (len(set(views.values())) > 1) == bool(retries)
    assert measure(record)["convergence_censored"] == bool(retries)


@pytest.mark.parametrize(
    ("policy", "kind", "survives"),
    [
        ("abd", "crash-host", True),
        ("kafka", "crash-process", True),
        ("redis", "crash-process", False),
        ("zookeeper", "stop", True),
    ],
)
def test_the_loss_is_unknown_while_every_server_is_down(policy, kind, survives):
    """The oracle needs final reads, so it judges the same trial with servers that return."""
    fault = {"kind": kind, "at": "10s", "nodes": [0, 1, 2]}
    down = run_set_test(policy, {}, 3, [fault], random.Random(0), load_s=8)
    row = measure(down)
    assert row["lost_writes"] is None
    assert row["lost_write_time_us"] is None
    assert row["unavailable_writes"] == len(oracle.acknowledged(down.history))
    back = run_set_test(policy, {}, 3, [{**fault, "for": "2s"}], random.Random(0), load_s=8)
    views = oracle.final_views(back.history, READ_S * S)
    lost = oracle.possible_losses(back.history, views, load(policy).has_leader)[0]
    assert len(lost) == (0 if survives else row["unavailable_writes"])


def test_a_disk_that_is_wiped_while_its_server_is_down_loses_its_writes():
    faults = [
        {"kind": kind, "at": at, "nodes": [0]} for kind, at in [("stop", "9s"), ("wipe", "10s")]
    ]
    record = run_set_test("abd", {}, 1, faults, random.Random(0), load_s=8)
    assert measure(record)["lost_writes"] == len(oracle.acknowledged(record.history))
