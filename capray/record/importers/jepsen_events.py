"""Convert between operations and the separate invocation and completion events of Jepsen.

Knossos and Maelstrom use the same format. Each invocation is paired with the next event of its
process. An invocation without a completion becomes an `info` operation.

Times are stored in microseconds. The events are sorted by time. They keep the order of the file if
their times are equal or missing, or if the times of some process decrease. The checkers treat
operations whose intervals touch as concurrent, so an invocation moves one microsecond later if a
completion preceded it within the same microsecond.

Sources: jepsen.history (events have `:process :type :f :value :time`, times are nanoseconds or -1
if missing, and only the nemesis is not a client); jepsen.independent (`[k v]` tuples);
knossos.history (`complete` copies a read's result into its invocation, and `:info` is an unknown
outcome).
"""

import operator
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
from msgspec import UNSET, UnsetType

from capray.common.text_files import coerce_integer
from capray.errors import InputError, invalid_value, warn_input
from capray.record.importers.edn import dumps, key_text
from capray.record.importers.field_aliases import EXTRAS
from capray.record.importers.history_columns import ColumnTable, Numbers
from capray.record.importers.jepsen_kafka import are_kafka_micro_ops, split_sends_and_polls
from capray.record.importers.operation_aliases import ASK_NOTHING, expand_spellings
from capray.record.importers.outcome_aliases import parse_outcome
from capray.record.importers.timestamps import read_times
from capray.record.record import Operation

# If the invocation of these operations has no value, the completion has the value that was written.
WRITE_A_VALUE = expand_spellings(("write", "append", "enqueue", "add"))
KINDS = ("invoke", "ok", "fail", "info")
_PLAIN_INTEGER = re.compile(r"0|-?[1-9][0-9]*")
_NUMBERED = re.compile(r"([A-Za-z][A-Za-z_-]*)([0-9]{1,2})")
_DAYS_NS = 1_000_000_000  # If all times are larger, they may be Unix times in another unit.


class Events(NamedTuple):
    """The clients' events in order of time, stored by column because there may be millions."""

    table: ColumnTable
    processes: Numbers
    kinds: list[str]
    begins: npt.NDArray[np.bool_]  # whether each event is an invocation
    functions: list[str]
    at: Numbers  # microseconds


class EventPairs(NamedTuple):
    """The row of each operation's invocation and of its completion, which is -1 if there is
    none.
    """

    begins: list[int]
    ends: list[int]


def events_to_operations(
    table: ColumnTable, file: str, called: Mapping[str, str] = {}
) -> tuple[list[Operation], Sequence[int]]:
    """Pair events into operations in order of invocation, and return their line numbers too.

    `called` maps capray's fields to the file's column names. Raise InputError for malformed events.
    """
    events = _events(keep_client_rows(table), file, called.get("time", "time"))
    pairs = _paired(events, file)
    ops = _operations(events, pairs)
    copy_optional_fields(ops, events.table, pairs, file)
    lines = [events.table.lines[begin] for begin in pairs.begins]
    if any(op.f in ("send", "poll", "txn") and are_kafka_micro_ops(op.value) for op in ops):
        rewinds = events.table.cells("seek-to-beginning?")
        return split_sends_and_polls(ops, lines, [rewinds[begin] for begin in pairs.begins])
    return ops, lines


# ---- events --------------------------------------------------------------------------------------


def keep_client_rows(table: ColumnTable) -> ColumnTable:
    """Return the table without the nemesis's rows and without comment rows."""
    if table.numbers("process") is not None:
        return table
    processes = table.cells("process")
    left_out = _map_distinct(is_nemesis, processes)
    if None in processes and not all(process is None for process in processes):
        left_out = list(map(operator.or_, left_out, _flag_comment_rows(table)))
    if not any(left_out):
        return table
    return table.take([i for i, is_left_out in enumerate(left_out) if not is_left_out])


def _flag_comment_rows(table: ColumnTable) -> list[bool]:
    """Flag the rows without a process, an operation or a value, and print a note if there are
    any.
    """
    cells = [table.cells(name) for name in ("process", "f", "value", "result")]
    remarks = [all(cell is None for cell in row) for row in zip(*cells)]
    if any(remarks):
        first = table.lines[remarks.index(True)]
        warn_input(
            f"Lines with neither a process nor an operation are ignored: {sum(remarks)} in "
            f"all, from line {first} on."
        )
    return remarks


def is_nemesis(process: Any) -> bool:
    """Return whether `process` is Jepsen's nemesis, which injects faults and is not a client."""
    return isinstance(process, str) and process.lstrip(":") == "nemesis"


def _events(table: ColumnTable, file: str, clock: str) -> Events:
    """Parse a table's events. Raise InputError for a malformed event.

    The events are sorted by time, unless the timestamps of some process decrease. In that case they
    keep the order of the file.
    """
    kinds = _kinds(table, file)
    processes, times = table.numbers("process"), _times(table, file, clock)
    if processes is None:
        processes = np.array(numbered_processes(table.cells("process")))
    if (times[1:] < times[:-1]).any() and _are_monotonic_by_process(processes, times):
        order = np.argsort(times, kind="stable").tolist()
        table, times, processes = table.take(order), times[order], processes[order]
        kinds = [kinds[i] for i in order]
    begins = np.array([kind == "invoke" for kind in kinds], np.bool_)
    functions = _map_distinct(lambda f: str(f or "").strip().lstrip(":"), table.cells("f"))
    at = _instants(times, begins, table.cells("at") if "at" in table.columns else ())
    return Events(table, processes, kinds, begins, functions, at)


def _map_distinct[T](meaning: Callable[[Any], T], cells: Sequence[Any]) -> list[T]:
    """Apply `meaning` to each cell, but only once for each distinct value if the cells are
    simple.
    """
    if not set(map(type, cells)) <= {int, str, type(None)}:
        return list(map(meaning, cells))
    known = {cell: meaning(cell) for cell in set(cells)}
    return list(map(known.__getitem__, cells))


def _kinds(table: ColumnTable, file: str) -> list[str]:
    """Return each event's type (invoke, ok, fail or info). Raise InputError if a row is no
    event.
    """
    known = {f":{kind}": kind for kind in KINDS}
    kinds = _map_distinct(lambda cell: known.get(str(cell), ""), table.cells("type"))
    names, processes = table.cells("f"), table.cells("process")
    if "" in kinds or None in names or None in processes:
        for i, kind in enumerate(kinds):
            if not kind or names[i] is None or processes[i] is None:
                [(line, row)] = table.take([i]).rows()
                kinds[i] = _kind(row, f"{file}:{line}")
    return kinds


def _kind(row: Mapping[str, Any], place: str) -> str:
    """Return the type of an event that is not in Jepsen's exact spelling, or raise InputError."""
    if row.get("process") is None or "type" not in row:
        raise InputError(
            f"{place}: not an event: expected a map with :process, :type, :f and :value"
        )
    kind = parse_outcome(row["type"])
    if not kind:
        raise InputError(
            f"{place}: :type: {row['type']!r} is not accepted; it takes :invoke, :ok, :fail or "
            ":info"
        )
    if row.get("f") is None and kind == "invoke":
        raise InputError(
            f"{place}: not an event: the field :f, which names the operation, is missing"
        )
    return kind


def numbered_processes(names: Sequence[Any]) -> list[int]:
    """Convert process ids to integers. Names get unused numbers in order of first appearance."""
    if set(map(type, names)) <= {int}:
        return list(names)
    ids = [coerce_integer(name) for name in names]
    free = max((name for name in ids if isinstance(name, int)), default=-1) + 1
    numbers: dict[str, int] = {}
    for name in ids:
        if not isinstance(name, int) or isinstance(name, bool):
            numbers.setdefault(dumps(name), free + len(numbers))
    return [
        name if isinstance(name, int) and not isinstance(name, bool) else numbers[dumps(name)]
        for name in ids
    ]


# ---- order ---------------------------------------------------------------------------------------


def _times(table: ColumnTable, file: str, clock: str) -> Numbers:
    """Return each event's time in nanoseconds, or -1 for all events if the file has no times.

    Raise InputError if only some events lack a time.
    """
    numbers = table.numbers("time")
    if numbers is not None and numbers.min() < _DAYS_NS:
        return numbers
    times = read_times(table, "time", clock, "ns", file)
    if set(times) <= {None, -1}:
        return np.full(len(times), -1)
    if None in times:
        line = table.lines[times.index(None)]
        raise InputError(f"{file}:{line}: :time is missing, although other events have a time")
    return np.array(times, np.int64)


def _are_monotonic_by_process(processes: Numbers, times: Numbers) -> bool:
    """Return whether the timestamps never decrease within any one process."""
    former = _previous_events(processes)
    return not (times < times[former])[former >= 0].any()


def _previous_events(processes: Numbers) -> Numbers:
    """Return the index of the previous event of each event's process, or -1 if there is none."""
    order = np.argsort(processes, kind="stable")
    same = processes[order[1:]] == processes[order[:-1]]
    former = np.full(len(order), -1)
    former[order[1:][same]] = order[:-1][same]
    return former


def _instants(times: Numbers, begins: npt.NDArray[np.bool_], exact_times: Sequence[Any]) -> Numbers:
    """Convert event times to microseconds that never decrease and that keep the events' order.

    Without timestamps, the events are numbered. `exact_times` holds the times (`:at`) that capray's
    own EDN files specify for some events.
    """
    if (times == -1).all():
        return np.arange(len(times))
    at, moves = times // 1000, begins.copy()
    if times.min() == -1:
        at = np.maximum(at, 0)
    for i, place in enumerate(exact_times):
        if place is not None:
            at[i], moves[i] = place, False
    # An invocation directly after a completion must be at least one microsecond later. The
    # following events are shifted too, until their own timestamps catch up.
    moves[1:] &= ~moves[:-1]
    moves[0] = False
    later = np.cumsum(moves)
    return np.maximum.accumulate(at - later) + later


def _paired(events: Events, file: str) -> EventPairs:
    """Match each invocation with its completion. Raise InputError if the events do not pair up."""
    begins, functions, former = events.begins, events.functions, _previous_events(events.processes)
    is_open = (former >= 0) & begins[former]  # The event's process has a pending operation.
    completions = np.flatnonzero(is_open & ~begins)
    ends = np.full(len(former), -1)
    ends[former[completions]] = completions
    pairs = EventPairs(np.flatnonzero(begins).tolist(), ends[begins].tolist())
    others = [end for begin, end in zip(*pairs) if end >= 0 and functions[begin] != functions[end]]
    for i in sorted([*np.flatnonzero(begins == is_open).tolist(), *others]):
        _refuse_unpaired(events, i, former[i] if is_open[i] else -1, file)
    return pairs


def _refuse_unpaired(events: Events, i: int, opened: int, file: str) -> None:
    """Raise InputError if event `i` does not fit its process's pending invocation `opened`.

    `opened` is -1 if no invocation is pending. A stray `:info` is accepted, and so is a completion
    without `:f`.
    """
    table, kinds, functions = events.table, events.kinds, events.functions
    place = f"{file}:{table.lines[i]}: process {events.processes[i]}"
    if kinds[i] == "invoke":
        raise InputError(
            f"{place} begins an operation before its previous operation (line "
            f"{table.lines[opened]}) has completed. End an operation of unknown outcome with "
            ":info."
        )
    if opened >= 0 and functions[i]:
        raise InputError(
            f"{place} completes :{functions[i]}, but its invocation (line "
            f"{table.lines[opened]}) was :{functions[opened]}"
        )
    if opened < 0 and kinds[i] != "info":  # A stray :info is only a comment.
        raise InputError(
            f"{place} has an :{kinds[i]} event whose invocation is missing or already completed"
        )


# ---- arguments and results -----------------------------------------------------------------------


def _operations(events: Events, pairs: EventPairs) -> list[Operation]:
    """Build an operation from each pair of events. An `:info` event's time becomes the deadline."""
    table, begins = events.table, events.begins
    cells, keys, results = table.cells("value"), table.cells("key"), table.given("result")
    kinds = [*events.kinds, "info"]  # Index -1 means that there is no completion.
    functions = [events.functions[i] for i in pairs.begins]
    arguments, answers = [cells[i] for i in pairs.begins], [cells[i] for i in pairs.ends]
    if "cas" in functions and "key" not in table.columns:
        arguments, answers = _cas_of_pairs(functions, arguments), _cas_of_pairs(functions, answers)
    if "key" not in table.columns and are_independent_tuples(functions, arguments):
        keys, arguments = [key for key, _ in arguments], [value for _, value in arguments]
        answers = [
            pair[1] if pair.__class__ is list and len(pair) == 2 else pair for pair in answers
        ]
    else:
        keys = [keys[i] for i in pairs.begins]
    ops = []
    for process, f, key, value, answer, begin, end, invoke, complete in zip(
        events.processes[begins].tolist(),
        functions,
        _map_distinct(key_text, keys),
        arguments,
        answers,
        *pairs,
        events.at[begins].tolist(),
        events.at[pairs.ends].tolist(),
    ):
        kind, result = kinds[end], results[begin]
        if kind != "info" and results[end] is not UNSET:
            result = results[end]
        elif kind == "ok":
            value, result = request_and_answer(f, value, answer)
        op = Operation(
            process=process,
            f=f,
            key=key,
            value=value,
            result=None if result is UNSET else result,
            invoke=invoke,
            complete=None if kind == "info" else complete,
            type=kind,
        )
        if kind == "info" and end >= 0:
            op.deadline = complete
        ops.append(op)
    return ops


def _cas_of_pairs(functions: Sequence[str], values: Sequence[Any]) -> list[Any]:
    """Rewrite compare-and-set values of the form `[key old new]` as `[key [old new]]`."""
    return [
        [value[0], value[1:]]
        if f == "cas" and value.__class__ is list and len(value) == 3
        else value
        for f, value in zip(functions, values)
    ]


def are_independent_tuples(functions: Sequence[str], invoked_values: Sequence[Any]) -> bool:
    """Return whether the values of the invocations are `[key value]` tuples of jepsen.independent.

    Every value must be a pair. Transactions, Kafka micro-operations and the plain `[old new]` of a
    compare-and-set are not such tuples.
    """
    if (
        set(map(type, invoked_values)) != {list}
        or set(map(len, invoked_values)) != {2}
        or "txn" in functions
    ):
        return False
    if not {dict, type(None)}.isdisjoint([type(key) for key, _ in invoked_values]):
        return False
    if any(map(are_kafka_micro_ops, invoked_values)):
        return False
    swapped = zip(functions, invoked_values) if "cas" in functions else ()
    return all(isinstance(pair[1], list) and len(pair[1]) == 2 for f, pair in swapped if f == "cas")


def request_and_answer(f: str, asked: Any, answered: Any) -> tuple[Any, Any]:
    """Return the value and the result of a successful operation from the values of its two events.

    A completion that only repeats a write's argument has no result, except that a successful
    compare-and-set has the result True.
    """
    if asked is None:
        return (answered, None) if f in WRITE_A_VALUE else (None, answered)
    kind = asked.__class__
    same = (
        answered.__class__ is kind
        and answered == asked
        and (kind in _SCALARS or dumps(answered) == dumps(asked))
    )
    if f in ASK_NOTHING:
        return None if same else asked, answered
    if not same:
        return asked, answered
    return asked, True if f == "cas" else None


_SCALARS = frozenset((int, str, type(None), bool))


# ---- optional fields -----------------------------------------------------------------------------


def copy_optional_fields(
    ops: Sequence[Operation], table: ColumnTable, pairs: EventPairs, file: str
) -> None:
    """Copy optional fields such as `node` and `error` from a table's rows into `ops`, in place.

    The completion's value takes precedence over the invocation's. Raise InputError for an invalid
    node.
    """
    for name in ("final?", *EXTRAS):
        if name not in table.columns:
            continue
        cells = table.given(name)
        if name == "node":
            cells = _nodes(cells, file)
        elif name == "error":
            cells = [cell if isinstance(cell, (str, *_NOTHING)) else dumps(cell) for cell in cells]
        elif name == "final?":  # Jepsen's generators mark the final reads this way.
            name, cells = "final", [True if cell is True else UNSET for cell in cells]
        for op, begin, end in zip(ops, *pairs):
            if end >= 0 and cells[end] is not UNSET:
                setattr(op, name, cells[end])
            elif cells[begin] is not UNSET and not is_set(op, name):
                setattr(op, name, cells[begin])


_NOTHING = (type(None), UnsetType)


def _nodes(cells: Sequence[Any], file: str) -> list[Any]:
    """Convert node names to numbers. Raise InputError if a cell is neither a name nor a number."""
    nodes = [coerce_integer(cell) for cell in cells]
    for node in nodes:
        if not isinstance(node, (int, str, *_NOTHING)):
            raise InputError(f"{file}: " + str(invalid_value("node", node, "a number or a name")))
    numbers = numbered_nodes([node for node in nodes if isinstance(node, str)])
    return [numbers[node] if isinstance(node, str) else node for node in nodes]


def numbered_nodes(names: Iterable[str]) -> dict[str, int]:
    """Number node names from 0. Jepsen's `n1` becomes node 0, unless there is also an `n0`.

    Names without a common prefix and a number are numbered alphabetically.
    """
    known = sorted(set(names))
    parts = [part for name in known if (part := _NUMBERED.fullmatch(name))]
    if len(parts) < len(known) or len({part[1] for part in parts}) != 1:
        return {name: number for number, name in enumerate(known)}
    numbers = [int(part[2]) for part in parts]
    return {name: number - min(1, *numbers) for name, number in zip(known, numbers)}


# ---- operations as events ------------------------------------------------------------------------


def format_edn_history(ops: Sequence[Operation]) -> str:
    """Format operations as Jepsen's EDN, with one event per line in order of time.

    `events_to_operations` restores the operations exactly. At equal times, invocations precede
    completions unless they follow an event of their own process. An invocation that follows a
    completion at the same time gets the field `:at`, so that the reader does not shift its time.
    """
    explicit = _needs_keys(ops)
    ends = _event_ends(ops)
    rows: list[tuple[int, int, int, dict[str, Any]]] = []
    turn: dict[int, tuple[int, int]] = {}
    for i in sorted(range(len(ops)), key=lambda i: (ops[i].invoke, ends[i] is None, ends[i] or 0)):
        op, at = ops[i], ends[i]
        former, rank = turn.get(op.process, (-1, -1))
        rank = rank + 1 if former == op.invoke else 0
        rows.append((op.invoke, rank, i, _event(op, "invoke", op.invoke, explicit)))
        if at is not None:
            rank = rank + 1 if at == op.invoke else 1
            turn[op.process] = (at, rank)
            rows.append((at, rank, i, _event(op, op.type, at, explicit)))
    completed = -1
    lines = []
    for at, _, _, body in sorted(rows, key=lambda row: row[:3]):
        if body[":type"] != ":invoke":
            completed = at
        elif completed == at:
            body[":at"] = at
        lines.append(dumps(body) + "\n")
    return "".join(lines)


def _event_ends(ops: Sequence[Operation]) -> list[int | None]:
    """Return the time of each operation's closing event, or None if it has no such event.

    An `info` operation closes at its deadline or at its process's next invocation, whichever is
    first.
    """
    ends = [op.complete for op in ops]
    onward: dict[int, int] = {}
    for i in sorted(range(len(ops)), key=lambda i: -ops[i].invoke):
        op = ops[i]
        if op.complete is None:
            limits = [at for at in (op.deadline, onward.get(op.process)) if at is not None]
            ends[i] = max(op.invoke, min(limits)) if limits else None
        onward[op.process] = op.invoke
    return ends


def _needs_keys(ops: Sequence[Operation]) -> bool:
    """Return whether events need an explicit `:key`, because `[key value]` tuples would be
    misread.
    """
    tuples = bool(ops) and all(op.key is not None for op in ops)
    if not tuples and any(op.key is not None for op in ops):
        return True
    arguments = [[_key(op.key), op.value] if tuples else op.value for op in ops]
    return are_independent_tuples([op.f for op in ops], arguments) != tuples


def _key(key: str | None) -> int | str | None:
    return int(key) if key is not None and _PLAIN_INTEGER.fullmatch(key) else key


def is_set(op: Operation, name: str) -> bool:
    """Return whether an operation's optional field `name` is neither None nor False."""
    value = getattr(op, name)
    return value is not None and value is not False


def _event(op: Operation, kind: str, at: int, explicit: bool) -> dict[str, Any]:
    extra: dict[str, Any] = {}
    value = op.value
    if kind == "invoke":
        extra = {f":{name}": getattr(op, name) for name in EXTRAS if is_set(op, name)}
        if op.type == "info" and op.result is not None:
            extra[":result"] = op.result
    elif kind == "info":
        extra = {":deadline": op.deadline} if op.deadline != at else {}
    else:
        value = op.value if op.result is None or op.type != "ok" or op.f == "cas" else op.result
        read_back = (
            request_and_answer(op.f, op.value, value) if op.type == "ok" else (op.value, None)
        )
        if dumps(read_back) != dumps((op.value, op.result)):
            extra = {":result": op.result}
    body: dict[str, Any] = {":process": op.process, ":type": f":{kind}", ":f": f":{op.f}"}
    body[":value"] = value if explicit or op.key is None else [_key(op.key), value]
    if explicit:
        body[":key"] = _key(op.key)
    return {**body, ":time": at * 1000, **extra}
