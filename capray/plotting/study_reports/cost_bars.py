"""Draw the write outage and the lost writes that a procedure, such as a restart, causes.

Each row is one procedure on one database, and has a bar for each of the two metrics. A bar shows
the median of the simulated trials, and a line shows their range. Each trial on real servers is a
diamond. experiments/planned_restarts.py uses this figure.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from statistics import median
from textwrap import wrap
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.common.theme import LIGHT, LINES, format_count, format_duration
from capray.measures.readings import (
    IN_TABLE,
    Kind,
    Reading,
    combine,
    explain_bounds,
    is_unsettled,
    read,
    word,
)
from capray.plotting.curves.layout.plot_frame import (
    BUSY_TRIAL,
    MARGIN,
    REAL_TRIAL,
    Pen,
    draw_legend,
)
from capray.plotting.drawing.canvas import Drawing
from capray.summaries.curves.configuration_styles import LineStyle

WIDTH, ROW, BAR, LABEL_LEFT = 830, 18, 10, 118  # pixels


class CostRow(NamedTuple):
    """The trials of one procedure on one database. `remark` replaces the bars if there are none."""

    database: str
    procedure: str
    simulated: Sequence[Row]
    real: Sequence[Row] = ()
    remark: str = ""


class _Panel(NamedTuple):
    column: str
    title: str
    colour: str
    left: int
    length: int
    show: Callable[[float], str]


PANELS = (
    _Panel("write_outage_us", "Write outage", "answered", 385, 200, format_duration),
    _Panel("lost_writes", "Acknowledged writes lost", "lost", 680, 130, "{:,.0f}".format),
)
# There is no room for counts of trials, which the caption gives instead.
_BESIDE_BAR = IN_TABLE._replace(never_in_some="{text}", value_in_some="{text}")


def draw_cost_bars(
    rows: Sequence[CostRow], title: str, caption: str, colours: Mapping[str, str] = LIGHT
) -> str:
    """Return the figure as SVG. The rows of one database must follow each other."""
    figure = Drawing(WIDTH, {**colours, "lost": LINES["red"]})
    figure.y = 24
    figure.text(MARGIN, title, 17, weight=700)
    entries = [("Range of the simulated trials", Pen(LineStyle(colours["ink"], "", "solid"), 1, 0))]
    if any(row.real for row in rows):
        entries.append((REAL_TRIAL, _real_pen(figure, False)))
    if any(trial.get("machine_busy") for row in rows for trial in row.real):
        entries.append((BUSY_TRIAL, _real_pen(figure, True)))
    draw_legend(figure, entries)
    figure.y += 20
    trials = [trial for row in rows for trial in (*row.simulated, *row.real)]
    largest = [max([1, *_values(trials, panel)]) for panel in PANELS]
    for panel in PANELS:
        figure.text(panel.left - 56, panel.title, 12.5, weight=700)
    figure.y += 8
    for database, own in groupby(rows, lambda row: row.database):
        figure.path(f"M{MARGIN} {figure.y:g}H{WIDTH - MARGIN}", "rule", 1)
        figure.y += 3
        figure.text(MARGIN, database, 12.5, weight=700, down=13)
        for row in own:
            figure.text(LABEL_LEFT, row.procedure, 12, down=13)
            if not row.simulated:
                figure.text(PANELS[0].left - 56, row.remark, 11, "faint", down=13)
            for panel, most in zip(PANELS, largest) if row.simulated else ():
                _draw_cell(figure, panel, panel.length / most, row)
            figure.y += ROW
        figure.y += 3
    for panel, most in zip(PANELS, largest):
        figure.path(f"M{panel.left} {figure.y + 4:g}v-4h{panel.length}v4", "faint", 1)
        figure.text(panel.left, "0", 11, "faint", anchor="middle", down=16)
        end = _label_axis_end(trials, panel, most)
        figure.text(panel.left + panel.length, end, 11, "faint", 400, "middle", 16)
    figure.y += 22
    for line in wrap(" ".join([caption, *_describe_gaps(rows)]), 132):
        figure.y += 15
        figure.text(MARGIN, line, 11.5, "faint")
    figure.y += MARGIN
    figure.parts.insert(0, f'<rect width="100%" height="100%" fill="{colours["paper"]}"/>')
    return figure.svg(title)


def _values(trials: Sequence[Row], panel: _Panel) -> list[float]:
    """Return the value to plot for each trial that has one for the panel's metric.

    For an outage that never ended, this is the time for which it was observed.
    """
    readings = (read(trial, panel.column) for trial in trials)
    numbers = (it.waited_us if it.never_ended else it.position for it in readings)
    return [number for number in numbers if number is not None]


def _label_axis_end(trials: Sequence[Row], panel: _Panel, most: float) -> str:
    """Return the label for the end of a panel's axis, which lies at the largest value of `trials`.

    The argument `most` is that value. If it is only a bound, the label marks it as such.
    """
    for trial in trials:
        if _values([trial], panel) == [most]:
            return word(read(trial, panel.column), panel.show)
    return panel.show(most)


def _shown_reading(row: CostRow, panel: _Panel) -> tuple[str, Reading]:
    """Return the number to print beside a row's bar, as (prefix, reading).

    The number is normally the median of the simulated trials, with an empty prefix. If the median
    is 0 but the maximum is not, the number is the maximum, with the prefix `up to`.
    """
    readings = [read(trial, panel.column) for trial in row.simulated]
    typical, largest = combine(readings, median), combine(readings, max)
    if typical.rank == 0 and largest.rank != 0:
        return "up to ", largest
    return "", typical


def _real_pen(figure: Drawing, is_busy: bool) -> Pen:
    style = LineStyle(figure.colours["ink"], "diamond-open" if is_busy else "diamond", "solid")
    return Pen(style, 0, 2 if is_busy else 2.8)


def _draw_cell(figure: Drawing, panel: _Panel, scale: float, row: CostRow) -> None:
    """Draw one procedure's bar for one metric, with the range and a diamond for each real trial.

    The number in front of the bar is the median of the simulated trials. If that is 0 but some
    trial is not, the number is their maximum.
    """
    values, middle = _values(row.simulated, panel), figure.y + ROW / 2
    if not values:
        figure.text(panel.left - 10, "unknown", 11, "faint", anchor="end", down=13)
        return
    typical, low, high = median(values), min(values), max(values)
    prefix, reading = _shown_reading(row, panel)
    text = prefix + word(reading, panel.show, _BESIDE_BAR)
    figure.text(panel.left - 10, text, 12, anchor="end", down=13)
    figure.path(f"M{panel.left} {middle:g}h{scale * typical:.1f}", panel.colour, BAR)
    if scale * (high - low) >= 1:
        start = f"M{panel.left + scale * low:.1f} {middle - 3:g}"
        figure.path(f"{start}v6v-3h{scale * (high - low):.1f}v-3v6", "ink", 1)
    for trial in row.real:
        for value in _values([trial], panel):
            pen = _real_pen(figure, bool(trial.get("machine_busy")))
            figure.parts.append(pen.marker(round(panel.left + scale * value, 1), middle))


def _describe_gaps(rows: Sequence[CostRow]) -> list[str]:
    """Return the caption's sentences about values that are missing, incomplete or only bounds."""
    trials = [trial for row in rows for trial in (*row.simulated, *row.real)]
    counts = {
        "the write outage never ended, so its value is a lower bound": sum(
            read(trial, "write_outage_us").never_ended for trial in trials
        ),
        "the writes were too sparse to time their outage, so its value may be too high": sum(
            read(trial, "write_outage_us").kind in (Kind.AT_MOST, Kind.UNKNOWN) for trial in trials
        ),
        "the rolling restart did not finish": sum(
            read(trial, "restart_time_us").never_ended for trial in trials
        ),
        "the cluster had not settled and could still have lost writes": sum(
            is_unsettled(trial, "lost_writes") for trial in trials
        ),
        "lost writes could not be measured": sum(
            read(trial, "lost_writes").position is None for trial in trials
        ),
    }
    shown = (_shown_reading(row, panel)[1] for row in rows for panel in PANELS)
    gaps = [f"In {format_count(count, 'trial')}, {why}." for why, count in counts.items() if count]
    return [*gaps, *explain_bounds(shown)]
