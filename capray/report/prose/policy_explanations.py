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
    ("cassandra", lambda it: it.truth is False and it.copies_apart, "some rows lie only on the other side"),
    ("cassandra", lambda it: it.truth is False, "each machine answers with what it has heard"),
    ("cassandra", lambda it: it.smaller > NOBODY, "a row is answered where most of its copies are"),
    ("cassandra", lambda it: it.reads < ALL, "some reads still ask machines that are cut off"),
    ("cassandra", always, "the smaller side has too few that could agree"),
    ("dynamo crdt", always, "each side goes on, and they compare notes later"),
    ("patroni", lambda it: it.lost > 0, "the new leader had never seen them"),
    ("patroni", lambda it: it.truth is True and it.no_leader_us > MINUTE_US, "the copy that may lead is cut off, too"),
    ("patroni", lambda it: it.no_leader_us > LONG_US, "no leader for {no_leader}: the old one's lease runs on"),
    ("zookeeper", lambda it: it.no_leader_us > LONG_US, "no leader for {no_leader}, but reads go on"),
    ("zookeeper", lambda it: it.oldest_us > LONG_US, "machines that are cut off notice after {oldest}"),
    ("zookeeper", always, "most machines must agree on a write, none on a read"),
    ("redis postgres", lambda it: it.lost > 0, "two led, and one had to forget its writes"),
    ("kafka", lambda it: it.lost > 0, "the new leader had never seen them"),
    ("kafka", always, "readers who are cut off hear nothing new"),
    ("mongodb", lambda it: it.lost > 0, "the old leader confirmed alone until it noticed"),
    ("mongodb", lambda it: it.truth is False, "the old leader answered reads alone until it noticed"),
    ("rdbms", always, "only who reaches the one server is answered"),
    ("write-all", always, "a write needs every machine, a read only one"),
    ("etcd omnipaxos", lambda it: it.smaller <= NOBODY, "only a side with most machines may answer"),
    ("etcd omnipaxos mongodb redis postgres patroni", lambda it: it.no_leader_us > LONG_US, "no leader for {no_leader}"),
    ("etcd omnipaxos mongodb abd", always, "only a side with most machines may answer"),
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
