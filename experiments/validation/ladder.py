"""Which consistency level does each configuration reach under each fault, and does it match the
documentation?

The study runs most policies, with the settings that change their guarantees, under many faults:
network partitions of several topologies, crashes, pauses, slow nodes, clock skew, clock drift, and
combinations of these. There are five nodes and two keys. Each node gets 10 operations per second,
and links take 0.5 ms + Exp(2 ms), so that operations on a key contend. The configurations are
defined in capray/addons/guarantees/documented.py.

Each history is checked for linearizability, sequential consistency, causal memory, causal
consistency, PRAM, the session guarantees and regularity (capray/addons/guarantees/trial_levels.py). A cell
of the table shows the strongest level that held in every trial. A violation is a proof, and you can
replay its trial. A level that held only means that these trials did not violate it.

In the JSON output, `published` is the level that the database's documentation promises under the
fault. The report cites the source. `within` is false if a trial violated that level or lost an
acknowledged write that must be kept. It is null if the trials or the checkers could not decide, and
true otherwise. `low` and `high` are the weakest and the strongest level of a single trial.

To adapt a copy, edit the constants at its top.

    python experiments/validation/ladder.py --scale ci --engine local
    python experiments/validation/ladder.py --policy "etcd lease reads" etcd --fault "leader alone" none --seeds 20 --json
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from typing import Any

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.guarantees.documented import FaultColumn, LadderConfig
from capray.addons.validation.ladder.ci_selection import CI_FAULTS, NOT_IN_CI
from capray.addons.validation.ladder.report import Report, list_documented
from capray.addons.validation.ladder.verdict_table import row_of
from capray.replica import SECOND
from capray.sweep.study_framework.study import select_names
from capray.sweep.study_framework.table_rows import select_table_rows

# Each policy's profile lists its configurations with their documented guarantees.
COMPARED_POLICIES = (
    *("rdbms", "zookeeper", "etcd", "cassandra", "dynamo", "redis", "postgres", "crdt", "abd"),
    *("write-all", "mongodb", "mysql"),
)
RUNGS = list_documented(COMPARED_POLICIES)
# The start and the duration of most faults, and how long the workload runs.
AT_US, FOR_US, LOAD_US = 7 * SECOND, 8 * SECOND, 23 * SECOND
NODES = 5
EXP = {"shape": "exponential", "mean_us": 2000}
LINK = {"floor_us": 500, "latency": EXP}
# Updates of counters and sets use distinct numbers. Two in five updates of the PN counter and of the
# observed-remove set are decrements or removals.
WORKLOAD = {"rate": 10, "keys": 2}


def _faults(*faults: dict[str, Any], **more: Any) -> dict[str, Any]:
    return {"faults": list(faults), **more}


def _cut(shape: str, at_us: int = AT_US, for_us: int = FOR_US, **more: Any) -> dict[str, Any]:
    return {"kind": "partition", "shape": shape, "at_us": at_us, "for_us": for_us, **more}


def _stop(kind: str, seconds: int, *nodes: int, at_us: int = AT_US, **more: Any) -> dict[str, Any]:
    """Return a fault of this kind that hits `nodes`, or the leader if no node is given."""
    return {"kind": kind, "nodes": list(nodes), "at_us": at_us, "for_us": seconds * SECOND, **more}


ALL = tuple(range(NODES))
# The clock drift in ppm. The clocks of nodes 0, 2 and 4 run at 0.7 times the true speed.
DRIFT = [-300_000, 0, -300_000, 0, -300_000]
_FOLLOWERS, _MINORITY, _ALONE = map(_cut, ("majority", "leader-minority", "isolate-leader"))
_FIRST = _cut("isolate-leader", for_us=5 * SECOND)
_NEXT = _cut("isolate-leader", AT_US + 4 * SECOND, 6 * SECOND)
_IN_TURN = [_stop("crash-host", 1, node, at_us=AT_US + 3 * node * SECOND // 2) for node in ALL]
_AHEAD = _stop("skew", 8, 0, offset_us=2 * SECOND)
_BASES = {  # The scenario fields of each fault, by the fault's name.
    "followers cut": _faults(_FOLLOWERS),
    "leader cut": _faults(_MINORITY),
    "leader alone": _faults(_ALONE),
    "one-way": _faults(_cut("one-way")),
    "bridge": _faults(_cut("bridge")),
    "ring": _faults(_cut("ring")),
    "flapping": _faults(_cut("flapping", period_us=SECOND)),
    # This fault causes two failovers. It needs a long quiet period, because Redis's Sentinels
    # reconfigure a replica only after whole failover timeouts of 10 s.
    "successive cuts": _faults(_FIRST, _NEXT, quiet_us=60 * SECOND),
    "lossy": {"link": {**LINK, "loss": 0.05, "duplication": 0.05}},
    "slow links": {"link": {**LINK, "latency": {**EXP, "mean_us": 30_000}}},
    "crash": _faults(_stop("crash-process", 5)),
    "host crash": _faults(_stop("crash-host", 5)),
    "rolling crash": _faults(*_IN_TURN),
    "power failure": _faults(_stop("crash-host", 2, *ALL)),
    "pause": _faults(_stop("pause", 5)),
    "pause + cut": _faults(_stop("pause", 4), _cut("isolate-leader", for_us=7 * SECOND)),
    "slow": _faults(_stop("slow", 8, 0, 1, factor=20, service_us=50_000)),
    "clock skew": _faults(_AHEAD, _stop("skew", 8, 1, offset_us=-2 * SECOND)),
    "drift + leader alone": {"clock_drift_ppm": DRIFT, **_faults(_ALONE)},
    "leader cut, drop": _faults(_MINORITY, cut_mode="drop"),
    "leader cut, deliver": _faults(_MINORITY, cut_mode="deliver"),
    "leader cut, hold": _faults(_MINORITY, cut_mode="hold"),
    "cut + skew": _faults(_FOLLOWERS, _stop("skew", 8, 0, 1, offset_us=2 * SECOND)),
    "cut + host crash": _faults(_FOLLOWERS, _stop("crash-host", 4, at_us=AT_US + 2 * SECOND)),
}
# The name, the group and the description of each fault.
_DESCRIPTIONS = (
    ("none", "healthy", "no fault"),
    ("followers cut", "network", "two followers are partitioned from the leader's majority"),
    ("leader cut", "network", "the leader and one follower are partitioned from the majority"),
    ("leader alone", "network", "the leader is isolated from all other nodes"),
    ("one-way", "network", "two followers can receive messages but cannot send any"),
    ("bridge", "network", "two halves of the cluster are connected only through one node"),
    ("ring", "network", "every node reaches a different majority"),
    ("flapping", "network", "two followers are partitioned for 1 s in every 2 s"),
    (
        "successive cuts",
        "network",
        "the leader is isolated for 5 s, and the next leader is isolated 4 s later",
    ),
    (
        "lossy",
        "network",
        "5% of packets are lost, and datagrams (crdt, abd) are also reordered and 5% are duplicated",
    ),
    ("slow links", "network", "messages take 30 ms on average, and one in a thousand takes 200 ms"),
    ("crash", "crash", "the leader's process crashes and restarts after 5 s"),
    (
        "host crash",
        "crash",
        "the leader's host crashes, loses unsynced data and restarts after 5 s",
    ),
    (
        "rolling crash",
        "rolling",
        "one host after another crashes every 1.5 s, loses unsynced data and restarts after 1 s",
    ),
    ("power failure", "crash-all-hosts", "all hosts crash at once and restart after 2 s"),
    ("pause", "pause", "the leader's process is paused for 5 s"),
    ("pause + cut", "pause", "the leader is paused for 4 s and isolated for 7 s"),
    ("slow", "pause", "nodes 0 and 1 take 50 ms to process each message"),
    (
        "clock skew",
        "skew",
        "the clock of node 0 is 2 s ahead, and the clock of node 1 is 2 s behind",
    ),
    (
        "drift + leader alone",
        "drift",
        "three of five clocks run at 0.7 times the true speed, and the leader is isolated",
    ),
    (
        "leader cut, drop",
        "network",
        "the leader is in the minority, and the partition also drops messages in flight",
    ),
    (
        "leader cut, deliver",
        "network",
        "the leader is in the minority, and messages in flight still arrive",
    ),
    (
        "leader cut, hold",
        "network",
        "the leader is in the minority, and messages are held until the partition heals",
    ),
    (
        "cut + skew",
        "skew",
        "two followers are partitioned, and one clock on each side is 2 s ahead",
    ),
    (
        "cut + host crash",
        "crash",
        "two followers are partitioned, and then the leader's host is down for 4 s",
    ),
)
FAULTS = tuple(
    FaultColumn(name, group, description, _BASES.get(name, {}))
    for name, group, description in _DESCRIPTIONS
)
QUIET_US = 8_000_000  # This is longer than TCP's backoff after a partition of 8 s.
CONDITIONS = (
    f"Each configuration ran under each fault with {NODES} nodes, {WORKLOAD['keys']} keys and "
    f"{WORKLOAD['rate']} operations per second per node."
)


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the faults."""
    names = "; ".join(fault.name for fault in FAULTS)
    help_text = (
        f"Run only these, instead of the selection that --scale makes. The choices are: {names}."
    )
    parser.add_argument("--fault", nargs="+", metavar="NAME", help=help_text)


def sweep_of(given: Namespace, *, policy: Sequence[str] = ()) -> Sweep:
    """Build a sweep of each configuration and fault. Raise InputError for an unknown name."""
    small = given.scale == "ci"
    faults = select_names("fault", given.fault, [fault.name for fault in FAULTS])
    sweep = Sweep(
        name="ladder",
        variants=tuple(
            variant(rung, fault)
            for rung in RUNGS
            if policy or not small or rung.name not in NOT_IN_CI
            for fault in FAULTS
            if fault.name in (faults if given.fault or not small else CI_FAULTS)
        ),
        grids=(Grid(nodes=(NODES,), durations=("0s",)),),
        at_us=AT_US,
        after_us=LOAD_US - AT_US,
        base={"link": LINK, "quiet_us": QUIET_US, "workload": WORKLOAD},
    )
    return select_table_rows(sweep, policy)


def variant(rung: LadderConfig, fault: FaultColumn) -> Variant:
    """Build the variant for one cell: a configuration and its workload under one fault."""
    workload = {"workload": {**WORKLOAD, **rung.workload}} if rung.workload else {}
    return Variant(
        label=rung.under(fault),
        policy=rung.policy,
        settings=rung.settings,
        shape="none",
        base={**fault.base, **workload},
        note=fault.words,
        about={"store": rung.name, "fault": fault.name},
    )


REPORT = Report(rungs=RUNGS, faults=FAULTS, conditions=CONDITIONS)
STUDY = Study(
    question="Which consistency level does each configuration reach under each fault?",
    sweep=sweep_of,
    options=options,
    fixed={
        "durations": "each fault has its own schedule, which --fault selects",
        "nodes": "the faults and the documented guarantees are written for five nodes",
    },
    row_of=row_of,
    answers=REPORT.answers,
    page=REPORT.page,
    seeds={"ci": 2, "default": 6, "full": 40},
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
