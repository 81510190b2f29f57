"""Find the proven consumer lag of a trial with logs, and its upper bound.

A consumer of many logs polls each of them rarely, so the age of a record that it has not read is
mostly its own idle time. The rule of outages (capray.measures.service.request_gaps) therefore
applies here too. The unit is one consumer's polls of the logs that the faults have struck alike.

A poll *misses* a record if it fails or returns nothing new, although its log has an acknowledged,
durable record that the consumer has not read. A *stall* is the time between two of the unit's polls
that return a new durable record. The polls of a stall prove a lag from the acknowledgement of a
missed record, but not from before the stall, and a failed poll not from before the stall's first
failure. The lag can have lasted until the stall's end. The time in which a fault was active and the
unit had no successful poll belongs to the upper bound too.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterator, Sequence
from itertools import accumulate, pairwise
from typing import NamedTuple

from capray.measures.checkers.append_only_logs import Partition
from capray.measures.checkers.verdict import NEVER_US, end_of
from capray.measures.inputs.phases import Span
from capray.measures.inputs.struck_shards import Strikes, assess_damage
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import Operation


class Lag(NamedTuple):
    """The bounds of a consumer lag in microseconds. `at_most_us` is None if a stall never ended."""

    proven_us: int
    at_most_us: int | None


class _Poll(NamedTuple):
    """A poll, with the time at which the oldest record that it missed was acknowledged, if any."""

    op: Operation
    has_progressed: bool
    missed_us: int | None


def find_consumer_lag(seen: TrialData, strikes: Strikes) -> Lag:
    """Return the longest lag of any consumer. `strikes` has the nodes that each fault struck."""
    lost = set(seen.lost)
    by_key: dict[str | None, list[Operation]] = defaultdict(list)
    for op in seen.history:
        if op.f == "poll":
            by_key[op.key].append(op)
    units: dict[Hashable, list[_Poll]] = defaultdict(list)
    for key, log in (seen.logs or {}).items():
        damages = tuple(it for struck in strikes for it in assess_damage(seen, key, struck))
        has_replicas = any(True for _ in assess_damage(seen, key, ()))
        for poll in _judge_polls(log, lost, sorted(by_key[key], key=_ended_us)):
            units[_reader(poll.op), damages if has_replicas else key].append(poll)
    periods = [period for own in strikes.values() for period in own]
    lags = [Lag(0, 0)]
    for polls in units.values():
        polls.sort(key=lambda poll: _ended_us(poll.op))
        lags += [*_find_stalls(polls), Lag(0, _longest_silence_us(polls, periods))]
    proven_us = max(lag.proven_us for lag in lags)
    bounds = [lag.at_most_us for lag in lags if lag.at_most_us is not None]
    return Lag(proven_us, max(proven_us, *bounds) if len(bounds) == len(lags) else None)


def _find_stalls(polls: Sequence[_Poll]) -> Iterator[Lag]:
    """Yield the lag of each stall in which one of a unit's `polls` missed a record."""
    start_us = proven_us = 0
    failing_us = proven_since_us = possible_since_us = NEVER_US
    for op, has_progressed, missed_us in polls:
        if has_progressed:
            if possible_since_us < NEVER_US:
                yield Lag(proven_us, _ended_us(op) - possible_since_us)
            start_us, proven_us = _ended_us(op), 0
            failing_us = proven_since_us = possible_since_us = NEVER_US
            continue
        has_failed = op.type != "ok" and not op.final
        if has_failed:
            failing_us = min(failing_us, op.invoke)
        elif missed_us is None:
            failing_us = NEVER_US
        if missed_us is not None:
            possible_since_us = min(possible_since_us, max(missed_us, start_us))
            since_us = max(missed_us, start_us, failing_us if has_failed else 0)
            proven_since_us = min(proven_since_us, since_us)
        if has_failed or missed_us is not None:
            proven_us = max(proven_us, op.invoke - proven_since_us)
    if possible_since_us < NEVER_US:
        yield Lag(proven_us, None)


def _longest_silence_us(polls: Sequence[_Poll], periods: Sequence[Span]) -> int:
    """Return the longest time from within one of the `periods` until one of the `polls` succeeded."""
    successes = [_ended_us(poll.op) for poll in polls if poll.op.type == "ok"]
    return max(
        (
            end - max(start, since)
            for start, end in pairwise([0, *successes, _ended_us(polls[-1].op)])
            for since, until in periods
            if start < until and since < end
        ),
        default=0,
    )


def _judge_polls(log: Partition, lost: Collection[int], polls: list[Operation]) -> Iterator[_Poll]:
    """Say of each of a log's `polls`, which are sorted by their ends, what it read or missed.

    A final read misses nothing, and neither does a consumer whose offset is not known yet.
    """
    acked = acknowledged_offsets(log, lost)
    # For each durable record, the earliest acknowledgement of that record or of a later offset.
    known = [*accumulate([end for _, end in reversed(acked)], min)][::-1]
    read_up_to: dict[int, int] = {}  # the last offset that each consumer has read, if known
    for op in polls:
        reader = _reader(op)
        if op.value is not None and op.type == "ok":
            read_up_to[reader] = op.value - 1
        # Any other record was on a truncated branch.
        offsets = [offset for offset, value in op.result or () if log.has(offset, value)]
        if offsets:
            read_up_to[reader] = offsets[-1]
        unread = bisect_right(acked, (read_up_to.get(reader, NEVER_US), NEVER_US))
        is_late = unread < len(known) and known[unread] < op.invoke and not op.final
        yield _Poll(op, bool(offsets), known[unread] if is_late else None)


def lasting_appends(log: Partition, lost: Collection[int]) -> list[int]:
    """Return the positions in the history of a log's acknowledged appends that survived."""
    return [i for i in log.appends if i not in lost and log.ops[i].type == "ok"]


def acknowledged_offsets(log: Partition, lost: Collection[int]) -> list[tuple[int, int]]:
    """Return (offset, time of acknowledgement) for each durable record, sorted by offset."""
    place = {entry.name: offset for offset, entry in log.records.items()}
    lasting = [i for i in lasting_appends(log, lost) if log.names[i] in place]
    return sorted((place[log.names[i]], end_of(log.ops[i])) for i in lasting)


def _ended_us(op: Operation) -> int:
    return op.invoke if op.complete is None else op.complete


def _reader(op: Operation) -> int:
    """Return an id for a poll's consumer: its session, or else its node, or else its process."""
    return next(identity for identity in (op.session, op.node, op.process) if identity is not None)
