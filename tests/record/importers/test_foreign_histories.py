"""Histories as people bring them: each is judged as it was meant, or the cause is named in a line."""

import gzip
import io
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from support.operations import operation

from capray.commands.check import check
from capray.errors import InputError
from capray.record.history_files import read_history, write_history
from capray.record.importers.edn import dumps, forms


def told(tmp_path: Path, text: str | bytes, name: str = "h.edn", **options: Any) -> tuple[int, str]:
    """The exit status of a check, and all that it said."""
    file = tmp_path / name
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    out = io.StringIO()
    options.setdefault("proof", True)
    return check([file], out=out, err=out, **options), out.getvalue()


def events(*rows: str, time: int | None = 1_000_000) -> str:
    """`0 invoke write 1` as an EDN map; `time` apart, or without times."""
    lines = []
    for i, row in enumerate(rows):
        process, kind, f, value = row.split(" ", 3)
        when = "" if time is None else f" :time {i * time}"
        lines.append(f"{{:process {process} :type :{kind} :f :{f} :value {value}{when}}}\n")
    return "".join(lines)


def rows(*operations: dict[str, Any]) -> str:
    """Operations one after another, 10 us each."""
    lines = []
    for i, op in enumerate(operations):
        row = {"process": i, "f": "write", "key": "x", "value": None, "result": None, "type": "ok"}
        row |= {"invoke": 20 * i, "complete": 20 * i + 10, **op}
        lines.append(json.dumps(row) + "\n")
    return "".join(lines)


# ---- order, processes, requests and answers ------------------------------------------------------

STALE = ("0 invoke write 1", "0 ok write 1", "1 invoke read nil", "1 ok read 0")
FRESH = (*STALE[:3], "1 ok read 1")
NAMED = events(
    '"client-0" invoke write 1',
    '"client-0" ok write 1',
    ":b invoke write 2",
    ":b ok write 2",
    "7 invoke read nil",
    "7 ok read 1",
)


@pytest.mark.parametrize("time", [0, None])
def test_event_order_decides_when_timestamps_are_equal_or_missing(
    tmp_path: Path, time: int | None
) -> None:
    text = events(*STALE, "1 invoke read nil", "1 ok read 1", time=time)
    assert told(tmp_path, text)[0] == 1
    assert told(tmp_path, text.replace("}", " :time -1}") if time is None else text)[0] == 1


@pytest.mark.parametrize("consistency", ["linearizable", "ladder"])
def test_back_to_back_operations_are_ordered_only_within_the_same_process(
    tmp_path: Path, consistency: str
) -> None:
    """A clock of milliseconds: each operation begins when the former ended."""
    ops = [{"value": 1}, {"value": 2}, {"f": "read", "result": 1}]
    own = [{**op, "process": 0, "invoke": i, "complete": i + 1} for i, op in enumerate(ops)]
    status, said = told(tmp_path, rows(*own), "h.jsonl", consistency=consistency)
    assert status == 1 and "Each of these operations must precede the next" in said
    others = [{**op, "process": i} for i, op in enumerate(own)]
    assert told(tmp_path, rows(*others), "h.jsonl", consistency=consistency)[0] == 0


def test_event_order_overrides_timestamps_that_run_backwards_within_a_process(
    tmp_path: Path,
) -> None:
    text = events(*STALE).replace(":time 1000000", ":time -1")
    assert told(tmp_path, text)[0] == 1


def test_named_processes_are_clients_except_for_the_nemesis(tmp_path: Path) -> None:
    status, said = told(tmp_path, NAMED)
    assert status == 1 and "process client-0 write 1" in said and "process :b" in said
    crash = '{:process :nemesis :type :info :f :kill :value #object[a.b 0x3f1a2b "x"] :time 5}\n'
    assert told(tmp_path, crash + events(*FRESH))[0] == 0


def test_a_read_invocation_may_carry_its_result_as_in_knossos(tmp_path: Path) -> None:
    """As Knossos' `complete` writes them."""
    good = events("0 invoke write 1", "0 ok write 1", "1 invoke read 1", "1 ok read 1")
    assert told(tmp_path, good)[0] == 0
    assert told(tmp_path, good.replace(":read :value 1", ":read :value 2"))[0] == 1


def test_a_write_invoked_with_nil_takes_its_value_from_the_completion(tmp_path: Path) -> None:
    text = events("0 invoke write nil", "0 ok write 5", "1 invoke read nil", "1 ok read 5")
    assert told(tmp_path, text)[0] == 0
    assert told(tmp_path, text.replace(":read :value 5", ":read :value 4"), initial="null")[0] == 1


def test_keys_may_be_vectors(tmp_path: Path) -> None:
    text = events(
        "0 invoke write [[0 1] 5]",
        "0 ok write [[0 1] 5]",
        "0 invoke write [[0 2] 6]",
        "0 ok write [[0 2] 6]",
        "0 invoke read [[0 1] nil]",
        "0 ok read [[0 1] 5]",
    )
    assert told(tmp_path, text)[0] == 0
    assert {op.key for op in read_history(tmp_path / "h.edn")} == {"[0 1]", "[0 2]"}


@pytest.mark.parametrize(
    ("written", "read"),
    [
        ("#{1 2 3}", "#{3 1 2}"),
        ("1", "1.0"),
        ("{:a 1 :b 2.0}", "{:b 2 :a 1.0}"),
        ('"é\U0001f600"', r'"\u00e9\ud83d\ude00"'),
        (r"\a", r"\u0061"),
        ("1/2", "0.5M"),
        ("10", "0xA"),
    ],
)
def test_equal_edn_values_match_despite_different_notation(
    tmp_path: Path, written: str, read: str
) -> None:
    text = events(
        f"0 invoke write {written}",
        f"0 ok write {written}",
        "1 invoke read nil",
        f"1 ok read {read}",
    )
    assert told(tmp_path, text)[0] == 0


# ---- EDN as Clojure prints it --------------------------------------------------------------------


@pytest.mark.parametrize(
    "value",
    [
        '#object[java.lang.Object 0x3f1a2b "java.lang.Object@3f1a2b"]',
        "#:jepsen{:a 1, :_/b 2}",
        "##NaN",
        "-7/3",
        '#"a\\"[b]"',
        "#'clojure.core/inc",
        "#<Timeout java.net.Timeout: n1 <closed>>",
        '#error {:cause "x" :via [{:type a.B$c :at [d$e__1 invoke "f.clj" 12]}]}',
        "^{:line 1} [1]",
        "'(1 2)",
        '#inst "2026-01-01T00:00:00.000-00:00"',
        "017x",
        r"\o101",
        "#_ #_ 1 2 3",
    ],
)
def test_clojure_specific_syntax_is_accepted_in_an_ignored_field(
    tmp_path: Path, value: str
) -> None:
    text = events(*FRESH).replace("}", f" :exception {value}}}")
    assert told(tmp_path, text)[0] == 0


def test_edn_values_are_parsed_and_round_trip() -> None:
    text = r"{:a #:n{:x 1 :_/y 2 :m/z 3} :b ##NaN :c 1/2 :d [\newline \"] :e #_ 5 6 :f 3N 7 [8]}"
    [(line, value)] = forms("; a comment\n" + text)
    assert line == 2
    assert value == {
        ":a": {":n/x": 1, ":y": 2, ":m/z": 3},
        ":b": "##NaN",
        ":c": 0.5,
        ":d": ["\n", '"'],
        ":e": 6,
        ":f": 3,
        "7": [8],
    }
    assert list(forms(dumps(value))) == [(1, value)]


# ---- values, initial values ----------------------------------------------------------------------


def test_a_value_written_to_another_key_is_not_inferred_as_the_initial_value(
    tmp_path: Path,
) -> None:
    """Key c gives back what key a was given."""
    text = rows(
        {"key": "a", "value": 1}, {"key": "b", "value": 2}, {"key": "c", "f": "read", "result": 1}
    )
    status, said = told(tmp_path, text, "h.jsonl")
    assert status == 1 and "a value that was written only to another key" in said
    assert "The history would be valid if the initial value were 1, not null (--initial)" in said


def test_an_inferred_initial_value_is_reported(tmp_path: Path) -> None:
    status, said = told(tmp_path, rows({"f": "read", "result": 3}, {"value": 4}), "h.jsonl")
    assert status == 0 and "3 was read before any operation wrote it" in said


def test_a_history_without_successful_reads_is_reported_as_uninformative(tmp_path: Path) -> None:
    text = rows({"value": 1, "type": "info", "complete": None}, {"f": "read", "type": "fail"})
    status, said = told(tmp_path, text, "h.jsonl")
    assert status == 1 and "None of the 2 operations succeeded" in said
    assert "Only updates succeeded" in told(tmp_path, rows({"value": 1}), "h.jsonl")[1]
    status, said = told(tmp_path, rows({"value": 1}, {"f": "read", "type": "fail"}), "h.jsonl")
    assert status == 1 and ": unknown (" in said and "Only updates succeeded" in said


@pytest.mark.parametrize(
    ("operations", "status", "says"),
    [
        ([{"f": "put", "value": 1}, {"f": "get", "result": 1}], 0, "The model is kv ("),
        ([{"f": "put", "value": 1}, {"f": "get", "result": 2}], 1, "The model is kv ("),
        ([{"f": "append", "value": 1}, {"f": "read", "result": 1}], 2, "2: result: 1 is not acc"),
        (
            [{"f": "increment", "value": 0.5}, {"f": "read", "result": 0.5}],
            0,
            "The model is counter (",
        ),
        (
            [
                *[{"f": "increment", "value": 0.1}] * 3,
                {"f": "read", "result": 0.1 + 0.1 + 0.1},
                {"f": "increment", "value": -0.3},
                {"f": "read", "result": 0.01},
            ],
            1,
            "The model is counter (",
        ),
        ([{"f": "increment", "value": "1"}, {"f": "read", "result": 1}], 2, "1: value: '1' is not"),
        ([{"f": "add", "value": "a"}, {"f": "read", "result": ["a"]}], 0, "The model is set ("),
    ],
)
def test_each_model_accepts_or_rejects_operations_and_values_with_an_explanation(
    tmp_path: Path, operations: list[dict[str, Any]], status: int, says: str
) -> None:
    found, said = told(tmp_path, rows(*operations), "h.jsonl")
    assert (found, says in said) == (status, True), said


# ---- further workloads ---------------------------------------------------------------------------

VERSIONED = events(
    "0 invoke write [0 [nil 3]]",
    "0 ok write [0 [1 3]]",
    "0 invoke cas [0 [nil [3 4]]]",
    "0 ok cas [0 [2 [3 4]]]",
    "1 invoke read [0 [nil nil]]",
    "1 ok read [0 [2 4]]",
)
BANK = events(
    "0 invoke read nil",
    "0 ok read {0 10, 1 0}",
    "0 invoke transfer {:from 0 :to 1 :amount 4}",
    "0 ok transfer {:from 0 :to 1 :amount 4}",
    "1 invoke read nil",
    "1 ok read {0 6, 1 4}",
)
LOCK = events(
    "0 invoke acquire nil", "0 ok acquire nil", "1 invoke acquire nil", "1 {} acquire nil"
)
IDS = events(
    "0 invoke generate nil", "0 ok generate 7", "1 invoke generate nil", "1 ok generate {}"
)


@pytest.mark.parametrize(
    ("text", "status", "says"),
    [
        (VERSIONED, 0, "The model is versioned-register ("),
        (VERSIONED.replace("[2 4]", "[3 4]"), 1, "The model is versioned-register ("),
        (BANK, 0, "The model is bank ("),
        (BANK.replace("{0 6, 1 4}", "{0 6, 1 5}"), 1, "The model is bank ("),
        (BANK.replace("{0 6, 1 4}", "{0 10, 1 0}"), 1, "all reads have the same total"),
        (LOCK.replace("{}", "fail"), 0, "The model is lock ("),
        (LOCK.replace("{}", "ok"), 1, "The model is lock ("),
        (IDS.replace("{}", "8"), 0, "The model is unique-ids ("),
        (IDS.replace("{}", "7"), 1, "The ID 7 was issued to process 0 and to process 1."),
        (events("0 invoke write [[:w 0 1]]", "0 ok write [[:w 0 1]]"), 2, "long-fork"),
        (
            events("0 invoke write 0", "0 ok write 0", "1 invoke read nil", "1 ok read #{0}"),
            2,
            "causal-reverse",
        ),
        (events("0 invoke txn [[:r 1 nil]]", "0 ok txn [[:r 1 [1]]]"), 1, "garbage read"),
        (events("0 invoke broadcast 1", "0 ok broadcast 1"), 2, "checks Maelstrom's broadcast"),
    ],
)
def test_jepsen_and_maelstrom_workloads_get_the_expected_model_and_verdict(
    tmp_path: Path, text: str, status: int, says: str
) -> None:
    found, said = told(tmp_path, text)
    assert (found, says in said) == (status, True), said


# ---- what would make it valid --------------------------------------------------------------------


def test_an_invalid_verdict_hints_at_common_recording_mistakes(tmp_path: Path) -> None:
    def excuse(*operations: dict[str, Any]) -> str:
        status, said = told(tmp_path, rows(*operations), "h.jsonl")
        assert status == 1
        return said.partition("The history would be valid if ")[2]

    assert "4 was written, but '4' was read" in excuse({"value": 4}, {"f": "read", "result": "4"})
    late = {"type": "fail", "value": 2, "error": "timeout"}
    said = excuse({"value": 1}, late, {"f": "read", "result": 2}, {"f": "read", "result": 1})
    assert not said, "it is read, and then it is not"
    said = excuse({"value": 1}, late, {"f": "read", "result": 2})
    assert "the write 2 by process 1 at time 20, which is recorded as failed (timeout)" in said
    assert "a read of nil meant that the value is unknown" in excuse({"value": 1}, {"f": "read"})
    apart = [{"value": i, "invoke": 4000 * i, "complete": 4000 * i + 3000} for i in range(9)]
    last = {"f": "read", "invoke": 36_000, "complete": 36_100}
    said = excuse(*apart, {**last, "result": 7})
    assert "the clients' clocks were up to 1ms apart" in said
    assert not excuse(*apart, {**last, "result": 0})


def test_keys_and_values_that_differ_only_in_unicode_normalization_are_flagged(
    tmp_path: Path,
) -> None:
    """Stores compare bytes: an accent may be a sign of its own, or one with its letter."""
    one, two = "caf\u00e9", "cafe\u0301"
    table = f"client,op,key,value,result,start,end\n1,write,{one},1,,1,2\n2,write,{two},2,,3,4\n"
    table += f"3,read,{one},,1,5,6\n"
    status, said = told(tmp_path, table, "h.csv")
    assert (status, "count as two keys" in said, "2 keys" in said) == (0, True, True)
    assert "count as two keys" not in told(tmp_path, table.replace(two, one), "h.csv")[1]
    read = rows({"value": one}, {"f": "read", "result": two})
    assert "after Unicode normalization" in told(tmp_path, read, "h.jsonl")[1]


def test_the_nil_unknown_option_treats_a_nil_read_as_unknown(tmp_path: Path) -> None:
    text = events(*FRESH, *STALE[2:]).replace(":read :value 0", ":read :value nil")
    assert told(tmp_path, text)[0] == 1
    assert told(tmp_path, text, nil_unknown=True)[0] == 0


# ---- files ---------------------------------------------------------------------------------------

EDN = events(*STALE[:3], "1 ok read 1")
JSONL = rows({"value": 1}, {"f": "read", "result": 1})


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("h.jsonl", b"\xef\xbb\xbf" + JSONL.encode()),
        ("h.edn", b"\xef\xbb\xbf" + EDN.encode()),
        ("H.EDN", EDN.encode("utf-16")),
        ("history", EDN.replace("\n", "\r\n").encode()),
        ("H.JSONL.GZ", gzip.compress(JSONL.encode(), mtime=0)),
        ("h.jsonl", gzip.compress(JSONL.encode(), mtime=0)),
        ("h.jsonl.gz", JSONL.encode()),
        ("h.json", f"[{','.join(JSONL.splitlines())}]".encode()),
        (
            "h.jsonl",
            JSONL.replace("20,", "20.0,").replace('"process": 1', '"process": "b"').encode(),
        ),
        ("h.jsonl", JSONL.replace('"value": null, ', "").encode()),
        ("h.jsonl", JSONL.replace('"x"', "7").encode()),
        (
            "h.jsonl",
            JSONL.replace('"ok"', '"OK "').replace('"value": null', '"value": NaN').encode(),
        ),
    ],
)
def test_a_file_is_read_regardless_of_encoding_byte_order_mark_or_name(
    tmp_path: Path, name: str, data: bytes
) -> None:
    status, said = told(tmp_path, data, name)
    assert status == 0 and "2 operations on 1 key" in said


def test_events_may_be_json_lines(tmp_path: Path) -> None:
    lines = [
        {"process": 0, "type": "invoke", "f": "write", "key": "x", "value": 3, "time": 1000},
        {"process": "nemesis", "type": "info", "f": "kill", "value": None, "time": 1100},
        {"process": 0, "type": "ok", "f": "write", "key": "x", "value": 3, "time": 1900},
        {"process": 1, "type": "invoke", "f": "read", "key": "x", "value": None, "time": 2000},
        {"process": 1, "type": "ok", "f": "read", "key": "x", "value": 4, "time": 2100},
    ]
    text = "\n".join(map(json.dumps, lines))
    assert told(tmp_path, text, "h.jsonl", initial="null")[0] == 1
    assert told(tmp_path, text.replace("4", "3"), "h.jsonl")[0] == 0


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("{:valid? true}", "Jepsen's results. The history is the file history.edn"),
        ("JEPSEN\0\0", "not UTF-8 or UTF-16 text"),
        ("PK\x03\x04\x14\0", "a spreadsheet as CSV"),
    ],
)
def test_an_unsupported_file_format_is_named_in_the_error(
    tmp_path: Path, text: str, says: str
) -> None:
    status, said = told(tmp_path, text, "history.txt")
    assert status == 2 and says in said and said.count("\n") == 1


def _broken_step(state: Any, call: Any) -> Any:
    raise KeyError(call.f)


def test_a_bad_file_or_model_gives_no_traceback_and_later_files_are_still_checked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from capray.measures.checkers.specs.builtin import Model

    module = type("module", (), {"broken": Model("broken", ("read", "write"), None, _broken_step)})
    monkeypatch.setitem(__import__("sys").modules, "a_module", module)
    (tmp_path / "bad.jsonl").write_text("{")
    (tmp_path / "good.jsonl").write_text(JSONL)
    out, err = io.StringIO(), io.StringIO()
    files = [tmp_path / "bad.jsonl", tmp_path / "good.jsonl"]
    assert check(files, out=out, err=err) == 2
    assert "good.jsonl: valid" in out.getvalue() and err.getvalue().count("\n") == 1
    status, said = told(tmp_path, JSONL, "h.jsonl", model="a_module:broken")
    assert status == 2 and "h.jsonl: cannot be checked: KeyError: 'write'" in said


@pytest.mark.extended
@pytest.mark.slow
def test_an_ascii_terminal_gets_the_verdict_with_unicode_escaped(tmp_path: Path) -> None:
    (tmp_path / "h.jsonl").write_text(rows({"value": "é"}, {"f": "read"}), encoding="utf-8")
    done = subprocess.run(
        [sys.executable, "-m", "capray", "check", str(tmp_path / "h.jsonl")],
        env={**os.environ, "LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1 and "writes x = \\xe9" in done.stdout and not done.stderr


def test_tied_timestamps_within_a_process_round_trip_through_edn(tmp_path: Path) -> None:
    """Its next operation begins in the microsecond in which the former ended."""
    ops = [
        operation(process, "write", begin, end, key=None, value=value)
        for process, value, begin, end in ((0, 1, 0, 9), (1, 2, 3, 9), (0, 3, 9, 9), (1, 4, 9, 12))
    ]
    write_history(tmp_path / "h.edn", ops)
    assert read_history(tmp_path / "h.edn") == ops


def test_node_names_are_mapped_to_node_numbers(tmp_path: Path) -> None:
    def nodes(*names: str) -> list[int | None]:
        (tmp_path / "h.jsonl").write_text(rows(*[{"node": name} for name in names]))
        return [op.node for op in read_history(tmp_path / "h.jsonl")]

    assert nodes("n3", "n1") == [2, 0]
    assert nodes("n2", "n0") == [2, 0]
    assert nodes("oslo", "lima") == [1, 0]
    with pytest.raises(InputError, match="node"):
        nodes([1])  # type: ignore[arg-type]


def test_a_queue_that_only_reorders_items_gets_a_hint_about_jepsens_total_queue(
    tmp_path: Path,
) -> None:
    ops = [("enqueue", 1), ("enqueue", 2), ("dequeue", 2), ("dequeue", 1)]
    text = "".join(
        events(
            f"{i} invoke {f} {value if f == 'enqueue' else 'nil'}", f"{i} ok {f} {value}", time=None
        )
        for i, (f, value) in enumerate(ops)
    )
    status, said = told(tmp_path, text)
    assert status == 1 and "Jepsen's total-queue" in said
    assert (
        "total-queue" not in told(tmp_path, text.replace("dequeue :value 1", "dequeue :value 2"))[1]
    )


@pytest.mark.parametrize(
    ("added", "first", "last", "holds"),
    [
        ("3", "[]", "[3]", "Maelstrom's g-set"),
        ("3", "[3]", "[]", ""),
        ("3", "0", "3", "Maelstrom's pn-counter"),
        ("3", "0", "2", ""),
    ],
)
def test_an_invalid_verdict_notes_a_weaker_jepsen_or_maelstrom_check_that_passes(
    tmp_path: Path, added: str, first: str, last: str, holds: str
) -> None:
    reads = ["1 invoke read nil", f"1 ok read {first}", "1 invoke read nil", f"1 ok read {last}"]
    text = events(f"0 invoke add {added}", f"0 ok add {added}", *reads)
    status, said = told(tmp_path, text.replace(f"{last} :time 5", f"{last} :final? true :time 5"))
    assert status == 1 and ("it only had to pass" in said, holds in said) == (
        bool(holds),
        True,
    )
