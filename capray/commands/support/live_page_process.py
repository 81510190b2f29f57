"""The process that keeps re-rendering a sweep's HTML report while the sweep runs.

The first version of the report does not wait for the engine to start. If the sweep is small, this
process itself simulates the featured trial of each configuration, which is the trial that the report
shows as a timeline. That gives the same row as the sweep will. A larger sweep gets its timelines only
when every point has a trial, so that the CPU time goes to its figure first. The report is
rendered again as soon as its curves are complete, and as soon as every point has a trial. Other
updates are spaced so that rendering takes about `SHARE` of one CPU core, within the limits `OFTEN_S`
and `SELDOM_S`.

The sweep (live_page.py) sends its progress as JSON lines on standard input. When all trials have
finished, this process renders the final report, reusing the trials that it has already replayed. If
the input ends before that, the report says that the sweep was stopped. This process outlives the
sweep's process by at most `ORPHANED_S`.
"""

from __future__ import annotations

import html
import json
import math
import os
import re
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from select import select
from typing import Any

from capray.atomic_write import (
    clear_links,
    replace_generated_file,
)
from capray.commands.support.live_page import PAGE, PARENT_VARIABLE, show_page
from capray.engines.trial_jobs import reduce_gc_frequency
from capray.errors import duration_us
from capray.measures.measure import upgrade_column_names
from capray.rendering.results_directory import (
    distance_from_featured,
    keep_lesson,
    replay_featured_trials,
    write_report,
)
from capray.report.pages.html import Status
from capray.report.pages.sweep_page import write_early_report
from capray.report.pages.trial_section import trial_section
from capray.report.summary_by_database import default_size_and_duration
from capray.scenario.faults import FIELD_DURATIONS
from capray.sweep.grid import Point, points, sweep_from_manifest, trial_key
from capray.sweep.results import Results, parse_json_line
from capray.sweep.run import run_one_trial
from capray.sweep.storage.compact_rows import compact_row
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.trials_file import open_trials, stored_file

assert sys.platform != "win32"  # Windows has no live report.

ALONE_S = 10.0  # a trial that takes longer is left to the sweep's engine
# With more configurations, no trials run here, because they would take half of the sweep's time.
MOST_AHEAD = 16
MOST_POINTS = 100  # With more points, no trials run here, because they would delay the figure.
FIRST_S = 1.5  # after this time, the first report shows the trials finished so far
SHARE = 0.02
MOST_ROWS = 20_000  # the live report of a larger sweep uses only its first trials
OFTEN_S, SELDOM_S = 4.0, 60.0  # the shortest and longest time between updates
ORPHANED_S = 2.0
RUNNING = "the sweep is running"
RUNNING_STATUS = re.compile(f"(id=status><b>[^<]*</b>[^<]*: ){re.escape(RUNNING)}[^<]*")


class LivePageRenderer:
    """Reads a running sweep's trials as they are stored, and renders the live report."""

    def __init__(self, directory: Path) -> None:
        self.results = Results(directory)
        self.manifest = self.results.manifest()
        self.page = clear_links(directory, PAGE)
        self.read_to = 0  # the bytes of trials.jsonl read so far
        self.last_line = b""
        self.rows: dict[str, dict[str, Any]] = {}  # by key
        self.records: dict[str, Any] = {}  # the records of featured trials, by digest
        self.cost_s = 0.0  # the CPU time of the last update
        self.sweep = sweep_from_manifest(self.manifest)
        self.missing = {_place(point) for point in points(self.sweep)}  # points without a trial
        self.is_small = len(self.missing) <= MOST_POINTS
        counts = Counter(label for label, _, _ in self.missing)
        self.on_curves = {place for place in self.missing if counts[place[0]] > 1}

    def milestones(self) -> tuple[bool, bool]:
        """Return whether every point on a curve has a trial, and whether all points have one."""
        return self.missing.isdisjoint(self.on_curves), not self.missing

    def run_ahead(self, meanwhile: Callable[[], None] = lambda: None) -> None:
        """Simulate each configuration's trial for the report's timeline, if it is not yet stored.

        Nothing runs if there are more than `MOST_AHEAD` configurations or `MOST_POINTS` points.
        Trials that fail or exceed `ALONE_S` are skipped. `meanwhile` is called once if this takes
        longer than `FIRST_S`.
        """
        sweep, due = self.sweep, time.monotonic() + FIRST_S
        opened = default_size_and_duration(self.manifest, ())
        by_label: dict[str, list[Point]] = {}
        for point in points(sweep):
            if point.duration not in FIELD_DURATIONS:
                by_label.setdefault(point.variant.label, []).append(point)
        for own in by_label.values() if len(by_label) <= MOST_AHEAD and self.is_small else ():
            point = min(
                own,
                key=lambda p: distance_from_featured(
                    p.nodes, p.duration, duration_us(p.duration), opened
                ),
            )
            if self.rows and time.monotonic() >= due:
                due = math.inf
                meanwhile()
            seed = sweep.first_seed + point.variant.seed_offset
            if trial_key(point, seed) not in self.rows:
                signal.setitimer(signal.ITIMER_REAL, ALONE_S)
                with suppress(Exception):
                    row, record = run_one_trial(sweep, point, seed)
                    self.records[row["record"]] = record
                    self.keep(row)
                signal.setitimer(signal.ITIMER_REAL, 0)

    def keep(self, row: dict[str, Any]) -> None:
        """Keep a row in memory for the next update of the report."""
        self.rows[row["key"]] = compact_row(row)
        self.missing.discard((row["label"], row["nodes"], row["duration"]))

    def look(self) -> None:
        """Read newly stored trials, up to `MOST_ROWS` in total."""
        if not stored_file(self.results.trials_path).exists():
            return
        with open_trials(self.results.trials_path) as file:
            file.seek(self.read_to - len(self.last_line))
            if file.read(len(self.last_line)) != self.last_line:  # The sweep has sorted the file.
                self.read_to = file.seek(0)
                self.last_line = b""
            for line in file:
                if not line.endswith(b"\n") or len(self.rows) >= MOST_ROWS:
                    break
                self.read_to += len(line)
                self.last_line = line
                self.keep(upgrade_column_names(parse_json_line(line, share_floats=True)))

    def draw(self, where: dict[str, Any], running: bool) -> None:
        """Write the live report, if a trial has finished. `where` holds the sweep's trial counts."""
        rows = list(self.rows.values())
        if not rows:
            return
        has_timeline = self.is_small or self.records or not running
        trials = replay_featured_trials(self.manifest, rows, self.records) if has_timeline else []
        began = time.process_time()
        where = {**where, "done": len(rows), "missing": len(self.missing)}
        status_line = status_words(where, running, self.manifest)
        # An update can come at any moment while points are missing, so the browser must look often.
        reload_s = OFTEN_S if self.missing else self.pause()
        status = Status(status_line, reload_s if running else 0.0)
        write_early_report(rows, self.manifest, trials, self.page, status)
        self.cost_s = time.process_time() - began

    def draw_ahead(self) -> None:
        """Render the trial timelines and the lesson in advance, to speed up the final report."""
        trial_section(replay_featured_trials(self.manifest, self.rows.values(), self.records))
        keep_lesson(self.page.parent)

    def pause(self) -> float:
        """Return the number of seconds until the next update of the report."""
        return min(SELDOM_S, max(OFTEN_S, self.cost_s / SHARE))


def _place(point: Point) -> tuple[str, int, str]:
    return point.variant.label, point.nodes, point.duration


def status_words(where: dict[str, Any], running: bool, manifest: Manifest) -> str:
    """Return the status line of the live report as HTML."""
    done, total, failed = (f"{where[name]:,}" for name in ("done", "total", "failed"))
    counts = f"<b>{done} of {total} trials</b>" + (f", {failed} failed" if where["failed"] else "")
    if running and where.get("missing"):
        return f"{counts}: {RUNNING}, and this page updates as trials finish."
    if running:
        return f"{counts}: {RUNNING}. Every point has a trial, and more seeds will follow."
    return f"{counts}: {describe_how_to_resume(manifest)}"


def describe_how_to_resume(manifest: Manifest) -> str:
    """Say in HTML that the sweep was stopped, and give the command that resumes the sweep."""
    command = re.sub(r" --fresh(?= |$)", "", str(manifest.get("command", "")))
    return f"the sweep was stopped. To resume it, run <code>{html.escape(command)}</code>"


def render_until_done(directory: Path, show: bool) -> None:
    """Keep updating the report until the sweep finishes or its process exits."""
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
        milestones = drawer.milestones()
        drawer.look()
        if drawer.rows and (time.monotonic() >= due or drawer.milestones() != milestones):
            drawn = lines.where["done"]
            drawer.draw(lines.where, running=True)
            if not drawer.missing:  # all points are shown, so give the sweep priority
                os.nice(max(0, 5 - os.nice(0)))
                drawer.draw_ahead()
            due = time.monotonic() + drawer.pause()
            if show:
                show_page(drawer.page)
                show = False
    if lines.complete:
        with suppress(EOFError):  # the sweep was killed or could not write its tables
            write_report(directory, drawer.records, lines.wait)
            if show:
                show_page(drawer.page)
            return
    drawer.look()
    drawer.draw(lines.where, running=False)


class SweepStatusReader:
    """Reads the progress messages that the sweep's process sends on standard input."""

    def __init__(self) -> None:
        self.where = {"done": 0, "total": 0, "failed": 0}
        self.complete = False  # all trials have finished, and the final report is wanted
        self.over = False
        self.rest = b""

    def read(self) -> bool:
        """Process the messages that arrive within 0.25 s, and return False once the input has
        ended.
        """
        if not select([0], [], [], 0.25)[0]:
            return True
        data = os.read(0, 1 << 16)
        *lines, self.rest = (self.rest + data).split(b"\n")
        for line in lines:
            message = json.loads(line)
            self.complete |= "complete" in message
            self.over |= "over" in message
            self.where = {name: message.get(name, value) for name, value in self.where.items()}
        return bool(data)

    def wait(self) -> None:
        """Block until the sweep has finished. Raises EOFError if its process exits before that."""
        while not self.over:
            if not self.read():
                raise EOFError


def mark_page_as_stopped(page: Path, manifest: Manifest) -> None:
    """Make a live report say that its sweep was stopped, without rendering the report again."""
    stopped = describe_how_to_resume(manifest)
    text = re.sub(r"data-renew=\d+ data-written=\d+", "", page.read_text("utf-8"), count=1)
    replace_generated_file(
        page, RUNNING_STATUS.sub(lambda found: found[1] + stopped, text, count=1)
    )


def _exit_soon_after_parent(directory: Path, parent: int) -> None:
    """End this process `ORPHANED_S` after the sweep's process, even in the middle of an update."""
    while os.getppid() == parent:
        time.sleep(0.1)
    time.sleep(ORPHANED_S)
    try:
        mark_page_as_stopped(directory / PAGE, Results(directory).manifest())
    finally:
        os._exit(1)


def _too_long(*_: object) -> None:
    raise TimeoutError


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGALRM, _too_long)
    reduce_gc_frequency()
    watched = Path(sys.argv[1]), int(os.environ.get(PARENT_VARIABLE) or os.getppid())
    threading.Thread(target=_exit_soon_after_parent, args=watched, daemon=True).start()
    render_until_done(Path(sys.argv[1]), "--show" in sys.argv)
