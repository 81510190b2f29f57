"""Name one consistency violation of a trial in a single sentence.

`capray run`, `capray why`, `capray search`, stories and the HTML report all use these sentences.
`capray check` knows only clients and prints a table of operations (`linearizability.py`), whereas a
sentence here names nodes and times. Each sentence is returned as a clause that begins in lower case
and has no full stop, so that a caller can put it after "not linearizable:" and can replace the
number in each "node 3" with a name.
"""

import re
from collections.abc import Hashable, Sequence

from capray.common.theme import format_count, format_duration, join_names
from capray.explaining.violation.append_only_log import describe_log_problem
from capray.explaining.violation.requests import describe_invocation, describe_value
from capray.explaining.violation.weak_levels import describe_weak_violation
from capray.measures.applications.bank_anomalies import find_bank_anomalies
from capray.measures.checkers.append_only_logs import find_worst_violation
from capray.measures.checkers.linearizability.check import check_linearizable
from capray.measures.checkers.linearizability.evidence import explain
from capray.measures.checkers.linearizability.zones import build_value_clusters, check_zones
from capray.measures.checkers.specs.builtin import MODELS
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import LONG_AGO_US, Evidence, end_of
from capray.measures.checkers.weak.commuting import check_commuting_linearizable
from capray.measures.consistency.commuting import (
    BUDGET,
    has_commuting_updates,
    kind_and_witness,
    stale_reads_of_record,
)
from capray.measures.consistency.staleness import stale_reads
from capray.measures.inputs.trial_data import REGISTER, trial_data_of
from capray.record.record import Operation, Record

Ops = Sequence[Operation]
MOST_LISTED = 4  # the operations that a sentence lists
NO_ORDER = "no sequential order of the requests explains their results"


def describe_trial_violation(record: Record) -> str:
    """Describe one violation in a trial that is known to be inconsistent.

    The result is a general statement if the checker gives no evidence within its budget.
    """
    seen = trial_data_of(record)
    ops = list(seen.history)
    if "txn" in seen.history.functions:
        return next((anomaly.description for anomaly in find_bank_anomalies(record)), NO_ORDER)
    if seen.logs is not None:
        worst = find_worst_violation(seen.logs.values())
        return NO_ORDER if worst is None else _as_clause(describe_log_problem(worst.problem))
    if has_commuting_updates(seen.keys):
        return _describe_missed_update(record)
    # An update that ended before its read wrote nothing.
    ops = [op for op in ops if op.f != "update"]
    return _describe_siblings(ops) or _describe_stale_read(ops) or _describe_conflict(ops)


def describe_level_violation(ops: Ops, level: str, evidence: Evidence | None) -> str:
    """Describe a violation of a level below linearizability, with the operations that show it."""
    if level in ("regular", "sequential") and (siblings := _describe_siblings(ops)):
        return siblings
    if level == "regular" and (stale := _describe_stale_read(ops)):
        return stale
    if evidence is None:
        return NO_ORDER
    shown = [ops[i] for i in evidence.offending or evidence.operations]
    if level == "eventual":
        first_of_each = {canonical(op.result): op for op in reversed(shown)}
        what = "disagree" if len(first_of_each) > 1 else "do not match the acknowledged updates"
        return f"the final reads {what}: {_list_operations(list(first_of_each.values()))}"
    problem = _as_clause(describe_weak_violation(evidence.problem))
    return f"{problem}: {_list_operations(shown)}" if shown else problem


def name_nodes(clause: str, names: Sequence[str]) -> str:
    """Replace the number in each "node 3" of a clause with that node's name, if it has one."""
    by_number = {str(number): name for number, name in enumerate(names)}
    return re.sub(r"(?<=node )\d+", lambda number: by_number.get(number[0], number[0]), clause)


def _as_clause(sentences: str) -> str:
    return "; ".join(part[:1].lower() + part[1:] for part in sentences.rstrip(".").split(". "))


# ---- operations ----------------------------------------------------------------------------------
def _describe_operations(ops: Ops) -> list[str]:
    """Return a clause for each operation, such as `node 2 read x = 1 at 0.2 s`."""
    times = [end_of(op) if op.f != "read" and op.type == "ok" else op.invoke for op in ops]
    return [
        f"{'a client' if op.node is None else f'node {op.node}'} {_action(op)} at {time}"
        + (" in a final read" if op.final else "")
        for op, time in zip(ops, _format_times(times))
    ]


def _format_times(times_us: Sequence[int]) -> list[str]:
    """Format times in seconds, with as many decimals as are needed to tell them from each other
    and from 0.
    """
    for digits in range(1, 7):
        texts = [f"{time_us / 1e6:.{digits}f}".removesuffix(".0") + " s" for time_us in times_us]
        if len(set(texts)) == len(set(times_us)) and texts.count("0 s") == times_us.count(0):
            break
    return texts


def _action(op: Operation) -> str:
    if op.f == "read":
        if op.result is None:
            return f"found no value for {op.key}"
        return f"read {op.key} = {describe_value(op.result)}"
    if op.type != "ok":
        verb = "received"
    elif op.result is False:
        verb = "rejected"
    else:
        verb = "acknowledged"
    if op.f == "write":
        return f"{verb} the write {op.key} = {describe_value(op.value)}"
    return f"{verb} a request that {describe_invocation(op)}"


def _list_operations(ops: Ops) -> str:
    """List the latest few of `ops` in their order of invocation."""
    latest = sorted(ops, key=lambda op: op.invoke)[-MOST_LISTED:]
    return join_names(_describe_operations(latest))


# ---- violations of linearizability ---------------------------------------------------------------
def _describe_siblings(ops: Ops) -> str:
    for op in ops:
        if op.f == "read" and op.type == "ok" and isinstance(op.result, (list, tuple)):
            return f"{_list_operations([op])}, although a register has one value and no siblings"
    return ""


def _describe_stale_read(ops: Ops) -> str:
    """Describe the stalest read, or return "". Final reads count only if no other read is stale."""
    stale = stale_reads(ops)
    if not stale:
        return ""
    worst = max(stale, key=lambda read: (not ops[read.position].final, read.age_us))
    age = format_duration(worst.age_us) if worst.age_us >= 50 else "just"
    return f"{_list_operations([ops[worst.position]])}, {age} after a newer write was acknowledged"


def _describe_missed_update(record: Record) -> str:
    """Describe a read of a counter or a set that no order of the updates explains."""
    ops = record.history
    if stale := stale_reads_of_record(record):
        worst = max(stale, key=lambda read: (not ops[read.position].final, read.age_us))
        missed = format_count(worst.behind, "acknowledged update")
        return f"{_list_operations([ops[worst.position]])}, and missed {missed}"
    verdict = check_commuting_linearizable(ops, *kind_and_witness(record), BUDGET)
    return _describe_results(ops, verdict.evidence)


def _describe_conflict(ops: Ops) -> str:
    """Describe a violation in a history of registers that has no stale read."""
    clusters = build_value_clusters(ops)
    if clusters is None:
        model = MODELS["cas-register" if {op.f for op in ops} <= REGISTER else "counter"]
        if any(op.f not in model.functions for op in ops):
            return NO_ORDER
        verdict = check_linearizable(ops, model, model.initial)
        return _describe_results(ops, explain(ops, model, model.initial, verdict))
    evidence = check_zones(ops, clusters).evidence
    if evidence is None:
        return NO_ORDER
    if clusters.thin or clusters.early:
        [read] = [ops[i] for i in evidence.offending if ops[i].f == "read"]
        return f"{_list_operations([read])}, {_why_impossible(ops, read)}"
    return _describe_reversal(ops, evidence)


def _why_impossible(ops: Ops, read: Operation) -> str:
    write = _write_of(ops, read)
    if write is None:
        return "although no client wrote that value"
    if write.type == "fail":
        return "although the write of that value had failed"
    return "before that value was written"


def _write_of(ops: Ops, op: Operation) -> Operation | None:
    """Return the write of the value that `op` read or wrote."""
    wanted = op.key, canonical(_shown_value(op))
    return next(
        (it for it in ops if it.f == "write" and (it.key, canonical(it.value)) == wanted), None
    )


def _shown_value(op: Operation) -> object:
    return op.result if op.f == "read" else op.value


def _describe_reversal(ops: Ops, evidence: Evidence) -> str:
    """Describe two values of a key of which each was observed before the other."""
    shown = sorted((ops[i] for i in evidence.offending), key=lambda op: op.invoke)
    by_value: dict[Hashable, list[Operation]] = {}
    for op in shown:
        by_value.setdefault(canonical(_shown_value(op)), []).append(op)
    # The initial value has no write, and is older than any other.
    (old_write, old), (new_write, new) = sorted(
        ((_write_of(ops, same[0]), same) for same in by_value.values()),
        key=lambda pair: LONG_AGO_US if pair[0] is None else pair[0].invoke,
    )
    assert new_write is not None
    if old_write is not None and end_of(old_write) >= new_write.invoke:
        # The writes were concurrent, so only the whole sequence shows the contradiction.
        *first, then = _describe_operations(shown)
        return f"{', '.join(first)}, and then {then}, which no order of the two writes explains"
    first_read, then = _describe_operations([min(new, key=end_of), old[-1]])
    if new_write.type == "ok":
        return f"{first_read}, and then {then}, which is the older state"
    return (
        f"{first_read} from a write that was never acknowledged, and that value later "
        f"disappeared: {then}"
    )


def _describe_results(ops: Ops, evidence: Evidence | None) -> str:
    """Describe the offending operations of a history whose values do not identify their writes."""
    if evidence is None or not evidence.offending:
        return NO_ORDER
    listed = _list_operations([ops[i] for i in evidence.offending])
    return f"{listed}, which no order of the requests explains"
