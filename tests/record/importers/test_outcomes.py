"""How an operation ended, whatever a log calls it: nothing that looks like an outcome, a clock or an
answer is passed over."""

import io
from pathlib import Path

import pytest

from capray.commands.check import check
from capray.record.history_files import read_history
from capray.record.importers.outcome_aliases import outcome_of_error, parse_outcome

# A lamp is lit, then told to go off, then seen on. `{}` is how the second write ended: where that is
# unknown, or a refusal, the lamp may well be on.
LAMP = "start,end,client,op,value,result,{0}\n5,9,ann,write,on,,{1}\n12,15,bob,write,off,,{2}\n"
LAMP += "20,25,cleo,read,,on,{1}\n"


def told(tmp_path: Path, text: str, name: str = "h.csv", **options: str) -> tuple[int, str]:
    (tmp_path / name).write_text(text, encoding="utf-8")
    out = io.StringIO()
    return check([tmp_path / name], out=out, err=out, **options), out.getvalue()  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("column", "well", "badly"),
    [
        ("error", "", "connection reset"),
        ("err", "<nil>", "timeout"),
        ("ok", "true", "false"),
        ("success", "1", "0"),
        ("done", "true", "false"),
        ("status", "OK", "timed out"),
        ("status", "200", "503"),
        ("http_status", "201", "409"),
        ("rc", "0", "110"),
        ("outcome", "ok", "DEADLINE_EXCEEDED"),
    ],
)
def test_a_failed_write_is_recognized_from_various_outcome_columns(
    tmp_path: Path, column: str, well: str, badly: str
) -> None:
    assert told(tmp_path, LAMP.format(column, well, badly))[0] == 0
    assert told(tmp_path, LAMP.format(column, well, well))[0] == 1


def test_an_unrecognized_error_message_makes_the_outcome_indeterminate() -> None:
    ends = {"timeout": "info", "rejected": "fail", "out of memory": "info", None: "", "<nil>": ""}
    assert {error: outcome_of_error(error) for error in ends} == ends
    assert [parse_outcome(word) for word in ("Timed out", "FAILED", "queued")] == [
        "info",
        "fail",
        "",
    ]


@pytest.mark.parametrize(
    ("column", "well", "badly", "field"),
    [
        ("how_it_went", "ok", "timeout", "type"),
        ("exception", "", "SocketException", "error"),
        ("server_ms", "7", "3", "invoke"),
        ("answer", "on", "out", "result"),
    ],
)
def test_an_unused_column_that_could_change_the_verdict_must_be_mapped_or_ignored(
    tmp_path: Path, column: str, well: str, badly: str, field: str
) -> None:
    """Beside it stands a column of each usual name, but for its own field's."""
    text = LAMP.format(column, well, badly)
    status, said = told(tmp_path, text)
    assert status == 2 and f"the field {column} (here " in said, said
    assert f"{field}={column} to use the field, or --columns other={column} to ignore it" in said
    assert told(tmp_path, text, columns=f"other={column}")[0] == 1
    same = LAMP.format(column, "" if field == "result" else well, "" if field == "result" else well)
    assert told(tmp_path, same)[0] == 1, "where it tells nothing new it is passed over"


def test_two_outcome_columns_are_accepted_unless_they_contradict_each_other(tmp_path: Path) -> None:
    """The second may say the same, but not that the first is wrong."""
    both = LAMP.replace("{0}", "status,ok").replace("{1}", "done,true")
    assert told(tmp_path, both.replace("{2}", "timeout,false"))[0] == 0
    status, said = told(tmp_path, both.replace("{2}", "done,false"))
    assert status == 2 and ":3: the field ok (here False) is not used" in said


@pytest.mark.parametrize(
    ("names", "well"), [("type,status", "ok"), ("kind,outcome", "ok"), ("event,ok", "true")]
)
def test_a_column_named_type_may_hold_the_operation_names(
    tmp_path: Path, names: str, well: str
) -> None:
    text = f"start,end,client,{names},value,result\n5,9,ann,write,{well},on,\n"
    text += f"12,15,bob,read,{well},,{{}}\n"
    assert told(tmp_path, text.format("on"))[0] == 0
    assert told(tmp_path, text.format("off"), initial="null")[0] == 1


@pytest.mark.parametrize(
    ("names", "first", "second"),
    [
        ("start_ms,took_ms", "100,30", "{},5"),
        ("start_ms,elapsed", "100,30 ms", "{},5 ms"),
        ("end_ms,latency_us", "130,30000", "{},5000"),
        ("began,duration", "2026-01-31T08:00:00.100Z,30ms", "2026-01-31T08:00:00.{}Z,5ms"),
    ],
)
def test_a_duration_column_may_replace_the_start_or_end_time(
    tmp_path: Path, names: str, first: str, second: str
) -> None:
    """The lamp is seen off while it is lit, or after that."""
    text = f"{names},client,op,value,result\n{first},ann,write,on,\n{second},bob,read,,off\n"
    assert told(tmp_path, text.format(120), initial="off")[0] == 0
    assert told(tmp_path, text.format(170), initial="off")[0] == 1


def test_a_duration_without_a_unit_is_rejected_if_start_times_are_dates(tmp_path: Path) -> None:
    text = "start,took,client,op,value\n2026-01-31T08:00:00Z,30,ann,write,on\n"
    status, said = told(tmp_path, text)
    assert status == 2 and "took: 30 is not accepted; it takes a duration with a unit" in said


@pytest.mark.parametrize("clock", ["t", "when", "at", "wall_ms"])
def test_events_are_ordered_by_their_timestamp_column_under_various_names(
    tmp_path: Path, clock: str
) -> None:
    """The second write stands last in the file, and came before the read."""
    text = f"{clock},client,event,op,value\n1000000,ann,invoke,write,on\n2000000,ann,ok,write,on\n"
    text += "7000000,cleo,invoke,read,\n8000000,cleo,ok,read,on\n"
    text += "3000000,bob,invoke,write,off\n4000000,bob,ok,write,off\n"
    status, said = told(tmp_path, text)
    assert status == (2 if clock == "wall_ms" else 1)
    assert status == 1 or "--columns time=wall_ms to use the field" in said


@pytest.mark.parametrize(
    ("write", "read"), [("PUT", "GET"), ("Put", "Get"), ("SET", "GET"), ("insert", "select")]
)
def test_put_get_set_insert_and_select_are_recognized_as_writes_and_reads(
    tmp_path: Path, write: str, read: str
) -> None:
    text = LAMP.format("error", "", "").replace("write", write).replace("read", read)
    status, said = told(tmp_path, text)
    assert status == 1 and "on" in said
    assert told(tmp_path, text.replace(",,on,", ",,off,"))[0] == 0


def test_a_put_append_get_history_is_checked_as_string_concatenation(tmp_path: Path) -> None:
    text = "call,return,client,op,value,output\n1,2,0,Put,a,\n3,4,1,Append,b,\n5,6,2,Get,,{}\n"
    assert [told(tmp_path, text.format(note))[0] for note in ("ab", "ba")] == [0, 1]


def test_a_compare_and_set_may_be_written_as_a_key_old_new_triple(tmp_path: Path) -> None:
    events = [(0, ":write [7 1]"), (1, ":cas [7 1 2]"), (2, ":read [7 {}]")]
    text = "".join(
        f"{{:process {process} :type {kind} :f {asked.replace(' ', ' :value ', 1)}}}\n"
        for process, asked in events
        for kind in (":invoke", ":ok")
    )
    for value, status in ((2, 0), (1, 1)):
        assert told(tmp_path, text.replace("{}", str(value)), "h.edn")[0] == status
    assert {op.key for op in read_history(tmp_path / "h.edn")} == {"7"}


def test_lines_without_a_process_or_operation_are_skipped_with_a_warning(tmp_path: Path) -> None:
    text = '{"time": 1, "type": "info", "note": "warm"}\n'
    for process, f, value in ((0, "write", 4), (1, "read", 4)):
        for kind in ("invoke", "ok"):
            text += f'{{"time": 2, "process": {process}, "type": "{kind}", "f": "{f}", "value": {value}}}\n'
    with pytest.warns(
        match="neither a process nor an operation are ignored: 1 in all, from line 1"
    ):
        assert told(tmp_path, text, "h.jsonl")[0] == 0


def test_a_jepsen_log_with_a_time_zone_in_its_timestamps_is_parsed(tmp_path: Path) -> None:
    head = "2026-02-03 11:12:13,014{GMT}\tINFO\t[jepsen worker 3] jepsen.util: "
    text = "".join(
        f"{head}{event}\n"
        for event in (
            "3\t:invoke\t:write\t8",
            "3\t:ok\t:write\t8",
            "4\t:invoke\t:read\tnil",
            "4\t:ok\t:read\t{}",
        )
    )
    assert told(tmp_path, text.replace("{}", "8"), "jepsen.log")[0] == 0
    assert told(tmp_path, text.replace("{}", "9"), "jepsen.log", initial="null")[0] == 1
