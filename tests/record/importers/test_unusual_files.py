"""Histories as people bring them: printed, wrapped, half written, with columns of their own."""

import io
import json
import re
import subprocess
import sys
import warnings
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.random_strings import strings

from capray.commands.check import check
from capray.common.text_files import strip_table_borders
from capray.errors import InputWarning
from capray.record.history_files import read_history
from capray.record.record import Operation

NAMES = ["who", "start", "end", "op", "key", "value", "result"]
# A shelf is filled twice, and then read; `{}` is what was found.
ROWS = [
    ["ida", 1, 4, "write", "jam", 30, None],
    ["ida", 6, 8, "write", "jam", 45, None],
    ["joe", 11, 14, "read", "jam", None, "{}"],
]
RECORDS = [dict(zip(NAMES, row)) for row in ROWS]


def table(
    between: str, left: str = "", right: str = "", gap: str = "", width: int = 0
) -> list[str]:
    rows = [[gap if cell is None else str(cell) for cell in row] for row in (NAMES, *ROWS)]
    return [left + between.join(cell.rjust(width) for cell in row) + right for row in rows]


def framed(lines: list[str], rule: str, *below: str, above: str = "") -> str:
    return "\n".join([*filter(None, [above]), lines[0], rule, *lines[1:], *below, ""])


def told(tmp_path: Path, text: str | bytes, name: str = "h.txt", **options: Any) -> tuple[int, str]:
    (tmp_path / name).write_bytes(text.encode() if isinstance(text, str) else text)
    out = io.StringIO()
    with warnings.catch_warnings(record=True) as notes:
        warnings.simplefilter("always", InputWarning)
        status = check([tmp_path / name], out=out, err=out, **options)
    return status, "".join(f"note: {one.message}\n" for one in notes) + out.getvalue()


CSV = "\n".join([*table(","), ""])
BY_COLUMN = {name: {str(i): row[name] for i, row in enumerate(RECORDS)} for name in NAMES}
FORMS = {
    "psql": framed(table(" | ", " ", width=6), "--------+--------", "(3 rows)"),
    "mysql": framed(
        table(" | ", "| ", " |", "NULL"), "+---+", "+---+", "3 rows in set", above="+---+"
    ),
    "markdown": framed(table(" | ", "| ", " |"), "|:--|--:|-|"),
    "box": framed(table("\u2502", "\u2502", "\u2502"), "\u251c\u2500\u2500\u2500\u2524"),
    "sqlite": framed(table("  ", width=6), "------  ------"),
    "pandas": "".join(f"{i}{line}\n" for i, line in zip(" 012", table("  ", "  ", "", "NaN", 6))),
    "columns": json.dumps(BY_COLUMN),
    "lists": json.dumps({name: [row[name] for row in RECORDS] for name in NAMES}),
    "index": json.dumps(dict(enumerate(RECORDS))),
    "split": json.dumps({"columns": NAMES, "index": [0, 1, 2], "data": ROWS}),
    "within": json.dumps({"nodes": [{"n": 1}], "history": RECORDS}, indent=1),
    "curly": "".join(re.sub('"(.*?)"', "\u201c\\1\u201d", json.dumps(r)) + "\n" for r in RECORDS),
    "commas": re.sub(r";(\d+);(\d+);", r";\1,5;\2,125;", CSV.replace(",", ";")),
    "day": re.sub(r",(\d+),(\d+),", lambda at: f",9:30:{at[1]:0>2},9:30:{at[2]:0>2}.5,", CSV),
    "midnight": CSV.replace("1,4", "23:59:58,00:00:01")
    .replace("6,8", "00:00:02,00:00:03")
    .replace("11,14", "00:00:04,00:00:05"),
    "first unit": CSV.replace("1,4", "1 ms,4 ms"),
    "levels": CSV.replace("\n", ",INFO\n").replace("result,INFO", "result,severity"),
    "levels by words": CSV.replace("\n", ",info\n").replace("result,info", "result,@l"),
}


@pytest.mark.parametrize("form", FORMS)
def test_a_stale_read_is_detected_in_every_unusual_file_format(tmp_path: Path, form: str) -> None:
    text = re.sub('["\u201c]{}["\u201d]', "{}", FORMS[form])
    assert told(tmp_path, text.replace("{}", "45"))[0] == 0
    status, said = told(tmp_path, text.replace("{}", "30"))
    assert status == 1 and "stale read returned 30" in said, said


@pytest.mark.extended
@pytest.mark.slow
@given(st.lists(st.lists(strings("ab1.", max_size=5), min_size=3, max_size=3), max_size=5))
def test_stripping_table_borders_preserves_cells_and_rows(rows: list[list[str]]) -> None:
    lines = ["| " + " | ".join(row) + " |" for row in (["x", "y", "z"], *rows)]
    found = strip_table_borders(framed(lines, "|---|---|---|")).split("\n")
    assert [[cell.strip() for cell in line.split("\t")] for line in found[2:-1]] == rows


ROOMS = """who,start,end,op,{},value,result
ida,1,2,write,101,ida,
joe,3,4,write,207,joe,
kim,5,6,read,101,,ida
"""


@pytest.mark.parametrize("name", ["room", "id", "row", "sku"])
def test_a_column_that_looks_like_a_key_must_be_mapped_or_ignored(
    tmp_path: Path, name: str
) -> None:
    status, said = told(tmp_path, ROOMS.format(name))
    assert status == 2 and f"--columns key={name} to use the field" in said
    assert told(tmp_path, ROOMS.format(name), columns=f"key={name}")[0] == 0
    assert told(tmp_path, ROOMS.format(name), columns=f"other={name}")[0] == 1


def test_an_extra_column_that_does_not_look_like_a_key_does_not_block_the_check(
    tmp_path: Path,
) -> None:
    """A number for each request; one under which others' values are read."""
    assert told(tmp_path, ROOMS.format("ticket").replace("read,101", "read,309"))[0] == 1
    assert (
        told(tmp_path, ROOMS.format("floor").replace("kim,5,6,read,101", "ida,5,6,read,207"))[0]
        == 1
    )


def test_a_column_of_lock_names_is_suggested_as_the_key(tmp_path: Path) -> None:
    text = "who,start,end,op,door\nida,1,2,acquire,a\njoe,3,4,acquire,b\nida,5,6,release,a\n"
    assert "key=door" in told(tmp_path, text + "ida,7,8,acquire,c\n")[1]


def test_a_truncated_last_line_is_reported_instead_of_causing_a_false_violation(
    tmp_path: Path,
) -> None:
    whole = CSV.replace("\n", ",ok\n").replace("result,ok", "result,status")
    status, said = told(tmp_path, whole[: whole.index("{}")] + "4")
    assert "h.txt:4: the last line is cut off" in said
    assert status == 1 and ": unknown (" in said, "the cut line was the only read"
    assert told(tmp_path, whole.format(30).rstrip())[0] == 1, "a whole line needs no end"
    assert "valid if the last line were ignored" in told(tmp_path, CSV.format(4).rstrip())[1]
    lines = "".join(json.dumps(row) + "\n" for row in RECORDS)
    assert "The last line is incomplete" in told(tmp_path, lines[:-9])[1]


def test_following_the_suggested_columns_options_leads_to_a_verdict(tmp_path: Path) -> None:
    """Whichever is followed, no refusal comes twice."""
    text = "who,start,end,op,value,result,ok,state,wall_us\n"
    text += "ida,10,20,write,1,,true,timeout,19\njoe,30,40,read,,1,false,done,2\n"
    for which in (0, -1):
        columns, seen = None, set[str]()
        while (answer := told(tmp_path, text, columns=columns))[0] == 2:
            assert answer[1] not in seen and "note:" not in answer[1]
            seen.add(answer[1])
            columns = re.findall(r"(\S+=\S+) to (?:use|ignore)", answer[1])[which]
        assert len(seen) >= 2


def test_a_lone_timestamp_column_must_be_mapped_to_invoke_or_complete(tmp_path: Path) -> None:
    text = "when,who,op,value,result,took\n9:00:02,ida,write,1,,1.5s\n9:00:03,joe,read,,0,2s\n"
    status, said = told(tmp_path, text, initial="0")
    assert status == 2 and "complete=when" in said and "invoke=when" in said
    assert told(tmp_path, text, initial="0", columns="complete=when")[0] == 0
    text = re.sub(r",[^,]*\n", "\n", text)
    assert "--columns invoke=when,complete=when." in told(tmp_path, text)[1]
    assert told(tmp_path, text, initial="0", columns="invoke=when,complete=when")[0] == 1


@pytest.mark.parametrize(
    ("name", "put", "get"), [("Type", "put", "get"), ("OpType", "Put", "Get"), ("Op", 1, 0)]
)
def test_porcupine_operation_types_are_recognized_under_various_names(
    tmp_path: Path, name: str, put: Any, get: Any
) -> None:
    rows = [
        {"Input": {name: put, "Key": "jam", "Value": "a"}, "Output": {"Value": ""}},
        {"Input": {name: get, "Key": "jam", "Value": ""}, "Output": {"Value": "{}"}},
    ]
    times = [{"ClientId": i, "Call": 9000 * i, "Return": 9000 * i + 50} for i in (0, 1)]
    text = json.dumps([row | at for row, at in zip(rows, times)])
    assert [told(tmp_path, text.replace("{}", found))[0] for found in ("a", "")] == [0, 1]


def test_an_action_column_may_mark_calls_and_returns(tmp_path: Path) -> None:
    text = "who,action,op,value\nida,call,write,3\nida,return,write,3\n"
    text += "joe,call,read,\njoe,return,read,{}\n"
    assert [told(tmp_path, text.format(found))[0] for found in (3, "")] == [0, 1]


@pytest.mark.parametrize("names", ["old,new", "expected,value", "from,to"])
def test_a_cas_may_give_its_old_and_new_values_in_separate_columns(
    tmp_path: Path, names: str
) -> None:
    text = f"who,start,end,op,{names},result\nida,1,2,write,,3,\njoe,3,4,CAS,{{}},9,true\n"
    assert [told(tmp_path, text.format(old), initial="0")[0] for old in (3, 4)] == [0, 1]


def test_the_columns_option_maps_an_unknown_operation_name(tmp_path: Path) -> None:
    text = "who,start,end,op,value,result\nida,1,2,add,5,\njoe,3,4,list-all,,[]\n"
    assert "--columns read=list-all" in told(tmp_path, text)[1]
    assert "A read missed 5" in told(tmp_path, text, columns="read=list-all")[1]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (b"\xff\xd8\xff\xe0JFIF", "not UTF-8 or UTF-16 text"),
        (b"ab\0\0\xf3\xff", "not UTF-8 or UTF-16 text"),
        ("<!DOCTYPE html>\n<p>a, b</p>\n", "a web page"),
        ('nodes = 5\npolicy = "abd"\n', "`capray run`"),
        ("{:perf {:valid? true}, :time 3, :valid? true}\n", "history.edn in the same directory"),
        ('sent hello\nalpha {"alpha":1, "beta":2}\n', "vector clocks"),
    ],
)
def test_a_file_that_is_not_a_history_is_rejected_with_its_file_type(
    tmp_path: Path, text: str | bytes, says: str
) -> None:
    status, said = told(tmp_path, text)
    assert status == 2 and says in said and said.count("\n") == 1, said


def test_a_rejected_file_prints_only_the_error_without_notes(tmp_path: Path) -> None:
    assert told(tmp_path, "who,op,colour\nida,read,red\n")[1].count("\n") == 1


def test_a_directory_is_read_through_the_history_file_inside(tmp_path: Path) -> None:
    (tmp_path / "history.csv").write_text(CSV.format(45))
    assert len(read_history(tmp_path)) == 3


def test_violation_messages_describe_type_mismatches_stale_reads_and_duplicates(
    tmp_path: Path,
) -> None:
    assert (
        'returned the string "45", but the number 45' in told(tmp_path, CSV.format('"""45"""'))[1]
    )
    first = told(tmp_path, CSV.format(12), initial="12")[1]
    assert "stale read returned the initial value 12" in first
    ends = CSV.replace("start,end", "took_ms,end_ms").replace(",4,", ",4000,")
    ends = ends.replace(",8,", ",8000,").replace(",14,", ",14000,")
    assert "14 s  joe reads jam" in told(tmp_path, ends.format(30))[1]
    twice = 'who,start,end,op,value,result\nida,1,9,append,4,\njoe,11,12,read,,"[4,4]"\n'
    said = told(tmp_path, twice)[1]
    assert (
        "returned 4 twice" in said
        and "valid if the append 4 at time 1 had taken effect twice" in said
    )


def test_the_output_ends_with_the_path_of_the_requested_figure(tmp_path: Path) -> None:
    said = told(tmp_path, CSV.format(30), figure=str(tmp_path / "f.html"))[1]
    assert said.endswith(f"Page: {tmp_path / 'f.html'}\n") and "--figure" not in said


def test_json_lines_that_omit_null_fields_use_the_fast_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("capray.record.history_files.read_table")
    (tmp_path / "h").write_text('{"process":3,"f":"write","value":2,"invoke":7,"type":"info"}\n')
    fields = {"key": None, "value": 2, "result": None, "invoke": 7, "complete": None}
    assert read_history(tmp_path / "h") == [Operation(process=3, f="write", type="info", **fields)]


@pytest.mark.skipif(sys.platform != "linux", reason="limits are read from /proc")
def test_the_free_memory_estimate_respects_the_address_space_limit() -> None:
    code = "import resource as r, capray.common.text_files as t; r.setrlimit(r.RLIMIT_AS, (1 << 30, 1 << 30));"
    free = subprocess.check_output([sys.executable, "-c", f"{code} print(t.free_bytes())"])
    assert 0 < int(free) < 1 << 30
