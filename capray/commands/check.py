"""`capray check`: check recorded histories against a consistency model.

For each file, this module chooses the data model and the initial value, runs a checker from
capray.measures.checkers and prints the verdict. The exit code is 0 if all histories are valid, 1 if any
verdict is invalid or unknown, and 2 if an option or a file is invalid.

A file without operations is rejected. An empty history is formally linearizable, as Porcupine and
Knossos also report, but it almost always means that the recording was lost, and it must not pass a
CI check. For the same reason, the verdict is unknown and the exit code is 1 if a history is valid
only because no read succeeded. With `--json`, such a history also has the field `vacuous`.
"""

import gc
import json as json_module
import os
import re
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TextIO
from unicodedata import normalize

import msgspec

from capray.commands.support.split_history import SplitHistoryDetector
from capray.commands.terminal.check_output import as_json, format_proof, print_answer
from capray.common.text_files import read_text
from capray.errors import InputError, invalid_value, refused_because
from capray.explaining.violation.append_only_log import narrate_log_violation
from capray.explaining.violation.isolation import narrate_isolation_violation
from capray.explaining.violation.linearizability import NarratedRequest, narrate_violation
from capray.measures.checkers.append_only_logs import ONE_LOG
from capray.measures.checkers.check import (
    CONSISTENCIES,
    LADDER,
    ONLY_UPDATES,
    TRANSACTION_MODELS,
    _ask,
    _summary,
    are_transactions,
    describe_unread_keys,
    describe_vacuity,
    initial_for,
    level_for,
    validate_consistency_level,
)
from capray.measures.checkers.consistency_levels import Ladder
from capray.measures.checkers.linearizability.check import DEFAULT_BUDGET
from capray.measures.checkers.linearizability.evidence import explain
from capray.measures.checkers.specs.base import Call, Model
from capray.measures.checkers.specs.builtin import MODELS, model_named
from capray.measures.checkers.specs.infer import infer_model
from capray.measures.checkers.specs.interpret_update_results import (
    describe_update_results,
    interpret_transaction_results,
    interpret_update_results,
    model_with_totals,
)
from capray.measures.checkers.suggest_history_fixes import (
    suggest_history_fixes,
    suggest_transaction_fixes,
    without_nil,
)
from capray.measures.checkers.transactions import LEVELS, isolation
from capray.measures.checkers.transactions.level_names import translate_level_name
from capray.measures.checkers.transactions.micro_ops import BadStep
from capray.measures.checkers.verdict import GARBAGE_READ, Evidence, Verdict
from capray.record.history_files import HistoryFile, read_file, read_merged_history
from capray.record.importers.column_mapping import parse_columns
from capray.record.importers.operation_aliases import normalize_operation_names, rename_for_model
from capray.record.lasting_writes import without_lasting_ttls
from capray.record.memory_guard import IN_PARTS
from capray.record.operation_kinds import BLIND_UPDATES
from capray.record.record import Operation, Record
from capray.record.stored_records import is_real, is_simulated

# The state budget of each additional check that helps to explain an invalid history.
_EXCUSE_BUDGET = 20_000
_VACUOUS = "without anything to check"
_PICTURES = (".svg", ".png", ".pdf")


class CheckReport(msgspec.Struct, kw_only=True):
    """The result of checking one history, as printed by `capray check --json`.

    `verdict` is `valid`, `invalid` or `unknown`. `sources` says whether the model and the initial
    value were given, inferred or read from an index.json. `check_ms` is the CPU time of the check
    alone, without start-up, parsing and the search for evidence. `valid_if` lists changes that
    would make an invalid history valid. For transactions, `anomalies` counts the anomalies by type.
    """

    file: str
    verdict: str
    consistency: str
    model: str
    initial: Any
    sources: dict[str, str]
    ops: int
    keys: int
    states: int
    check_ms: float
    algorithm: str = ""
    note: str = ""
    strongest: str | None = None
    levels: dict[str, str] | None = None
    evidence: Evidence | None = None
    valid_if: list[str] = []
    anomalies: dict[str, int] | None = None
    vacuous: bool | None = None  # True if the verdict is unknown because no result was checked.
    final_reads: int | None = None  # `ops` includes these, which `capray run` does not count.


class CheckOptions(msgspec.Struct, kw_only=True, frozen=True):
    """The options of `capray check`.

    `initial` is parsed as JSON, or taken as a string if it is not valid JSON. `columns` maps
    capray's field names to the column names of a table.
    """

    model: str | None = None
    initial: str | None = None
    consistency: str = "linearizable"
    budget: int = DEFAULT_BUDGET
    witness: bool = False
    nil_unknown: bool = False
    columns: dict[str, str] = {}
    proof: bool = False


def check(
    files: Sequence[str | Path],
    model: str | None = None,
    initial: str | None = None,
    consistency: str = "linearizable",
    budget: int = DEFAULT_BUDGET,
    json: bool = False,
    witness: bool = False,
    figure: str | None = None,
    out: TextIO | None = None,
    err: TextIO | None = None,
    nil_unknown: bool = False,
    columns: str | None = None,
    together: bool = False,
    proof: bool = False,
    trial: str | None = None,
) -> int:
    """Check each history file, print its verdict, and return the exit code.

    A file that cannot be checked is reported in one line, and the remaining files are still
    checked.

    Args:
        files: The history files, or results directories.
        model: The data model. By default it is inferred from the operations.
        initial: The initial value as JSON. Text that is not JSON is taken as a string.
        consistency: One of `CONSISTENCIES`. `ladder` finds the strongest level that holds.
        budget: The maximum number of states that the search may explore.
        json: Whether to print one JSON object per history.
        witness: Whether each operation's `ts` gives the database's own order, for the levels
            `sequential` and `ladder`.
        figure: A file for the timeline of the first invalid history.
        out: The stream for verdicts, by default standard output.
        err: The stream for errors, by default standard error.
        nil_unknown: Whether a read of nil counts as an unknown result.
        columns: The column names of a table, for example `process=client,f=op`.
        together: Whether the files are parts of one history.
        proof: Whether to print the formal evidence too.
        trial: The key of the trial to check in each results directory.
    """
    out, err = out or sys.stdout, err or sys.stderr
    try:
        consistency = translate_level_name(consistency)
        _accepted(consistency, budget, model)
        request = CheckOptions(
            model=model,
            initial=initial,
            consistency=consistency,
            budget=budget,
            witness=witness,
            nil_unknown=nil_unknown,
            columns=parse_columns(columns),
            proof=proof,
        )
        if together and trial is not None:
            raise refused_because("trial", trial, "--together merges history files")
        groups = (
            [list(files)] if together else [[it] for file in files for it in _expand(file, trial)]
        )
        counts = _check_each(groups, request, json, figure, (out, err))
    except InputError as error:
        print(error, file=err)
        return 2
    return 2 if counts["refused"] else int(sum(counts.values()) > counts["valid"])


def _check_each(
    groups: Sequence[Sequence[str | Path]],
    request: CheckOptions,
    json: bool,
    figure: str | None,
    streams: tuple[TextIO, TextIO],
) -> dict[str, int]:
    """Check each group of files as one history, print the verdicts, and return their counts.

    The first invalid history whose evidence names operations is drawn to `figure`.
    """
    (out, err), logs = streams, SplitHistoryDetector()
    beside, wants_figure = err if json else out, figure is not None
    counts = {"valid": 0, "invalid": 0, "unknown": 0, _VACUOUS: 0, "refused": 0}
    for group in groups:
        name = " ".join(map(str, group))
        try:
            history = _read(group, request)
            checked, ops = check_loaded_history(name, history, request)
            violation = (
                None
                if json and figure is None
                else _narrate_evidence(checked, ops, history, request)
            )
            proof = format_proof(checked, ops, history.names) if request.proof else ""
        except Exception as error:  # noqa: BLE001  # (a custom model may raise anything)
            counts["refused"] += 1
            print(_refusal(name, error), file=err)
            continue
        counts[_VACUOUS if checked.vacuous else checked.verdict] += 1
        if json:
            print(as_json(checked, out), file=out)
        else:
            print_answer(checked, violation, proof, len(groups) == 1, out, wants_figure)
        out.flush()
        if checked.anomalies is None:
            logs.take(name, ops, checked.evidence)
        if figure is not None and violation is not None:
            from capray.reports.export.violation_file import write_violation_figure

            write_violation_figure(
                violation, " ".join(Path(file).name for file in group), len(ops), Path(figure)
            )
            kind = "Picture" if Path(figure).suffix.lower() in _PICTURES else "Page"
            print(f"{kind}: {figure}", file=beside)
            figure = None
    for line in logs.of_one_run():
        print(line, file=beside)
    if len(groups) > 1:
        print(", ".join(f"{n} {status}" for status, n in counts.items() if n), file=beside)
    return counts


class _StoredTrialName(str):
    """The name of a trial in a results directory, which can get the trial's record."""

    read_record: Callable[[], Record]


def _expand(file: str | Path, key: str | None) -> Sequence[str | Path]:
    """Return the trials to check if `file` is a results directory, and otherwise just `file`.

    Without the `key` of a trial, all real trials are checked, because they need no replay.
    """
    directory = Path(file)
    if key is None and not os.path.isfile(directory / "manifest.json"):
        return [file]
    from capray.sweep.results import Results
    from capray.sweep.trial_records import read_record, select_trial

    results = Results(directory)
    manifest = results.manifest()
    if key is None and is_simulated(manifest) and manifest["kind"] == "run":
        return [file]  # `capray run` stores its history, whose lines the messages can name.
    rows = results.ordered()
    names = []
    for row in rows if key is None and is_real(manifest) and rows else [select_trial(rows, key)]:
        names.append(name := _StoredTrialName(f"{directory} {row['key']}"))
        name.read_record = partial(read_record, directory, manifest, row)
    return names


def _read(files: Sequence[str | Path], request: CheckOptions) -> HistoryFile:
    if isinstance(trial := files[0], _StoredTrialName):
        return HistoryFile(trial.read_record().history, lambda position: position + 1, {})
    if len(files) == 1:
        return read_file(files[0], request.columns)
    return read_merged_history(files, request.columns)


def _narrate_evidence(
    checked: CheckReport, ops: Sequence[Operation], history: HistoryFile, request: CheckOptions
) -> NarratedRequest | None:
    """Describe the violation in a history for the user, or return None if there is no evidence."""
    evidence = checked.evidence
    if evidence is None or not (evidence.operations or evidence.offending):
        return None
    if checked.anomalies is not None:
        return narrate_isolation_violation(
            ops, evidence, checked.strongest or "", history.names, history.timed
        )
    model = model_named(checked.model) if request.model is None else model_named(request.model)
    if model.name == "log":
        return narrate_log_violation(ops, history.names, history.timed)
    by_time = checked.consistency in ("linearizable", LADDER)

    def is_valid(some: Sequence[Operation]) -> bool:
        answer = _ask(list(some), model, checked.initial, "linearizable", _EXCUSE_BUDGET, None)
        return by_time and isinstance(answer, Verdict) and answer.status == "valid"

    words = checked.model if by_time else ""
    start, is_known = checked.initial, checked.sources["initial"] != "inferred"
    return narrate_violation(
        ops, evidence, words, start, is_valid, history.names, history.timed, is_known
    )


def _refusal(file: str | Path, error: Exception) -> str:
    if isinstance(error, InputError):
        return str(error)
    if isinstance(error, MemoryError):
        return f"{file}: cannot be checked: there is not enough memory; {IN_PARTS}"
    message = " ".join(str(error).split())
    return f"{file}: cannot be checked: {type(error).__name__}: {message}"


def check_loaded_history(
    file: str, history: HistoryFile, request: CheckOptions
) -> tuple[CheckReport, list[Operation]]:
    """Check a parsed history, and return the report and the normalized operations.

    The report of an invalid history includes evidence. Raises InputError if the history is empty or
    does not fit its model.
    """
    ops, consistency = history.operations, request.consistency
    if not ops:
        raise InputError(f"{file}: there is nothing to check, because the file has no operations")
    if are_transactions(ops, request.model, consistency):
        ops = interpret_transaction_results(ops)
        checked = _judge_transactions(file, history._replace(operations=ops), request)
        return _unknown_if_vacuous(checked), ops
    if request.model is None or request.model in MODELS:
        ops = list(without_lasting_ttls(ops))
    chosen, start, sources = _choose(file, ops, request)
    history = history._replace(operations=rename_for_model(ops, chosen.functions))
    ops = history.operations
    _refuse_strangers(file, history, chosen)
    ops = without_nil(ops) if request.nil_unknown else ops
    recorded = ops
    ops, model = interpret_update_results(ops, chosen), model_with_totals(ops, chosen, start)
    order = [op.ts for op in ops] if request.witness else None
    answer, elapsed = _timed(lambda: _ask(ops, model, start, consistency, request.budget, order))
    verdict = _summary(answer) if isinstance(answer, Ladder) else answer
    if verdict.status == "invalid" and verdict.consistency == "linearizable":
        explain(ops, model, start, verdict)
    vacuity = describe_vacuity(recorded, verdict, model)
    remark = vacuity or _remark(ops, verdict, model, start, sources)
    notes = ["" if vacuity else describe_unread_keys(recorded, verdict, model)]
    notes += describe_update_results(recorded, model, verdict.status)
    checked = CheckReport(
        file=file,
        verdict=verdict.status,
        consistency=ONE_LOG if model.name == "log" else consistency,
        model=model.name,
        initial=start,
        sources=sources,
        ops=len(ops),
        keys=len({op.key for op in ops}),
        vacuous=bool(vacuity) or None,
        final_reads=sum(op.final for op in ops) or None,
        states=verdict.states,
        check_ms=round(elapsed / 1e6, 4),
        algorithm=verdict.algorithm,
        note="\n".join(filter(None, (verdict.note, remark, *notes, _keys_that_look_alike(ops)))),
        evidence=verdict.evidence,
    )
    if isinstance(answer, Ladder):
        checked.strongest = answer.strongest
        checked.levels = {level.consistency: level.status for level in answer.levels}
    if verdict.status == "invalid":
        checked.valid_if = _excuses(ops, model, start, consistency, verdict)
        checked.valid_if += _cut_off(history, ops, verdict, model, start)
    return _unknown_if_vacuous(checked), ops


def _unknown_if_vacuous(checked: CheckReport) -> CheckReport:
    """Return the report with an unknown verdict on every consistency level if it is `vacuous`.

    A history in which no read succeeded, for example, is valid only because nothing was checked.
    """
    if not checked.vacuous:
        return checked
    levels = checked.levels and dict.fromkeys(checked.levels, "unknown")
    strongest = checked.strongest and "unknown"
    return msgspec.structs.replace(checked, verdict="unknown", levels=levels, strongest=strongest)


def _judge_transactions(file: str, history: HistoryFile, request: CheckOptions) -> CheckReport:
    """Check a transactional history against an isolation level. Raises InputError for a malformed
    transaction.
    """
    ops, level = history.operations, level_for(request.consistency)
    is_given = request.initial is not None
    initial = None if request.initial is None else _parsed(request.initial)
    if not is_given and history.initial is not msgspec.UNSET:
        initial = history.initial
    guess = not is_given and history.initial is msgspec.UNSET
    sessions = request.consistency == LADDER or level not in LEVELS
    try:
        analysis, elapsed = _timed(lambda: isolation(ops, initial, request.budget, guess, sessions))
    except BadStep as bad:
        raise InputError(f"{file}:{history.line(bad.at)}: {bad.problem}") from None

    def is_valid(some: Sequence[Operation], start: Any) -> bool:
        answer = isolation(some, start, _EXCUSE_BUDGET, guess, level not in LEVELS)
        return answer.verdict(level).status == "valid"

    verdict = analysis.verdict(level)
    notes = []
    evidence, vacuity = verdict.evidence, describe_vacuity(ops, verdict)
    if analysis.initial:
        held = ", ".join(f"{key} = {value!r}" for key, value in list(analysis.initial.items())[:3])
        notes.append(
            "These values were read but never written by another transaction, so they are taken as "
            f"initial values: {held}. Use --initial to override them."
        )
    if evidence and evidence.anomaly == GARBAGE_READ and not (guess or is_given):
        notes.append(
            f"In this format, every key starts as {json_module.dumps(initial)}. If your test loads "
            "other values first, pass them with --initial."
        )
    levels = {level_verdict.consistency: level_verdict.status for level_verdict in analysis.levels}
    return CheckReport(
        file=file,
        verdict=verdict.status,
        consistency=level,
        model=TRANSACTION_MODELS[0],
        initial=initial,
        sources={
            "model": "given" if request.model else "inferred",
            "initial": "given" if is_given else "inferred",
        },
        ops=len(ops),
        keys=verdict.keys,
        states=verdict.states,
        check_ms=round(elapsed / 1e6, 4),
        algorithm=verdict.algorithm,
        note="\n".join(filter(None, (verdict.note, vacuity, *notes))),
        vacuous=bool(vacuity) or None,
        strongest=analysis.strongest,
        levels=dict(levels) if request.consistency == LADDER else None,
        evidence=evidence,
        valid_if=suggest_transaction_fixes(ops, initial, evidence, is_valid) if evidence else [],
        anomalies=analysis.anomalies,
    )


def _timed[Answer](ask: Callable[[], Answer]) -> tuple[Answer, int]:
    """Call `ask`, and return its result and the CPU time that it took in nanoseconds."""
    # A search keeps all its objects until it ends, so garbage collection would free nothing and
    # would only waste time on traversing the loaded histories.
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        began = time.process_time_ns()
        answer = ask()
        return answer, time.process_time_ns() - began
    finally:
        if was_enabled:
            gc.enable()


def _remark(
    ops: Sequence[Operation], verdict: Verdict, model: Model, start: Any, sources: dict[str, str]
) -> str:
    """Return a caveat if a valid verdict rests on no read or on an inferred initial value."""
    if verdict.status != "valid":
        return ""
    if all(op.f in BLIND_UPDATES for op in ops):
        return ONLY_UPDATES
    if sources["initial"] == "inferred" and start != model.initial:
        return (
            f"The value {json_module.dumps(start)} was read before any operation wrote it, so "
            "it is taken as the initial value. Use --initial to override it."
        )
    return ""


def _keys_that_look_alike(ops: Sequence[Operation]) -> str:
    """Return a warning if two keys differ only in Unicode normalization and so look identical."""
    seen: dict[str, str] = {}
    for key in {op.key for op in ops if op.key and not op.key.isascii()}:
        if seen.setdefault(normalize("NFC", key), key) != key:
            return (
                f"The key {key} appears in two Unicode normalization forms (composed and "
                "decomposed accents). These count as two keys, because databases compare "
                "bytes."
            )
    return ""


def _excuses(
    ops: list[Operation], model: Model, start: Any, consistency: str, verdict: Verdict
) -> list[str]:
    requested_level = "linearizable" if consistency == LADDER else consistency

    def is_valid(some: Sequence[Operation], initial: Any) -> bool:
        answer = _ask(list(some), model, initial, requested_level, _EXCUSE_BUDGET, None)
        return isinstance(answer, Verdict) and answer.status == "valid"

    key = verdict.evidence.key if verdict.evidence is not None else None
    real_time = requested_level == "linearizable"
    is_exact = verdict.algorithm == "zones"
    return suggest_history_fixes(ops, model, start, key, is_valid, real_time, is_exact)


def _cut_off(
    history: HistoryFile, ops: list[Operation], verdict: Verdict, model: Model, start: Any
) -> list[str]:
    """Return a hint if the history is valid without its last line and that line may be
    truncated.
    """
    last = history.open_line and len(ops) == len(history.operations) and history.line(len(ops) - 1)
    if not last or last != history.open_line:
        return []
    answer = _ask(ops[:-1], model, start, verdict.consistency, _EXCUSE_BUDGET, None)
    if isinstance(answer, Verdict) and answer.status == "valid":
        return [
            (
                "the last line were ignored. That line has no line break, so it may have "
                "been cut off while the file was being written"
            )
        ]
    return []


def _accepted(consistency: str, budget: int, model: str | None) -> None:
    validate_consistency_level(consistency, CONSISTENCIES)
    if budget < 1:
        raise invalid_value("budget", budget, "a number of states, at least 1")
    if model is not None and model not in TRANSACTION_MODELS:
        model_named(model)


# ---- model and initial value ---------------------------------------------------------------------


def _choose(
    file: str, ops: list[Operation], request: CheckOptions
) -> tuple[Model, Any, dict[str, str]]:
    """Choose the model and the initial value, and return both with their sources.

    Each comes from the options, or else from an index.json next to the file, or else is inferred.
    """
    model, initial = request.model, request.initial
    listed = _listed(Path(file)) if model is None or initial is None else {}
    if model is not None:
        chosen, source = model_named(model), "given"
    elif isinstance(listed.get("model"), str):
        chosen, source = model_named(listed["model"]), "index.json"
    else:
        chosen, source = model_named(infer_model(normalize_operation_names(ops), file)), "inferred"
    if initial is not None:
        return chosen, _parsed(initial), {"model": source, "initial": "given"}
    if "initial" in listed:
        return chosen, listed["initial"], {"model": source, "initial": "index.json"}
    start = initial_for(ops, chosen, request.consistency)
    return chosen, start, {"model": source, "initial": "inferred"}


def _parsed(initial: str) -> Any:
    try:
        return json_module.loads(initial)
    except ValueError:
        return initial


def _listed(file: Path) -> dict[str, Any]:
    """Return the entry for `file` in the index.json of its folder, or an empty dictionary."""
    try:
        index = json_module.loads(read_text(file.parent / "index.json"))
    except InputError, ValueError:
        return {}
    name = re.sub(r"(\.(jsonl|json|edn))?(\.gz)?$", "", file.name, count=1, flags=re.IGNORECASE)
    entry = index.get(name) if isinstance(index, dict) else None
    return entry if isinstance(entry, dict) else {}


def _refuse_strangers(file: str, history: HistoryFile, model: Model) -> None:
    """Raise InputError if the model does not support an operation's function or arguments. The
    arguments of failed operations are not checked.
    """
    for i, op in enumerate(history.operations):
        if op.f not in model.functions:
            problem = (
                f"f: {op.f!r} is not accepted; model {model.name} takes "
                f"{', '.join(model.functions)}"
            )
        elif op.type == "fail":
            continue
        else:
            problem = model.problem(Call(op.f, op.value, op.result, op.type == "ok"))
        if problem:
            raise InputError(f"{file}:{history.line(i)}: {problem}")
