"""What a store claims, each claim with a name: a trial keeps it, or there is a complaint.

Decides: what counts as broken.
May not know: how schedules are drawn.

Besides those of CLAIMS there are the sentences that a story expects, and functions of the user's own:

    def two_leaders(replicas):  # after each event; None stands for a replica that is down
    def odd_totals(record):     # once, in the end
    def in_turn(trial):         # of a trial that has not begun, and that it may advance

Such a function answers with what is wrong, in words, or with nothing; or it asserts what must hold.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from traceback import extract_tb
from typing import Any

from msgspec.structs import replace

from capray.checkers.check import check
from capray.checkers.linearizability.check import check_linearizable, linearizable_register
from capray.checkers.specs.builtin import MODELS
from capray.checkers.value_equality import canonical
from capray.checkers.verdict import Verdict
from capray.checkers.weak.sequential import check_sequential, version_order
from capray.errors import InputError, invalid_value, show_us
from capray.guarantees.trial_levels import (
    LEVELS,
    check_eventual,
    check_no_stale_reads,
    check_trial_levels,
    has_merge_versions,
    store_write_order,
)
from capray.measures import story_expectations
from capray.measures.applications.logs import lost_records
from capray.measures.consistency.staleness import stale_reads
from capray.measures.inputs.phases import FaultTimeline, is_unanswered
from capray.measures.inputs.replica_version_intervals import KeyVersions, Tombstone
from capray.measures.inputs.trial_data import TrialData
from capray.measures.measure import measure
from capray.record.record import Operation, Record
from capray.replica.replica import Replica
from capray.replica.user_modules import import_user_module, name_functions
from capray.scenario.links import disk_preset, link_preset
from capray.scenario.membership_changes import CHANGES
from capray.scenario.scenario import Scenario
from capray.scenario.transaction_clients import weakest_isolation
from capray.searching import application_claims
from capray.searching.finished_trial import FinishedTrial
from capray.simulation.trial import Trial

FUNCTIONS = {"read", "write", "delete"}  # of every store's clients
BUDGET = 20_000  # configurations of a checker: what takes longer is not looked at further


class MissingMeasureError(InputError):
    """A claim is about a measure that a trial does not have."""


# ---- consistency ---------------------------------------------------------------------------------
def _consistency(name: str) -> Callable[[FinishedTrial], str]:
    """Whether the clients' history keeps a level."""

    def complaint(ended: FinishedTrial) -> str:
        verdict = check_consistency_level(ended, name)
        if verdict.status != "invalid":
            return ""
        history, evidence = checkable_history(ended), verdict.evidence
        if ended.trial.scenario.keeps_logs and (lost := _keeps_acknowledged(ended)):
            return f"not {name}: {lost}"
        by_time = name in ("linearizable", "regular") and not has_merge_versions(ended.record)
        stale = stale_reads(history) if by_time else None
        if stale:
            return f"not {name}: {_stale(history[stale[0].position], stale[0].age_us)}"
        if evidence is None:
            return f"not {name}"
        last = max(
            (history[at] for at in evidence.offending),
            key=lambda op: (op.f == "read", op.invoke),
            default=None,
        )
        problem = _in_place(evidence.problem, history)
        if by_time and last is not None and last.f == "read" and " at node " not in problem:
            problem = f"{_read(last)}, which no single copy could have answered then"
        return f"not {name}: {problem}"

    return complaint


def _read(read: Operation) -> str:
    found = "nothing" if read.result is None else read.result
    return f"node {read.node} reads {read.key} = {found} at {show_us(read.invoke)}"


def _stale(read: Operation, age_us: int) -> str:
    """A read of what was overwritten, in words."""
    return f"{_read(read)}, {show_us(age_us)} after something newer was acknowledged"


def _in_place(problem: str, history: Sequence[Operation]) -> str:
    """A checker's sentence, whose operations are `by process 3 [from, to]` or `at 1000` in
    microseconds, with the node that was asked, and when."""
    nodes = {str(op.process): op.node for op in history}
    return re.sub(
        r"by process (\d+) (?:\[|at )(\d+)(?:, [^]]*\])?",
        lambda said: f"at node {nodes.get(said[1])} at {show_us(int(said[2]))}",
        problem.replace(" None ", " nothing "),
    )


def checkable_history(ended: FinishedTrial) -> list[Operation]:
    """The history that verdicts are about: an update that was given up before it had read writes
    nothing."""
    return [op for op in ended.record.history if op.f != "update"]


def check_consistency_level(ended: FinishedTrial, name: str) -> Verdict:
    """The verdict on one level, the quick way where there is one."""
    if any(op.f in ("append", "poll") for op in ended.record.history):  # a log has its own rules
        unknown = Verdict(status="unknown", consistency=name)
        return check(ended.record.history) if name == "linearizable" else unknown
    if has_merge_versions(ended.record):
        return check_trial_levels(ended.record)[name]
    history = checkable_history(ended)
    functions = {op.f for op in history}
    plain = functions <= FUNCTIONS
    if plain and name in ("eventual", "regular"):
        return check_eventual(history) if name == "eventual" else check_no_stale_reads(history)
    if plain and name not in ("linearizable", "sequential"):
        return check_trial_levels(ended.record)[name]
    if not functions <= {*FUNCTIONS, "cas"} or name not in ("linearizable", "sequential"):
        return Verdict(status="unknown", consistency=name)
    model = MODELS["register" if plain else "cas-register"]
    if functions <= {"read", "write"}:
        verdict = linearizable_register(history)
    else:
        verdict = check_linearizable(history, model, None, BUDGET)
    if name == "linearizable" and verdict.status == "invalid":
        shown = check(history)  # which also says by which operations
        return shown if shown.status == "invalid" else verdict
    if name == "linearizable" or verdict.status == "valid":
        return verdict
    return check_sequential(
        history, model, None, BUDGET, version_order(history, store_write_order(ended.record))
    )


# ---- what replicas hold --------------------------------------------------------------------------
def _no_lost_writes(ended: FinishedTrial) -> str:
    """No write is gone that was acknowledged, or that a read has answered."""
    return _lost(ended.seen, "acknowledged, or read")


def _keeps_acknowledged(ended: FinishedTrial) -> str:
    """No write is gone that was acknowledged."""
    record = ended.record
    if ended.trial.scenario.transactions:
        return application_claims.check_lost_transactions(record)
    calendar = FaultTimeline(record.faults, record.nodes)
    return _lost(TrialData(record.history, calendar, record=record), "acknowledged")


def _lost(seen: TrialData, was: str) -> str:
    if seen.logs is not None:
        lost = [
            f"record {op.value} of {op.key}"
            for op in map(seen.history.__getitem__, lost_records(seen))
        ]
    else:
        lost = [
            f"{key} = {value}"
            for key, held in (seen.keys or {}).items()
            for value, write in held.number.items()
            if held.acked[write] is not None and write not in seen.kept[key]
        ]
    more = f" and {len(lost) - 1} more" if len(lost) > 1 else ""
    return f"a write is gone that was {was}: {lost[0]}{more}" if lost else ""


def _fresh_in_the_end(ended: FinishedTrial) -> str:
    """In the end nobody reads what had been overwritten, or deleted."""
    history = ended.record.history
    for one in () if has_merge_versions(ended.record) else stale_reads(history) or ():
        op = history[one.position]
        if op.final:
            age = show_us(one.age_us)
            return (
                f"node {op.node} reads {op.key} = {op.result} in the end, overwritten {age} before"
            )
    return ""


def _converges(ended: FinishedTrial) -> str:
    """In the end all replicas hold the same."""
    for key, held in (ended.seen.keys or {}).items():
        up = [node for node in held.replicas if ended.trial.nodes[node].up]
        shown = {node: _in_words(_plain(held, node)) for node in up}
        if len(set(shown.values())) > 1:
            said = ", ".join(f"{values} on node {node}" for node, values in shown.items())
            return f"replicas never agree: of {key} there is {said}"
    return ""


def _plain(held: KeyVersions, node: int) -> list[Any]:
    """The newest values of a replica, without the traces of deletes."""
    return [one for one in held.newest(node) if not isinstance(one, Tombstone)]


def _in_words(values: Sequence[Any]) -> str:
    return " and ".join(sorted(map(str, values))) or "nothing"


def _one_order(ended: FinishedTrial) -> str:
    """What is committed stays: no two replicas ever hold different writes in one place of the
    store's order."""
    versions = [one for one in ended.record.versions or () if one.key and one.order]
    # of some stores each key has an order of its own
    places = {(one.node, one.order): one.key for one in versions}
    by_key = any(places[one.node, one.order] != one.key for one in versions)
    there: dict[Any, tuple[str, Any, int]] = {}
    for version in versions:
        if version.kind not in ("apply", "late"):
            continue
        write = version.key, canonical(version.value)
        place = (version.key, version.order) if by_key else version.order
        key, value, node = there.setdefault(place, (*write, version.node))
        if (key, value) != write:
            number = ".".join(map(str, version.order))
            other = f"{write[0]} = {write[1]} on node {version.node}"
            both = f"{key} = {value} on node {node}, and {other}"
            return f"two writes are committed under one number, {number}: {both}"
    return ""


def _tells_the_record(ended: FinishedTrial) -> str:
    """The record has of each replica what that shows (`peek`): else no measure of versions is
    right."""
    nodes = ended.trial.nodes[: ended.record.nodes]
    if ended.trial.scenario.policy_class.peek is Replica.peek:
        return ""
    for key, held in (ended.seen.keys or {}).items():
        for node in nodes:
            if node.up and node.id in held.replicas and not held.merges:
                shown, told = _shown(node.peek(key)), _in_words(_plain(held, node.id))
                if twice := _twice(node.peek(key)):
                    return f"one write was applied twice: node {node.id} holds {key} = {twice}"
                if shown != told:
                    return f"node {node.id} holds {shown} for {key}, but told the record of {told}"
    return ""


def _twice(held: Any) -> str:
    """Siblings of which two are the same value; else "": the values that a load writes differ."""
    values = [canonical(value) for value in held] if isinstance(held, (list, tuple)) else []
    return _in_words(values) if len({*values}) < len(values) else ""


def _shown(held: Any) -> str:
    """What `peek` shows: one value, siblings or nothing."""
    values = held if isinstance(held, (list, tuple)) else [] if held is None else [held]
    return _in_words([canonical(value) for value in values])


def _one_leader_a_term(replicas: Sequence[Any]) -> str:
    """No term has two leaders. Of replicas, or their `raft`, that have a `term`, and a `state` that
    is `leader`."""
    led: set[int] = set()
    for replica in replicas:
        state = getattr(replica, "raft", replica)
        if getattr(state, "state", "") == "leader":
            if state.term in led:
                return f"two leaders of term {state.term}"
            led.add(state.term)
    return ""


# ---- answers -------------------------------------------------------------------------------------
def _answers(ended: FinishedTrial) -> str:
    """Once nothing is wrong any more every node answers, and before anything was, from its first
    answer on."""
    if not any(fault.until is None for fault in ended.record.faults) and (said := _silent(ended)):
        return said
    scenario = ended.trial.scenario
    if (scenario.link_used, scenario.storage) != (link_preset("lan"), disk_preset("ssd")):
        return ""  # slow ones may outlast the store's own time-outs
    for op in _undisturbed(scenario, ended.record):
        if is_unanswered(op) and op.error in (None, "timeout"):
            said = f"{op.f} {op.key} at {show_us(op.invoke)}"
            return f"node {op.node} does not answer though nothing is wrong: {said}"
    return ""


def _clocks_end_nothing(ended: FinishedTrial) -> str:
    """No request fails because a clock is set: it does not where nobody sets it. Time-outs go by
    clocks that only count."""
    scenario = ended.trial.scenario
    others = tuple(fault for fault in scenario.faults if fault.kind != "skew")
    failed = [op for op in _undisturbed(scenario, ended.record) if is_unanswered(op)]
    if not failed or len(others) == len(scenario.faults):
        return ""
    trial = Trial(replace(scenario, faults=others), ended.trial.seed)
    trial.advance(scenario.load_us)
    if any(is_unanswered(op) for op in _undisturbed(scenario, trial.record(scenario.load_us))):
        return ""
    op = failed[0]
    return f"a clock that is set ends a {op.f} at node {op.node}: {op.error or 'timeout'}"


def _answers_with_a_majority(ended: FinishedTrial) -> str:
    """In the end every node answers that is up, also where others never come back."""
    return _silent(ended)


def excluded_nodes(trial: Trial) -> set[int]:
    """The nodes that a fault has struck for good, and those that were to become members or to leave:
    a store may refuse either."""
    named = [fault.numbers for fault in trial.scenario.faults if fault.kind in CHANGES]
    struck = [fault.nodes for fault in trial.network.windows if fault.until is None]
    return trial.network.away.union(*named, *struck)


def _silent(ended: FinishedTrial) -> str:
    """A node that is there, and answers no last read."""
    answered = {op.node for op in ended.last if op.type == "ok"} | excluded_nodes(ended.trial)
    for op in ended.last:  # one alone may be in another's way
        if op.error and "reset" in op.error:
            answered.add(op.node)  # an old connection was: the next request gets a new one
        if op.node not in answered:
            return f"node {op.node} answers nothing in the end: {op.error or 'timeout'}"
    return ""


def _undisturbed(scenario: Scenario, record: Record) -> Iterator[Operation]:
    """What was asked before the first fault, of nodes that had answered before. A clock that is set
    is no fault here."""
    first = min((one.at for one in record.faults if one.kind != "skew"), default=scenario.load_us)
    served: set[int | None] = set()
    for op in record.history:
        if op.invoke + scenario.workload.deadline_us >= first:
            return
        if op.node in served and op.f not in ("cas", "acquire"):
            yield op
        elif op.type == "ok" and op.complete is not None and op.complete < op.invoke + 100_000:
            served.add(op.node)


# ---- by their names ------------------------------------------------------------------------------
Claim = Callable[[FinishedTrial], str]  # the complaint; "": it is kept
Invariant = Callable[[Sequence[Any]], object]  # the same of all replicas at one instant
CLAIMS: dict[str, Claim] = {
    **{name: _consistency(name) for name in LEVELS},
    "no-lost-writes": _no_lost_writes,
    "keeps-acknowledged": _keeps_acknowledged,
    "fresh-in-the-end": _fresh_in_the_end,
    "converges": _converges,
    "one-order": _one_order,
    "tells-the-record": _tells_the_record,
    "one-holder": lambda ended: application_claims.check_mutual_exclusion(ended.record),
    "fenced": lambda ended: application_claims.check_fencing_tokens(ended.record),
    "keeps-the-money": lambda ended: application_claims.check_total_balance(ended.record),
    "isolated": lambda ended: application_claims.check_isolation_level(
        ended.record, weakest_isolation(ended.trial.scenario)
    ),
    "answers": _answers,
    "clocks-end-nothing": _clocks_end_nothing,
    "answers-with-a-majority": _answers_with_a_majority,
}
# they hold once all has come to rest
IN_THE_END = frozenset(
    (
        *("eventual", "no-lost-writes", "fresh-in-the-end", "converges", "tells-the-record"),
        *("keeps-acknowledged", "keeps-the-money", "answers", "answers-with-a-majority"),
    )
)


def needs_quiescence(claim: str, keeps_logs: bool) -> bool:
    """Whether a claim holds only once all has come to rest: of a log each does, for its last reading
    says what is in it."""
    return keeps_logs or claim in IN_THE_END


INVARIANTS: dict[str, Invariant] = {"one-leader-a-term": _one_leader_a_term}


OWN: dict[str, Callable[[Any], object]] = {}  # functions that were given as such, by their names


def name_of(claim: str | Callable[[Any], object]) -> str:
    """Return a claim's name, and register the claim if it is a function."""
    return name_functions("claim", [claim], OWN)[0]


def is_importable_name(name: str) -> bool:
    """Return whether `name` has the form `module:function`, which another process can import."""
    return re.fullmatch(r"[\w.]+:\w+", name) is not None


def claim_named(name: str) -> tuple[Claim, Invariant | None]:
    """What a claim asks of a trial that has ended, and of its replicas while it runs. Raises
    InputError for one that is none."""
    if name in CLAIMS:
        return CLAIMS[name], None
    if name in INVARIANTS:
        return lambda ended: ended.noticed.get(name, ""), INVARIANTS[name]
    if name in OWN or is_importable_name(name):
        return _own(name)
    if any(form.fullmatch(name) for form, _ in story_expectations.FORMS):
        return lambda ended: check_expectation(ended.record, name), None
    known = ", ".join((*CLAIMS, *INVARIANTS))
    accepts = f"{known}, what a story expects (gap_write < 3s), or module:function of your own"
    raise invalid_value("claim", name, accepts)


def _own(name: str) -> tuple[Claim, Invariant | None]:
    """A function of the user's own, by what it takes."""
    module, _, attribute = name.partition(":")
    function = OWN.get(name) or getattr(import_user_module("claim", name, module), attribute, None)
    takes = _required_parameters(function) if callable(function) else []
    if function is None or takes not in (["record"], ["replicas"], ["trial"]):
        raise invalid_value(
            "claim", name, "a function of yours: of `record`, of `replicas` or of `trial`"
        )
    if takes == ["replicas"]:
        return lambda ended: ended.noticed.get(name, ""), partial(call_user_claim, function)
    if takes == ["record"]:
        return lambda ended: call_user_claim(function, ended.record), None
    return lambda ended: call_user_claim(function, _again(ended)), None


def _required_parameters(function: Callable[..., object]) -> list[str]:
    """Return the first parameter's name, and the names of the others that have no default."""
    parameters = inspect.signature(function).parameters.values()
    return [
        parameter.name
        for position, parameter in enumerate(parameters)
        if position == 0 or parameter.default is parameter.empty
    ]


def _again(ended: FinishedTrial) -> Trial:
    """The same trial, that has not begun."""
    scenario = ended.trial.scenario
    rest_us = ended.record.end - scenario.load_us - scenario.workload.deadline_us
    return Trial(replace(scenario, quiet_us=max(0, rest_us)), ended.trial.seed)


def call_user_claim(function: Callable[[Any], object], about: Any) -> str:
    """What a function of the user's own says is wrong, or asserts in vain."""
    try:
        return str(function(about) or "")
    except AssertionError as error:
        failed = extract_tb(error.__traceback__)[-1]
        return str(error) or f"{failed.name}, line {failed.lineno}: {failed.line}"


def check_expectation(record: Record, sentence: str) -> str:
    """What a story's sentence finds instead; "" where it holds. Raises MissingMeasureError."""
    names = [str(node) for node in range(record.nodes)]
    seen = story_expectations.MeasuredRecord(record, measure(record), names)
    try:
        judged = story_expectations.judge(sentence, seen)
    except InputError as error:
        raise MissingMeasureError(str(error).replace("expect", "claim", 1)) from None
    if not judged.holds and judged.found == story_expectations.show_measure("", None):
        raise MissingMeasureError(
            str(invalid_value("claim", sentence, "a measure that these trials have"))
        )
    return "" if judged.holds else f"{sentence} does not hold: {judged.found}"
