"""Logs of SQL statements, Plume's and dbcop's formats, outcome words and steps as objects."""

import io
import json
import sys
from collections.abc import Callable
from itertools import zip_longest
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.random_strings import strings

from capray.commands.check import check
from capray.errors import InputError, InputWarning
from capray.measures.checkers.transactions.micro_ops import steps_of
from capray.record import memory_guard
from capray.record.history_files import read_history
from capray.record.importers.session_histories import read_session_history

pytestmark = pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
Sessions = list[list[tuple[list[list[Any]], bool]]]  # steps, and whether they were committed
STEP = st.tuples(st.sampled_from("rw"), st.integers(0, 3), st.integers(0, 99)).map(list)
TRANSACTION = st.tuples(st.lists(STEP, min_size=1, max_size=3), st.booleans())
SESSIONS = st.lists(st.lists(TRANSACTION, min_size=1, max_size=3), min_size=1, max_size=3)
QUICK = settings(max_examples=12, derandomize=True, deadline=None)


def as_plume(sessions: Sessions) -> str:
    return "".join(
        f"{verb}({key},{value},{session},{10 * number + session if committed else -1})\n"
        for session, transactions in enumerate(sessions)
        for number, (steps, committed) in enumerate(transactions)
        for verb, key, value in steps
    )


def as_dbcop(sessions: Sessions) -> str:
    def event(verb: str, key: int, value: int) -> Any:
        return {"Read" if verb == "r" else "Write": {"variable": key, "version": value}}

    data = [
        [{"events": [event(*step) for step in steps], "committed": ok} for steps, ok in session]
        for session in sessions
    ]
    return json.dumps({"params": {"id": 0}, "info": "test", "data": data}, indent=1)


def as_old_dbcop(sessions: Sessions) -> str:
    def event(verb: str, key: int, value: int) -> Any:
        return {"write": verb == "w", "variable": key, "value": value, "success": True}

    return json.dumps(
        [
            [{"events": [event(*step) for step in steps], "success": ok} for steps, ok in session]
            for session in sessions
        ]
    )


def as_dbcop_text(sessions: Sessions) -> str:
    def transaction(steps: list[list[Any]], committed: bool) -> str:
        events = [f"k{key}{'==' if verb == 'r' else ':='}{value}" for verb, key, value in steps]
        return f"[{' '.join(events)}]{'' if committed else '!'}"

    lines = [" ".join(transaction(*txn) for txn in session) for session in sessions]
    return "// sessions\n" + "\n---\n".join(lines) + "\n"


def as_statements(sessions: Sessions, has_ids: bool = True) -> str:
    """Return a table in which the statements of the sessions alternate."""
    logs = [
        [
            f"{number if has_ids else ''},{session},{statement}"
            for number, (steps, committed) in enumerate(transactions)
            for statement in (
                "BEGIN,,",
                *(f"{'SELECT' if verb == 'r' else 'UPDATE'},{k},{v}" for verb, k, v in steps),
                "COMMIT,," if committed else "ROLLBACK,,",
            )
        ]
        for session, transactions in enumerate(sessions)
    ]
    rows = [row for turn in zip_longest(*logs) for row in turn if row]
    timed = [f"{row},{10 * at},{10 * at + 5}\n" for at, row in enumerate(rows)]
    return "xid,client,statement,key,value,start,end\n" + "".join(timed)


def as_objects(sessions: Sessions) -> str:
    return "".join(
        json.dumps({"session": session, "ops": objects, "status": ("aborted", "committed")[ok]})
        + "\n"
        for session, transactions in enumerate(sessions)
        for steps, ok in [*transactions, ([["r", 0, 0]], False)]
        for objects in [[{"op": verb.upper(), "key": k, "value": v} for verb, k, v in steps]]
    )


WRITERS: dict[str, Callable[[Sessions], str]] = {
    "plume": as_plume,
    "dbcop": as_dbcop,
    "old dbcop": as_old_dbcop,
    "dbcop text": as_dbcop_text,
    "statements": as_statements,
    "statements without ids": lambda sessions: as_statements(sessions, has_ids=False),
    "objects": as_objects,
}


def run_check(folder: Path, text: str, **options: Any) -> dict[str, Any]:
    (folder / "h").write_text(text)
    out = io.StringIO()
    status = check([folder / "h"], json=True, out=out, err=out, **options)
    return {"error": out.getvalue()} if status == 2 else json.loads(out.getvalue())


def anomalies(folder: Path, text: str, **options: Any) -> list[str]:
    return list(run_check(folder, text, **options)["anomalies"])


@QUICK
@given(sessions=SESSIONS)
def test_transactions_round_trip_through_every_format(
    tmp_path_factory: pytest.TempPathFactory, sessions: Sessions
) -> None:
    sessions[0][0] = sessions[0][0][0], True
    path = tmp_path_factory.mktemp("formats") / "h"
    for name, write in WRITERS.items():
        path.write_text(write(sessions))
        ops = read_history(path)
        for session, transactions in enumerate(sessions):
            read = [
                ([[verb, int(str(k).lstrip("k")), v] for verb, k, v in steps_of(op)], op.type)
                for op in ops
                if op.process == session
            ]
            committed = [steps for steps, kind in read if kind == "ok"]
            assert committed == [steps for steps, ok in transactions if ok], name
            aborted = [s for steps, kind in read if kind == "fail" for s in steps if s[0] == "w"]
            expected = [s for steps, ok in transactions if not ok for s in steps if s[0] == "w"]
            assert aborted == expected, name


@settings(QUICK, max_examples=60)
@given(
    st.sampled_from(list(WRITERS)[:4]), st.integers(0, 400), strings('[]{}(),:=!-"1x\n', max_size=3)
)
def test_a_corrupted_file_is_either_parsed_or_rejected_with_a_single_line_error(
    name: str, position: int, junk: str
) -> None:
    text = WRITERS[name]([[([["w", 1, 2], ["r", 2, 0]], True)], [([["r", 1, 2]], False)]])
    position %= len(text)
    try:
        history = read_session_history(text[:position] + junk + text[position + 1 :], "h")
    except InputError as error:
        assert str(error).startswith("h:") and "\n" not in str(error)
    else:
        assert history is None or len(history.operations) == len(history.lines)


@pytest.mark.repeats
@pytest.mark.parametrize("name", WRITERS)
def test_parsing_cost_grows_linearly_with_the_number_of_transactions(
    tmp_path: Path, name: str
) -> None:
    def calls(count: int) -> int:
        session = [([["r", 1, n], ["w", 1, n + 1]], True) for n in range(count)]
        (tmp_path / "h").write_text(WRITERS[name]([session, session]))
        events: list[str] = []
        sys.setprofile(lambda frame, event, argument: events.append(event))
        try:
            read_history(tmp_path / "h")
        finally:
            sys.setprofile(None)
        return len(events)

    assert calls(20) * 4.4 > calls(80)


@pytest.mark.parametrize("name", WRITERS)
def test_every_format_keeps_the_order_of_a_session(tmp_path: Path, name: str) -> None:
    first, second = ([["w", 3, 41]], True), ([["r", 3, 41], ["w", 3, 42]], True)
    text = WRITERS[name]([[first, second, ([["r", 3, 41]], True)]])
    levels = run_check(tmp_path, text, consistency="ladder")["levels"]
    assert levels["serializable"] == "valid"
    assert levels["strong-session-snapshot-isolation"] == "invalid"


def test_the_plume_format_starts_every_key_at_zero(tmp_path: Path) -> None:
    assert anomalies(tmp_path, "w(4,8,0,0)\nr(4,0,1,1)\n") == []
    assert anomalies(tmp_path, "w(4,8,0,0)\nr(4,9,1,1)\n") == ["garbage read"]
    assert anomalies(tmp_path, "w(4,8,0,-1)\nr(4,8,1,1)\n") == ["aborted read"]
    assert "h:2: line: 'r(4,8)' is not" in run_check(tmp_path, "w(4,8,0,0)\nr(4,8)\n")["error"]


def statement_log(*rows: str) -> str:
    """Return a table of the rows `transaction,client,op,key,value,result,status,error`."""
    padded = [row + "," * (7 - row.count(",")) for row in rows]
    lines = [f"{10 * at},{10 * at + 5},{row}\n" for at, row in enumerate(padded)]
    return "start,end,tx,client,op,key,value,result,status,error\n" + "".join(lines)


@pytest.mark.parametrize(
    ("ending", "outcome", "writes"),
    [
        (["7,a,commit"], "ok", 1),
        (["7,a,rollback"], "fail", 1),
        (["7,a,commit,,,,aborted", "7,a,rollback"], "fail", 1),
        (["7,a,commit,,,ROLLBACK,ok"], "fail", 1),
        (["7,a,commit,,,,error,40001 could not serialize access"], "fail", 1),
        (["7,a,commit,,,,timeout"], "info", 1),
        ([], "info", 1),
        (["7,a,update,y,5,,fail", "7,a,commit"], "ok", 1),
        (["7,a,update,y,5,UPDATE 0", "7,a,commit"], "ok", 1),
        (["7,a,update,y,5,,timeout", "7,a,commit"], "info", 2),
        (["7,a,delete,y", ",a,commit"], "ok", 2),
    ],
)
def test_the_last_statements_of_a_transaction_decide_its_outcome(
    tmp_path: Path, ending: list[str], outcome: str, writes: int
) -> None:
    other = ("8,b,begin", "8,b,commit", ",b,update,z,1")
    (tmp_path / "h").write_text(statement_log(",a,begin", "7,a,update,x,4", *other, *ending))
    first, _, autocommit = read_history(tmp_path / "h")
    assert (first.type, len(first.value), autocommit.type) == (outcome, writes, "ok")


def test_a_transaction_column_joins_rows_without_begin_and_commit(tmp_path: Path) -> None:
    rows = ("p,a,read,x,,3", "q,b,read,y,,3", "p,a,write,y,4", "q,b,write,x,4")
    text = statement_log(*rows)
    assert anomalies(tmp_path, text) == ["write skew"]
    renamed = text.replace(",tx,", ",batch,")
    assert anomalies(tmp_path, renamed, columns="transaction=batch") == ["write skew"]
    assert run_check(tmp_path, text, columns="other=tx")["model"] == "register"
    assert "h:6: f: 'incr'" in run_check(tmp_path, statement_log(*rows, "q,b,incr,x,1"))["error"]


def test_statements_may_be_logged_as_invoke_and_ok_events(tmp_path: Path) -> None:
    rows = [(0, "read", 3), (1, "read", 3), (0, "write", 4), (1, "write", 5)]
    text = "".join(
        f"{{:process {process} :txn {process} :type :{kind} :f :{f} :key 1 :value {value}}}\n"
        for process, f, value in rows
        for kind in ("invoke", "ok")
    )
    assert anomalies(tmp_path, text, initial="3") == ["lost update"]


def test_a_transaction_column_whose_ids_never_repeat_is_ignored(tmp_path: Path) -> None:
    with pytest.warns(InputWarning, match="field tx is ignored"):
        report = run_check(tmp_path, statement_log("1,a,write,x,4", "2,a,read,x,,4"))
    assert report["model"] == "register"


@pytest.mark.parametrize(
    ("column", "yes", "no"),
    [
        ("committed", True, False),
        ("is_committed", "t", "f"),
        ("committed", 1, 0),
        ("aborted", False, True),
        ("outcome", "COMMIT", "ROLLED BACK"),
        ("type", "committed", "abort"),
    ],
)
def test_a_read_of_an_uncommitted_write_is_found(
    tmp_path: Path, column: str, yes: Any, no: Any
) -> None:
    rows = [
        {"process": at, "value": [[verb, "k", 6]], "start": 9 * at, "end": 9 * at + 3, column: flag}
        for at, (verb, flag) in enumerate((("w", no), ("r", yes)))
    ]
    assert anomalies(tmp_path, "\n".join(map(json.dumps, rows))) == ["aborted read"]


def test_the_memory_estimate_counts_the_reads_and_writes_inside_transactions(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(memory_guard, "free_bytes", lambda: 200_000)
    memory_guard.require_enough_memory('{"f":"read"}\n' * 100, "h")
    with pytest.raises(InputError, match="400 reads and writes.*Do not split transactions by key"):
        memory_guard.require_enough_memory(("[:r 1 2]" * 4 + "\n") * 100, "h")
