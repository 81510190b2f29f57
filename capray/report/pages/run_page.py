"""The page of a single run: what `capray run` says of it, every request, and all measures.

Decides: the order of the page's sections, and how its measures are listed.
May not know: how a story is told, how a trial is drawn.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path
from typing import Any, NamedTuple

from capray.record.record import Record
from capray.report.figures.interactive.style import show_value
from capray.report.pages.html import LESSON, collapsible_section, write_page
from capray.report.pages.labels_and_captions import definition_of
from capray.report.pages.sections import run_section
from capray.report.pages.trial_section import trial_section
from capray.report.plot_series import Row
from capray.report.prose.trial import summarize_trial
from capray.report.prose.trial_faults import UNASKED, FaultDetails
from capray.report.prose.trial_headline import describe_trial_outcome
from capray.theme import make_units_nonbreaking

KICKER = "{title}. <a href={lesson}>New to the CAP theorem? Play the lesson</a>"
MEASURED = """
<div class=scroll><table><thead><tr><th>metric</th><th class=n>value</th><th>definition</th></tr>
</thead><tbody>{lines}</tbody></table></div>"""


class StorySection(NamedTuple):
    """A story's title, what happened in a sentence, and its steps in HTML."""

    title: str
    line: str
    steps: str = ""


def write_run(
    row: Row,
    manifest: Mapping[str, Any],
    trial: tuple[str, Record],
    path: Path,
    notes: Sequence[str] = (),
    asked: FaultDetails = UNASKED,
    story: StorySection | None = None,
    why: str = "",
) -> None:
    """Write the page. `trial`: the database's name, and the record; `notes`: what must be known of
    its faults, `asked`: what its scenario says of them; `why`: a section on why it ended badly."""
    name, record = trial
    said = make_units_nonbreaking(
        describe_trial_outcome(summarize_trial(record, asked), name, record)
    )
    title, heading, first = f"One trial, seed {row['seed']}", said, ""
    if record.real is not None:
        busy = ", on a machine that was too busy" if record.real.was_busy else ""
        title = f"One trial on real {record.real.server} servers{busy}"
    if story is not None:
        title, heading = story.title or title, story.line
        first = f"<section id=story><p>{escape(said)}</p>{story.steps}</section>"
    sections = [
        first,
        trial_section([trial], notes=notes, asked=[asked], alone=True),
        why,
        collapsible_section("measures", "All metrics", _measures(row), "with their definitions"),
        run_section([row], manifest),
    ]
    kicker = KICKER.format(title=escape(title.rstrip(".")), lesson=LESSON)
    write_page(path, f"capray: {heading}", kicker, [], list(filter(None, sections)), heading)


def _measures(row: Row) -> str:
    """A line for each measure that has a value; of several with one meaning the first has it."""
    lines, told = [], ""
    for column in sorted(row):
        definition, value = definition_of(column), row[column]
        if definition is None or value is None:
            continue
        shown = str(value)
        if isinstance(value, (int, float)) and not isinstance(value, bool):
            shown = show_value(value, "us" if column.endswith("_us") else definition.how)
        lines.append(
            f"<tr><td><code>{escape(column)}</code></td><td class=n>{escape(shown)}</td>"
            f"<td>{escape(definition.text) if definition.measure != told else ''}</td></tr>"
        )
        told = definition.measure
    return MEASURED.format(lines="".join(lines))
