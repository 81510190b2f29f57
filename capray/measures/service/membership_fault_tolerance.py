"""Members that come and go: how many more failures a cluster could take, and how a newcomer fares.

Decides: which members there are at each moment, which of them run, and how many more may fail.
May not know: policies. From the record's `members`, where replicas say by whom they go.

A cluster goes by the newest set of voters that any member in step goes by. A majority of these must
run, and only those beyond it may fail: with 3 of 4 running none may, with 2 of 4 there is no
quorum. A voter runs unless it crashed, is paused, ended by itself, or is new and has
not caught up yet.

spare_members: fewest further failures a changing cluster could take; below 0, voters missing to a
    quorum
no_quorum: time in which too few voters of a changing cluster ran
newcomer: from a member's addition until it had caught up and counted itself; the longest
moved_bytes: snapshots, logs and ranges for members that lacked them
forgotten_writes: lost writes that a member held before its disk was emptied
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from capray.checkers.value_equality import canonical
from capray.checkers.verdict import NEVER_US
from capray.measures.consistency.lost_writes import lost_operations
from capray.measures.definition import Definition, definitions_from_docstring
from capray.measures.inputs.phases import FAILED_KINDS, Span, fault_spans_by_node
from capray.measures.inputs.trial_data import TrialData
from capray.measures.service.availability import Row
from capray.record.record import Record

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition("spare_members", "C", how="count", line="further failures tolerated"),
    Definition("no_quorum", "C", how="us", line="time without a quorum"),
    Definition("newcomer", "C", how="us", line="time until a joining node counted"),
    Definition("moved_bytes", "C", how="count", line="bytes streamed to joining nodes"),
    Definition(
        "forgotten_writes", "C", how="count", line="acknowledged writes that a member forgot"
    ),
    since="2026-12-20",
)


class MembershipState(NamedTuple):
    """A cluster from `at` on: its voters, those of them that run, and how many more may fail."""

    at: int
    voters: tuple[int, ...]
    running: tuple[int, ...]

    @property
    def spare(self) -> int:
        return len(self.running) - len(self.voters) // 2 - 1


def measure(seen: TrialData) -> Row:
    """The measures that this file defines; null where no member came or went."""
    record, forgotten = seen.record, {"forgotten_writes": forgotten_writes(seen)}
    if not record.members:
        names = ("spare_members", "no_quorum_us", "newcomer_us", "newcomer_censored", "moved_bytes")
        return dict.fromkeys(names) | forgotten
    standings = membership_timeline(record)
    ends = [standing.at for standing in standings[1:]] + [record.end]
    waits = list(catch_up_times_us(record))
    never = any(wait is None for wait in waits)
    return {
        "spare_members": min(standing.spare for standing in standings),
        "no_quorum_us": sum(
            end - standing.at for standing, end in zip(standings, ends) if standing.spare < 0
        ),
        "newcomer_us": None if never else max((wait for wait in waits if wait), default=None),
        "newcomer_censored": never if waits else None,
        "moved_bytes": sum(event.size for event in record.members),
        **forgotten,
    }


def forgotten_writes(seen: TrialData) -> int | None:
    """Lost writes that an emptied disk had."""
    record = seen.record
    wiped = {
        node: fault.at for fault in record.faults if fault.kind == "wipe" for node in fault.nodes
    }
    if not wiped or record.versions is None:
        return None
    held = {
        (version.key, canonical(version.value))
        for version in record.versions
        if version.at <= wiped.get(version.node, -1)
    }
    lost = (seen.history[i] for i in lost_operations(seen))
    return sum((op.key, canonical(op.value)) in held for op in lost)


def membership_timeline(record: Record) -> list[MembershipState]:
    """How the cluster stood, each time that it changed; nothing where no member came or went."""
    if not record.members:
        return []
    sets = dict(_voters(record))
    gone = {node: list(_away(record, node)) for node in range(record.nodes)}
    edges = {
        edge for spans in gone.values() for span in spans for edge in span if edge < record.end
    }
    standings: list[MembershipState] = []
    voters: tuple[int, ...] = ()
    for at in sorted(edges | sets.keys()):
        voters = sets.get(at, voters)
        running = tuple(v for v in voters if not any(a <= at < b for a, b in gone[v]))
        if not standings or (voters, running) != standings[-1][1:]:
            standings.append(MembershipState(at, voters, running))
    return standings


def _voters(record: Record) -> Iterator[tuple[int, tuple[int, ...]]]:
    """Each set of voters, and since when. A node that replays old changes sets none."""
    current = record.members[0].voters
    # node -1 tells, at 0, of the members that the scenario begins with
    goes_by = dict.fromkeys(range(-1, record.nodes), current)
    for event in record.members:
        if event.what == "counts":
            in_step = goes_by[event.node] == current
            if event.at == 0 or (in_step and event.voters != current):
                current = event.voters
                yield event.at, current
            goes_by[event.node] = event.voters


def _away(record: Record, node: int) -> Iterator[Span]:
    """When a node did not run as a member."""
    yield from fault_spans_by_node(record.faults, FAILED_KINDS).get(node, ())
    own = [event for event in record.members if event.node == node]
    for event in own:
        if event.what == "exits":
            yield event.at, next((one.at for one in own if one.at > event.at), NEVER_US)
    for at, newcomer in _added(record):
        if newcomer == node:
            yield at, _caught_up(record, node, at)


def _added(record: Record) -> Iterator[tuple[int, int]]:
    """Each newcomer, and when it was asked for."""
    for fault in record.faults:
        if fault.kind in ("add", "replace") and not fault.note:
            yield fault.at, fault.nodes[-1]


def _caught_up(record: Record, node: int, since: int) -> int:
    """When a newcomer first went by a set that it votes in itself, or said that it had caught
    up."""
    own = (
        event.at
        for event in record.members
        if event.node == node
        and event.at >= since
        and (node in event.voters or event.what == "caught up")
    )
    return next(own, NEVER_US)


def catch_up_times_us(record: Record) -> Iterator[int | None]:
    """How long each newcomer took until it counted; null: it never did."""
    for at, node in _added(record):
        until = _caught_up(record, node, at)
        yield None if until == NEVER_US else until - at
