"""The HTML report of `capray choose --out`.

The report shows the recommendation, a figure of the best configurations, a table of all
configurations with confidence intervals, and the commands that reproduce their numbers.
"""

from html import escape

from capray.addons.choose.comparison_metrics import (
    CUT_OFF,
    LOST,
    OLD,
    OLD_WHILE_CUT,
    OTHERS,
    is_single_partition,
)
from capray.addons.choose.prose import word_no_better
from capray.addons.choose.recommended_settings import ConfigSnippet, Recommendation, SettingRow
from capray.addons.choose.settings_side_by_side import (
    MeasureBars,
    SettingsGrid,
    draw_settings_grid,
)
from capray.addons.choose.trials import CandidateTrials
from capray.addons.html_page import html_page
from capray.common.display_table import DisplayTable, TableCell
from capray.common.plain_data import Row
from capray.common.theme import make_units_nonbreaking
from capray.errors import show_us
from capray.plotting.drawing.canvas import PAGE, render_responsive
from capray.summaries.headline.summary_by_database import (
    DatabaseSummary,
    PartitionSummary,
    summarize_partition,
)

WRONG = {count.head for count in (LOST, OLD, OLD_WHILE_CUT)}
SIDES = {CUT_OFF.head, OTHERS.head}  # The figure shows these columns as dots instead of bars.
LONG = 32  # The most characters that a configuration's name may have in the figure.
STYLE = """
.phone{display:none}@media(max-width:760px){.desk{display:none}.phone{display:block}}
table{border-collapse:collapse;font-size:14px}td,th{padding:6px 14px 6px 0;text-align:left;vertical-align:top;border-bottom:1px solid var(--rule)}
th{color:var(--faint);font-weight:400}td small{display:block;color:var(--faint)}.scroll{overflow-x:auto}
@media(max-width:760px){table,tbody{display:block}thead,td:empty{display:none}
tr{display:flex;flex-wrap:wrap;border-bottom:1px solid var(--rule);padding:4px 0}td{border:0}
td:first-child{width:100%;font-weight:700}td::before{content:attr(data-is);display:block;color:var(--faint);font-size:12px;font-weight:400}
tr+tr td:first-child::before{content:none}}
.no{border-top:2px solid var(--ink);padding-top:12px;margin-top:10px}summary{font-weight:700;cursor:pointer;margin:18px 0 8px}
pre{white-space:pre-wrap;overflow-wrap:anywhere}li{max-width:80ch;margin:4px 0;overflow-wrap:anywhere}
"""
BODY = """
<p class="faint">{about}</p><h1>{said}</h1><p>{remark}</p>{to_copy}
{figure}<p>{shared}</p>{no}<p>{jitter}</p>
<details open><summary>All {count} configurations</summary>{table}
<p class="faint">The large numbers are from seed {seed}, the most typical trial. The small numbers are
the 95% confidence interval of the mean over all trials. {bounds}</p></details>
<details><summary>Commands that reproduce these numbers</summary>{commands}</details>"""


def choice_page(answer: Recommendation, whole: Recommendation, trials: CandidateTrials) -> str:
    """Render the HTML report. `whole` is the same recommendation with all configurations in it."""
    grid = _build_grid(answer, trials)
    tradeoff = f'<p class="no"><b>{escape(answer.tradeoff)}</b><br>{escape(answer.why)}</p>'
    no_better = word_no_better(all(line.is_proven for line in whole.lines))
    heads = [whole.named, *(" ".join(head).strip() for head in whole.heads), no_better]
    rows = [
        [
            _with_small_line(line.name, _describe_trials(line)),
            *map(_with_small_line, line.cells, line.ranges),
            escape(line.than),
        ]
        for line in whole.lines
    ]
    body = BODY.format(
        about=escape(make_units_nonbreaking(f"{answer.about}.")),
        said=escape(make_units_nonbreaking(answer.advice)),
        remark=escape(make_units_nonbreaking(answer.remark)),
        to_copy="".join(map(render_snippet, answer.to_copy)),
        shared=escape(answer.shared),
        jitter=escape(make_units_nonbreaking(answer.jitter)),
        figure=render_responsive(lambda wide: draw_settings_grid(grid, wide, PAGE)),
        no=tradeoff if answer.tradeoff else "",
        count=len(rows),
        table=DisplayTable([list(map(_cell, heads, row)) for row in rows], [heads]).html(),
        seed=answer.seed,
        bounds=escape(whole.bounds),
        commands="".join(
            f"<p><b>{escape(line.name)}</b></p><pre>{escape(line.command)}</pre>"
            for line in whole.lines
        ),
    )
    return html_page("Recommended configuration", body, STYLE)


def _describe_trials(line: SettingRow) -> str:
    count = "1 trial" if line.runs == 1 else f"{line.runs} trials"
    return f"{count}. {line.left_out}" if line.left_out else count


def render_snippet(snippet: ConfigSnippet) -> str:
    """Render the lines of a recommended change with its steps and prices."""
    parts = [f'<p class="faint">{escape(snippet.title)}</p>'] if snippet.title else []
    parts.append(f"<pre>{escape(chr(10).join(snippet.code))}</pre>")
    for heading, sentences in snippet.notes.items():
        items = "".join(f"<li>{escape(make_units_nonbreaking(it))}" for it in sentences)
        parts.append(f"<h3>{heading}</h3><ul>{items}</ul>")
    return f"{''.join(parts)}<p>{escape(snippet.testing)}</p>"


def _cell(head: str, cell: str) -> TableCell:
    """Render a table cell that carries its column heading, which narrow screens show as a label."""
    return TableCell(html=cell, attributes={"data-is": head})


def _with_small_line(large: str, small: str) -> str:
    return f"{escape(large)}<small>{escape(small)}</small>"


def _build_grid(answer: Recommendation, trials: CandidateTrials) -> SettingsGrid:
    """Collect the data for the figure that compares the recommended configurations."""
    lines = answer.lines
    rows = [trials.rows[line.number][answer.seed] for line in lines]
    cut = _summarize_sides(answer, trials) if all(map(is_single_partition, rows)) else None
    counts = {count.head: count for count in trials.counts}
    columns = []
    for at, head in enumerate(answer.heads):
        values = [abs(counts[head].value(row) or 0.0) for row in rows]
        most = max(values) or 1.0
        if cut is None or head not in SIDES:
            cells = tuple(line.cells[at] for line in lines)
            bars = tuple(value / most for value in values)
            columns.append(MeasureBars(" ".join(head).strip(), cells, bars, head in WRONG))
    gives_up = tuple(f"Cost: {line.gives_up}." if line.gives_up else "" for line in lines)
    called = tuple(line.called for line in lines)
    if max(map(len, called)) > LONG:  # Show only the values, below the settings' names.
        names = tuple(line.name for line in lines)
        return SettingsGrid(answer.named, names, gives_up, tuple(columns), cut)
    return SettingsGrid("", called, gives_up, tuple(columns), cut)


def _summarize_sides(answer: Recommendation, trials: CandidateTrials) -> PartitionSummary:
    """Summarize the requests on both sides of the partition for each configuration shown."""
    stores: list[DatabaseSummary] = []
    for line in answer.lines:
        scenario = trials.settings[line.number].scenario
        [fault] = scenario.faults
        place: Row = {
            "nodes": scenario.nodes,
            "duration": show_us(fault.for_us),
            "duration_us": fault.for_us,
            "label": line.name,
            "policy": scenario.policy,
            "seed": answer.seed,
            "shape": fault.shape,
        }
        row = {**trials.rows[line.number][answer.seed], **place}
        summary = summarize_partition(
            [row], scenario.nodes, str(place["duration"]), scenario.workload.deadline_us
        )
        stores += summary.configurations
    return summary._replace(configurations=tuple(stores))
