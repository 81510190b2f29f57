"""`capray check`: histories in, verdicts out; the same from Python.

Decides: which model and initial value a file is checked with, what is printed, the exit status.
May not know: how checkers decide. Exit status: 0 all valid; 1 some verdict is invalid or unknown; 2
a request or a file was wrong (one line on standard error). A file without operations is refused: a
history of none is linearizable (the checkers, as Porcupine and Knossos, call it so), but who asks
about one has lost their recording, and a gate that it passes tests nothing. `check_ms` is processor
time of the check alone: without start-up, reading, and the finding of a window for the evidence.
"""

from __future__ import annotations

import gc
import json as json_module
import re
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TextIO, TypeVar
from unicodedata import normalize

import msgspec

from capray.checkers.append_only_logs import ONE_LOG
from capray.checkers.check import (
    CONSISTENCIES,
    LADDER,
    TRANSACTION_MODELS,
    _ask,
    _summary,
    are_transactions,
    initial_for,
    level_for,
    validate_consistency_level,
)
from capray.checkers.consistency_levels import Ladder
from capray.checkers.linearizability.check import DEFAULT_BUDGET
from capray.checkers.linearizability.evidence import explain
from capray.checkers.specs.base import Call, Model
from capray.checkers.specs.builtin import model_named
from capray.checkers.specs.infer import infer_model
from capray.checkers.specs.interpret_update_results import (
    describe_error_results,
    describe_update_results,
    interpret_transaction_results,
    interpret_update_results,
    model_with_totals,
)
from capray.checkers.suggest_history_fixes import (
    suggest_history_fixes,
    suggest_transaction_fixes,
    without_nil,
)
from capray.checkers.transactions import LEVELS, isolation
from capray.checkers.transactions.micro_ops import BadStep
from capray.checkers.value_equality import canonical
from capray.checkers.verdict import Evidence, Verdict
from capray.commands.terminal.check_output import as_json, format_proof, print_answer
from capray.errors import InputError, invalid_value
from capray.record.history_files import HistoryFile, read_file, read_merged_history
from capray.record.importers.column_roles import parse_columns
from capray.record.importers.operation_aliases import normalize_operation_names, rename_for_model
from capray.record.memory_guard import IN_PARTS
from capray.record.record import Operation
from capray.report.prose.isolation_violation import narrate_isolation_violation
from capray.report.prose.log_violation import narrate_log_violation
from capray.report.prose.violation import NarratedRequest, narrate_violation
from capray.text_files import read_text

# states for each question that is asked of an invalid history, beside the verdict
_EXCUSE_BUDGET = 20_000
Answer = TypeVar("Answer")
_PICTURES = (".svg", ".png", ".pdf")
_MOST_LOGGED = 100_000  # operations of a file that may be one client's log
# updates that are legal in every state: answers to them alone contradict nothing
_BLIND = frozenset(
    ("write", "delete", "put", "append", "enqueue", "add", "remove", "increment", "decrement")
)


class CheckReport(msgspec.Struct, kw_only=True):
    """One history's answer. `verdict` is the status; `sources` says where model and initial value
    came from; `valid_if` has what would make an invalid history valid, a line each;
    `anomalies`: of transactions, how many of each."""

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


class CheckOptions(msgspec.Struct, kw_only=True, frozen=True):
    """How histories are to be judged. `initial` is JSON (a word that is not JSON is a string);
    `columns` what a table calls our fields."""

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
) -> int:
    """Check each file, print its answer, return the exit status.

    `initial` is JSON (a word that is not JSON is a string). `consistency` is one of CONSISTENCIES;
    `ladder` prints the strongest that holds. `budget` counts states. `witness` takes each
    operation's `ts` as the store's own order (sequential, ladder). `figure` is where the timeline
    of the first invalid history is written, as HTML. `nil_unknown`: a read of nil says nothing.
    `columns` names a table's columns: `process=client,f=op`. `together`: the files are logs of one
    run. `proof` prints the formal evidence too. A file that cannot be checked is told in one line,
    and the next ones are checked.
    """
    out, err = out or sys.stdout, err or sys.stderr
    try:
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
        groups = [list(files)] if together else [[one] for file in files for one in _expand(file)]
        counts = _check_each(groups, request, json, figure, (out, err))
    except InputError as error:
        print(error, file=err)
        return 2
    return 2 if counts["refused"] else int(counts["invalid"] + counts["unknown"] > 0)


def _check_each(
    groups: Sequence[Sequence[str | Path]],
    request: CheckOptions,
    json: bool,
    figure: str | None,
    streams: tuple[TextIO, TextIO],
) -> dict[str, int]:
    """Print each history's answer; `figure` is drawn of the first that is invalid. Returns how many
    got which answer."""
    (out, err), logs = streams, SplitHistoryDetector()
    beside, wants_figure = err if json else out, figure is not None
    counts = {"valid": 0, "invalid": 0, "unknown": 0, "refused": 0}
    for group in groups:
        name = " ".join(map(str, group))
        try:
            history = _read(group, request)
            checked, ops = check_loaded_history(name, history, request)
            told = None if json and figure is None else _told(checked, ops, history, request)
            proof = format_proof(checked, ops, history.names) if request.proof else ""
        except Exception as error:  # noqa: BLE001 (a model of one's own may raise anything)
            counts["refused"] += 1
            print(_refusal(name, error), file=err)
            continue
        counts[checked.verdict] += 1
        if json:
            print(as_json(checked, out), file=out)
        else:
            print_answer(checked, told, proof, len(groups) == 1, out, wants_figure)
        out.flush()
        if checked.anomalies is None:
            logs.take(name, ops, checked.evidence)
        if figure is not None and told is not None:
            from capray.report.figures.violation import write_violation_figure

            write_violation_figure(
                told, " ".join(Path(one).name for one in group), len(ops), Path(figure)
            )
            kind = "Picture" if Path(figure).suffix.lower() in _PICTURES else "Page"
            print(f"{kind}: {figure}", file=beside)
            figure = None
    for line in logs.of_one_run():
        print(line, file=beside)
    if len(groups) > 1:
        print(", ".join(f"{n} {status}" for status, n in counts.items() if n), file=beside)
    return counts


class _RealTrialName(str):
    """The name of a trial on real servers, which knows where the trial's record is stored."""

    directory: Path
    digest: str


def _expand(file: str | Path) -> Sequence[str | Path]:
    """Return the trials of a directory that `--engine real` wrote, or else just `file`."""
    directory = Path(file)
    if not ((directory / "records").is_dir() and (directory / "manifest.json").is_file()):
        return [file]
    from capray.sweep.results import Results

    names = []
    for row in Results(directory).ordered():
        names.append(name := _RealTrialName(f"{directory} {row['key']}"))
        name.directory, name.digest = directory, row["record"]
    return names or [file]


def _read(files: Sequence[str | Path], request: CheckOptions) -> HistoryFile:
    if isinstance(trial := files[0], _RealTrialName):
        from capray.real.stored_records import load_record

        history = load_record(trial.directory, trial.digest).history
        return HistoryFile(history, lambda position: position + 1, {})
    if len(files) == 1:
        return read_file(files[0], request.columns)
    return read_merged_history(files, request.columns)


def _told(
    checked: CheckReport, ops: Sequence[Operation], history: HistoryFile, request: CheckOptions
) -> NarratedRequest | None:
    """Why a history is invalid, in words; None for others, and where there is no evidence."""
    found = checked.evidence
    if found is None or not (found.operations or found.offending):
        return None
    if checked.anomalies is not None:
        return narrate_isolation_violation(
            ops, found, checked.strongest or "", history.names, history.timed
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
        ops, found, words, start, is_valid, history.names, history.timed, is_known
    )


def _refusal(file: str | Path, error: Exception) -> str:
    if isinstance(error, InputError):
        return str(error)
    if isinstance(error, MemoryError):
        return f"{file}: cannot be checked: there is not enough memory; {IN_PARTS}"
    told = " ".join(str(error).split())
    return f"{file}: cannot be checked: {type(error).__name__}: {told}"


def check_file(
    file: str | Path,
    model: str | None = None,
    initial: str | None = None,
    consistency: str = "linearizable",
    budget: int = DEFAULT_BUDGET,
    witness: bool = False,
    nil_unknown: bool = False,
) -> tuple[CheckReport, list[Operation]]:
    """One file's answer, with evidence where it is invalid, and its operations.  Raises
    InputError."""
    request = CheckOptions(
        model=model,
        initial=initial,
        consistency=consistency,
        budget=budget,
        witness=witness,
        nil_unknown=nil_unknown,
    )
    return check_loaded_history(str(file), read_file(file), request)


def check_loaded_history(
    file: str, history: HistoryFile, request: CheckOptions
) -> tuple[CheckReport, list[Operation]]:
    """The answer to one history, with evidence where it is invalid, and its operations as they were
    judged.  Raises InputError."""
    ops, consistency = history.operations, request.consistency
    if not ops:
        raise InputError(f"{file}: there is nothing to check, because the file has no operations")
    if are_transactions(ops, request.model, consistency):
        ops = interpret_transaction_results(ops)
        return _judge_transactions(file, history._replace(operations=ops), request), ops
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
    remark = _remark(ops, verdict, model, start, sources)
    notes = describe_update_results(recorded, model, verdict.status)
    checked = CheckReport(
        file=file,
        verdict=verdict.status,
        consistency=ONE_LOG if model.name == "log" else consistency,
        model=model.name,
        initial=start,
        sources=sources,
        ops=len(ops),
        keys=len({op.key for op in ops}),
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
    return checked, ops


def _judge_transactions(file: str, history: HistoryFile, request: CheckOptions) -> CheckReport:
    """Raises InputError."""
    ops, level = history.operations, level_for(request.consistency)
    is_given = request.initial is not None
    initial = None if request.initial is None else _parsed(request.initial)
    if not is_given and history.initial is not msgspec.UNSET:
        initial = history.initial
    guess = not is_given and history.initial is msgspec.UNSET
    sessions = request.consistency == LADDER or level not in LEVELS
    try:
        found, elapsed = _timed(lambda: isolation(ops, initial, request.budget, guess, sessions))
    except BadStep as bad:
        raise InputError(f"{file}:{history.line(bad.at)}: {bad.problem}") from None

    def is_valid(some: Sequence[Operation], start: Any) -> bool:
        answer = isolation(some, start, _EXCUSE_BUDGET, guess, level not in LEVELS)
        return answer.verdict(level).status == "valid"

    verdict, notes = found.verdict(level), describe_error_results(ops)
    evidence = verdict.evidence
    if not any(op.type == "ok" for op in ops):
        notes.append(
            f"None of the {len(ops)} transactions committed, so there was nothing to check."
        )
    if found.initial:
        held = ", ".join(f"{key} = {value!r}" for key, value in list(found.initial.items())[:3])
        notes.append(
            "These values were read but never written, so they are taken as initial values: "
            f"{held}. Use --initial to override them."
        )
    levels = {one.consistency: one.status for one in found.levels}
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
        note="\n".join(filter(None, (verdict.note, *notes))),
        strongest=found.strongest,
        levels=dict(levels) if request.consistency == LADDER else None,
        evidence=evidence,
        valid_if=suggest_transaction_fixes(ops, initial, evidence, is_valid) if evidence else [],
        anomalies=found.anomalies,
    )


class SplitHistoryDetector:
    """What each file wrote, and what its reads found that it did not write: they may be the logs of
    one run."""

    def __init__(self) -> None:
        self.wrote: list[tuple[str, set[Any]]] = []
        self.missed: list[tuple[str, Any]] = []

    def take(self, file: str, ops: Sequence[Operation], evidence: Evidence | None) -> None:
        if len(ops) > _MOST_LOGGED:
            return
        wrote = {(op.key, canonical(op.value)) for op in ops if op.value is not None}
        self.wrote.append((file, wrote))
        for i in evidence.offending if evidence is not None else ():
            found = ops[i].key, canonical(ops[i].result)
            if ops[i].result is not None and found not in wrote:
                self.missed.append((file, found))
                return

    def of_one_run(self) -> list[str]:
        """A line for each file that read what another one wrote."""
        return [
            (
                f"{file}: a value that was read here was written in {other}. If the files are "
                "logs of one run, add --together to check them as one history."
            )
            for file, found in self.missed
            for other in [next((name for name, wrote in self.wrote if found in wrote), None)]
            if other is not None
        ]


def _timed(ask: Callable[[], Answer]) -> tuple[Answer, int]:
    """The answer, and the processor time that it took, in nanoseconds."""
    # a search keeps what it makes until it ends: collecting in between finds nothing and costs a
    # pass over all histories read
    gc.disable()
    try:
        began = time.process_time_ns()
        answer = ask()
        return answer, time.process_time_ns() - began
    finally:
        gc.enable()


def _remark(
    ops: Sequence[Operation], verdict: Verdict, model: Model, start: Any, sources: dict[str, str]
) -> str:
    """What a valid history rests on, where that may surprise."""
    if verdict.status != "valid":
        return ""
    if not any(op.type == "ok" for op in ops):
        return f"None of the {len(ops)} operations succeeded, so there was nothing to check."
    if all(op.f in _BLIND for op in ops if op.type == "ok"):
        return (
            "Only updates succeeded, and without a successful read no result can contradict them."
        )
    if sources["initial"] == "inferred" and start != model.initial:
        return (
            f"The value {json_module.dumps(start)} was read before any operation wrote it, so "
            "it is taken as the initial value. Use --initial to override it."
        )
    return ""


def _keys_that_look_alike(ops: Sequence[Operation]) -> str:
    """Stores compare keys by their bytes, and so do the checkers; a reader cannot."""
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
    asked = "linearizable" if consistency == LADDER else consistency

    def is_valid(some: Sequence[Operation], initial: Any) -> bool:
        answer = _ask(list(some), model, initial, asked, _EXCUSE_BUDGET, None)
        return isinstance(answer, Verdict) and answer.status == "valid"

    key = verdict.evidence.key if verdict.evidence is not None else None
    return suggest_history_fixes(ops, model, start, key, is_valid, asked == "linearizable")


def _cut_off(
    history: HistoryFile, ops: list[Operation], verdict: Verdict, model: Model, start: Any
) -> list[str]:
    """A last line without an end may have been cut within its last cell."""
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
    """Given, else from index.json beside the file, else inferred."""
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
    """The file's entry in index.json beside it; empty if there is none."""
    try:
        index = json_module.loads(read_text(file.parent / "index.json"))
    except (InputError, ValueError):
        return {}
    name = re.sub(r"(\.(jsonl|json|edn))?(\.gz)?$", "", file.name, count=1, flags=re.IGNORECASE)
    entry = index.get(name) if isinstance(index, dict) else None
    return entry if isinstance(entry, dict) else {}


def _refuse_strangers(file: str, history: HistoryFile, model: Model) -> None:
    """Raise InputError for an operation that is none of the model's, by its name or its values."""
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
