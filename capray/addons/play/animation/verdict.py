"""Summarize in plain words whether the database in a story stayed consistent.

The verdict answers the question "One truth told?", which is the beginners' wording for consistency
(linearizability). If the story has only lock operations, the question is "One at a time?". The
verdict names the worst anomaly or, if there was none, the price or the limit of that result, such
as failed requests. The story tables and the player show this verdict, and the terminal rewords it
in standard terms.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from capray.addons.play.animation.anomalies import TrialAnomalies
from capray.addons.play.animation.remote_clients import without_lock_notifications
from capray.addons.play.animation.write_outcomes import (
    find_conflicting_writes,
    is_complete_partition,
    partition_active_at,
)
from capray.common.theme import format_duration, join_names
from capray.measures.applications.bank_anomalies import find_bank_anomalies
from capray.measures.applications.locks import find_lock_holds, overlapping_holds
from capray.measures.checkers.check import check
from capray.measures.consistency.list_anomalous_operations import LOST
from capray.measures.inputs.phases import is_ok
from capray.measures.inputs.transaction_ledger import BUSY, transaction_attempts
from capray.record.lasting_writes import record_without_lasting_ttls
from capray.record.operation_kinds import LOCKS
from capray.record.record import Operation, Record

FEW = 60  # A story with more requests than this is summarized with totals and percentages.
YES, NO, OPEN = "yes", "no", "open"
TRUTH, IN_TURN = "One truth told?", "One at a time?"
NO_REQUESTS_YET = "Nobody has asked yet"

HARMLESS_ANOMALY = "The transactions were not serializable, but the stored data is correct."


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """The conclusion of a story about the database's consistency.

    Attributes:
        question: The question that the verdict answers, such as "One truth told?".
        truth: YES, NO, or OPEN if the history does not decide the question.
        answer: The answer in a few words.
        reach: A sentence that qualifies the answer, or "".
        moral: The conclusion as a text that stands alone.
        figure: (time, short answer, truth) for each change of the answer during the animation.
        rivals: The history indexes of each pair of acknowledged writes that conflict.
    """

    question: str
    truth: str
    answer: str
    reach: str
    moral: str
    figure: list[tuple[int, str, str]]
    rivals: list[tuple[int, int]]

    @property
    def wrong(self) -> str:
        """The anomaly that the answer names, such as "1 write was lost", or "" if there is none."""
        return self.answer.partition(": ")[2]

    @property
    def line(self) -> str:
        """The verdict as one line, such as "One truth told? No: 1 write was lost"."""
        return f"{self.question} {self.answer}{f'. {self.reach}' if self.reach else ''}"


class ConsistencyViolation(NamedTuple):
    """An anomaly that is visible from time `at` on. `short` is its text in the player's running
    indicator, and `description` is its text in the final answer.
    """

    at: int
    short: str
    description: str


class WriteConflict(NamedTuple):
    """Two conflicting writes that had both been acknowledged at time `at`. `until` is the time at
    which a read showed the winner, or None if no read did.
    """

    at: int
    until: int | None
    writes: tuple[int, int]
    description: str


def verdict_of(
    whole: Record, found: TrialAnomalies, names: Sequence[str], gone: Mapping[int, int] = {}
) -> Verdict:
    """Return the verdict on the consistency of the trial `whole`.

    `found` has the anomalies of the history without lock notifications. `gone` maps the index of
    each lost write in that history to the time at which the write was lost.
    """
    record = record_without_lasting_ttls(without_lock_notifications(whole))
    faults, doubts = (
        [*_shared_locks(whole), *_find_violations(record, found, gone)],
        list(_find_write_conflicts(record, found.scripted)),
    )
    faults[:0] = [
        ConsistencyViolation(harm.at_us, "no", harm.description)
        for harm in find_bank_anomalies(record)
    ]
    anomaly = [] if faults else _serialization_anomaly(record)
    if any(op.value["do"] == "check" for op in anomaly):
        description = "a reader saw a state that no serial order of the transactions gives"
        faults.append(
            ConsistencyViolation(max(op.complete or 0 for op in anomaly), "no", description)
        )
    undecided = [doubt for doubt in doubts if doubt.until is None]
    unserved = _describe_failed_requests(record)
    if faults:
        truth, reach = NO, ""
        answer = f"No: {faults[0].description}"
    elif undecided:
        truth, answer, reach = OPEN, NO_REQUESTS_YET, undecided[0].description
    elif found.judged.linearizable == "unknown":
        truth, answer, reach = OPEN, "Nobody can say", ""
    elif found.unchecked_keys:
        truth, answer, reach = OPEN, f"Not checked for {name_unchecked_keys(found)}", unserved
    else:
        truth, answer, reach = YES, "Yes", unserved or _explain_untested_partition(record, names)
        if anomaly:
            reach = f"{HARMLESS_ANOMALY} {reach}".strip()
    is_unknown = found.judged.linearizable == "unknown" or bool(found.unchecked_keys)
    only_locks = bool(record.history) and all(op.f in LOCKS for op in record.history)
    return Verdict(
        question=IN_TURN if only_locks else TRUTH,
        truth=truth,
        answer=answer,
        reach=reach,
        moral=_moral(truth, answer, reach, not unserved, only_locks),
        figure=_running_verdict(faults, doubts, is_unknown),
        rivals=[doubt.writes for doubt in doubts],
    )


def name_unchecked_keys(found: TrialAnomalies) -> str:
    """Name the keys that the checks left out, or count them if they are many."""
    keys = found.unchecked_keys
    return join_names(keys) if len(keys) <= 3 else f"{len(keys):,} keys"


def _serialization_anomaly(record: Record) -> list[Operation]:
    """Return the transactions that prove a history not serializable, or [] if there is no proof."""
    attempts = transaction_attempts(record.history)
    if not attempts:
        return []
    evidence = check(attempts, "serializable").evidence
    return [attempts[i] for i in evidence.operations] if evidence else []


def _shared_locks(record: Record) -> Iterator[ConsistencyViolation]:
    by_lock = find_lock_holds(record.history, record.end)
    pairs = [(lock, *pair) for lock, held in by_lock.items() for pair in overlapping_holds(held)]
    if pairs:
        together = format_duration(sum(us for *_, us in pairs))
        since, lock = min((later.since, lock) for lock, _, later, _ in pairs)
        yield ConsistencyViolation(since, f"no: two had {lock}", f"two had the lock for {together}")


def _find_violations(
    record: Record, anomalies: TrialAnomalies, gone: Mapping[int, int]
) -> Iterator[ConsistencyViolation]:
    """Yield the trial's consistency violations, with the most severe kind first.

    Each time at which writes were lost gives one violation with their count so far, latest first.
    """
    broken = anomalies.judged.broken
    losses = sorted(gone.get(i, record.end) for i in anomalies.lost)
    lost_by = {at: count for count, at in enumerate(losses, 1)}
    for at, count in reversed(lost_by.items()):
        description = f"{_format_count(count, 'write')} {LOST}"
        yield ConsistencyViolation(at, f"no: {count} lost", description)
    if anomalies.unread:
        description = f"{_format_count(len(anomalies.unread), 'update')} lost to others"
        yield ConsistencyViolation(_first_answer(record, anomalies.unread), "no", description)
    if anomalies.stale:
        description = f"{_format_count(len(anomalies.stale), 'read')} out of date"
        yield ConsistencyViolation(_first_answer(record, anomalies.stale), "no", description)
    if anomalies.versions:
        description = "two versions, and both were kept"
        yield ConsistencyViolation(
            _first_answer(record, anomalies.versions), "no: two versions", description
        )
    if anomalies.judged.linearizable == "invalid":
        yield ConsistencyViolation(
            broken.at if broken else record.end, "no", "some answers contradicted one another"
        )


def _format_count(count: int, what: str) -> str:
    """Format a count with its noun and verb, such as "1 write was" or "1,146 writes were"."""
    return f"{count:,} {what}{' was' if count == 1 else 's were'}"


def _first_answer(record: Record, positions: frozenset[int]) -> int:
    return min(record.history[i].complete or record.end for i in positions)


def _find_write_conflicts(record: Record, scripted: frozenset[int]) -> Iterator[WriteConflict]:
    """Yield each pair of conflicting acknowledged writes, with the first later read that shows the
    winner. A read during the same network partition does not count.
    """
    for first, second in find_conflicting_writes(record, scripted):
        earlier, later = record.history[first], record.history[second]
        cut = partition_active_at(record, later.invoke)
        reads = (
            op.complete
            for op in record.history[second:]
            if (op.f, op.key, op.type) == ("read", later.key, "ok")
            and (cut is None or cut is not partition_active_at(record, op.invoke))
        )
        description = f"The writes of {earlier.value} and {later.value} were both told yes."
        yield WriteConflict(
            later.complete or later.invoke, next(reads, None), (first, second), description
        )


def _running_verdict(
    faults: Sequence[ConsistencyViolation], doubts: Sequence[WriteConflict], unknown: bool
) -> list[tuple[int, str, str]]:
    """Return a tuple for each time at which the player's running consistency verdict changes.

    A tuple holds the time, a short text for the player and the status. The status is NO from the
    first violation on. Until then it is YES, or OPEN while no read has shown the winner of two
    conflicting writes. If the linearizability check was undecided (`unknown`) and the trial has no
    violation, the status is always OPEN.
    """

    def so_far(at: int) -> tuple[str, str]:
        if known := next((event for event in faults if event.at <= at), None):
            return known.short, NO
        if any(event.at <= at and (event.until is None or at < event.until) for event in doubts):
            return NO_REQUESTS_YET.lower(), OPEN
        return ("not known", OPEN) if unknown and not faults else ("yes", YES)

    turns = {0, *(event.at for event in faults)}
    turns |= {at for event in doubts for at in (event.at, event.until or 0)}
    figure: list[tuple[int, str, str]] = []
    for at in sorted(turns):
        if not figure or figure[-1][1:] != so_far(at):
            figure.append((at, *so_far(at)))
    return figure


# ---- Qualifications of a positive verdict --------------------------------------------------------
def _describe_failed_requests(record: Record) -> str:
    """Describe how many requests of a story failed. If none failed, say whether a request had to
    wait for a network partition to heal, or else return "".

    Final reads do not count. A long story (more than `FEW` requests) is counted from its first
    success or its first fault, whichever is later, because the cluster may still be starting before
    then.
    """
    requests = [op for op in record.history if not op.final]
    if len(requests) > FEW:
        since = min((op.invoke for op in requests if is_ok(op)), default=0)
        since = max(since, min((fault.at for fault in record.faults), default=0))
        requests = [op for op in requests if op.invoke >= since]
    failed = [op for op in requests if not is_ok(op)]
    if failed:
        aborted = sum(op.f == "txn" and (op.error or "").startswith(BUSY) for op in failed)
        counts = {"not answered": len(failed) - aborted, "aborted by a conflict": aborted}
        return " ".join(
            f"{count:,} of {len(requests):,} requests {'was' if count == 1 else 'were'} {outcome}."
            for outcome, count in counts.items()
            if count
        )
    waited = any(
        (cut := partition_active_at(record, op.invoke))
        and cut.until
        and (op.complete or 0) >= cut.until
        for op in requests
    )
    return "Somebody had to wait until the network healed." if waited else ""


def _explain_untested_partition(record: Record, names: Sequence[str]) -> str:
    """Explain how a database could stay both available and consistent in a network partition, for
    example because one side got no requests. Return "" if there was no partition.
    """
    cuts = [fault for fault in record.faults if len(fault.groups) > 1]
    whole = [cut for cut in cuts if is_complete_partition(cut)]
    for cut in whole:
        contacted_nodes = {op.node for op in record.history if cut.is_active_at(op.invoke)}
        silent = sorted(
            node for side in cut.groups if not contacted_nodes & {*side} for node in side
        )
        if not contacted_nodes:
            return "Nobody asked while the network was cut."
        if silent:
            where = join_names([names[node] for node in silent], "or")
            return f"Nobody asked at {where} while the network was cut."
    for cut in whole:
        ends = [op.complete or 0 for op in record.history if cut.is_active_at(op.invoke)]
        if cut.until is not None and max(ends) >= cut.until:
            return "Some answers came only after the cut had healed."
    if whole:
        return "No answer had to cross the cut."
    return "Some links between the sides still worked." if cuts else ""


def _moral(truth: str, answer: str, reach: str, served: bool, locks: bool) -> str:
    if truth == OPEN:
        return f"{reach} {answer}.".strip()
    if truth == NO and locks:
        return "Two people had one lock, and neither knew."
    if truth == NO and served:
        return "Everybody was served, but people were not told one truth."
    if truth == NO:
        return "Not everybody was served, and people were not told one truth."
    if served:
        return f"All who asked were told one truth. {reach}".strip()
    return "People were told one truth, but not everybody was served."
