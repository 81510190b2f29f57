"""Jepsen's kafka workload: its sends and polls as operations of one partition each."""

from pathlib import Path

import pytest

from capray.measures.checkers.check import check
from capray.record.history_files import read_history
from capray.record.importers.edn import forms
from capray.record.importers.edn_fast import _parts
from capray.record.record import Operation

# What a run looks like: a send, a transaction, a send that nobody answered, then a reading from the
# beginning.
RUN = """
{:type :invoke, :process 0, :f :send, :value [[:send 5 1]], :time 1000000, :index 0}
{:type :ok, :process 0, :f :send, :value [[:send 5 [0 1]]], :time 2000000, :index 1}
{:type :invoke, :process 0, :f :txn, :value [[:send 5 2] [:poll] [:send 6 3]], :time 3000000, :index 2}
{:type :ok, :process 0, :f :txn, :value [[:send 5 [1 2]] [:poll {5 [[0 1]]}] [:send 6 [0 3]]], :time 4000000, :index 3}
{:type :invoke, :process 1, :f :send, :value [[:send 5 4]], :time 4000000, :index 4}
{:type :info, :process 1, :f :send, :value [[:send 5 4]], :time 5000000, :index 5, :error :timeout}
{:type :invoke, :process 2, :f :assign, :value [5 6], :seek-to-beginning? true, :time 6000000, :index 6}
{:type :ok, :process 2, :f :assign, :value [5 6], :seek-to-beginning? true, :time 7000000, :index 7}
{:type :invoke, :process 2, :f :poll, :value [[:poll]], :poll-ms 1000, :time 8000000, :index 8}
{:type :ok, :process 2, :f :poll, :value [[:poll {5 [[0 1] [1 2]], 6 [[0 3]]}]], :poll-ms 1000, :time 9000000, :index 9}
{:type :invoke, :process 2, :f :poll, :value [[:poll]], :poll-ms 1000, :time 9500000, :index 10}
{:type :ok, :process 2, :f :poll, :value [[:poll {5 [[2 4]]}]], :poll-ms 1000, :time 9600000, :index 11}
{:type :invoke, :process 2, :f :crash, :value nil, :time 9700000, :index 12}
{:type :info, :process 2, :f :crash, :value nil, :time 9800000, :index 13}
"""


def told(op: Operation) -> tuple[object, ...]:
    return op.session, op.f, op.key, op.value, op.result, op.type


def test_each_send_and_poll_is_an_operation(tmp_path: Path) -> None:
    (tmp_path / "history.edn").write_text(RUN)
    ops = read_history(tmp_path / "history.edn")
    assert list(map(told, ops)) == [
        (0, "append", "5", 1, 0, "ok"),
        (0, "append", "5", 2, 1, "ok"),
        (0, "poll", "5", None, [[0, 1]], "ok"),
        (0, "append", "6", 3, 0, "ok"),
        (1, "append", "5", 4, None, "info"),
        (2, "poll", "5", 0, [[0, 1], [1, 2]], "ok"),  # it begins at the beginning
        (2, "poll", "6", 0, [[0, 3]], "ok"),
        (2, "poll", "5", None, [[2, 4]], "ok"),
    ]
    under_way = [op for op in ops if op.invoke == ops[1].invoke]
    assert len({op.process for op in under_way}) == 3, "one process, one operation at a time"
    assert check(ops).status == "valid"


def test_the_fast_parser_for_sends_and_polls_agrees_with_the_full_edn_parser() -> None:
    cells = [
        "[[:send 3 5]]",
        "[[:send :x [0 -5]] [:poll {:x [[0 :a] [1 nil]], :y []}] [:poll]]",
        "[[:poll {3 [[0 1] [1 2]], 14 [[0 1.5]]}]]",
        "[[:poll {}]]",
        "[3 14]",
        "nil",
    ]
    joined = ",".join(cells).encode()
    assert _parts(joined, len(cells)) == [value for _, value in forms("[" + " ".join(cells) + "]")]
    assert _parts(joined, len(cells) + 1) is None
    assert _parts(b'[[:send "9" 5]]', 1) is None and _parts(b"[[:append 1 2]]", 1) is None


@pytest.mark.parametrize(
    ("was", "instead", "says"),
    [
        ("{5 [[0 1] [1 2]], ", "{5 [[0 1]], ", "an acknowledged record was lost"),
        ("{5 [[2 4]]}", "{5 [[2 4] [3 1]]}", "a record was written twice"),
        ("{5 [[2 4]]}", "{5 [[1 4]]}", "an acknowledged record was lost, after somebody"),
        (":info, :process 1", ":fail, :process 1", "a refused record was written"),
    ],
)
def test_anomalies_such_as_lost_records_are_detected_in_a_jepsen_kafka_history(
    tmp_path: Path, was: str, instead: str, says: str
) -> None:
    assert was in RUN
    (tmp_path / "history.edn").write_text(RUN.replace(was, instead))
    evidence = check(read_history(tmp_path / "history.edn")).evidence
    assert evidence is not None and says in evidence.problem
