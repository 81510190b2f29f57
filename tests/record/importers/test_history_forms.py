"""A history gets one verdict, in whichever form it is written."""

import gzip
import json
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from support.command_line import check_file
from support.random_histories import KINDS, random_history
from support.random_strings import strings

from capray.measures.checkers.specs.builtin import MODELS
from capray.record.history_files import write_history
from capray.record.importers.edn import dumps, forms
from capray.record.importers.edn_fast import read_lines
from capray.record.importers.history_columns import ColumnTable
from capray.record.record import Operation


def as_lines(ops: list[Operation]) -> Iterator[tuple[str, bytes]]:
    """JSON with an operation a line, or all in one array, as several tools leave it."""
    rows = [msgspec.to_builtins(op) for op in ops]
    yield "plain.jsonl", "".join(json.dumps(row) + "\n" for row in rows).encode()
    yield "marked.jsonl", "".join(json.dumps(row) + "\r\n" for row in rows).encode("utf-8-sig")
    yield "wide.JSONL", "".join(json.dumps(row) + "\n" for row in rows).encode("utf-16")
    yield "array.json", json.dumps(rows, indent=1).encode()
    packed = "\n\n".join(json.dumps(row) for row in rows)  # empty lines, and none ended
    yield "packed.jsonl.gz", gzip.compress(packed.encode())
    floats = [{**row, "process": f"client-{row['process']}"} for row in rows]
    for row in floats:
        for name in ("invoke", "complete"):
            row[name] = None if row[name] is None else float(row[name])
    left_out = [{k: v for k, v in row.items() if v is not None} for row in floats]
    yield "gaps.jsonl", "".join(json.dumps(row) + "\n" for row in left_out).encode()


def as_events(ops: list[Operation], folder: Path) -> Iterator[tuple[str, bytes]]:
    """Events, as Jepsen writes them, as Knossos completes them, and as JSON."""
    write_history(folder / "written.edn", ops)
    text = (folder / "written.edn").read_text()
    events: list[dict[str, Any]] = [event for _, event in forms(text)]
    yield "plain.edn", text.encode()
    yield "wide.edn", text.replace("\n", "\r\n").encode("utf-16")
    yield "spread.edn", text.replace(", ", "\n ").encode()  # a map over several lines
    yield "vector.EDN.gz", gzip.compress(f"[{text}]".encode("utf-8-sig"))
    crash = '{:process :nemesis :type :info :f :kill :value #object[a.B 0x1f "x"] :time 0}\n'
    tagged = "".join(f"#jepsen.history.Op{line}\n" for line in text.splitlines())
    yield "tagged", (crash + tagged).encode()
    opened: dict[int, dict[str, Any]] = {}
    for event in events:
        if event[":type"] == ":invoke":
            opened[event[":process"]] = event
        elif event[":f"] in (":read", ":get", ":dequeue") and not {":result", ":key"} & set(event):
            opened[event[":process"]][":value"] = event[":value"]
    yield "completed.edn", "".join(dumps(event) + "\n" for event in events).encode()
    plain = [{name.lstrip(":"): item for name, item in event.items()} for event in events]
    yield "events.jsonl", "".join(json.dumps(event) + "\n" for event in plain).encode()
    yield "events.json", json.dumps(plain, indent=1).encode()


# each is judged in 14 forms
@pytest.mark.extended
@settings(max_examples=settings.default.max_examples // 2)
@given(st.sampled_from(sorted(KINDS)), st.integers(0, 10**6), st.integers(1, 3))
def test_a_history_gets_the_same_verdict_in_every_file_format(
    model: str, seed: int, keys: int
) -> None:
    ops = random_history(MODELS[model], seed, keys=keys)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        found = {}
        for file, data in [*as_lines(ops), *as_events(ops, folder)]:
            (folder / file).write_bytes(data)
            checked, _ = check_file(folder / file, model)
            found[file] = checked.verdict, checked.ops, checked.keys
    assert len(set(found.values())) == 1, found


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | strings('ab :,;[]{}nil\\"\n/', max_size=6),
    lambda items: st.lists(items, max_size=3),
    max_leaves=4,
)


@pytest.mark.extended
@example([(":ok", ["nil", 1], False)])  # words that look like none
@example([(":ok", ["null", None], False)])
@given(st.lists(st.tuples(st.sampled_from([":ok", ":info"]), VALUES, st.booleans()), min_size=1))
def test_the_fast_line_reader_agrees_with_the_full_edn_parser(
    events: list[tuple[str, Any, bool]],
) -> None:
    """By patterns, as JSON, or form by form: whatever stands in a value."""
    text = "".join(
        dumps({":type": kind, ":value": value, **({":error": ":late"} if late else {}), ":time": 7})
        + "\n"
        for kind, value, late in events
    )
    plain = [(n, {name[1:]: item for name, item in form.items()}) for n, form in forms(text)]
    table = read_lines(text)
    assert table is None or table.rows() == plain
    vector = read_lines(f"[{text.rstrip()}]")
    assert vector is None or vector.rows() == plain
    vector = read_lines(f"[{text.rstrip()}]\n".replace("\n{", " {"))
    assert vector is None or vector.rows() == [(1, row) for _, row in plain]
    assert read_lines("") == ColumnTable([], {})
