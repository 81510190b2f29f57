"""Choose the requests and messages that the diagram of a counterexample shows.

A trial of a real protocol sends thousands of heartbeats, so the diagram keeps the requests that
prove the violation, the requests nearest to them, and the first messages that follow each request.
`capray.plotting.single_trial.sequence_diagram` draws the result.
"""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import zip_longest

from capray.addons.guarantees.trial_levels import LEVELS
from capray.addons.searching.claims import CLAIMS, check_consistency_level, checkable_history
from capray.addons.searching.finished_trial import FinishedTrial
from capray.measures.checkers.linearizability.evidence import shown_operations
from capray.measures.consistency.list_anomalous_operations import LOST, wrong_answers
from capray.plotting.single_trial.sequence_diagram import RequestBar, TrialExcerpt
from capray.record.operation_kinds import READS, Effect, operations_that
from capray.record.record import Operation, Record, TraceEvent

MOST_REQUESTS, MOST_MARKED, MOST_MESSAGES = 12, 8, 40
MESSAGES_PER_REQUEST = 12
REPLICATION_US = 20_000  # Asynchronous replication can follow a response by about this long.
LOSS_CLAIMS = ("no-lost-writes", "no-lost-acknowledged-writes")
WRITES = operations_that(Effect.WRITE, Effect.ADD)
Marks = dict[int, str]  # The remark on each request of the violation, by its position.


def excerpt_violation(
    ended: FinishedTrial, claim: str, title: str, names: Sequence[str], at_us: int | None
) -> TrialExcerpt:
    """Return the part of a traced trial that shows how it violates a claim.

    `title` describes the violation, and `at_us` is its time if the claim is an invariant.
    """
    record = ended.record
    history, marks = _mark_requests(ended, claim)
    focus = [history[index].invoke for index in marks]
    if not focus:
        focus = [max((f.at for f in record.faults), default=0) if at_us is None else at_us]

    def rank(index: int) -> tuple[bool, int]:
        return index not in marks, min(abs(history[index].invoke - us) for us in focus)

    # Every node reads every key at the end, which matters only if it shows the violation.
    candidates = [i for i, op in enumerate(history) if i in marks or not op.final]
    chosen = sorted(candidates, key=rank)[:MOST_REQUESTS]
    messages = _choose_messages(record, [history[index] for index in chosen], at_us)
    caption = (
        f"The diagram shows {len(chosen)} of {len(history):,} requests and {len(messages)} of "
        f"{len(record.trace):,} messages."
    )
    bars = [_as_bar(history[index], marks.get(index, ""), record) for index in sorted(chosen)]
    ends = [end for message in messages for end in (message.src, message.dst)]
    columns = 1 + max([record.nodes - 1, *ends, *(bar.node for bar in bars)])
    shown_names = [names[n] if n < len(names) else f"n{n}" for n in range(columns)]
    return TrialExcerpt(title, shown_names, bars, messages, record.faults, caption, at_us)


def _mark_requests(ended: FinishedTrial, claim: str) -> tuple[list[Operation], Marks]:
    """Return the history that the claim judges, and the requests that prove the violation."""
    if claim in LEVELS and claim in CLAIMS:
        history, evidence = checkable_history(ended), check_consistency_level(ended, claim).evidence
        if evidence is not None and evidence.offending:
            shown = shown_operations(history, evidence)
            offending = [index for index in shown if index in evidence.offending]
            others = [index for index in shown if index not in offending][::-1]
            return history, dict.fromkeys([*offending, *others][:MOST_MARKED], "in conflict")
    history = ended.record.history
    if claim == "no-stale-final-reads":
        stale = [i for i, it in wrong_answers(ended.record).items() if it.how != LOST]
        return history, dict.fromkeys([i for i in stale if history[i].final][:MOST_MARKED], "stale")
    if claim not in LOSS_CLAIMS:
        return history, {}
    lost = ended.seen.lost  # This includes unacknowledged writes that a client has read.
    if claim == "no-lost-acknowledged-writes":
        lost = [index for index in lost if history[index].type == "ok"]
    # The claim goes through the keys in this order, and its description names the first loss.
    key_ranks = {key: rank for rank, key in enumerate(ended.seen.keys or ())}
    if ended.seen.logs is None:
        lost = sorted(lost, key=lambda index: key_ranks.get(history[index].key or "", 0))
    marks = dict.fromkeys(lost[: MOST_MARKED // 2], "later lost")
    for write in [history[index] for index in marks]:
        reads = [
            index
            for index, op in enumerate(history)
            if op.f == "read" and op.type == "ok" and op.key == write.key
        ]
        if reads and history[reads[-1]].invoke > write.invoke:
            marks.setdefault(reads[-1], "without the lost write")
    return history, marks


def _choose_messages(
    record: Record, requests: Sequence[Operation], at_us: int | None
) -> list[TraceEvent]:
    """Return the first messages after each request and the last ones before `at_us`, in turns."""
    sent = [message.sent for message in record.trace]
    runs: list[Sequence[int]] = []
    if at_us is not None:
        last = bisect_left(sent, at_us + 1)
        runs += [range(last - 1, max(-1, last - 1 - MOST_MESSAGES // 2), -1)]
    for op in requests:
        first = bisect_left(sent, op.invoke)
        # The messages of a request that hangs are mostly heartbeats.
        end_us = op.complete if op.type == "ok" and op.complete is not None else op.invoke
        last = bisect_left(sent, end_us + (1 if op.f in READS else REPLICATION_US))
        runs += [range(first, min(last, first + MESSAGES_PER_REQUEST))]
    in_turns = [index for turn in zip_longest(*runs) for index in turn if index is not None]
    return [record.trace[index] for index in sorted([*dict.fromkeys(in_turns)][:MOST_MESSAGES])]


def _as_bar(op: Operation, remark: str, record: Record) -> RequestBar:
    """Describe a request, which is drawn on its remote client if it reached no node."""
    node = record.nodes + (op.session or 0) if op.node is None else op.node
    label = f"{op.f} {op.key or ''}".rstrip()
    if op.value is not None and op.f != "poll":
        label += f" = {op.value}" if op.f == "write" else f" {op.value}"
    outcome = "failed" if op.type == "fail" else "outcome unknown"
    if op.type == "ok" and (op.f in READS or op.result is not None and op.f not in WRITES):
        outcome = f"returned {'nothing' if op.result is None else op.result}"
    elif op.type == "ok":
        outcome = "acknowledged"
    return RequestBar(node, op.invoke, op.complete, label, outcome, op.type == "ok", remark)
