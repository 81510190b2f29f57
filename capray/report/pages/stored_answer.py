"""Put an experiment's own answer and plot at the top of its report.

A stored experiment has its answer in `answer.txt` and its plot in `plot.svg`. The plot ends with the
digest of the results that both were computed from, so outdated files are recognized and ignored.
"""

from __future__ import annotations

import re
from base64 import b64encode
from html import escape
from pathlib import Path
from typing import NamedTuple

from capray.sweep.storage.manifest import Manifest

ANSWER = "answer.txt"
PLOT = "plot.svg"
# As an image, the plot can neither run a script nor load anything.
SECTION = """<section id=stored-answer><p class=lead>{details}</p><div class=scroll>
<img alt="The experiment's plot" style="width:100%;min-width:640px;max-width:900px"
src="data:image/svg+xml;base64,{plot}"></div></section>"""


class StoredAnswer(NamedTuple):
    """The first sentence of an experiment's answer, and an HTML section with the rest and the plot."""

    heading: str
    section: str


def digest_stamp(manifest: Manifest) -> str:
    """Return the comment at the end of a plot that says which results the plot shows."""
    return f"<!-- digest {manifest.get('digest')} -->\n"


def first_sentence(text: str) -> str:
    """Return the first sentence of an answer."""
    return re.split(r"(?<!et al\.)(?<=\.) (?=[A-Z])", text)[0]


def load_stored_answer(directory: Path, manifest: Manifest) -> StoredAnswer | None:
    """Return a directory's answer, or None if it has none that belongs to its current trials."""
    # A link in another person's results could copy one of the reader's files into the report.
    if not all(
        it.is_file() and not it.is_symlink() for it in (directory / ANSWER, directory / PLOT)
    ):
        return None
    answer = (directory / ANSWER).read_text(encoding="utf-8", errors="replace").strip()
    plot = (directory / PLOT).read_bytes()
    if not answer or not plot.endswith(digest_stamp(manifest).encode()):
        return None
    heading = first_sentence(answer)
    details = escape(answer.removeprefix(heading).strip())
    return StoredAnswer(heading, SECTION.format(details=details, plot=b64encode(plot).decode()))
