"""What the manual's commands print, and its list of incidents."""

import re
import shlex
import sys
import tomllib
from contextlib import chdir, redirect_stdout, suppress
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from capray.commands import cli
from capray.play.site.incidents import chapters, file_of
from support.doc_pages import blocks, rows

# the long command below each of choose's settings, and how long a check took
LEFT_OUT = re.compile(
    r"^(  capray run .*|Checked .* in [\d.]+ m?s\.|Add --figure .*)\n", re.MULTILINE
)


def with_output(command: str, printed: str) -> str:
    """A command and what it has printed, as a page shows them."""
    return f"```sh\n{command}\n```\n\n```text\n{LEFT_OUT.sub('', printed).rstrip()}\n```\n"


def output(command: str, page: Path) -> str:
    """The same of a command that is run now, beside the files that its page shows."""
    printed = StringIO()
    with TemporaryDirectory() as folder, chdir(folder):
        for block in blocks(page):
            if block.file:
                Path(block.file).write_text(block.text)
        typed = patch.multiple(sys, argv=shlex.split(command), path=list(sys.path))
        with typed, redirect_stdout(printed), suppress(SystemExit):
            cli.main()
    assert printed.getvalue(), f"{command} has printed nothing"
    return with_output(command, printed.getvalue())


def incidents() -> str:
    """All incidents by what went wrong, as the gallery has them, each with its source."""
    tables = []
    for chapter in chapters():
        body = []
        for one in chapter.incidents:
            story = tomllib.loads(file_of(one.file).read_text())
            source = story["source"].split()[-1]
            variants = ", ".join(f"`{name}`" for name in story.get("variants", ()))
            body.append((f"[`{one.file}`]({source})", one.line, variants))
        heading = ("name, and its source", "what happened", "`--variant`")
        tables.append(f"## {chapter.title}\n\n{rows(heading, body)}")
    return "\n".join(tables)
