"""To replace a failed server, should you add the new server first or remove the failed server
first?

At 10 s, one of three servers, or one or two of five servers, fail permanently. An administrator
then adds a new server and removes a failed server, in either order, at 30 s and at 70 s. The new
server's process starts 20 s after it is added. At 150 s, the current leader fails too.
Cassandra's second step comes at 120 s, when its bootstrap has ended. Its last failure comes at 460 s,
because a failed bootstrap affects the ring for five minutes.

Each result gives the longest write outage before the last failure, for the worst shard in the worst
trial, and says whether the cluster survived that failure. The report names the rule of the real
database that decides each outcome.

To adapt a copy, edit the constants at its top.

    python experiments/members.py --scale ci --engine local
    python experiments/members.py --policy etcd "etcd, unchecked" --json
"""

from argparse import Namespace
from collections.abc import Iterator, Sequence
from itertools import product
from typing import Any

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.builtin_studies.member_replacement import (
    ADD,
    ORDERS,
    QUESTION,
    RECOVERS,
    REMOVE,
    ReplacementCase,
    Report,
    StoreConfig,
    row_of,
    select_table_rows,
)
from capray.replica import SECOND

# Each case has the number of servers, and whether one or two of them fail.
CASES = (ReplacementCase(3, 1), ReplacementCase(5, 1), ReplacementCase(5, 2))

DIED, STEP_1, STEP_2, AGAIN, LAST_LOSS, END = 10, 30, 70, 80, 150, 180  # In seconds.
STARTS = 20  # The seconds from adding the new server until its process starts.
WRITES = {"rate": 4, "read_share": 0.0, "arrivals": "even", "keys": 3}
LOAD = {"quiet_us": 0, "workload": WRITES}


_STAY = (
    "etcd always allows an unreachable member to be removed (mayRemoveMember). The quorum is "
    "then {needed} of {size}."
)
_IN_STEP = (
    "ZooKeeper proposes a new configuration only if a quorum of the new ensemble is in "
    "sync (isQuorumSynced)."
)
_FILES = (
    "Each server computes the quorum from its own configuration file (ZooKeeper, QuorumMaj). "
    "Once the files list {size} servers, {needed} must be running"
)
_ALONE = (
    "A primary serves writes on its own. A failover needs a majority of all Sentinels "
    "that were ever seen"
)


SENTINEL = {"down_after": "5s", "quorum": 2, "failover_timeout": "10s"}
STORES = (
    StoreConfig(
        "etcd",
        "etcd",
        {},
        "The member that receives the request must have been connected to every voter "
        "for 5 s (etcd, mayAddMember, --strict-reconfig-check). No member can be added "
        "while a voter is down.",
        _STAY,
        asks_again=True,
    ),
    StoreConfig(
        "etcd, unchecked",
        "etcd",
        {"strict_reconfig_check": False},
        "A voter counts as soon as its addition is applied, even if it is not running "
        "(etcd-io/raft, applyConfChange). {run} of {size} voters are running, and the "
        "quorum is {needed}.",
        _STAY,
    ),
    StoreConfig(
        "ZooKeeper, reconfig",
        "zookeeper",
        {"reconfig_enabled": True},
        _IN_STEP + " {run} servers are running, and the quorum is {needed} of {size}.",
        _IN_STEP + " The quorum is {needed} of {size}.",
        asks_again=True,
    ),
    StoreConfig(
        "ZooKeeper, restarts",
        "zookeeper",
        {"restart_pause": "5s"},
        _FILES + ", and {run} are running.",
        _FILES + ".",
    ),
    StoreConfig(
        "Redis, Sentinels reset",
        "redis",
        {**SENTINEL, "reset_sentinels": True},
        _ALONE + ". SENTINEL RESET makes the Sentinels forget the failed ones.",
    ),
    StoreConfig(
        "Redis, not reset",
        "redis",
        SENTINEL,
        _ALONE
        + (
            ", including failed ones. The new Sentinel has not seen the failed ones, so only "
            "it can win, and chance decides whether it asks for votes first."
        ),
    ),
    StoreConfig(
        "PostgreSQL, Patroni",
        "patroni",
        {"ttl": "20s", "loop_wait": "5s", "retry_timeout": "5s"},
        "A new PostgreSQL server copies the leader's data automatically (Patroni, "
        "bootstrap). Its host runs no etcd, so {quorum} of the original {etcds} etcd "
        "members must be running.",
    ),
    StoreConfig(
        "PostgreSQL, repmgr",
        "postgres",
        {"promotion": "automatic", "reconnect_interval": "1s", "rejoin": "never"},
        "A primary serves writes on its own. Its successor must see more than half of "
        "the registered standbys, including failed ones (repmgr, do_election).",
    ),
    StoreConfig(
        "Cassandra, QUORUM",
        "cassandra",
        {"read_consistency": "QUORUM", "write_consistency": "QUORUM"},
        "A joining node raises the acknowledgements that a write needs from two to three "
        "(Cassandra, blockForWrite). Its bootstrap fails while a replica is down, and the ring "
        "counts it as joining for five more minutes.",
        "A write needs two of a row's three replicas, and a bootstrap needs the replicas whose "
        "ranges it takes over (Cassandra, consistent.rangemovement). Remove every failed node "
        "before you add one.",
        both_dead=" A row with two failed replicas has no quorum in either order. The simulated "
        "outage can be too long, because unlike Cassandra, the model waits for the other failed "
        "node to confirm the removal.",
        second_step=120,
        last_loss=460,
        base={"workload": {**WRITES, "rate": 1, "keys": 30}},  # Few keys would miss some ranges.
        note="Cassandra's second step comes at 120 s, when its bootstrap has ended. One more node "
        "fails at 460 s, because a failed bootstrap affects the ring for five minutes.",
    ),
)


def sweep_of(given: Namespace, *, policy: Sequence[str] = ()) -> Sweep:
    """Build a sweep of each configuration, case and order. Raise InputError for an unknown name."""
    variants = []
    labels: dict[tuple[int, int], list[str]] = {}  # By the number of nodes and the last failure.
    for case, store, order in product(CASES, STORES, ORDERS):
        faults = list(schedule(store, case, order))
        variant = Variant(
            label=f"{store.name} | {case.description} | {order}",
            about={"store": store.name, "case": case.description, "order": order},
            policy=store.policy,
            settings=settings_of(store, case),
            shape="none",
            base={"members": case.nodes, "faults": faults, **store.base},
            note=store.note,
        )
        variants.append(variant)
        labels.setdefault((case.nodes + 1, store.last_loss or LAST_LOSS), []).append(variant.label)
    # Without a partition, a grid's duration only makes its trials longer.
    grids = [
        Grid(nodes=(nodes,), durations=(f"{last_loss - LAST_LOSS}s",), labels=tuple(own))
        for (nodes, last_loss), own in labels.items()
    ]
    sweep = Sweep(
        name="replace-member",
        variants=tuple(variants),
        grids=tuple(grids),
        at_us=DIED * SECOND,
        after_us=(END - DIED) * SECOND,
        base=LOAD,
    )
    return select_table_rows(sweep, policy)


def settings_of(store: StoreConfig, case: ReplacementCase) -> dict[str, Any]:
    """Return a configuration's settings. For repmgr they list all standbys, including the new one."""
    standbys = {"standbys": list(range(1, case.nodes + 1))} if store.policy == "postgres" else {}
    return {**store.settings, **standbys}


def schedule(store: StoreConfig, case: ReplacementCase, order: str) -> Iterator[dict[str, Any]]:
    """Yield the failures and the membership changes of one trial, as the faults of a scenario."""
    new, dead = case.nodes, case.nodes - 1
    second_step = store.second_step or STEP_2
    added = STEP_1 if order == ADD else second_step
    removed = STEP_1 if order == REMOVE else second_step
    for node in range(case.nodes - case.dead, case.nodes):
        yield fault("crash-process", DIED, node)
    # Keep the new server's process down until STARTS seconds after its addition.
    yield {**fault("crash-process", 1, new), "for_us": (added + STARTS - 1) * SECOND}
    yield fault("add", added, new)
    yield fault("remove", removed, dead)
    if store.asks_again and order == ADD:
        yield fault("add", AGAIN, new)
    yield {"kind": "crash-process", "at_us": (store.last_loss or LAST_LOSS) * SECOND}


def fault(kind: str, at: int, node: int) -> dict[str, Any]:
    """Return a fault of this kind that hits `node` at second `at`."""
    return {"kind": kind, "at_us": at * SECOND, "nodes": [node]}


READING = f"""
<p>One of three servers, or one or two of five servers, fail permanently. An administrator takes
the first step at {STEP_1} s and the second step at {STEP_2} s. The new server's process starts
{STARTS} s after it is added, as happens if its configuration is missing or wrong at first. At
{LAST_LOSS} s, the current leader fails too. "No spare left" means that some key accepted no write
from {RECOVERS} s to {END - LAST_LOSS} s after this last failure. A cell shows its worst trial, and
(2/5) means that two of five trials had that outcome. "Unknown" means that the clients wrote too
rarely to tell an outage from idle time.</p>
<p>etcd and ZooKeeper's reconfig reject a change that would make them unavailable. The
administrator then repeats the addition after the second step.</p>"""


REPORT = Report(stores=STORES, cases=CASES, starts_s=STARTS, reading=READING)
STUDY = Study(
    question=QUESTION,
    sweep=sweep_of,
    fixed={
        "durations": "the servers fail permanently, and there is no partition",
        "nodes": "the study explains its outcomes for clusters of three and five servers",
    },
    row_of=row_of,
    answers=REPORT.answers,
    page=REPORT.page,
    seeds={"ci": 1, "default": 5, "full": 20},
    beside=("beside_pause_s", "beside_end", "beside_refused"),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
