"""The page of a sweep while it runs, drawn again and again by a process of its own.

Decides: when the page is drawn, and what share of a processor that may take.
May not know: how a page looks, how trials are run.

The first page waits for no engine: one trial of each policy, the one that the page shows anyway, is
run here, with the very row that the sweep will have of it; where they take long, the first few are
shown meanwhile. Another page is drawn as soon as every point has a trial. The next pages are drawn
less and less often, so that drawing takes at most SHARE of a processor.
The sweep's process tells where the sweep stands, a line of JSON at a time, and at last that all
trials are there. Then the whole page is drawn here, where all is at hand, and written once the
sweep is over. When the lines end without that, it was stopped or killed, and the page says so.
"""

from __future__ import annotations

import html
import json
import math
import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from select import select
from typing import Any

from capray.commands.support.live_page import PAGE, show_page
from capray.errors import duration_us
from capray.measures.measure import upgrade_column_names
from capray.rendering.results_directory import (
    distance_from_featured,
    draw,
    keep_lesson,
    replay_featured_trials,
)
from capray.report.pages.html import Status
from capray.report.pages.sweep_page import DRAWN_FROM, write_early_report
from capray.report.pages.trial_section import trial_section
from capray.report.plot_series import project_columns
from capray.report.summary_by_database import default_size_and_duration
from capray.scenario.faults import FIELD_DURATIONS
from capray.sweep.grid import Point, key_of, points, sweep_of
from capray.sweep.results import Results, parse_json_line
from capray.sweep.run import run_one

ALONE_S = 10.0  # a trial that takes longer is left to the sweep
MOST_AHEAD = 16  # of more variants no trial is run here: the page would take half of a sweep's time
FIRST_S = 1.5  # then the first page is drawn, of the trials that are there
SHARE = 0.02
MOST_ROWS = 20_000  # the early pages of a larger sweep are drawn from its first trials
OFTEN_S, SELDOM_S = 4.0, 60.0  # between two pages


class LivePageRenderer:
    """Reads the trials as they come and draws them."""

    def __init__(self, directory: Path) -> None:
        self.results = Results(directory)
        self.manifest = self.results.manifest()
        self.page = directory / PAGE
        self.read_to = 0  # bytes of trials.jsonl
        self.rows: dict[str, dict[str, Any]] = {}  # by key
        self.records: dict[str, Any] = {}  # of single trials, by the digest of their record
        self.cost_s = 0.0  # processor time of the last page
        self.sweep = sweep_of(self.manifest)
        self.missing = {_place(point) for point in points(self.sweep)}  # points without a trial

    def run_ahead(self, meanwhile: Callable[[], None] = lambda: None) -> None:
        """Run the trial of each variant that the page shows, unless it is there. One that fails, or
        takes long, is the sweep's to tell. `meanwhile`: is called once where that takes FIRST_S."""
        sweep, due = self.sweep, time.monotonic() + FIRST_S
        opened = default_size_and_duration(self.manifest, ())
        by_label: dict[str, list[Point]] = {}
        for point in points(sweep):
            if point.duration not in FIELD_DURATIONS:
                by_label.setdefault(point.variant.label, []).append(point)
        for own in by_label.values() if len(by_label) <= MOST_AHEAD else ():
            point = min(
                own,
                key=lambda p: distance_from_featured(
                    p.nodes, p.duration, duration_us(p.duration), opened
                ),
            )
            if self.rows and time.monotonic() >= due:
                due = math.inf
                meanwhile()
            if key_of(point, sweep.first_seed) not in self.rows:
                signal.setitimer(signal.ITIMER_REAL, ALONE_S)
                with suppress(Exception):
                    row, record = run_one(sweep, point, sweep.first_seed)
                    self.records[row["record"]] = record
                    self.keep(row)
                signal.setitimer(signal.ITIMER_REAL, 0)

    def keep(self, row: dict[str, Any]) -> None:
        """Keep what is drawn of a row."""
        [self.rows[row["key"]]] = project_columns([row], DRAWN_FROM)
        self.missing.discard((row["label"], row["nodes"], row["duration"]))

    def look(self) -> None:
        """Read the trials that are new, to MOST_ROWS."""
        if not self.results.trials_path.exists():
            return
        with self.results.trials_path.open("rb") as file:
            file.seek(self.read_to)
            for line in file:
                if line.endswith(b"\n") and len(self.rows) < MOST_ROWS:
                    self.read_to += len(line)
                    self.keep(upgrade_column_names(parse_json_line(line)))

    def draw(self, where: dict[str, Any], running: bool) -> None:
        """Write the page."""
        rows = list(self.rows.values())
        trials = replay_featured_trials(self.manifest, rows, self.records)
        began = time.process_time()
        where = {**where, "done": len(rows), "missing": len(self.missing)}
        said = status_words(where, running, self.manifest)
        status = Status(said, self.pause() if running else 0.0)
        write_early_report(rows, self.manifest, trials, self.page, status)
        self.cost_s = time.process_time() - began

    def draw_ahead(self) -> None:
        """Draw what the whole page will have of single trials, and the lesson beside it: most of it
        is known from the start, and there is less to do at the end."""
        trial_section(replay_featured_trials(self.manifest, self.rows.values(), self.records))
        keep_lesson(self.page.parent)

    def pause(self) -> float:
        """Seconds to the next page."""
        return min(SELDOM_S, max(OFTEN_S, self.cost_s / SHARE))


def _place(point: Point) -> tuple[str, int, str]:
    return point.variant.label, point.nodes, point.duration


def status_words(where: dict[str, Any], running: bool, manifest: dict[str, Any]) -> str:
    """What the page says of the sweep, in HTML."""
    done, total, failed = (f"{where[name]:,}" for name in ("done", "total", "failed"))
    said = f"<b>{done} of {total} trials</b>" + (f", {failed} failed" if where["failed"] else "")
    if running and where.get("missing"):
        return f"{said}: the sweep is running, and this page renews itself as points come in."
    if running:
        return (
            f"{said}: the sweep is running. Every point is here, and this page becomes more exact."
        )
    command = html.escape(str(manifest.get("command", "")))
    return (
        f"{said}: the sweep was stopped. The same command goes on with it: <code>{command}</code>"
    )


def render_until_done(directory: Path, show: bool) -> None:
    """Draw until the sweep is over, or its process has ended."""
    drawer, lines = LivePageRenderer(directory), SweepStatusReader()
    drawer.look()

    def first() -> None:
        if lines.read() and lines.where["total"] and not lines.over:
            drawer.draw(lines.where, running=True)

    drawer.run_ahead(first)
    due, drawn = 0.0, -1
    while lines.read() and not lines.complete:
        if lines.over:
            return
        if lines.where["done"] == drawn or not lines.where["total"]:
            continue
        missing = bool(drawer.missing)
        drawer.look()
        if time.monotonic() >= due or (missing and not drawer.missing):
            drawn = lines.where["done"]
            drawer.draw(lines.where, running=True)
            if not drawer.missing:  # the answer is there: now the sweep comes first
                os.nice(max(0, 5 - os.nice(0)))
                drawer.draw_ahead()
            due = time.monotonic() + drawer.pause()
            if show:
                show_page(drawer.page)
                show = False
    if lines.complete:
        with suppress(EOFError):  # the sweep could not be ended: its disk is full, it was killed
            draw(directory, drawer.records, lines.wait)
            if show:
                show_page(drawer.page)
            return
    drawer.look()
    drawer.draw(lines.where, running=False)


class SweepStatusReader:
    """What the sweep's process says on standard input."""

    def __init__(self) -> None:
        self.where = {"done": 0, "total": 0, "failed": 0}
        self.complete = False  # all trials are there, and the whole page is wanted
        self.over = False
        self.rest = b""

    def read(self) -> bool:
        """Take in what was said within a quarter of a second; False once the process has ended."""
        if not select([0], [], [], 0.25)[0]:
            return True
        data = os.read(0, 1 << 16)
        *lines, self.rest = (self.rest + data).split(b"\n")
        for line in lines:
            found = json.loads(line)
            self.complete |= "complete" in found
            self.over |= "over" in found
            self.where = {name: found.get(name, value) for name, value in self.where.items()}
        return bool(data)

    def wait(self) -> None:
        """Return when the sweep is over.  Raises EOFError where its process ends without that."""
        while not self.over:
            if not self.read():
                raise EOFError


def _too_long(*_: object) -> None:
    raise TimeoutError


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGALRM, _too_long)
    render_until_done(Path(sys.argv[1]), "--show" in sys.argv)
