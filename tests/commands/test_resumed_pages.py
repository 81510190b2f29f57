"""A resumed sweep keeps its pages only if rendering them again would change nothing."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from support.tiny_sweep import TINY_SWEEP

from capray.commands import sweep_progress_and_report as module
from capray.commands.support.sweeps.sweep_options import SweepOptions
from capray.commands.support.sweeps.sweep_request import SweepRequest
from capray.reports.results_directory import write_report

pytestmark = pytest.mark.slow

Resume = Callable[..., int]


@pytest.fixture
def resume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Resume:
    """Run a sweep, and return a function that resumes it and counts the pages that it renders."""
    rendered = []
    for name in ("_draw", "_write_plot"):
        render = getattr(module, name)
        monkeypatch.setattr(module, name, lambda it, f=render: rendered.append(it) or f(it))

    def run(directory: Path = tmp_path / "out", answer: str = "") -> int:
        rendered.clear()
        request = SweepRequest(TINY_SWEEP, SweepOptions(engine="local"), plots=True)
        module.sweep_and_report(request._replace(answer=lambda _: answer), directory)
        return len(rendered)

    assert run() == 2
    return run


def test_pages_are_rendered_again_exactly_if_something_has_changed(
    resume: Resume, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture
) -> None:
    out = tmp_path / "out"
    report = (out / "report.html").read_bytes()
    capsys.readouterr()
    assert resume() == 0
    printed = capsys.readouterr()
    assert f"Report: {out / 'report.html'}" in printed.out
    assert f"Plot: {out / 'plot.html'}" in printed.err
    changes = [
        (out / "report.html").unlink,
        (out / "plot.csv").unlink,
        (out / "lesson.html").unlink,
        lambda: (out / "plot.html").write_text("cut"),
        lambda: (out / "report.html").write_bytes(report[:5000]),
        lambda: write_report(out, metrics=["latency_p99"]),
        lambda: monkeypatch.setattr("capray.reports.drawn_pages.display_source_digest", str),
    ]
    for change in changes:
        change()
        assert resume() == 2
        assert (out / "report.html").read_bytes() == report
        assert resume() == 0
    assert resume(answer="Another answer.") == 2
    assert resume() == 2
    assert (out / "report.html").read_bytes() == report
    assert resume(shutil.copytree(out, tmp_path / "copy")) == 2
