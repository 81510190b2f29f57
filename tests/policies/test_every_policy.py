"""Every policy of the table, with its strictest setting of the disk, withstands a search: it keeps
what its documentation promises (capray/addons/searching/default_claims.py), loses nothing that was read,
tells the record what it holds, and answers again. With CAPRAY_FULL=1 more schedules are tried."""

import os
from collections.abc import Callable
from typing import Any, NamedTuple

import pytest
from support.extended import first_of_each
from support.policy_rules import always_available, replicas_agree, writes_are_totally_ordered

from capray.experiments.validation.ladder import RUNGS
from capray.policies import POLICIES, load
from capray.replica.testing import withstands
from capray.simulation.trial import Trial

FULL = bool(os.environ.get("CAPRAY_FULL"))
pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800 if FULL else 300)]

SCHEDULES = 400 if FULL else 3
RUNG = {rung.name: rung for rung in RUNGS}


class Case(NamedTuple):
    """A line of the claims' table, or a policy that is none.

    more: fields of the scenario that are not drawn.
    also: what else must hold.
    """

    name: str
    settings: dict[str, Any] | None = None
    more: dict[str, Any] | None = None
    also: Callable[[Trial], None] | None = None

    @property
    def policy(self) -> str:
        return RUNG[self.name].policy if self.name in RUNG else self.name


# with internode_timeout a node drops what is too old by its own time of day
BATCH = {"commitlog_sync": "batch", "replication_factor": 3, "internode_timeout": False}
# a session is over when its server has been without a leader for five ticks
TICK = {"tick_time": "300ms"}
FIVE = {"nodes": 5}
FEW = {"workload": {"rate": 6, "keys": 2}}  # what reads of a set had seen takes long to find out
# proposers outbid each other where a round takes long against the time between two operations, and
# one whose clock is behind by more than that hardly ever wins
ROOM = {
    "nodes": 3,
    "workload": {"rate": 5, "keys": 2},
    "disk": "memory",
    "clock_drift_ppm": [-9_000, 0, 9_000],
}
CASES = (
    Case("one server"),
    Case("zookeeper", TICK, more=FIVE, also=writes_are_totally_ordered),
    Case("zookeeper sync", TICK, also=writes_are_totally_ordered),
    Case("etcd", more=FIVE),
    Case("etcd serializable", {"pre_vote": "true"}),
    Case("omnipaxos"),
    Case("abd"),
    Case("write-all"),
    Case("cassandra QUORUM", BATCH),
    Case("cassandra SERIAL", BATCH, ROOM),
    Case("cassandra ONE", BATCH),
    Case("dynamo, merging", more=FIVE, also=replicas_agree),
    Case("dynamo, last write wins", more=FIVE, also=replicas_agree),
    Case("crdt, last-write-wins register", also=always_available),
    Case("crdt, multi-value register", {"replication": "state"}, also=always_available),
    Case("crdt, grow-only counter", also=always_available),
    Case("crdt, PN counter", {"replication": "state"}, also=always_available),
    Case("crdt, observed-remove set", more=FEW, also=always_available),
    Case("redis, appendfsync always"),
    Case("postgres"),
    Case("postgres, synchronous standby", {"standby": 1}),
    Case("patroni"),
    Case("cloudnativepg", {"synchronous_number": 1, "failover_quorum": True}),
    Case("mongodb linearizable"),
    Case("mongodb w=1"),
    Case("mysql", {"replication": "semisync"}),
    Case("mysql group BEFORE"),
)


def test_the_fault_search_cases_cover_every_register_policy() -> None:
    logs = {name for name in POLICIES if load(name).keeps_logs(None)}  # a search writes registers
    assert {case.policy for case in CASES} == set(POLICIES) - logs


@pytest.mark.parametrize(
    "case", first_of_each(CASES, lambda case: case.policy), ids=lambda case: case.name
)
def test_each_policy_keeps_its_guarantees_under_random_faults(case: Case) -> None:
    settings = {**(RUNG[case.name].settings if case.name in RUNG else {}), **(case.settings or {})}
    withstands(
        case.policy,
        schedules=SCHEDULES,
        settings=settings,
        also=[] if case.also is None else [case.also],
        **(case.more or {}),
    )
