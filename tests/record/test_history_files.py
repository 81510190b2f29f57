"""History files: what goes in comes out, in JSON Lines and Jepsen EDN, plain and gzipped; what is
malformed is refused by file and line."""

import gzip
import json
import os
from pathlib import Path
from typing import Any

import pytest
from support.operations import operation
from support.random_histories import KINDS, random_history
from support.recordings import REAL_SERVERS, outside_histories

from capray.addons.benchmarks.history_generators import register_history
from capray.errors import InputError
from capray.measures.checkers.specs.builtin import MODELS
from capray.record.history_files import read_history, write_history

FULL = bool(os.environ.get("CAPRAY_FULL"))
FORMS = ("h.jsonl", "h.jsonl.gz", "h.edn", "h.edn.gz")


def row(**changes: Any) -> dict[str, Any]:
    return {
        "process": 0,
        "f": "write",
        "key": None,
        "value": 1,
        "result": None,
        "invoke": 0,
        "complete": 1,
        "type": "ok",
        **changes,
    }


def lines(path: Path, *rows: Any) -> Path:
    path.write_text("".join((r if isinstance(r, str) else json.dumps(r)) + "\n" for r in rows))
    return path


def refusal(path: Path) -> str:
    with pytest.raises(InputError) as caught:
        read_history(path)
    message = str(caught.value)
    assert "\n" not in message
    return message


# ---- round trips ---------------------------------------------------------------------------------


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize("name", FORMS)
@pytest.mark.parametrize("model", KINDS)
def test_random_histories_round_trip_through_every_format(
    tmp_path: Path, name: str, model: str
) -> None:
    for seed in range(2 if name.endswith(".gz") else 30 if FULL else 12):
        ops = random_history(MODELS[model], seed, keys=1 + seed % 3)
        write_history(tmp_path / name, ops)
        back = read_history(tmp_path / name)
        same = sorted(back, key=lambda o: (o.invoke, o.process, str(o))) == sorted(
            ops, key=lambda o: (o.invoke, o.process, str(o))
        )
        assert same, (seed, ops, back)


@pytest.mark.parametrize("name", FORMS)
def test_every_field_and_unusual_value_round_trips(tmp_path: Path, name: str) -> None:
    ops = [
        operation(
            0,
            "write",
            0,
            5,
            node=0,
            key="k0",
            value={"a": [1, 'x"\n']},
            intended=0,
            deadline=9,
            ts=0,
        ),
        operation(1, "read", 1, 6, node=2, key="k0", result=":word", final=True, session=0),
        operation(2, "cas", 2, 7, key="7", value=[1, 2], result=False),
        operation(3, "cas", 3, 8, key="7", value=[1, 2], result=True),
        operation(
            4,
            "write",
            4,
            None,
            key="07",
            value=True,
            result="OK",
            type="info",
            error="timeout",
            deadline=70,
        ),
        operation(4, "write", 5, None, key="7", value=1.5, result=1, type="info"),
        operation(4, "write", 6, 9, key="7", value=1, result=1),
        operation(5, "dequeue", 9, 9, key="q", type="fail", error="[:closed]"),
        operation(5, "write", 9, 9, key="q", value=-3),
        operation(6, "append", 10, 11, key="q", value="é, ; {", result=[]),
    ]
    write_history(tmp_path / name, ops)
    back = read_history(tmp_path / name)
    assert back == ops
    assert [type(o.value) for o in back] == [type(o.value) for o in ops] and [
        type(o.result) for o in back
    ] == [type(o.result) for o in ops]


@pytest.mark.parametrize("name", ["h.edn", "h.jsonl"])
def test_list_values_are_not_confused_with_jepsen_independent_key_tuples(
    tmp_path: Path, name: str
) -> None:
    for ops in (
        [operation(0, "write", 0, 1, key=None, value=[1, 2])],
        [operation(0, "write", 0, 1, key="1", value=2)],
        [operation(0, "cas", 0, 1, key=None, value=[1, 2], result=True)],
        [operation(0, "cas", 0, 1, key="1", value=[2, 3], result=True)],
        [operation(0, "write", i, i, key=k, value=2) for i, k in enumerate(["a", None])],
        [],
    ):
        write_history(tmp_path / name, ops)
        assert read_history(tmp_path / name) == ops


def test_writing_a_history_is_deterministic(tmp_path: Path) -> None:
    ops = register_history(50, keys=3)
    for name in FORMS:
        write_history(tmp_path / name, ops)
        first = (tmp_path / name).read_bytes()
        write_history(tmp_path / name, ops)
        assert first == (tmp_path / name).read_bytes()


def test_json_lines_have_the_fields_in_the_documented_order(tmp_path: Path) -> None:
    write_history(
        tmp_path / "h.jsonl",
        [operation(4, "write", 0, 1, key=None, value=2)],
    )
    assert (
        (tmp_path / "h.jsonl").read_text()
        == '{"process":4,"f":"write","key":null,"value":2,"result":null,"invoke":0,"complete":1,"type":"ok"}\n'
    )


def test_the_sample_histories_round_trip_through_edn(tmp_path: Path) -> None:
    files = sorted(outside_histories().glob("*.jsonl"))[::19]
    assert files
    for file in files:
        ops = read_history(file)
        write_history(tmp_path / "h.edn.gz", ops)
        assert read_history(tmp_path / "h.edn.gz") == ops
        write_history(tmp_path / "h.jsonl", ops)
        assert (tmp_path / "h.jsonl").read_bytes() == file.read_bytes()


def test_a_recording_of_real_servers_survives_conversion_to_edn_and_back(tmp_path: Path) -> None:
    ops = read_history(REAL_SERVERS / "etcd_leader_cut_D10.jsonl.gz")[900:1300]
    assert {op.type for op in ops} == {"ok", "fail", "info"}
    write_history(tmp_path / "h.edn.gz", ops)
    assert sorted(read_history(tmp_path / "h.edn.gz"), key=str) == sorted(ops, key=str)


# ---- Jepsen's own form ---------------------------------------------------------------------------


JEPSEN = """; a comment
{:process 0, :type :invoke, :f :write, :value [:x 3], :time 1000500, :index 0}
#jepsen.history.Op{:process 1, :type :invoke, :f :read, :value [:x nil], :time 1000600}
{:process :nemesis, :type :info, :f :start, :value nil, :time 1000650}
{:process 0, :type :ok, :f :write, :value [:x 3], :time 1000700}
{:process 2, :type :invoke, :f :cas, :value [:x [3 4]], :time 1000800}
{:process 1, :type :ok, :f :read, :value [:x 3], :time 2000000}
{:process 2, :type :info, :f :cas, :value [:x [3 4]], :time 5000000, :error :timeout}
{:process 3, :type :invoke, :f :cas, :value [:x [3 4]], :time 5000000}
{:process 3, :type :fail, :f :cas, :value [:x [3 4]], :time 5001000}
{:process 4, :type :invoke, :f :read, :value [:x nil], :time 5002000}
"""


def test_jepsen_events_become_operations(tmp_path: Path) -> None:
    (tmp_path / "h.edn").write_text(JEPSEN)
    ops = read_history(tmp_path / "h.edn")
    assert [(o.process, o.f, o.key, o.value, o.result, o.type) for o in ops] == [
        (0, "write", ":x", 3, None, "ok"),
        (1, "read", ":x", None, 3, "ok"),
        (2, "cas", ":x", [3, 4], None, "info"),
        (3, "cas", ":x", [3, 4], None, "fail"),
        (4, "read", ":x", None, None, "info"),
    ]
    assert (ops[2].error, ops[2].deadline, ops[2].complete) == (":timeout", 5000, None)


def test_rounding_nanoseconds_never_makes_a_completion_tie_with_a_later_invocation(
    tmp_path: Path,
) -> None:
    (tmp_path / "h.edn").write_text(JEPSEN)
    ops = read_history(tmp_path / "h.edn")
    assert ops[0].complete is not None and ops[0].complete < ops[2].invoke, (
        "700 ns before 800 ns of the same microsecond"
    )
    assert ops[0].invoke == ops[1].invoke == 1000, "invocations may tie: they are concurrent anyway"


def test_an_edn_vector_of_events_without_timestamps_is_read_in_file_order(
    tmp_path: Path,
) -> None:
    text = (
        "[{:process 0 :type :invoke :f :enqueue :value 1} {:process 0 :type :ok :f :enqueue :value 1}\n "
        "#_{:no 1} {:process 1 :type :invoke :f :dequeue :value nil}"
        "\n{:process 1 :type :ok :f :dequeue :value 1}]"
    )
    (tmp_path / "h.edn.gz").write_bytes(gzip.compress(text.encode()))
    ops = read_history(tmp_path / "h.edn.gz")
    assert [(o.f, o.value, o.result, o.invoke, o.complete) for o in ops] == [
        ("enqueue", 1, None, 0, 1),
        ("dequeue", None, 1, 2, 3),
    ]


# ---- refusals ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("rows", "place", "says"),
    [
        ([row(), row(invoke=5, complete=4)], 2, "4 is before its invocation at 5"),
        ([row(), "", row(invoke=5, complete=None)], 3, "null is not accepted for type 'ok'"),
        (
            [row(complete=9), row(invoke=5, complete=10)],
            2,
            "begins an operation at 5, but its previous operation",
        ),
        ([row(complete=9), row(complete=10)], 2, "a second completion of its invocation at 0"),
        ([row(complete=None, type="info"), row(complete=10)], 2, "a second completion"),
        ([row(), '{"process": 0,'], 2, "not an operation"),
        ([row(), {"process": 0}], 2, "the field f is missing. The row has process."),
        ([row(invoke="soon")], 1, "invoke: 'soon' is not accepted; it takes a number, or a date"),
        ([row(type="maybe")], 1, "type: 'maybe' is not accepted; it takes ok, fail or info"),
        (
            [row(), row(invoke=20, complete=30), row(process=1), row(invoke=5, complete=21)],
            2,
            "begins an operation at 20, but",
        ),
    ],
)
def test_malformed_json_lines_are_rejected_with_the_line_number(
    tmp_path: Path, rows: list[Any], place: int, says: str
) -> None:
    message = refusal(lines(tmp_path / "bad.jsonl", *rows))
    assert message.startswith(f"{tmp_path / 'bad.jsonl'}:{place}: ") and says in message


@pytest.mark.parametrize(
    ("text", "place", "says"),
    [
        (
            "{:process 0 :type :invoke :f :read :value nil}\n{:process 0 :type :ok :f :read :value 1}\n{:process 0 :type :ok :f :read :value 1}",
            3,
            "whose invocation is missing",
        ),
        ("{:process 0 :type :ok :f :read :value 1}", 1, "whose invocation is missing"),
        (
            "{:process 0 :type :invoke :f :read :value nil}\n{:process 0 :type :invoke :f :read :value nil}",
            2,
            "previous operation (line 1)",
        ),
        (
            "{:process 0 :type :invoke :f :read :value nil}\n{:process 0 :type :ok :f :write :value 1}",
            2,
            "completes :write, but",
        ),
        ("{:process 0 :type :perhaps :f :read}", 1, ":perhaps"),
        ("{:process 0 :type :invoke :f :read\n", 1, "ends inside"),
        ("\n{:process 0 :type}", 2, "even number"),
        ("]", 1, "no matching opening bracket"),
        ("[1 2]", 1, "not an event"),
        (
            "{:process 0 :type :invoke :f :read :time 1}\n{:process 0 :type :ok :f :read}",
            2,
            ":time is missing",
        ),
        ("{:process 0 :type :invoke :f :read :time :noon}", 1, "time: ':noon' is not accepted"),
    ],
)
def test_malformed_edn_is_rejected_with_the_line_number(
    tmp_path: Path, text: str, place: int, says: str
) -> None:
    (tmp_path / "bad.edn").write_text(text)
    message = refusal(tmp_path / "bad.edn")
    assert message.startswith(f"{tmp_path / 'bad.edn'}:{place}: ") and says in message


def test_missing_corrupt_and_non_utf8_files_are_rejected_with_the_cause(tmp_path: Path) -> None:
    assert "No such file" in refusal(tmp_path / "none.jsonl")
    (tmp_path / "cut.jsonl.gz").write_bytes(gzip.compress(b"x" * 1000)[:-9])
    assert "truncated or damaged" in refusal(tmp_path / "cut.jsonl.gz")
    (tmp_path / "plain.jsonl.gz").write_bytes(b"no gzip")
    assert "cannot be read" in refusal(tmp_path / "plain.jsonl.gz")
    (tmp_path / "latin.edn").write_bytes(b'"\xff"')
    assert "UTF-8" in refusal(tmp_path / "latin.edn")


def test_a_process_may_continue_after_an_indeterminate_operation(tmp_path: Path) -> None:
    path = lines(
        tmp_path / "h.jsonl",
        row(complete=None, type="info"),
        row(invoke=5, complete=6),
        row(invoke=6, complete=7),
    )
    assert len(read_history(path)) == 3


def test_the_end_time_of_an_indeterminate_operation_becomes_its_deadline(tmp_path: Path) -> None:
    """Who gives up tells when."""
    [op] = read_history(lines(tmp_path / "h.jsonl", row(complete=9, type="info")))
    assert (op.complete, op.deadline, op.type) == (None, 9, "info")
