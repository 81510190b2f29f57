"""`plot_over_time` against counts from the history that use none of capray's metric code."""

import re
from itertools import product

import plotly.graph_objects as go
import pytest
from msgspec.structs import replace

import capray
from capray.summaries.over_time.record_rows import build_record_curves

S = 1_000_000
PARTITION = {"shape": "majority", "at": "2s", "for": "3s"}


def trial(policy="abd", seed=0, **fields):
    scenario = {"policy": policy, "nodes": 5, "faults": [PARTITION], "duration": "8s"}
    return capray.simulate({**scenario, "workload": {"rate": 6, "keys": 2}, **fields}, seed)


def lines_of(record, window_us=S):
    """Map each line's side and kind to its fractions by the start of their window."""
    [column] = build_record_curves({"it": record}, window_us).columns
    return {
        (line.side, line.kind): {it.since_us: it.fraction for it in line.values}
        for line in column.lines
    }


def text_of(figure):
    return " ".join(" ".join(note.text for note in figure.layout.annotations).split())


def fractions(pairs, window_us):
    """Return the fraction of true flags in each window, given (operation, flag) pairs."""
    starts = sorted({0, 3 * S, *range(0, 6 * S, window_us), *range(0, -3 * S, -window_us)})
    windows = {}
    for op, flag in pairs:
        if not op.final:
            at = (op.invoke if op.intended is None else op.intended) - 2 * S
            start = max(start for start in starts if start <= at)
            windows.setdefault(max(start, -2 * S), []).append(flag)
    return {start: sum(flags) / len(flags) for start, flags in windows.items()}


def is_stale(read, record):
    """Return whether a write was acknowledged before the read and is newer than what it returned."""
    order = {(it.key, it.value): it.order for it in record.versions}
    writes = [op for op in record.history if (op.f, op.type, op.key) == ("write", "ok", read.key)]
    returned = order.get((read.key, read.result), ())
    return any(op.complete < read.invoke and order[op.key, op.value] > returned for op in writes)


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("policy", "window_us"), [("zookeeper", 500_000), ("abd", 700_000), ("cassandra", S)]
)
def test_every_window_agrees_with_a_count_from_the_history(policy, window_us):
    records = [trial(policy, seed) for seed in (1, 2)]
    lines = lines_of(records, window_us)
    for (side, pick), kind in product([("minority", min), ("majority", max)], ["read", "write"]):
        pairs = [
            (op, op.type == "ok")
            for record in records
            for op in record.history
            if op.f == kind and op.node in pick(record.faults[0].groups, key=len)
        ]
        line, expected = lines[f"{side} side", kind], fractions(pairs, window_us)
        # The requests that fail while the cluster boots are left out.
        assert {at: line[at] for at in line if at >= 0} == {
            at: expected[at] for at in expected if at >= 0
        }
    reads = [
        (op, is_stale(op, record))
        for record in records
        for op in record.history
        if (op.f, op.type) == ("read", "ok")
    ]
    assert lines["all clients", "stale"] == fractions(reads, window_us)
    assert any(stale for _, stale in reads) == (policy != "abd")


def test_a_window_without_requests_or_successful_reads_is_a_gap():
    record = trial(nodes=2, cut_mode="drop")
    record = replace(
        record, history=[op for op in record.history if not 6 * S <= op.invoke < 7 * S]
    )
    lines = lines_of(record)
    seconds = range(0, 6 * S, S)
    assert [*map(lines["node 0", "read"].get, seconds)] == [0, 0, 0, 1, None, 1]
    assert [*map(lines["all clients", "stale"].get, seconds)] == [None, None, None, 0, None, 0]


@pytest.mark.parametrize(
    ("fields", "sides"),
    [
        ({"faults": []}, ["all clients"]),
        ({"faults": [{"groups": {"eu": [0, 1], "us": [2, 3, 4]}, "at": "1s"}]}, ["eu", "us"]),
        ({"faults": [{"shape": "0|1|2|3|4", "at": "1s"}]}, ["all clients"]),
    ],
)
def test_the_panels_are_the_sides_that_the_trial_had(fields, sides):
    figure = capray.plot_over_time({"it": trial(**fields, duration="2s")})
    assert re.findall(r"Availability, ([\w ]+?)</b>", text_of(figure)) == sides


def test_the_shade_follows_a_flapping_partition_and_the_caption_names_another_fault():
    faults = [
        {**PARTITION, "shape": "flapping", "period": "1s"},
        {"kind": "crash-host", "at": "6s"},
    ]
    figure = capray.plot_over_time({"it": trial(faults=faults)})
    bands = {(it.x0, it.x1) for it in figure.layout.shapes if it.xref != "paper"}
    assert bands == {(0, 1), (2, 3)}
    assert "of 5 nodes without power, from 6 s after their start" in text_of(figure)


def test_the_caption_names_every_size_and_duration_of_the_records():
    other = trial(nodes=3, faults=[{**PARTITION, "for": "1s"}])
    figure = capray.plot_over_time({"a": trial(), "b": other})
    assert "on 3 or 5 nodes with a partition of 3 s or 1 s" in text_of(figure)


def test_stale_reads_that_are_not_fully_known_are_never_an_all_clear():
    record = replace(trial(), versions=None)
    repeated = [replace(op, value=1) if op.f == "write" else op for op in record.history]
    figure = capray.plot_over_time({"some": record, "none": replace(record, history=repeated)})
    assert "The stale reads are a lower bound in 1 trial of some" in text_of(figure)
    assert "Stale reads are unknown in 1 trial of none" in text_of(figure)
    assert ("all clients", "stale") not in lines_of(replace(record, history=repeated))


def test_a_log_has_no_line_of_stale_reads():
    record = trial("kafka", faults=[], duration="2s")
    assert {kind for _, kind in lines_of(record)} == {"read", "write"}
    assert "does not apply" in text_of(capray.plot_over_time({"Kafka": record}))


def test_the_figure_is_an_ordinary_one_whose_lines_follow_a_colorway():
    figure = capray.plot_over_time({"<a>": trial()}).update_layout(colorway=["red", "blue"])
    assert type(figure) is go.Figure
    assert {it.line.color for it in figure.data if it.name == "Writes"} == {"blue"}
    assert "&lt;a&gt;" in text_of(figure)


def test_bad_input_is_refused_with_what_is_accepted():
    record = trial()
    for records, window, message in [
        (record, "1s", "records: 'Record' .*a dictionary"),
        ({"it": []}, "1s", r"records\['it'\]: 'list' .*capray.simulate"),
        ({"it": replace(record, history=[])}, "1s", "at least one request"),
        ({"it": record}, "0s", "window: '0s' .*above 0"),
        ({"it": record}, "1us", "window: '1us' .*at most 10,000 windows"),
        ({"it": record}, "often", "window: 'often' .*a duration"),
    ]:
        with pytest.raises(capray.InputError, match=message):
            capray.plot_over_time(records, window)
