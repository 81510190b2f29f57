"""An invalid history in words: what a user lost, what one copy would have said, who is to blame."""

import io
from pathlib import Path
from typing import Any

import pytest
from support.operations import operation

from capray.commands.check import check
from capray.explaining.violation.linearizability import describe_value
from capray.record.history_files import write_history
from capray.record.record import Operation

Row = tuple[str, Any, Any]  # f, value, result


def history(*rows: Row, key: str | None = "door") -> list[Operation]:
    """One after another, each a second long, by a client each."""
    return [
        operation(
            number,
            f,
            2_000_000 * number,
            2_000_000 * number + 1_000_000,
            key=key,
            value=value,
            result=result,
            type="ok",
        )
        for number, (f, value, result) in enumerate(rows)
    ]


def told(tmp_path: Path, ops: list[Operation], **options: Any) -> str:
    write_history(tmp_path / "h.jsonl", ops)
    out = io.StringIO()
    assert check([tmp_path / "h.jsonl"], out=out, err=out, **options) == 1
    return out.getvalue().replace(str(tmp_path / "h.jsonl"), "h")


@pytest.mark.parametrize(
    ("rows", "problem", "one_copy", "marked"),
    [
        (
            [("write", "open", None), ("write", "shut", None), ("read", None, "open")],
            "A stale read returned open.",
            "A linearizable store would have returned shut.",
            "4 s  client 2 reads door           open (stale)",
        ),
        (
            [("write", 5, None), ("write", 6, None), ("read", None, 5), ("read", None, 5)],
            "An acknowledged write was lost: no read returned 6.",
            "A linearizable store would have returned 6.",
            "2 s  client 1 writes door = 6   ok, but lost",
        ),
        (
            [("write", 5, None), ("read", None, 9)],
            "A read returned 9, which was never written.",
            "A linearizable store would have returned 5.",
            "2 s  client 1 reads door       9",
        ),
        (
            [("write", 5, None), ("read", None, 9), ("write", 9, None)],
            "A read returned 9 before it was written.",
            "A linearizable store would have returned 5.",
            "2 s  client 1 reads door       9",
        ),
        (
            [("acquire", None, None), ("acquire", None, None)],
            "Two clients held the lock door at the same time.",
            "A linearizable lock would have made the second client wait.",
            "2 s  client 1 acquires the lock door   ok (conflict)",
        ),
        (
            [
                ("enqueue", "a", None),
                ("enqueue", "b", None),
                ("dequeue", None, "a"),
                ("dequeue", None, "a"),
            ],
            '"a" was dequeued twice.',
            "A linearizable queue would have returned b.",
            "6 s  client 3 dequeues from door   a (duplicate)",
        ),
        (
            [("enqueue", "a", None), ("enqueue", "b", None), ("dequeue", None, "b")],
            '"b" was dequeued out of order.',
            "A linearizable queue would have returned a.",
            "4 s  client 2 dequeues from door   b",
        ),
        (
            [("add", "milk", None), ("add", "eggs", None), ("read", None, ["eggs"])],
            "A read missed milk.",
            "A linearizable store would have returned milk, eggs.",
            "4 s  client 2 reads door          eggs; milk is missing",
        ),
        (
            [("increment", 2, None), ("increment", 3, None), ("read", None, 3)],
            "A read of the counter returned the wrong total, 3.",
            "A linearizable counter would have returned 5.",
            "4 s  client 2 reads door       3",
        ),
        (
            [("put", "ab", None), ("append", "cd", None), ("get", None, "ab")],
            "A read missed cd.",
            "A linearizable store would have included that append.",
            "4 s  client 2 reads door           ab",
        ),
        (
            [("read", None, {"a": 5, "b": 0}), ("read", None, {"a": 6, "b": -1})],
            "A balance was negative: account b had -1.",
            "A correct bank would have rejected a transfer.",
            "2 s  client 1 reads door   a 6, b -1",
        ),
        (
            [("generate", None, 4), ("generate", None, 4)],
            "The id 4 was generated twice.",
            "",
            "2 s  client 1 generates an id   4",
        ),
        (
            [("write", 1, None), ("cas", [2, 3], None)],
            "A compare-and-set that expected 2 succeeded, although door was 1.",
            "A linearizable store would have rejected the compare-and-set.",
            "2 s  client 1 writes door = 3 if 2   ok",
        ),
    ],
    ids=lambda one: one.partition(" ")[0] if isinstance(one, str) else "",
)
def test_the_output_starts_with_the_anomaly_and_marks_the_offending_operation(
    tmp_path: Path, rows: list[Row], problem: str, one_copy: str, marked: str
) -> None:
    said = told(tmp_path, history(*rows), initial=None if rows[0][0] != "write" else "null")
    first, second, *others = said.splitlines()
    assert first == f"h: invalid (not linearizable). {problem}"
    assert second == one_copy
    lines = [" ".join(line.split()) for line in others if line.startswith("\u25b6")]
    assert lines == [f"\u25b6 {' '.join(marked.split())}"], said


def test_an_unclassified_violation_is_reported_as_having_no_valid_order(tmp_path: Path) -> None:
    said = told(
        tmp_path, history(("acquire", None, None), ("release", None, None), ("release", None, None))
    )
    assert (
        "No valid order of " in said
        and "Without the marked operation, a valid order exists." in said
    )


def test_reading_an_old_value_after_the_new_value_is_a_stale_read_not_a_lost_write(
    tmp_path: Path,
) -> None:
    rows = [
        ("write", 5, None),
        ("write", 6, None),
        ("read", None, 6),
        ("read", None, 5),
        ("read", None, 5),
    ]
    assert "A stale read returned 5." in told(tmp_path, history(*rows))


def test_the_explanation_lists_every_value_a_linearizable_read_could_return(tmp_path: Path) -> None:
    """Two writes at one time came before the read: either may be the later one."""
    ops = history(("write", 4, None), ("write", 5, None), ("write", 6, None), ("read", None, 4))
    ops[2].invoke = ops[1].invoke
    assert "A linearizable store would have returned 6 or 5." in told(tmp_path, ops)


def test_the_formal_proof_is_printed_only_with_the_proof_option(tmp_path: Path) -> None:
    ops = history(("write", 1, None), ("write", 2, None), ("read", None, 1))
    assert "longest linearizable prefix" not in told(tmp_path, ops)
    said = told(tmp_path, ops, proof=True)
    assert "longest linearizable prefix" in said and "The model is register (inferred" in said
    weaker = told(
        tmp_path,
        history(("write", 1, None), ("read", None, 7)),
        consistency="causal",
        initial="null",
    )
    assert weaker.startswith("h: invalid (not causal). ") and "linearizable store" not in weaker


def test_values_are_formatted_readably_and_truncated_if_long() -> None:
    values = [None, "", ":open", [1, 2], {":rent": 5}, "x" * 60, list(range(9))]
    assert [describe_value(value) for value in values] == [
        "nothing",
        '""',
        "open",
        "1, 2",
        "rent 5",
        "x" * 39 + "\u2026",
        "0, 1, 2, 3, 4, 5 and 3 more",
    ]


STALE = [("write", 1, None), ("write", 2, None), ("read", None, 1)]
ENQUEUED = [("enqueue", 1, None), ("enqueue", 2, None)]
UNSEEN_ADD = [("add", 4, None), ("read", None, [])]


@pytest.mark.parametrize(
    ("rows", "options", "sentence"),
    [
        (STALE, {}, "would therefore have to be written before the other."),
        ([("write", 1, None), ("read", None, None)], {}, "initial value was already overwritten."),
        ([("read", None, 7)], {"initial": "0"}, "returned a value that was never written."),
        ([("read", None, 7), ("write", 7, None)], {"initial": "0"}, "did not begin to write"),
        (UNSEEN_ADD, {}, "(2 in all) have no valid order. The history becomes invalid with"),
        ([("dequeue", None, 3)], {}, "Process 0 dequeued 3, but that value had not been enqueued."),
        ([*ENQUEUED, ("dequeue", None, 2)], {}, "but 1 was enqueued earlier and was never"),
        ([*ENQUEUED, ("dequeue", None, 2), ("dequeue", None, 1)], {}, "2 ahead of 1, which was"),
        ([*ENQUEUED, ("dequeue", None, 1), ("dequeue", None, 1)], {}, "dequeued the same value."),
        ([*ENQUEUED, ("dequeue", None, None)], {}, "always held at least one of these values: 1."),
        ([("generate", None, 8)] * 2, {}, "The ID 8 was issued to process 0 and to process 0."),
        (STALE, {"consistency": "sequential"}, "Each of these operations must precede the next"),
        (STALE, {"consistency": "causal"}, "form the bad pattern WriteCORead of Bouajjani"),
        (STALE, {"consistency": "read-your-writes"}, "One operation violates the read your writes"),
        (UNSEEN_ADD, {"consistency": "sequential"}, "The search tried every order"),
        (UNSEEN_ADD, {"consistency": "sequential", "witness": True}, "at 0 has no ts."),
        (UNSEEN_ADD, {"consistency": "ladder"}, "Levels weaker than sequential were not checked"),
    ],
)
def test_the_proof_is_in_complete_sentences(
    tmp_path: Path, rows: list[Row], options: dict[str, Any], sentence: str
) -> None:
    ops = history(*rows)
    for op in ops:
        op.process = 0
    assert sentence in told(tmp_path, ops, proof=True, **options)


def test_json_output_keeps_the_checkers_own_description(tmp_path: Path) -> None:
    output = told(tmp_path, history(*UNSEEN_ADD), proof=True, json=True)
    assert "no order of the 2 operations there is legal; without it there is one" in output


@pytest.mark.parametrize(("last_read", "passes_set_full"), [([4], True), ([], False)])
def test_the_set_full_hint_handles_a_history_with_a_successful_contains(
    tmp_path: Path, last_read: list[int], passes_set_full: bool
) -> None:
    ops = history(*UNSEEN_ADD, ("contains", 4, True), ("read", None, last_read))
    assert ("set-full" in told(tmp_path, ops)) is passes_set_full
