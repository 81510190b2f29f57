"""Why a database did what it did while the network was cut: one short line below its name.

Decides: the words, by policy and by what was measured.
May not know: columns of the table, how anything is drawn.

The first line that fits is taken. A policy that stands in no line has no reason here.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from capray.theme import format_duration

ALL, NOBODY = 0.99, 0.02  # a share from which on, and up to which, that is said
MINUTE_US = 60_000_000  # longer than any lease
LONG_US = 1_000_000  # a shorter time without a leader explains nothing


class PartitionFacts(NamedTuple):
    """What was measured of a database while its network was cut, means over seeds."""

    truth: bool | None  # could one copy have given all answers?
    smaller: float  # share of the requests that was answered on the smallest side
    reads: float  # share of the reads that was answered on the largest side
    copies_apart: bool  # whether some rows have no copy on one of the sides
    lost: float  # share of the writes that were answered ok and lost
    no_leader_us: float
    oldest_us: float  # by how much the oldest answer was out of date


Line = tuple[str, Callable[[PartitionFacts], bool], str]


def always(_: PartitionFacts) -> bool:
    """For a policy's last line."""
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
    """The line for a policy; empty where there is none."""
    for policies, fits, says in LINES:
        if policy in policies.split() and fits(facts):
            return says.format(
                no_leader=format_duration(facts.no_leader_us),
                oldest=format_duration(facts.oldest_us),
            )
    return ""
