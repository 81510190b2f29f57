"""Generates the command outputs that the manual shows, and the manual's tables of incidents."""

import json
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
from capray.theme import format_duration, percent
from support.doc_pages import blocks, rows

# The manual omits the long replay commands of `capray choose` and the wall-clock time of a check.
LEFT_OUT = re.compile(
    r"^(  capray run .*|Checked .* in [\d.]+ m?s\.|Add --figure .*)\n", re.MULTILINE
)


def with_output(command: str, printed: str) -> str:
    """Return a command and its output as two Markdown code blocks."""
    return f"```sh\n{command}\n```\n\n```text\n{LEFT_OUT.sub('', printed).rstrip()}\n```\n"


def output(command: str, page: Path) -> str:
    """Run a command in a directory with the files that `page` shows, and format its output."""
    return with_output(command, run(command, page))


def run(command: str, page: Path) -> str:
    """Run a command in a directory with the files that `page` shows, and return its output."""
    printed = StringIO()
    with TemporaryDirectory() as folder, chdir(folder):
        for block in blocks(page):
            if block.file:
                Path(block.file).write_text(block.text)
        typed = patch.multiple(sys, argv=shlex.split(command), path=list(sys.path))
        with typed, redirect_stdout(printed), suppress(SystemExit):
            cli.main()
    assert printed.getvalue(), f"{command} has printed nothing"
    return printed.getvalue()


def mysql_modes(page: Path) -> str:
    """Return a command, and a table of what it prints for each of MySQL's replication modes."""
    command = "capray run --policy mysql --nodes 3 --rate 5 --partition isolate-leader --for 30s"
    semisync = "--set replication=semisync --set promote_after=15s"
    modes = {
        "Asynchronous": "--set replication=async --set promote_after=15s",
        "Semisynchronous": semisync,
        "Semisynchronous, no timeout": f"{semisync} --set rpl_semi_sync_source_timeout=1h",
        "Group Replication": "--set replication=group",
        "Group Replication, expel timeout 0": "--set replication=group "
        "--set group_replication_member_expel_timeout=0s",
    }
    body = []
    for mode, options in modes.items():
        row = json.loads(run(f"{command} {options} --json", page))["measurement"]
        times = [row["lost_write_time_us"], row["gap_write_us"]]
        times = [format_duration(time_us) if time_us else "none" for time_us in times]
        stale = percent(row["stale_share_ordered_during"])
        body.append((mode, f"`{options}`", str(row["lost_writes"]), *times, stale))
    heading = (
        "Mode",
        "Options",
        "Acknowledged writes lost",
        "Time of writes lost",
        "Write outage, majority side",
        "Stale reads in the partition",
    )
    return f"{rows(heading, body)}\n```sh\n{command} {semisync}\n```\n"


def incidents() -> str:
    """Return one table of incidents for each chapter of the gallery."""
    tables = []
    for chapter in chapters():
        body = []
        for one in chapter.incidents:
            story = tomllib.loads(file_of(one.file).read_text())
            source = story["source"].split()[-1]
            variants = ", ".join(f"`{name}`" for name in story.get("variants", ()))
            body.append((f"[`{one.file}`]({source})", one.line, variants))
        heading = ("Name (links to the source)", "What happened", "Values of `--variant`")
        tables.append(f"## {chapter.title}\n\n{rows(heading, body)}")
    return "\n".join(tables)
