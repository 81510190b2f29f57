"""The arguments and options of `capray compare`."""

from pathlib import Path
from typing import Annotated

import typer

First = Annotated[Path, typer.Argument(help="The results directory of the baseline.")]
Second = Annotated[Path, typer.Argument(help="The results directory to compare with it.")]
Measure = Annotated[
    list[str], typer.Option(help="The metrics to compare, separated by commas. Repeatable.")
]
Threshold = Annotated[
    list[str],
    typer.Option(
        help="Accept differences up to this size: NUMBER for all metrics, or METRIC=NUMBER "
        "with a unit for a time. This replaces the tolerance of --worse, but a bare NUMBER "
        "other than 0 only widens that of a time, and fractions ignore one of 1 or more. "
        "Repeatable."
    ),
]
Pair = Annotated[
    list[str],
    typer.Option(
        help="Compare two configurations whose labels differ, given as FIRST=SECOND. Repeatable."
    ),
]
Worse = Annotated[
    bool,
    typer.Option(
        "--worse",
        help="Exit with code 1 only if the second result is worse. A fraction may get worse "
        "by one percentage point, and another metric by a tenth. Anomalies other than wrong "
        "reads, such as losses, have no tolerance.",
    ),
]
Out = Annotated[
    Path | None,
    typer.Option(
        help="Write an HTML report that overlays all results, into this directory or to "
        "this .html file."
    ),
]
All = Annotated[
    bool,
    typer.Option("--all", help="Print all rows of a long table."),
]
Figure = Annotated[
    Path | None,
    typer.Option(
        help="Plot all results in this .svg, .pdf or .png file. If one is from --engine real, "
        "its trials are drawn as points. An .html file gets the same report as with --out."
    ),
]
Dark = Annotated[bool, typer.Option("--dark", help="Draw the figure for a dark background.")]
Further = Annotated[
    list[Path] | None, typer.Argument(help="More results to compare with the baseline.")
]
