"""The report that several studies share: a table and a plot of each metric's range over the trials."""

from collections.abc import Mapping, Sequence
from html import escape
from typing import NamedTuple

from capray.addons.validation.findings import conclude_agreement
from capray.addons.validation.real_comparison import (
    describe_real_agreement,
    explain_difference,
    plot_real_comparison,
    tabulate_verdicts,
)
from capray.common.plain_data import Row
from capray.plotting.study_reports.trial_ranges import RangePlot
from capray.summaries.study_ranges import describe_trials, format_range
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    format_answer_value,
    render_html_table,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.study import all_answers_section


class RangeReport(NamedTuple):
    """The description of a study's report.

    Attributes:
        name: The name of the figure's files.
        database: The name of the database, for the figure's title.
        metrics: The metrics of the table and the plot, each with its heading.
        conditions: Plain text that says what was simulated.
    """

    name: str
    database: str
    metrics: Mapping[str, str]
    conditions: str

    def page(
        self,
        shown: Sequence[Answer],
        answers: Sequence[Answer],
        finding: str = "",
        plotted: Sequence[Answer] = (),
    ) -> Page:
        """Return the page with the ranges of the answers `shown`, followed by all `answers`.

        `finding` is HTML that opens the page. `plotted` limits the plot to some of the shown answers.
        If nothing is shown, the table and the plot compare the simulation with real servers instead.
        """
        lead = []
        parts = [real_comparison_section(answers), all_answers_section(answers)]
        if shown:
            lead += [escape(self.conditions, quote=False), describe_trials(shown)]
            table = tabulate_answers(shown, self.metrics, format_cell=format_range)
            parts.insert(0, Part("Ranges of the trials", render_html_table(table[0], table[1:])))
            title = f"{self.database} in a network partition"
            caption = self.conditions
            drawn = len({answer.place for answer in plotted or shown})
            if drawn < len(table) - 1:
                caption += f" The figure shows {drawn} of the {len(table) - 1} rows of the table."
            plot = RangePlot(plotted or shown, self.metrics, title, caption)
        else:
            table, plot = tabulate_verdicts(answers), plot_real_comparison(answers, self.database)
        details = " ".join(filter(None, [*lead, describe_real_agreement(answers)]))
        return Page(
            answer="<br>".join(filter(None, [finding, details])),
            table=table,
            figures={self.name: plot.draw()},
            narrow={self.name: plot.draw(narrow=True)},
            parts=parts,
        )


def build_comparison_page(
    database: str, sweep: Sweep, rows: Sequence[Row], answers: list[Answer]
) -> Page:
    """Return the report of a study that only repeats real measurements of `database`."""
    report = RangeReport("real_and_simulated", database, {}, "")
    return report.page((), answers, conclude_agreement(answers))


def real_comparison_section(answers: Sequence[Answer]) -> Part:
    """Return the section with each real median and its simulated range. Differences come first."""
    heads = ("configuration", "metric", "real median", "simulated range", "difference")
    rows = [
        (
            it.place,
            it.title,
            format_answer_value(it.published),
            format_range(it),
            explain_difference(it),
        )
        for it in sorted(answers, key=lambda answer: answer.within is not False)
        if it.published is not None
    ]
    return Part("Comparison with real servers", render_html_table(heads, rows) if rows else "")
