"""Draw the Plotly figure that `capray.plot_over_time` returns for records.

`record_windows.py` counts the requests in time intervals. Each side of the partition gets a panel
of its availability, and a last panel shows the stale reads. Every panel has one line for each name
under which the caller passed records.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from textwrap import wrap
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.common.bare_durations import require_unit
from capray.common.theme import LIGHT, format_count, format_duration, join_names
from capray.errors import duration_us, invalid_value, show_us
from capray.measures.inputs.phases import intended_start_us
from capray.plotting.drawing.restylable import (
    build_restylable_figure,
    layout_with_template,
    linear_range,
    make_panel_title,
)
from capray.plotting.drawing.style import (
    escape_for_plotly,
    hollow_marker,
    legend_room,
    make_fault_band,
    scatter,
)
from capray.plotting.over_time.record_windows import Fractions, WindowCounts
from capray.record.record import Record
from capray.replica import SECOND
from capray.summaries.curves.configuration_styles import (
    LineStyle,
    assign_configuration_styles,
    make_distinguishable,
)
from capray.summaries.curves.panels import AVAILABILITY, STALE_READS
from capray.summaries.over_time.time_sides import RecordSides, sort_sides
from capray.sweep.running.window_counts import active_spans

TITLE = "Availability and stale reads"
MOST_WINDOWS = 10_000
PLOT_HEIGHT, ABOVE, BELOW = 130, 38, 50  # pixels: a plot area, its title and the time axis
TITLE_HEIGHT, NOTE_HEIGHT = 60, 16  # pixels: the title and each line below it
TOOLBAR_HEIGHT = 36  # pixels above the title, which Plotly's toolbar would cover on a phone
PHONE_WIDTH = 366  # pixels
NOTE_WIDTH = 48  # The characters that fit on a phone, because Plotly does not wrap text.
FAULT_OPACITY = 0.12


class TimePanel(NamedTuple):
    """One panel: its title, its axis's unit and highest value, and each line's fractions by name."""

    title: str
    unit: str
    highest: float
    lines: Mapping[str, Fractions]


def plot_over_time(
    records: Mapping[str, Record | Iterable[Record]],
    window: str | int = "1s",
    title: str = TITLE,
) -> go.Figure:
    """Return a Plotly figure of availability and stale reads, with a line for each name.

    `capray.plot_over_time` documents the arguments. The faults' periods are shaded, and the plot
    continues until the clients stop.
    """
    trials = _require_records(records)
    every = [record for own in trials.values() for record in own]
    window_us, window_count = _require_window(window, every)
    counts = {name: WindowCounts(window_us) for name in trials}
    sides = RecordSides(every)
    for name, own in trials.items():
        for record in own:
            counts[name].add_trial(record, sides)
    panels = _list_panels(counts, sides.order)
    layout = _lay_out(title, _write_notes(trials, counts, window_us), panels, list(trials))
    layout["shapes"] = _shade_faults(every, window_count * window_us)
    styles = assign_configuration_styles({name: own[0].policy for name, own in trials.items()})
    distinct = make_distinguishable([styles[name] for name in trials])
    data = []
    for rank, (name, style) in enumerate(zip(trials, distinct), 1):
        if rank > 1:  # A line that coincides with an earlier line must not hide it.
            style = style._replace(marker=hollow_marker(style.marker))
        numbers = [number for number, panel in enumerate(panels) if name in panel.lines]
        for number in numbers:
            trace = _line_trace(name, style, panels[number].lines[name], window_us, window_count)
            trace |= {"yaxis": f"y{number + 1}", "legendrank": rank}
            data.append({**trace, "showlegend": number == numbers[0]})
    return build_restylable_figure({"data": data, "layout": layout})


def _require_records(records: object) -> dict[str, list[Record]]:
    """Return the records of each name as a list, or raise InputError."""
    if not isinstance(records, Mapping) or not records:
        accepts = 'a dictionary with at least one name and its records, such as {"mine": record}'
        raise invalid_value("records", type(records).__name__, accepts)
    trials = {}
    for name, given in records.items():
        own = list(given) if isinstance(given, Iterable) else [given]
        if not own or not all(isinstance(record, Record) for record in own):
            accepts = "a record from capray.simulate, or a list of such records"
            raise invalid_value(f"records[{name!r}]", type(given).__name__, accepts)
        if all(op.final for record in own for op in record.history):
            raise invalid_value(f"records[{name!r}]", own[0], "a trial with at least one request")
        trials[str(name)] = own
    return trials


def _require_window(window: str | int, records: Sequence[Record]) -> tuple[int, int]:
    """Validate the argument `window`, which is the length of each counted time interval.

    Returns that length in microseconds, and the number of intervals up to the last request.
    """
    window_us = duration_us(window, "window")
    if isinstance(window, int):
        require_unit("window", window)
    last_us = max(intended_start_us(op) for it in records for op in it.history if not op.final)
    require_few_windows(window, window_us, last_us)
    return window_us, last_us // window_us + 1


def require_few_windows(window: str | int, window_us: int, length_us: int) -> None:
    """Raise InputError if a trial of `length_us` would have more than `MOST_WINDOWS` intervals.

    `window_us` is the length of one interval, and `window` is that length as the user wrote it.
    """
    shortest_us = length_us // MOST_WINDOWS + 1
    if window_us < shortest_us:
        accepts = f"{show_us(shortest_us)} or more, which gives at most {MOST_WINDOWS:,} windows"
        raise invalid_value("window", window, accepts)


def _list_panels(counts: Mapping[str, WindowCounts], order: Sequence[str]) -> list[TimePanel]:
    sides = {side for own in counts.values() for side in own.availability}
    panels = [
        TimePanel(
            f"{AVAILABILITY.title}, {side}",
            "% of requests",
            1.0,
            {
                name: own.availability[side]
                for name, own in counts.items()
                if side in own.availability
            },
        )
        for side in sort_sides(sides, order)
    ]
    stale = {name: own.stale_reads for name, own in counts.items() if own.stale_reads_apply}
    highest = max(
        (line.at(window) or 0 for line in stale.values() for window in line.whole), default=0
    )
    if stale:
        panels.append(TimePanel(STALE_READS.title, STALE_READS.unit, highest or 1.0, stale))
    return panels


def _write_notes(
    trials: Mapping[str, Sequence[Record]], counts: Mapping[str, WindowCounts], window_us: int
) -> list[str]:
    """Return the lines of the subtitle, which state the number of trials and the cluster size.

    The subtitle also gives the length of the time intervals, and warns if the count of stale reads
    is unknown or only a lower bound.
    """
    records = [record for own in trials.values() for record in own]
    sources = sorted({"real" if record.real else "simulated" for record in records})
    sizes = join_names([str(nodes) for nodes in sorted({it.nodes for it in records})], "or")
    fewest, most = (limit(map(len, trials.values())) for limit in (min, max))
    seeds = format_count(most, f"{' or '.join(sources)} trial")
    seeds = seeds if fewest == most else f"{fewest} to {seeds}"
    nodes = "1 node" if sizes == "1" else f"{sizes} nodes"
    sentences = [
        f"Each line counts {seeds} on {nodes}, in windows of {format_duration(window_us)}."
    ]
    if any(record.faults for record in records):
        sentences.append("Faults are shaded.")
    partitions = (
        fault for record in records for fault in record.faults if fault.kind == "partition"
    )
    if any(it.at % window_us or (it.until or 0) % window_us for it in partitions):
        sentences.append("A window spans the heal or the start of a partition.")
    if names := [name for name, own in counts.items() if own.trials_with_lower_bound]:
        reason = "because the replicas' versions are unknown"
        sentences.append(f"The stale reads of {join_names(names)} are a lower bound, {reason}.")
    if logs := [name for name, own in counts.items() if not own.stale_reads_apply]:
        sentences.append(f"Stale reads do not apply to the logs of {join_names(logs)}.")
    for name, own in counts.items():
        if unknown := own.trials_with_unknown_staleness:
            sentences.append(
                f"Stale reads are unknown in {format_count(unknown, 'trial')} of {name}."
            )
    return wrap(" ".join(sentences), NOTE_WIDTH)


def _lay_out(
    title: str, notes: Sequence[str], panels: Sequence[TimePanel], names: Sequence[str]
) -> dict[str, Any]:
    """Return the layout, in which the panels are stacked above one time axis."""
    top = TITLE_HEIGHT + NOTE_HEIGHT * len(notes)
    height = len(panels) * (ABOVE + PLOT_HEIGHT)
    below = BELOW + legend_room(names, PHONE_WIDTH)
    layout = layout_with_template(escape_for_plotly(title), top + height + below)
    subtitle = {"text": "<br>".join(map(escape_for_plotly, notes)), "font": {"size": 12}}
    layout["title"] |= {"subtitle": subtitle, "xref": "container", "pad": {"l": 8}}
    layout["title"]["y"] = 1 - TOOLBAR_HEIGHT / layout["height"]
    layout |= {"margin": {"l": 66, "r": 12, "t": top, "b": below}, "annotations": []}
    time_title = {"text": "Time (s)", "standoff": 4, "font": {"size": 12}}
    layout["xaxis"] = {"title": time_title, "anchor": f"y{len(panels)}", "rangemode": "tozero"}
    for number, panel in enumerate(panels):
        upper = 1 - (number * (ABOVE + PLOT_HEIGHT) + ABOVE) / height
        layout[f"yaxis{number + 1}"] = {
            "title": {"text": panel.unit, "standoff": 4, "font": {"size": 12}},
            "domain": [max(0.0, upper - PLOT_HEIGHT / height), upper],
            "tickformat": ".0%",
            **linear_range(-0.05 * panel.highest, 1.05 * panel.highest),
        }
        heading = f"<b>{escape_for_plotly(panel.title)}</b>"
        layout["annotations"].append(make_panel_title(heading, 0.5, upper))
    return layout


def _line_trace(
    name: str, style: LineStyle, fractions: Fractions, window_us: int, window_count: int
) -> dict[str, Any]:
    """Return the Plotly trace of a step line, with a step and a marker for each time interval."""
    windows = range(window_count)
    return scatter(
        [(window + 0.5) * window_us / SECOND for window in windows],
        [fractions.at(window) for window in windows],
        name=escape_for_plotly(name),
        legendgroup=name,
        mode="lines+markers",
        line={"color": style.colour, "dash": style.dash, "width": 2, "shape": "hvh"},
        marker={"symbol": style.marker, "size": 8 if "open" in style.marker else 5},
        cliponaxis=False,
        customdata=[[fractions.part[window], fractions.whole[window]] for window in windows],
        hovertemplate="<b>%{fullData.name}</b><br>%{x} s: %{y:.1%}, "
        "%{customdata[0]} of %{customdata[1]}<extra></extra>",
    )


def _shade_faults(records: Sequence[Record], end_us: int) -> list[dict[str, Any]]:
    """Return a shaded Plotly rectangle for each fault's period.

    A rectangle is paler if only some of the trials had a fault in that period.
    """
    spans = Counter(span for record in records for span in active_spans(record, end_us))
    return [
        make_fault_band(since / SECOND, until / SECOND)
        | {"fillcolor": LIGHT["cut"], "opacity": FAULT_OPACITY * count / len(records)}
        for (since, until), count in sorted(spans.items())
    ]
