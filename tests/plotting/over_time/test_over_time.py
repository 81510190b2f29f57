"""`plot_over_time` against counts from the history that use none of capray's metric code."""

import plotly.graph_objects as go
import pytest
from msgspec.structs import replace

import capray

S = 1_000_000
PARTITION = {"shape": "majority", "at": "2s", "for": "3s"}


def trial(policy="abd", seed=0, **fields):
    scenario = {"policy": policy, "nodes": 5, "faults": [PARTITION], "duration": "8s"}
    return capray.simulate({**scenario, "workload": {"rate": 6, "keys": 2}, **fields}, seed)


def lines_of(figure):
    """Map each panel's title and line's name to the line's values."""
    titles = [note.text[3:-4] for note in figure.layout.annotations]
    return {(titles[int(it.yaxis[1:] or 1) - 1], it.name): list(it.y) for it in figure.data}


def fractions(pairs, window_us, count):
    """Return the fraction of true flags in each window, given (operation, flag) pairs."""
    windows = [[] for _ in range(count)]
    for op, flag in pairs:
        if not op.final:
            windows[(op.invoke if op.intended is None else op.intended) // window_us].append(flag)
    return [sum(flags) / len(flags) if flags else None for flags in windows]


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
    lines = lines_of(capray.plot_over_time({"it": records}, f"{window_us}us"))
    count = -(-8 * S // window_us)
    for side, pick in (("minority", min), ("majority", max)):
        pairs = [
            (op, op.type == "ok")
            for record in records
            for op in record.history
            if op.node in pick(record.faults[0].groups, key=len)
        ]
        assert lines[f"Availability, {side} side", "it"] == fractions(pairs, window_us, count)
    reads = [
        (op, is_stale(op, record))
        for record in records
        for op in record.history
        if (op.f, op.type) == ("read", "ok")
    ]
    assert lines["Stale reads", "it"] == fractions(reads, window_us, count)
    assert any(stale for _, stale in reads) == (policy != "abd")


def test_a_window_without_requests_or_successful_reads_is_a_gap():
    record = trial(nodes=2, cut_mode="drop")
    record = replace(
        record, history=[op for op in record.history if not 6 * S <= op.invoke < 7 * S]
    )
    lines = lines_of(capray.plot_over_time({"it": record}))
    assert lines["Availability, node 0", "it"][2:] == [0, 0, 0, 1, None, 1]
    assert lines["Stale reads", "it"][2:] == [None, None, None, 0, None, 0]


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
    titles = [title for title, _ in lines_of(figure)]
    assert titles == [*(f"Availability, {side}" for side in sides), "Stale reads"]


def test_the_shade_follows_a_flapping_partition_and_a_fault_that_never_ends():
    faults = [
        {**PARTITION, "shape": "flapping", "period": "1s"},
        {"kind": "crash-host", "at": "6s"},
    ]
    figure = capray.plot_over_time({"it": trial(faults=faults)})
    assert [(band.x0, band.x1) for band in figure.layout.shapes] == [(2, 3), (4, 5), (6, 8)]


def test_stale_reads_that_are_not_fully_known_are_never_an_all_clear():
    record = replace(trial(), versions=None)
    repeated = [replace(op, value=1) if op.f == "write" else op for op in record.history]
    figure = capray.plot_over_time({"some": record, "none": replace(record, history=repeated)})
    notes = figure.layout.title.subtitle.text.replace("<br>", " ")
    assert "The stale reads of some are a lower bound" in notes
    assert "Stale reads are unknown in 1 trial of none" in notes
    assert set(lines_of(figure)["Stale reads", "none"]) == {None}


def test_a_log_has_no_line_of_stale_reads():
    figure = capray.plot_over_time({"Kafka": trial("kafka", faults=[], duration="2s")})
    assert list(lines_of(figure)) == [("Availability, all clients", "Kafka")]
    assert "do not apply" in figure.layout.title.subtitle.text.replace("<br>", " ")


def test_the_figure_is_an_ordinary_one_whose_lines_follow_a_colorway():
    record = trial()
    figure = capray.plot_over_time({"<a>": record, "b": record}).update_layout(
        colorway=["red", "blue", "green"]
    )
    assert type(figure) is go.Figure
    assert {(it.name, it.line.color) for it in figure.data} == {("&lt;a&gt;", "red"), ("b", "blue")}
    assert [it.name for it in figure.data if it.showlegend] == ["&lt;a&gt;", "b"]


def test_bad_input_is_refused_with_what_is_accepted():
    record = trial()
    for records, window, message in [
        (record, "1s", "records: 'Record' .*a dictionary"),
        ({"it": []}, "1s", r"records\['it'\]: 'list' .*capray.simulate"),
        ({"it": replace(record, history=[])}, "1s", "at least one request"),
        ({"it": record}, "0s", "window: '0s' .*at most 10,000 windows"),
        ({"it": record}, "often", "window: 'often' .*a duration"),
    ]:
        with pytest.raises(capray.InputError, match=message):
            capray.plot_over_time(records, window)
