"""Store a script's own Plotly figures in a results directory, from which the report reads them."""

from pathlib import Path
from typing import Any

from capray.common.atomic_write import make_generated_folder, replace_generated_file


def store_custom_figures(directory: Path, **drawn: Any) -> None:
    """Store a script's Plotly figures by name in a results directory, so that `write_report`
    includes them in the report before the standard figures.
    """
    make_generated_folder(directory, "figures")
    for name, figure in drawn.items():
        file = directory / "figures" / f"{name}.figure.json"
        replace_generated_file(file, figure.to_json())


def load_custom_figures(directory: Path) -> list[tuple[str, str]]:
    """Return the file name and Plotly JSON of each figure that `store_custom_figures` stored."""
    return [
        (path.name, path.read_text(encoding="utf-8"))
        for path in sorted((directory / "figures").glob("*.figure.json"))
        # A link in another person's results could copy one of the reader's files into the report.
        if path.resolve().name.endswith(".figure.json")
    ]
