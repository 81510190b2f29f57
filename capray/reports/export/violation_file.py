"""Write the figure of `capray check --figure` to a file."""

from functools import partial
from pathlib import Path

from capray.common.atomic_write import write_file
from capray.errors import InputError
from capray.explaining.violation.linearizability import NarratedRequest
from capray.plotting.single_trial.transaction_cycle import draw_transaction_cycle
from capray.plotting.single_trial.violation import draw_violation, render_figure_page
from capray.reports.export.files import write_pictures


def write_violation_figure(explanation: NarratedRequest, file: str, count: int, path: Path) -> None:
    """Write the figure of a violation as HTML, SVG, PNG or PDF, depending on the file's extension.

    `count` is the number of operations in the history. An HTML page also has a phone layout and a
    dark theme. Raise InputError if the file cannot be written.
    """
    draw = draw_transaction_cycle if explanation.requests[0].parts else draw_violation
    if path.suffix.lower() in (".png", ".pdf"):
        if problem := write_pictures({path: draw(explanation, file, count)}):
            raise InputError(f"figure: {problem}")
        return
    text = draw(explanation, file, count)
    if path.suffix.lower() != ".svg":
        text = render_figure_page(explanation.problem, partial(draw, explanation, file, count))
    write_file("figure", path, text)
