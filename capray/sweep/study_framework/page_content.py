"""Define `Page` and `Part`, which hold the content of a study's HTML report.

`capray.reports.study_page` turns that content into HTML.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec


class Part(NamedTuple):
    """A section of a study's report, with a plain-text heading and an HTML body.

    >>> Part("Workload", "<p>Each client sends one request at a time.</p>").heading
    'Workload'
    """

    heading: str
    text: str


class Page(msgspec.Struct, frozen=True, kw_only=True):
    """The content of a study's HTML report.

    Attributes:
        answer: The main finding, as one or two sentences of HTML.
        drawn: The HTML to show below the report's main finding. If this field is empty, the report
            shows its first figure there.
        figures: The plotly figures by name.
        narrow: Alternative figures for a narrow browser window. Each alternative has the name of
            the figure that it replaces.
        parts: Further sections, which follow the figures.
        reading: The HTML of a collapsed section that explains how to read the report.
        trials: Whether the report has a collapsed table of all trials.
        table: The table that the terminal shows below the main finding, as rows of plain text. The
            first row holds the headings.
        main_figure: The name of the figure that is also written as plot.html. By default, this is
            the first figure, or `drawn` if there is no figure.

    >>> Page(answer="Writes take <b>twice</b> as long.", parts=[Part("Cause", "<p>2PC</p>")]).trials
    True
    """

    answer: str
    drawn: str = ""
    figures: Mapping[str, Any] = {}
    narrow: Mapping[str, Any] = {}
    parts: Sequence[Part] = ()
    reading: str = ""
    trials: bool = True
    table: Sequence[Sequence[str]] = ()
    main_figure: str = ""
