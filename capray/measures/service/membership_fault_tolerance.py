"""Metrics of membership changes: remaining fault tolerance and the catch-up time of new nodes.

The metrics are computed from the record's `members` events, in which each replica reports the set
of voters that it uses. The cluster's voter set is the newest set that an up-to-date member has
adopted. A majority of those voters must be running. For example, with 3 of 4 voters running no
further failure is tolerated, and with 2 of 4 there is no quorum. A voter is running unless it has
crashed, is paused, has exited, or has just joined and not yet caught up.

failures_tolerated: The smallest number of additional node failures that the cluster could have tolerated
    at any time. A negative value is the number of voters missing from a quorum. It is null without
    membership changes.
no_quorum: The total time in which fewer than a majority of the voters were running, in
    microseconds. It is null without membership changes.
catch_up_time: The longest time from adding a node until that node had caught up or become a voter, in
    microseconds. It is null if no node was added or a new node never caught up.
moved_bytes: The number of bytes of snapshots, logs and key ranges streamed to members that lacked
    them. It is null without membership changes.
forgotten_writes: The number of lost writes that a node had stored before its disk was wiped. It is
    null if no disk was wiped or replica versions are unknown.
"""

from collections.abc import Iterator
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import NEVER_US
from capray.measures.consistency.lost_writes import lost_operations
from capray.measures.definition import Anomaly, Definition, definitions_from_docstring
from capray.measures.inputs.phases import FAILED_KINDS, Span, fault_spans_by_node
from capray.measures.inputs.replica_version_intervals import written_value
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import Record
from capray.scenario.fault_kinds import kind_named

DEFINITIONS = definitions_from_docstring(
    __doc__,
    Definition(
        "failures_tolerated", "C", worse="lower", how="count", line="further failures tolerated"
    ),
    Definition(
        "no_quorum",
        "C",
        worse="higher",
        how="us",
        line="time without a quorum",
        grows_while=("writes_stall",),
    ),
    Definition(
        "catch_up_time",
        "C",
        worse="higher",
        how="us",
        line="catch-up time of a joining node",
        never="never caught up",
    ),
    Definition(
        "moved_bytes", "C", worse="neither", how="count", line="bytes streamed to joining nodes"
    ),
    Definition(
        "forgotten_writes",
        "C",
        worse="higher",
        is_anomaly=True,
        kind=Anomaly.LOST_WRITES,
        how="count",
        line="acknowledged writes lost with a wiped disk",
    ),
)


class MembershipState(NamedTuple):
    """The cluster's voters from time `at` onwards, and the voters among them that are running."""

    at: int
    voters: tuple[int, ...]
    running: tuple[int, ...]

    @property
    def spare(self) -> int:
        return len(self.running) - len(self.voters) // 2 - 1


def measure(seen: TrialData) -> Row:
    """Return the membership columns of a trial.

    If the membership never changed, only `forgotten_writes` can have a value.
    """
    record, forgotten = seen.record, {"forgotten_writes": forgotten_writes(seen)}
    if not record.members:
        names = (
            "failures_tolerated",
            "no_quorum_us",
            "catch_up_time_us",
            "catch_up_time_censored",
            "moved_bytes",
        )
        return dict.fromkeys(names) | forgotten
    standings = membership_timeline(record)
    ends = [standing.at for standing in standings[1:]] + [record.end]
    waits = list(catch_up_times_us(record))
    never = any(wait is None for wait in waits)
    return {
        "failures_tolerated": min(standing.spare for standing in standings),
        "no_quorum_us": sum(
            end - standing.at for standing, end in zip(standings, ends) if standing.spare < 0
        ),
        "catch_up_time_us": None if never else max((wait for wait in waits if wait), default=None),
        "catch_up_time_censored": never if waits else None,
        "moved_bytes": sum(event.size for event in record.members),
        **forgotten,
    }


def forgotten_writes(seen: TrialData) -> int | None:
    """Count the lost writes that a node had stored before its disk was wiped.

    Returns None if no disk was wiped or replica versions are unknown.
    """
    record = seen.record
    wiped = {
        node: fault.at
        for fault in record.faults
        if kind_named(fault.kind).erases_disk
        for node in fault.nodes
    }
    if not wiped or record.versions is None:
        return None
    held = {
        (version.key, canonical(version.value))
        for version in record.versions
        if version.at <= wiped.get(version.node, -1)
    }
    lost = (seen.history[i] for i in lost_operations(seen))
    return sum((op.key, written_value(op)) in held for op in lost)


def membership_timeline(record: Record) -> list[MembershipState]:
    """Return the cluster's membership state after each change to its voters or running voters.

    The list is empty if the trial has no membership events.
    """
    if not record.members:
        return []
    sets = dict(voter_sets(record))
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


def voter_sets(record: Record) -> Iterator[tuple[int, tuple[int, ...]]]:
    """Yield (start time, voters) for each successive voter set of the cluster.

    A node that is catching up replays old membership changes, so the sets that it reports are
    ignored.
    """
    current = record.members[0].voters
    # Node -1 reports the scenario's initial members at time 0.
    goes_by = dict.fromkeys(range(-1, record.nodes), current)
    for event in record.members:
        if event.what == "counts":
            in_step = goes_by[event.node] == current
            if event.at == 0 or (in_step and event.voters != current):
                current = event.voters
                yield event.at, current
            goes_by[event.node] = event.voters


def _away(record: Record, node: int) -> Iterator[Span]:
    """Yield the intervals in which `node` was down, had exited or was still catching up."""
    yield from fault_spans_by_node(record.faults, FAILED_KINDS).get(node, ())
    events = [event for event in record.members if event.node == node]
    for event in events:
        if event.what == "exits":
            yield event.at, next((later.at for later in events if later.at > event.at), NEVER_US)
    for at, newcomer in _added(record):
        if newcomer == node:
            yield at, _caught_up(record, node, at)


def _added(record: Record) -> Iterator[tuple[int, int]]:
    """Yield the time and the new node of each request to add or replace a member.

    A fault with a `note` is skipped, because the note says why the request had no effect.
    """
    for fault in record.faults:
        if kind_named(fault.kind).adds_member and not fault.note:
            yield fault.at, fault.nodes[-1]


def _caught_up(record: Record, node: int, since: int) -> int:
    """Return when a new node first counted itself as a voter or reported that it had caught up."""
    times = (
        event.at
        for event in record.members
        if event.node == node
        and event.at >= since
        and (node in event.voters or event.what == "caught up")
    )
    return next(times, NEVER_US)


def catch_up_times_us(record: Record) -> Iterator[int | None]:
    """Yield the time that each new node needed to catch up, or None if it never caught up."""
    for at, node in _added(record):
        until = _caught_up(record, node, at)
        yield None if until == NEVER_US else until - at
