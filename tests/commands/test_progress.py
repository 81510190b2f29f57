"""What a sweep tells while it runs: a bar in a terminal, plain lines elsewhere, always on standard
error."""

import os
import pty
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from capray.commands.sweep_progress_and_report import TerminalProgress, point_table
from capray.common.this_machine import WIPE
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.run import run_sweep
from capray.sweep.running.progress import Progress, ProgressLine, format_time_left
from capray.sweep.running.trial_cost import estimate_cpu_s_from_counts

ROWS = [
    (0, 8, 0, None, 0),
    (1, 8, 2_000_000, {}, 0),
    (5, 8, 9_000_000, {}, 1),
    (7, 8, 9_500_000, {}, 1),
]


def test_progress_lines_show_trial_count_cpus_time_left_and_failures(monkeypatch, capsys):
    clock = iter(range(0, 1000, 5))
    monkeypatch.setattr(
        "capray.commands.sweep_progress_and_report.time.monotonic", lambda: float(next(clock))
    )
    progress = TerminalProgress()
    progress.cluster_status = "3/4 CPUs in use"
    for row in ROWS:
        progress.show(Progress(*row))
    progress.close()
    out, err = capsys.readouterr()
    lines = err.splitlines()
    assert (
        out == ""
        and lines[0].startswith("0/8 trials")
        and lines[-1].startswith("7/8 trials, 1 FAILED, ")
    )
    assert [" left" in line for line in lines] == [False, False, True, True], (
        "one of eight says nothing of the others"
    )
    assert lines[-1].endswith(" left, 3/4 CPUs in use, 9.50 M messages")
    assert "FAILED" not in lines[0]


def test_the_wait_before_the_first_result_is_shown_but_does_not_count_for_the_time_left(
    monkeypatch, capsys
):
    now = 100.0
    monkeypatch.setattr("capray.commands.sweep_progress_and_report.time.monotonic", lambda: now)
    progress = TerminalProgress()
    progress.show(Progress(0, 4, 0, None))
    now = 500.0
    progress.show_status("waiting for a free CPU")
    progress.show_status("1/1 CPUs in use")
    progress.show(Progress(1, 4, 0, {}))
    now = 520.0
    progress.show(Progress(2, 4, 0, {}))
    assert capsys.readouterr().err.splitlines()[1:] == [
        "0/4 trials, waiting for a free CPU",
        "2/4 trials, 40 s left, 1/1 CPUs in use",
    ]


def test_the_time_left_counts_a_large_cluster_for_more_than_a_small_one(monkeypatch, tmp_path):
    now = 0.0
    monkeypatch.setattr(
        "capray.sweep.running.progress.time", SimpleNamespace(monotonic=lambda: now)
    )
    lines = []

    class Line(ProgressLine):
        def show(self, progress):
            nonlocal now
            now += progress.newest["nodes"] if progress.newest else 0
            super().show(progress)

    grid = Grid(nodes=(1, 2, 3, 12), durations=("0s",))
    variant = Variant(label="register", policy="abd", base={"workload": {"rate": 20, "keys": 5}})
    sweep = Sweep(name="s", variants=(variant,), grids=(grid,), seeds=1, at_us=1000, after_us=1000)
    run_sweep(sweep, tmp_path, engine="local", progress=Line(lines.append))
    assert "2/4 trials, 15 s left" in lines[2]
    assert "3/4 trials, 12 s left" in lines[3]


def test_the_time_left_follows_what_the_first_seed_of_each_point_has_cost(monkeypatch, tmp_path):
    now = 0.0
    monkeypatch.setattr(
        "capray.sweep.running.progress.time", SimpleNamespace(monotonic=lambda: now)
    )
    said = []

    class Line(ProgressLine):
        def show(self, progress):
            nonlocal now
            now += 1000 * estimate_cpu_s_from_counts(progress.newest) if progress.newest else 0
            super().show(progress)

    # Every request goes to every node, so the cost grows faster than the scenarios suggest.
    grid = Grid(nodes=(3, 12), durations=("0s",))
    variant = Variant(label="register", policy="abd")
    sweep = Sweep(name="s", variants=(variant,), grids=(grid,), seeds=3, at_us=1000, after_us=1000)
    run_sweep(sweep, tmp_path, engine="local", progress=Line(lambda text: said.append((now, text))))
    for then, text in said[3:6]:
        minutes, seconds = re.search(r"(?:(\d+) min )?(\d+) s left", text).groups("0")
        assert 60 * int(minutes) + int(seconds) == pytest.approx(now - then, rel=0.03, abs=1)


def test_progress_lines_are_rate_limited_but_the_last_is_always_printed(monkeypatch, capsys):
    monkeypatch.setattr("capray.commands.sweep_progress_and_report.time.monotonic", lambda: 100.0)
    progress = TerminalProgress()
    for done in range(100):
        progress.show(Progress(done, 100, done, {} if done else None))
    progress.show(Progress(100, 100, 100, {}))
    assert [line.partition(" ")[0] for line in capsys.readouterr().err.splitlines()] == [
        "0/100",
        "100/100",
    ]


@pytest.mark.extended
def test_terminal_shows_a_progress_bar_that_is_erased_on_close():
    program = (
        "from capray.commands.sweep_progress_and_report import Progress, TerminalProgress\n"
        "p = TerminalProgress()\n"
        + "".join(f"p.show(Progress(*{row!r}))\n" for row in ROWS)
        + "p.close()\n"
    )
    master, slave = pty.openpty()
    done = subprocess.run(
        [sys.executable, "-c", program],
        stderr=slave,
        stdout=subprocess.PIPE,
        env={**os.environ, "TERM": "xterm", "COLUMNS": "140"},
        check=True,
    )
    os.close(slave)
    shown = os.read(master, 100_000).decode()
    assert (
        done.stdout == b""
        and "7/8" in shown
        and "9.50 M messages" in shown
        and "1 FAILED" in shown
        and shown.endswith(WIPE)
    )


def test_time_left_is_formatted_in_hours_minutes_and_seconds():
    assert [format_time_left(s) for s in (0.4, 59, 61, 3600, 7_500)] == [
        "0 s",
        "59 s",
        "1 min 1 s",
        "1 h 0 min",
        "2 h 5 min",
    ]


def test_grid_point_summaries_are_streamed_from_sorted_rows():
    rows = (
        {
            "key": f"{label}|3|1s|{seed:06d}",
            "label": label,
            "policy": "abd",
            "shape": "halves",
            "nodes": 3,
            "duration": "1s",
            "seed": seed,
            "availability": seed / 2,
        }
        for label in ("a", "b")
        for seed in range(3)
    )
    points = point_table(rows)
    first = next(points)
    assert first["label"] == "a" and first["availability"] == {
        "mean": 0.5,
        "low": first["availability"]["low"],
        "high": first["availability"]["high"],
        "trials": 3,
    }
    assert [point["label"] for point in points] == ["b"]


def test_live_report_starts_only_once_if_more_seeds_are_added(tmp_path):
    class Page:
        path, begun = tmp_path / "report.html", 0

        def begin(self):
            self.begun += 1

        def tell(self, *_):
            pass

    progress = TerminalProgress(page := Page())
    progress.show(Progress(0, 6, 0, None))  # a new directory
    progress.show(Progress(6, 9, 400, None))  # the same sweep, with more seeds
    assert page.begun == 1
