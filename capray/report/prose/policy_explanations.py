"""Explain in one short line why a database behaved as it did during a network partition.

The dot figure shows the line below the configuration's name. `LINES` lists the explanations with
their policies and a condition on the measurements, and the first match is used.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from capray.theme import format_duration

ALL, NOBODY = 0.99, 0.02  # the availabilities that count as "all" and as "none"
MINUTE_US = 60_000_000  # longer than any lease
LONG_US = 1_000_000  # A shorter outage or staleness is not worth mentioning.


class PartitionFacts(NamedTuple):
    """The measurements of a configuration during a partition, as means over seeds."""

    truth: bool | None  # whether every trial was linearizable, or None if that is unknown
    smaller: float  # availability on the smallest side
    reads: float  # availability of reads on the largest side
    copies_apart: bool  # whether some keys have no replica on one of the sides
    lost: float  # the fraction of acknowledged writes that were lost
    no_leader_us: float
    oldest_us: float  # the maximum staleness of a read


Line = tuple[str, Callable[[PartitionFacts], bool], str]


def always(_: PartitionFacts) -> bool:
    """Return True. This is the condition of a policy's default explanation."""
    return True


LINES: tuple[Line, ...] = (
    ("cassandra", lambda it: it.truth is False and it.copies_apart, "some keys have no replica on the client's side"),
    ("cassandra", lambda it: it.truth is False, "each replica serves its local data"),
    ("cassandra", lambda it: it.smaller > NOBODY, "a key is served on the side with its quorum"),
    ("cassandra", lambda it: it.reads < ALL, "some reads are sent to unreachable replicas"),
    ("cassandra", always, "the minority has no quorum"),
    ("dynamo crdt", always, "both sides accept writes and merge them later"),
    ("patroni", lambda it: it.lost > 0, "the promoted standby lacked these writes"),
    ("patroni", lambda it: it.truth is True and it.no_leader_us > MINUTE_US, "the synchronous standby is in the minority"),
    ("patroni", lambda it: it.no_leader_us > LONG_US, "no primary for {no_leader}, until the lease expires"),
    ("zookeeper", lambda it: it.no_leader_us > LONG_US, "no leader for {no_leader}, but reads are local"),
    ("zookeeper", lambda it: it.oldest_us > LONG_US, "isolated servers serve reads for {oldest}"),
    ("zookeeper", always, "writes need a quorum, but reads are local"),
    ("redis postgres", lambda it: it.lost > 0, "split brain: the old primary's writes are lost"),
    ("kafka", lambda it: it.lost > 0, "the old leader truncated its log"),
    ("kafka", always, "isolated consumers lag behind"),
    ("mongodb", lambda it: it.lost > 0, "the old primary's writes were rolled back"),
    ("mongodb", lambda it: it.truth is False, "the old primary serves reads until it steps down"),
    ("mysql", lambda it: it.lost > 0, "the old source continued without replicas"),
    ("mysql", lambda it: it.truth is False, "isolated servers keep serving reads"),
    ("mysql", always, "a write needs the primary"),
    ("rdbms", always, "only the server's side is available"),
    ("write-all", always, "a write needs every node, and a read only one"),
    ("etcd omnipaxos", lambda it: it.smaller <= NOBODY, "only the majority has a quorum"),
    ("etcd omnipaxos mongodb redis postgres patroni", lambda it: it.no_leader_us > LONG_US, "no leader for {no_leader}"),
    ("etcd omnipaxos mongodb abd", always, "only the majority has a quorum"),
)  # fmt: skip


def explain_behaviour(policy: str, facts: PartitionFacts) -> str:
    """Return the first explanation that matches the policy and its measurements, or ""."""
    for policies, fits, says in LINES:
        if policy in policies.split() and fits(facts):
            return says.format(
                no_leader=format_duration(facts.no_leader_us),
                oldest=format_duration(facts.oldest_us),
            )
    return ""
