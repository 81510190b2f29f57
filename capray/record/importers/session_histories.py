"""Read the transaction histories of Plume, PolySI, AWDIT and dbcop.

These formats list the transactions of each session in order and have no timestamps. Every
transaction therefore gets the time 0: all transactions are concurrent in real time, and the
checker takes the order within a session from the order of the list.

Sources: AWDIT's `parse_plume_history` (one `w(key,value,session,transaction)` per line, the
transaction -1 marks an aborted write, and every key starts at 0); dbcop's history-format.md
(the JSON and the text form, where every variable starts as null); src/db/history.rs of the dbcop
that PolySI uses (events with `write`, `variable`, `value` and `success`, starting at 0).
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

from capray.errors import InputError, invalid_value
from capray.record.importers.fill_transaction_columns import step_from_object
from capray.record.record import Operation

_PLUME_START = re.compile(r"\s*[rw]\( *-?\d")
_PLUME_LINE = re.compile(r"([rw])\( *(-?\d{1,20}) *, *(-?\d{1,20}) *, *(\d{1,20}) *, *(-?\d+) *\)")
_ABORTED = "-1"
_JSON_START = re.compile(r'\[\s*+(?:\[\s*+\]\s*+,\s*+)*+\[\s*+\{\s*+"(?:events|committed|success)"')
_JSON_DATA = re.compile(r'"data"\s*+:\s*+' + _JSON_START.pattern)
_TEXT_START = re.compile(r"(?:\s++|//[^\n]*+|-++)*+\[\s*+[A-Za-z_]\w*+(?::=|==)")
_TEXT_TRANSACTION = re.compile(r"\s*+\[([^\[\]]*+)\](!?)")
_TEXT_EVENT = re.compile(r"([A-Za-z_]\w*+)(?::=(\d{1,20})|==(\d{1,20}|\?))")
_HEADER_CHARACTERS = 4000


class SessionTransaction(NamedTuple):
    """One transaction as a file lists it, with the line on which it begins."""

    line: int
    session: int
    steps: list[list[Any]]
    committed: bool


class SessionHistory(NamedTuple):
    """The transactions of a file, the line of each, and the value that every key starts with."""

    operations: list[Operation]
    lines: list[int]
    initial: int | None


def read_session_history(text: str, file: str) -> SessionHistory | None:
    """Return the history in `text`, or None if `text` has another format. Raises InputError."""
    if _PLUME_START.match(text):
        return _history(_read_plume(text, file), 0)
    if _TEXT_START.match(text):
        return _history(list(_read_dbcop_text(text, file)), None)
    header = text[:_HEADER_CHARACTERS].lstrip()
    if _JSON_START.match(header) or (header.startswith("{") and _JSON_DATA.search(header)):
        transactions = list(_read_dbcop_json(text, file))
        return _history(transactions, None if '"committed"' in text else 0)
    return None


def _history(transactions: Sequence[SessionTransaction], initial: int | None) -> SessionHistory:
    """Interleave the sessions evenly, because the search for a write order starts from the order
    of the operations and the sessions ran side by side."""
    lengths, seen = Counter(txn.session for txn in transactions), Counter[int]()
    progress = []
    for txn in transactions:
        progress.append(seen[txn.session] / lengths[txn.session])
        seen[txn.session] += 1
    ordered = [transactions[i] for i in sorted(range(len(progress)), key=progress.__getitem__)]
    operations = [
        Operation(
            process=txn.session,
            f="txn",
            key=None,
            value=txn.steps,
            result=None,
            invoke=0,
            complete=0,
            type="ok" if txn.committed else "fail",
        )
        for txn in ordered
    ]
    return SessionHistory(operations, [txn.line for txn in ordered], initial)


def _read_plume(text: str, file: str) -> list[SessionTransaction]:
    transactions: dict[tuple[str, str | int], SessionTransaction] = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if not line:
            continue
        event = _PLUME_LINE.fullmatch(line)
        if event is None:
            takes = "Plume's r(key,value,session,transaction) or w(...), with four integers"
            raise InputError(f"{file}:{number}: {invalid_value('line', line[:80], takes)}")
        verb, key, value, session, name = event.groups()
        owner = session, number if name == _ABORTED else name
        if owner not in transactions:
            transactions[owner] = SessionTransaction(number, int(session), [], name != _ABORTED)
        transactions[owner].steps.append([verb, int(key), int(value)])
    return list(transactions.values())


def _read_dbcop_text(text: str, file: str) -> Iterator[SessionTransaction]:
    session = 0
    for number, whole_line in enumerate(text.split("\n"), 1):
        line, position = whole_line.partition("//")[0].strip(), 0
        if line and not line.strip("-"):
            session += 1
            continue
        while position < len(line):
            match = _TEXT_TRANSACTION.match(line, position)
            events = [_TEXT_EVENT.fullmatch(word) for word in match[1].split()] if match else []
            if match is None or not all(events):
                takes = "dbcop's transactions, such as [x:=1 y==2 z==?]"
                problem = invalid_value("transaction", line[position:][:80].strip(), takes)
                raise InputError(f"{file}:{number}: {problem}")
            steps = [_text_step(*event.groups()) for event in events if event]
            yield SessionTransaction(number, session, steps, not match[2])
            position = match.end()


def _text_step(variable: str, written: str | None, read: str) -> list[Any]:
    if written is not None:
        return ["w", variable, int(written)]
    return ["r", variable, None if read == "?" else int(read)]


class _JsonTransaction(msgspec.Struct):
    events: list[dict[str, Any]]
    committed: bool = True
    success: bool = True


class _JsonFile(msgspec.Struct):
    data: list[list[msgspec.Raw]]


def _read_dbcop_json(text: str, file: str) -> Iterator[SessionTransaction]:
    data, line, counted, position = text.encode(), 1, 0, 0
    try:
        if text.lstrip().startswith("{"):
            sessions = msgspec.json.decode(data, type=_JsonFile).data
        else:
            sessions = msgspec.json.decode(data, type=list[list[msgspec.Raw]])
        for session, raws in enumerate(sessions):
            for raw in raws:
                position = data.index(bytes(raw), position)
                line += data.count(b"\n", counted, position)
                counted, position = position, position + len(raw)
                txn = msgspec.json.decode(raw, type=_JsonTransaction)
                committed = txn.committed and txn.success
                events = [e for e in txn.events if e.get("success", True) or not committed]
                steps = [_json_step(event, f"{file}:{line}") for event in events]
                yield SessionTransaction(line, session, steps, committed)
    except msgspec.MsgspecError as error:
        raise InputError(f"{file}:{line}: dbcop's sessions cannot be read: {error}") from None


def _json_step(event: dict[str, Any], place: str) -> list[Any]:
    step = step_from_object(event)
    if step is None:
        takes = "dbcop's Read or Write, with a variable and a version"
        raise InputError(f"{place}: {invalid_value('event', event, takes)}")
    return step
