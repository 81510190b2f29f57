"""Put an experiment's own answer and plot at the top of its report.

A script's answer is kept in `script-answer.json`, so that `capray report` needs none of its code. The
results in capray's repository also have an `answer.txt` and a `plot.svg`. The JSON file and the plot
hold the digest of the results that they were computed from, so outdated files are ignored.
"""

import re
from base64 import b64encode
from collections.abc import Sequence
from contextlib import suppress
from html import escape
from pathlib import Path
from typing import NamedTuple

import msgspec

from capray.common.atomic_write import delete_generated_file, replace_generated_file
from capray.common.display_table import DisplayTable
from capray.common.plain_data import Row
from capray.summaries.captions.answer_caveats import describe_answer_caveats
from capray.sweep.storage.manifest import Manifest

SCRIPT_ANSWER = "script-answer.json"
ANSWER = "answer.txt"
PLOT = "plot.svg"
# As an image, the plot can neither run a script nor load anything.
IMAGE = """<div class=scroll>
<img alt="The experiment's plot" style="width:100%;min-width:640px;max-width:900px"
src="data:image/svg+xml;base64,{plot}"></div>"""


class ScriptAnswer(msgspec.Struct, frozen=True):
    """A script's answer and table in plain text, with the digest of the results that they describe.

    `version` is the version of capray that computed them, or "" if the file does not say.
    """

    digest: str = ""
    text: str = ""
    table: Sequence[Sequence[str]] = ()
    version: str = ""


class StoredAnswer(NamedTuple):
    """An experiment's answer, its first sentence, and an HTML section with the rest and the plot."""

    text: str
    heading: str
    section: str


def digest_stamp(manifest: Manifest) -> str:
    """Return the last line of a stored `plot.svg`, which identifies the results that it shows.

    The line is an XML comment with the digest from the manifest.
    """
    return f"<!-- digest {manifest.get('digest')} -->\n"


def first_sentence(text: str) -> str:
    """Return the first sentence of an answer."""
    return re.split(r"(?<!et al\.)(?<=\.) (?=[A-Z])|\n", text)[0]


def store_script_answer(directory: Path, answer: ScriptAnswer) -> None:
    """Store a script's answer for the report. An empty answer removes the earlier one."""
    if answer.text or answer.table:
        replace_generated_file(directory / SCRIPT_ANSWER, msgspec.json.encode(answer))
    elif (directory / SCRIPT_ANSWER).is_file():
        delete_generated_file(directory / SCRIPT_ANSWER)


def load_script_answer(directory: Path, manifest: Manifest) -> ScriptAnswer:
    """Return the answer that a script stored for the current trials, or else an empty answer."""
    with suppress(msgspec.DecodeError, UnicodeDecodeError):
        answer = msgspec.json.decode(_read(directory / SCRIPT_ANSWER), type=ScriptAnswer)
        if answer.digest == manifest.get("digest"):
            return answer
    return ScriptAnswer()


def _read(path: Path) -> bytes:
    # A link in another person's results could copy one of the reader's files into the report.
    return path.read_bytes() if path.is_file() and not path.is_symlink() else b""


def load_stored_answer(
    directory: Path, manifest: Manifest, rows: Sequence[Row]
) -> StoredAnswer | None:
    """Return the heading and the HTML section for the answer that a results directory stores.

    Return None if there is no answer, or if it was computed from other trials than the current
    ones.
    """
    own = load_script_answer(directory, manifest)
    text = own.text
    below = [DisplayTable(own.table[1:], own.table[:1]).html()] if own.table else []
    if (plot := _read(directory / PLOT)).endswith(digest_stamp(manifest).encode()):
        text = text or _read(directory / ANSWER).decode(errors="replace").strip()
        below.append(IMAGE.format(plot=b64encode(plot).decode()))
    if not (text or own.table):
        return None
    heading = first_sentence(text)
    lines = text.removeprefix(heading).strip().splitlines()
    parts = [f"<p class=lead>{escape(line)}</p>" for line in lines]
    if caveats := describe_answer_caveats(rows, manifest):
        parts.append(f"<p>{escape(caveats)}</p>")
    return StoredAnswer(
        text, heading, f"<section id=stored-answer>{''.join(parts + below)}</section>"
    )
