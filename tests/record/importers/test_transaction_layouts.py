"""Elle's names of isolation levels, and files of transactions that capray cannot read."""

from pathlib import Path

import pytest
from support.command_line import check_file
from support.operations import operation

from capray.errors import InputError
from capray.measures.checkers.check import check
from capray.record.history_files import read_history, write_history

TIMES = '"invoke": 1, "complete": 5, "type": "ok"'
WRITE_SKEW = [
    operation(0, "txn", 0, 9, value=[["r", "x", None], ["w", "y", 1]]),
    operation(1, "txn", 0, 9, value=[["r", "y", None], ["w", "x", 1]]),
]


@pytest.mark.parametrize(
    ("text", "layout"),
    [
        (f'{{"process": 1, "f": "txn", "reads": {{"x": 0}}, "writes": {{"y": 1}}, {TIMES}}}', "read sets"),
        ("txn,read_set,write_set,start,end\n1,x=0,y=1,1,5\n", "read sets"),
        (f'{{"process": 1, "f": "txn", {TIMES}}}', "no steps"),
        ("txn,client,sql,start,end\n1,a,SELECT v FROM t WHERE k=1,3,4\n", "SQL text"),
        ("r1[x] r2[y] w1[y] w2[x] c1 c2\n", "a schedule"),
        ("T1: R(x,0) W(y,1) COMMIT\nT2: R(y,0) W(x,1) COMMIT\n", "a schedule"),
        ('[[["r", "x", 0], ["w", "y", 1]], [["r", "y", 0]]]', "lists of steps"),
        ('[{"tid": 1, "sid": 1, "ops": [{"t": "r", "k": 1, "v": null}]}]', "steps whose fields"),
    ],
)  # fmt: skip
@pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
def test_an_unsupported_transaction_layout_is_named_in_the_error(
    tmp_path: Path, text: str, layout: str
) -> None:
    (file := tmp_path / "history.txt").write_text(text)
    with pytest.raises(InputError, match=f"this layout of transactions. The file has {layout}"):
        read_history(file)


def test_missing_column_is_named_although_the_file_has_sql(tmp_path: Path) -> None:
    (file := tmp_path / "h.csv").write_text("actor9,op,start,end,sql\na,read,1,2,SELECT v FROM t\n")
    with pytest.raises(InputError, match='columns={"process": "NAME"}'):
        read_history(file)


@pytest.mark.parametrize(
    ("name", "level", "status"),
    [
        ("strong-serializable", "strict-serializable", "invalid"),
        (":conflict-serializable", "serializable", "invalid"),
        ("PL-2.99", "serializable", "invalid"),
        (":PL-SI", "snapshot-isolation", "valid"),
        (":read-committed", "read-committed", "valid"),
    ],
)
def test_elles_names_for_isolation_levels_are_accepted(
    tmp_path: Path, name: str, level: str, status: str
) -> None:
    verdict = check(WRITE_SKEW, name)
    assert (verdict.consistency, verdict.status) == (level, status)
    write_history(file := tmp_path / "h.jsonl", WRITE_SKEW)
    assert check_file(file, consistency=name)[0].verdict == status


def test_the_error_for_an_unsupported_elle_model_suggests_a_stronger_level() -> None:
    with pytest.raises(InputError, match="such as snapshot-isolation, which implies read-atomic"):
        check(WRITE_SKEW, "read-atomic")
