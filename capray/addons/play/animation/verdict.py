"""Summarize in plain words whether the database in a story stayed consistent.

The verdict answers the question "One truth told?", which is the beginners' wording for
linearizability. If the story has only lock operations, the question is "One at a time?". The answer
is no exactly if a checker finds a violation. The verdict also names the worst anomaly that the
metrics found, because a write can be lost before any response shows it. If there was no anomaly, it
names the price or the limit of that result, such as failed requests. The story tables and the player
show this verdict, and the terminal rewords it in standard terms.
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
YES, HARMED, NO, OPEN = "yes", "harmed", "no", "open"
TRUTH, IN_TURN = "One truth told?", "One at a time?"
BOTH_TOLD = "were both told yes"
CONTRADICTION = "some answers contradicted one another"
HARMLESS_ANOMALY = "The transactions were not serializable, but the stored data is correct."


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """The conclusion of a story about the database's consistency.

    Attributes:
        question: The question that the verdict answers, such as "One truth told?".
        truth: NO if a checker found a violation. Otherwise HARMED if the data was damaged all the
            same, OPEN if the checker could not decide, and else YES.
        wrong: The worst anomaly, such as "1 write was lost", or "" if there is none.
        answer: The answer in a few words.
        reach: A sentence that qualifies the answer, or "".
        moral: The conclusion as a text that stands alone.
        figure: (time, short answer, truth) for each change of the answer during the animation.
        rivals: The history indexes of each pair of acknowledged writes that conflict.
        is_contested: Whether the story has no anomaly, but ends before a read shows which of two
            conflicting writes survives.
        is_promised: Whether the configuration promises linearizability under the story's faults.
    """

    question: str
    truth: str
    wrong: str
    answer: str
    reach: str
    moral: str
    figure: list[tuple[int, str, str]]
    rivals: list[tuple[int, int]]
    is_contested: bool
    is_promised: bool

    @property
    def line(self) -> str:
        """The verdict as one line, such as "One truth told? No: 1 write was lost"."""
        return f"{self.question} {self.answer}{f'. {self.reach}' if self.reach else ''}"


class Anomaly(NamedTuple):
    """An anomaly that is visible from time `at` on.

    `description` is its text in the final answer. `damage` is its text in the player's running
    answer, and is "" if the anomaly concerns only a response and leaves the data intact.
    """

    at: int
    description: str
    damage: str = ""


class WriteConflict(NamedTuple):
    """Two acknowledged writes that conflict. `is_decided` says whether a read showed the winner."""

    writes: tuple[int, int]
    is_decided: bool
    description: str


def verdict_of(
    whole: Record,
    found: TrialAnomalies,
    names: Sequence[str],
    gone: Mapping[int, int] = {},
    is_promised: bool = False,
) -> Verdict:
    """Return the verdict on the consistency of the trial `whole`.

    `found` has the anomalies of the history without lock notifications. `gone` maps the index of
    each lost write in that history to the time at which the write was lost. `is_promised` is as in
    `Verdict`.
    """
    record = record_without_lasting_ttls(without_lock_notifications(whole))
    shared_locks = list(_shared_locks(whole))
    anomalies = [
        *(Anomaly(it.at_us, it.description, "wrong data") for it in find_bank_anomalies(record)),
        *shared_locks,
        *_find_anomalies(record, found, gone),
    ]
    cycle = [] if anomalies else _transactions_that_violate(record, "serializable")
    if any(op.value["do"] == "check" for op in cycle):
        description = "a reader saw a state that no serial order of the transactions gives"
        anomalies.append(Anomaly(max(op.complete or 0 for op in cycle), description))
    wrong = anomalies[0].description if anomalies else ""
    damages = [anomaly for anomaly in anomalies if anomaly.damage]
    violated_at = _first_violation_us(record, found, shared_locks)
    conflicts = list(_find_write_conflicts(record, found.scripted))
    undecided = [] if wrong else [it.description for it in conflicts if not it.is_decided]
    unserved = _describe_failed_requests(record)
    is_unknown = found.judged.linearizable == "unknown" or bool(found.unchecked_keys)
    if violated_at is not None:
        truth, answer = NO, f"No: {wrong or CONTRADICTION}"
        reach = HARMLESS_ANOMALY if cycle and not wrong else ""
    elif is_unknown:
        truth, reach = OPEN, f"{wrong[0].upper()}{wrong[1:]}." if wrong else unserved
        answer = "Nobody can say"
        if found.judged.linearizable != "unknown":
            answer = f"Not checked for {name_unchecked_keys(found)}"
    elif damages:
        truth, answer, reach = HARMED, f"So far, but {damages[0].description}", ""
    elif undecided:
        truth, answer, reach = YES, "So far", undecided[0]
    else:
        truth, answer, reach = YES, "Yes", unserved or _explain_untested_partition(record, names)
    only_locks = bool(record.history) and all(op.f in LOCKS for op in record.history)
    return Verdict(
        question=IN_TURN if only_locks else TRUTH,
        truth=truth,
        wrong=wrong,
        answer=answer,
        reach=reach,
        moral=_moral(truth, answer, reach, not unserved, only_locks, is_promised),
        figure=_running_verdict(violated_at, damages, is_unknown, is_promised),
        rivals=[conflict.writes for conflict in conflicts],
        is_contested=bool(undecided),
        is_promised=is_promised,
    )


def name_unchecked_keys(found: TrialAnomalies) -> str:
    """Name the keys that the checks left out, or count them if they are many."""
    keys = found.unchecked_keys
    return join_names(keys) if len(keys) <= 3 else f"{len(keys):,} keys"


def _first_violation_us(
    record: Record, found: TrialAnomalies, shared_locks: Sequence[Anomaly]
) -> int | None:
    """Return the time from which the checkers call the history not linearizable, or None.

    Keys, locks and transactions each have a checker. For transactions, the level that corresponds
    to linearizability is strict serializability.
    """
    times = [anomaly.at for anomaly in shared_locks]
    if found.judged.linearizable == "invalid":
        times.append(found.judged.broken.at if found.judged.broken else record.end)
    if proof := _transactions_that_violate(record, "strict-serializable"):
        times.append(max(op.complete or op.invoke for op in proof))
    return min(times, default=None)


def _transactions_that_violate(record: Record, level: str) -> list[Operation]:
    """Return the transactions that prove a violation of an isolation level, or [] for no proof."""
    attempts = transaction_attempts(record.history)
    if not attempts:
        return []
    evidence = check(attempts, level).evidence
    return [attempts[i] for i in evidence.operations] if evidence else []


def _shared_locks(record: Record) -> Iterator[Anomaly]:
    by_lock = find_lock_holds(record.history, record.end)
    pairs = [(lock, *pair) for lock, held in by_lock.items() for pair in overlapping_holds(held)]
    if pairs:
        together = format_duration(sum(us for *_, us in pairs))
        since, lock = min((later.since, lock) for lock, _, later, _ in pairs)
        yield Anomaly(since, f"two had the lock for {together}", f"two had {lock}")


def _find_anomalies(
    record: Record, found: TrialAnomalies, gone: Mapping[int, int]
) -> Iterator[Anomaly]:
    """Yield the anomalies of a trial's keys, with the most severe kind first.

    Each time at which writes were lost gives one anomaly with their count so far, latest first.
    """
    losses = sorted(gone.get(i, record.end) for i in found.lost)
    lost_by = {at: count for count, at in enumerate(losses, 1)}
    for at, count in reversed(lost_by.items()):
        yield Anomaly(at, f"{_format_count(count, 'write')} {LOST}", f"{count} lost")
    if found.unread:
        description = f"{_format_count(len(found.unread), 'update')} lost to others"
        yield Anomaly(_first_answer(record, found.unread), description, "a lost update")
    if found.stale:
        description = f"{_format_count(len(found.stale), 'read')} out of date"
        yield Anomaly(_first_answer(record, found.stale), description)
    if found.versions:
        description = "two versions, and both were kept"
        yield Anomaly(_first_answer(record, found.versions), description, "two versions")
    if found.judged.linearizable == "invalid":
        yield Anomaly(record.end, CONTRADICTION)


def _format_count(count: int, what: str) -> str:
    """Format a count with its noun and verb, such as "1 write was" or "1,146 writes were"."""
    return f"{count:,} {what}{' was' if count == 1 else 's were'}"


def _first_answer(record: Record, positions: frozenset[int]) -> int:
    return min(record.history[i].complete or record.end for i in positions)


def _find_write_conflicts(record: Record, scripted: frozenset[int]) -> Iterator[WriteConflict]:
    """Yield each pair of conflicting acknowledged writes. A read during the same network partition
    does not show the winner.
    """
    for first, second in find_conflicting_writes(record, scripted):
        earlier, later = record.history[first], record.history[second]
        cut = partition_active_at(record, later.invoke)
        is_decided = any(
            (op.f, op.key, op.type) == ("read", later.key, "ok")
            and (cut is None or cut is not partition_active_at(record, op.invoke))
            for op in record.history[second:]
        )
        description = f"The writes of {earlier.value} and {later.value} {BOTH_TOLD}."
        yield WriteConflict((first, second), is_decided, description)


def _running_verdict(
    violated_at: int | None, damages: Sequence[Anomaly], is_unknown: bool, is_promised: bool
) -> list[tuple[int, str, str]]:
    """Return (time, short text, truth) for each time at which the player's running answer changes.

    The truth is NO from the time `violated_at` on. The text also names the worst of the `damages`
    so far. If the checker could not decide (`is_unknown`), the answer is never yes.
    """

    def so_far(at: int) -> tuple[str, str]:
        damage = next((anomaly.damage for anomaly in damages if anomaly.at <= at), "")
        if violated_at is not None and violated_at <= at:
            return f"no: {damage}" if damage else "no", NO
        if is_unknown:
            return f"not known, {damage}" if damage else "not known", OPEN
        if damage:
            return f"so far, but {damage}", HARMED
        return "yes" if is_promised else "yes, so far", YES

    figure: list[tuple[int, str, str]] = []
    for at in sorted({0, violated_at or 0, *(anomaly.at for anomaly in damages)}):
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


def _moral(
    truth: str, answer: str, reach: str, served: bool, locks: bool, is_promised: bool
) -> str:
    if truth == HARMED:
        return f"People were told one truth {answer[0].lower()}{answer[1:]}."
    if truth == OPEN:
        return f"{reach} {answer}.".strip()
    if truth == NO and locks:
        return "Two people had one lock, and neither knew."
    if truth == NO and served:
        return "Everybody was served, but people were not told one truth."
    if truth == NO:
        return "Not everybody was served, and people were not told one truth."
    told = "told one truth" if is_promised else "told one truth this time"
    if served:
        return f"All who asked were {told}. {reach}".strip()
    return f"People were {told}, but not everybody was served."
