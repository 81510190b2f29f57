"""Histories under other names: tables, logs, other tools' fields; each is judged as it was meant."""

import io
import json
import os
import subprocess
import sys
import warnings
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.extended import extended

from capray.commands.check import check
from capray.errors import InputError
from capray.record.history_files import read_history
from capray.record.importers.timestamps import parse_times_ns

# A bakery: one order is written, then read. `{}` is what was read, or when.
TABLE = "start,end,client,op,key,value,result\n5,9,ann,write,bun,12,ok\n12,15,bob,read,bun,,{}\n"
EPOCH_MS = TABLE.replace("\n5,9", "\n1767225600100,1767225600112").replace(
    "12,15", "1767225600130,1767225600141"
)
ISO = TABLE.replace("\n5,9", "\n2026-01-01T08:00:00.1Z,2026-01-01T08:00:00.112Z").replace(
    "12,15", "2026-01-01 09:00:00.13+01:00,2026-01-01 09:00:00.141+01:00"
)
SPREADSHEET = "Orders of Monday;;;;;;\n" + TABLE.replace(",", ";").replace(
    "start;end", "Start (ms);End (ms)"
)
EVENTS = """at_ms,who,event,op,key,value
100,ann,request,write,bun,12
112,ann,response,write,bun,
130,bob,request,read,bun,
141,bob,response,read,bun,{}
"""
LOG = """INFO  jepsen.core - Running test
INFO  jepsen.util - 6\t:invoke\t:write\t12
INFO  jepsen.util - 6\t:ok\t:write\t12
INFO  jepsen.util - :nemesis\t:info\t:start\t"n1 is cut off"
INFO  jepsen.util - 2\t:invoke\t:read\tnil
INFO  jepsen.util - 2\t:ok\t:read\t{}
INFO  jepsen.util - 3\t:invoke\t:cas\t[12 13]
INFO  jepsen.util - 3\t:info\t:cas\t:timed-out
"""


def lines(*rows: dict[str, Any]) -> str:
    return "".join(json.dumps(row) + "\n" for row in rows)


PORCUPINE = lines(
    {
        "ClientId": 4,
        "Input": {"Op": "put", "Key": "bun", "Value": "12"},
        "Call": 1200,
        "Output": {"Value": ""},
        "Return": 1500,
    },
    {
        "ClientId": 5,
        "Input": {"Op": "get", "Key": "bun", "Value": ""},
        "Call": 1700,
        "Output": {"Value": "{}"},
        "Return": 1900,
    },
)
NO_F = lines(
    {"process": 1, "type": "write", "object": "bun", "value": 12, "start": 1, "stop": 2},
    {"process": 2, "type": "read", "object": "bun", "output": "{}", "start": 3, "stop": 4},
).replace('"{}"', "{}")


def told(tmp_path: Path, text: str, name: str = "h.csv", **options: Any) -> tuple[int, str]:
    (tmp_path / name).write_text(text, encoding="utf-8")
    out = io.StringIO()
    options.setdefault("proof", True)
    return check([tmp_path / name], out=out, err=out, **options), out.getvalue()


@pytest.mark.parametrize(
    "text",
    [
        TABLE,
        TABLE.replace(",", "\t"),
        "sep=;\n" + TABLE.replace(",", ";"),
        EPOCH_MS,
        ISO,
        SPREADSHEET,
        EVENTS,
        LOG,
        LOG.replace("INFO  jepsen.util - ", ""),
        "\n".join(f"[{line}]" for line in LOG.replace("INFO  jepsen.util - ", "").splitlines()[1:]),
        PORCUPINE,
        NO_F,
        "# of Monday\n```\n" + TABLE + "```\n",
        "```json\n" + NO_F + "```\n",
    ],
    ids=[
        "csv",
        "tabs",
        "sep",
        "epoch",
        "iso",
        "spreadsheet",
        "events",
        "log",
        "history.txt",
        "vectors",
        "porcupine",
        "names",
        "remark",
        "fence",
    ],
)
def test_a_history_gets_the_same_verdict_under_any_common_column_names(
    tmp_path: Path, text: str
) -> None:
    assert told(tmp_path, text.replace("{}", "12"), initial="null")[0] == 0
    status, said = told(tmp_path, text.replace("{}", "99"), initial="null")
    assert (status, "99" in said) == (1, True), said


def test_the_columns_option_maps_unrecognized_column_names_to_fields(tmp_path: Path) -> None:
    odd = TABLE.replace("client,op", "baker,what").replace("{}", "12")
    status, said = told(tmp_path, odd)
    assert status == 2 and "process is missing. The row has invoke, complete, baker" in said
    assert "--columns process=NAME" in said
    assert told(tmp_path, odd, columns="process=baker,f=what")[0] == 0
    status, said = told(tmp_path, odd, columns="process=cook")
    assert status == 2 and "columns: process: 'cook' is not accepted; it takes a column of" in said
    assert "takes FIELD=COLUMN" in told(tmp_path, odd, columns="baker")[1]


def test_an_ignored_field_produces_a_warning(tmp_path: Path) -> None:
    row = {"process": 1, "f": "write", "thing": "bun", "value": 1, "invoke": 1, "complete": 2}
    (tmp_path / "h.jsonl").write_text(lines(row))
    with pytest.warns(match="These fields are ignored: thing"):
        [op] = read_history(tmp_path / "h.jsonl")
    assert (op.key, op.type) == (None, "ok")
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert read_history(tmp_path / "h.jsonl", {"key": "thing"})[0].key == "bun"


def test_outcome_synonyms_map_to_ok_info_and_fail(tmp_path: Path) -> None:
    text = "process,f,value,status,invoke,complete\n"
    words = ("Success", "timeout", "ERROR", "rejected", "timed out")
    text += "".join(f"{i},write,{i},{word},{i}0,{i}5\n" for i, word in enumerate(words))
    (tmp_path / "h.csv").write_text(text)
    found = [(op.type, op.complete, op.deadline) for op in read_history(tmp_path / "h.csv")]
    assert found == [
        ("ok", 5, None),
        ("info", None, 15),
        ("info", None, 25),
        ("fail", 35, None),
        ("info", None, 45),
    ]


def test_timeout_is_an_outcome_in_the_result_column_unless_written_as_a_value(
    tmp_path: Path,
) -> None:
    """A write that timed out may have happened; `timeout` that was written is a value."""
    late = TABLE.replace("12,ok", "12,timeout")
    (tmp_path / "h.csv").write_text(late.format("12"))
    assert [op.type for op in read_history(tmp_path / "h.csv")] == ["info", "ok"]
    (tmp_path / "h.csv").write_text(TABLE.replace(",12,", ",timeout,").format("timeout"))
    assert [op.type for op in read_history(tmp_path / "h.csv")] == ["ok", "ok"]


def test_nanosecond_timestamps_keep_their_order_after_rounding(tmp_path: Path) -> None:
    """What ended 200 ns before another began was not at the same time."""
    text = "process,f,value,start_ns,end_ns\n0,write,1,1000,1200\n1,write,2,1400,1900\n"
    (tmp_path / "h.csv").write_text(text)
    first, second = read_history(tmp_path / "h.csv")
    assert first.complete is not None and first.complete < second.invoke


@pytest.mark.parametrize(
    ("cells", "name", "meant"),
    [
        ([1767225600], "start", 1767225600 * 10**9),
        (["1767225600100"], "start", 1767225600100 * 10**6),
        ([1767225600.125], "start", 1767225600125 * 10**6),
        (["2026-01-01T00:00:00.000000001Z"], "start", 1767225600 * 10**9 + 1),
        (["2026-01-01 01:00+01:00"], "start", 1767225600 * 10**9),
        ([7], "start", 7000),
        ([7], "start_ms", 7 * 10**6),
        ([0.5], "start", 5 * 10**8),
        (["7 ms", "8ms"], "start", 7 * 10**6),
        ([None, ""], "start", None),
    ],
)
def test_timestamps_in_different_units_are_converted_to_nanoseconds(
    cells: list[Any], name: str, meant: int | None
) -> None:
    assert parse_times_ns(cells, name, "us")[0] == meant


@given(st.integers(1_300_000_000, 2_400_000_000), st.sampled_from(["s", "ms", "us", "ns"]))
def test_the_unit_of_an_epoch_timestamp_is_inferred_from_its_magnitude(
    second: int, unit: str
) -> None:
    scale = {"s": 1, "ms": 1000, "us": 10**6, "ns": 10**9}[unit]
    assert parse_times_ns([second * scale], "t", "us") == [second * 10**9]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("1,write,5\n2,read,5\n", ":1: the first line must name the columns"),
        (
            TABLE.replace("ann,write", 'ann,"write,x"').replace("12,ok", "[1, 2],ok"),
            "8 cells, but there are 7",
        ),
        (TABLE.replace("\n5,", "\n01/02/2026 5:00,"), "start: '01/02/2026 5:00' is not accepted"),
        ("hello\n", "nor a row of a table; capray reads JSON Lines"),
    ],
)
def test_a_malformed_table_is_rejected_with_a_single_line_error(
    tmp_path: Path, text: str, says: str
) -> None:
    status, said = told(tmp_path, text)
    assert status == 2 and says in said and said.count("\n") == 1, said


def test_a_table_read_in_chunks_keeps_its_value_types_and_line_numbers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Lines are read some thousand at a time: what a column holds may change between them."""
    monkeypatch.setattr("capray.record.importers.read_any_format._LINES_AT_ONCE", 2)
    text = "op,start,end,client,value,result\n\nwrite,1,2,7,12,\nwrite,3,4,7,007,\n"
    text += 'read,5,6,7,,007\nwrite,7,8,ann,"a\nb",\nread,9,10,ann,,"a\nb"\nread,11,12,ann,,12\n'
    status, said = told(tmp_path, text)
    assert status == 1 and "read -> 12" in said
    assert [op.value for op in read_history(tmp_path / "h.csv")][:2] == [12, "007"]
    assert "h.csv:10: " in told(tmp_path, text.replace("read,11,", ",11,"))[1]


def test_a_history_too_large_for_memory_is_rejected_up_front(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("capray.record.memory_guard.free_bytes", lambda: 1000)
    status, said = told(tmp_path, TABLE.replace("{}", "12"))
    assert status == 2 and "h.csv: 3 lines need about 0.0 GB of memory" in said


# ---- what updates were answered ------------------------------------------------------------------


def ops(*rows: tuple[str, Any, Any]) -> str:
    """(f, value, result), one after another."""
    return lines(
        *(
            {
                "process": i,
                "f": f,
                "value": value,
                "result": result,
                "invoke": 10 * i,
                "end": 10 * i + 5,
            }
            for i, (f, value, result) in enumerate(rows)
        )
    )


@pytest.mark.parametrize(
    ("rows", "status"),
    [
        ([("acquire", None, True), ("acquire", None, False), ("release", None, True)], 0),
        ([("acquire", None, False)], 1),
        ([("acquire", None, 1), ("acquire", None, 0)], 0),
        ([("acquire", None, 1), ("acquire", None, 2)], 1),
        ([("write", 1, None), ("cas", [1, 2], 1), ("cas", [1, 3], 0), ("read", None, 2)], 0),
        ([("write", 1, None), ("cas", [1, 2], "true"), ("cas", [2, 3], "false")], 1),
        (
            [
                ("enqueue", 7, True),
                ("enqueue", 8, False),
                ("dequeue", None, 7),
                ("dequeue", None, None),
            ],
            0,
        ),
        (
            [
                ("enqueue", 7, True),
                ("enqueue", 8, True),
                ("dequeue", None, 7),
                ("dequeue", None, None),
            ],
            1,
        ),
        ([("increment", 1, 1), ("increment", 1, 2), ("increment", 1, 2)], 1),
        ([("increment", 1, 0), ("increment", 1, 1), ("read", None, 2)], 0),
        ([("increment", 1, 1), ("increment", 1, 1), ("read", None, 2)], 0),
        ([("add", 5, 5), ("decrement", 2, 3), ("read", None, 3)], 0),
        ([("add", 5, 5), ("decrement", 2, 4), ("read", None, 3)], 1),
    ],
)
def test_the_results_of_update_operations_affect_the_verdict(
    tmp_path: Path, rows: list[Any], status: int
) -> None:
    found, said = told(tmp_path, ops(*rows), "h.jsonl")
    assert found == status, said


def test_the_output_notes_that_put_results_were_not_checked(tmp_path: Path) -> None:
    said = told(tmp_path, ops(("put", "a", "old"), ("get", None, "a")), "h.jsonl")[1]
    assert "The results of put operations were not checked" in said


# ---- initial values, several logs, what is printed -----------------------------------------------


def test_the_together_option_checks_several_files_as_a_single_history(tmp_path: Path) -> None:
    head = "process,f,value,result,invoke,complete\n"
    files = [tmp_path / "ann.csv", tmp_path / "bob.csv"]
    files[0].write_text(head + "1,write,71,,100,180\n1,write,72,,300,340\n")
    files[1].write_text(head + "1,read,,71,250,290\n1,read,,72,400,440\n")
    out = io.StringIO()
    assert check(files, out=out, err=out) == 1
    assert f"{files[1]}: a value that was read here was written in {files[0]}." in out.getvalue()
    out = io.StringIO()
    assert check(files, out=out, err=out, together=True) == 0
    files[1].write_text(head + "1,read,,71,350,390\n")
    assert check(files, out=out, err=out, together=True) == 1
    assert "1 of bob.csv reads" in out.getvalue()
    files[1].write_text(LOG)
    with pytest.raises(InputError, match="has no timestamps"):
        from capray.record.history_files import read_merged_history

        read_merged_history(files)


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["ascii", extended("utf-8"), extended("latin-1")])
def test_json_output_is_valid_in_any_terminal_encoding(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "h.csv").write_text(TABLE.format("é"), encoding="utf-8")
    done = subprocess.run(
        [
            sys.executable,
            "-m",
            "capray",
            "check",
            "--json",
            "--initial",
            "null",
            tmp_path / "h.csv",
        ],
        env={**os.environ, "PYTHONIOENCODING": encoding},
        capture_output=True,
        check=False,
    )
    assert "é" in json.loads(done.stdout.decode(encoding))["evidence"]["problem"]
