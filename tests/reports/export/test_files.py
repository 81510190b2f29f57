"""Figures as files: each is what its name says, or one line names what it needs."""

import csv
import sys
from pathlib import Path
from typing import Any

import plotly.graph_objects as go
import pytest

from capray.errors import InputError
from capray.reports.export.files import (
    PictureFormat,
    apply_picture_format,
    resolve_file_format,
    to_static_dict,
    write_figure,
    write_pictures,
)
from capray.reports.export.for_print import as_csv, build_print_figures
from capray.reports.results_directory import save_figures
from capray.summaries.points.plot_series import normalize_rows
from capray.sweep.results import Results

pytestmark = pytest.mark.extended

RESULTS = Path(__file__).parents[3] / "results" / "ci-partition-sweep"
SVG = '<svg viewBox="0 0 372 100" width="372" height="100" font-family="{}"></svg>'


@pytest.fixture
def figure() -> go.Figure:
    menu = {"buttons": [{"label": "a", "method": "update", "args": [{}]}]}
    return go.Figure([{"y": [1, 2]}], {"updatemenus": [menu], "title": {"text": "A title"}})


@pytest.mark.parametrize("name", ["x.html", "x.HTM", "x", "/dev/stdout"])
def test_html_output_does_not_need_kaleido(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "kaleido", None)
    assert resolve_file_format(Path(name)) == "html"


def test_errors_name_the_missing_png_extra_or_the_accepted_file_extensions(
    figure: go.Figure, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "kaleido", None)
    with pytest.raises(InputError, match=r"^figure: a \.pdf file needs the extra `png`.*kaleido"):
        write_figure(figure, tmp_path / "x.pdf")
    with pytest.raises(InputError, match=r"x\.gif.*\.html, \.png, \.svg, \.pdf"):
        resolve_file_format(Path("x.gif"))
    said = write_pictures({tmp_path / "a.pdf": figure, tmp_path / "a.png": figure})
    assert said.startswith("a.pdf and 1 more: needs the extra `png`")
    assert list(tmp_path.iterdir()) == []


def test_an_exported_image_has_no_menus_and_does_not_load_mathjax(
    figure: go.Figure, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    kaleido = pytest.importorskip("kaleido", reason="pictures need the extra `png`")
    asked: list[Any] = []

    def write(figures, kopts):
        asked.extend([figures, kopts])
        figures[0]["path"].write_bytes(b"%PDF")

    monkeypatch.setattr(kaleido, "write_fig_from_object_sync", write)
    figure.update_layout(height=400, margin={"t": 90})
    assert write_pictures({tmp_path / "a.pdf": figure}, PictureFormat(252, "Palatino")) == ""
    [[one], options] = asked
    page = options["page_generator"].generate_index()
    assert "mathjax" not in page.lower()
    assert "@page{margin:0}" in page
    layout = one["fig"]["layout"]
    assert (
        "updatemenus" not in to_static_dict(figure)["layout"]
        and layout["font"]["family"] == "Palatino"
    )
    assert one["opts"]["width"] == 336 and not layout["title"]  # 252 points


@pytest.mark.parametrize(
    ("kind", "begins"), [("png", b"\x89PNG"), ("pdf", b"%PDF"), ("svg", b"<svg")]
)
def test_each_exported_file_has_the_format_of_its_extension(
    figure: go.Figure, tmp_path: Path, kind: str, begins: bytes
) -> None:
    pytest.importorskip("kaleido", reason="pictures need the extra `png`")
    path = tmp_path / f"x.{kind}"
    try:
        write_figure(figure, path)
    except InputError as error:
        pytest.skip(str(error))  # no browser
    assert path.read_bytes().startswith(begins)


def test_an_svg_gets_the_requested_width_and_font() -> None:
    from capray.plotting.drawing.canvas import FONT

    made = apply_picture_format(SVG.format(FONT), PictureFormat(186, 'Mine "One"'))
    assert 'width="186pt" height="50pt"' in made and "Mine &quot;One&quot;, system-ui" in made
    assert apply_picture_format(SVG, PictureFormat()) == SVG


def test_a_figures_csv_data_matches_the_plotted_values() -> None:
    results = Results(RESULTS)
    drawn, numbers = build_print_figures(results.rows(), results.manifest())
    assert {"headline", "headline-narrow-dark", "signature", "lengths"} <= set(drawn)
    lines = list(csv.DictReader(numbers["headline"].splitlines()))
    [found] = [
        line
        for line in lines
        if line["label"] == "cassandra ONE, RF n"
        and line["measure"] == "stale_read_fraction_during"
    ]
    assert found["cut"] == "60s" and found["machines"] == "5" and found["trials"] == "3"
    percent = round(100 * float(found["mean"]))
    assert f">{percent}%<" in drawn["headline"]
    assert f"{percent}% stale reads" in drawn["headline-narrow"]


def test_confidence_intervals_are_clipped_to_the_valid_range_of_the_metric() -> None:
    """Of three seeds Student's t leaves a wide one: a share stays between 0 and 1, a count from 0."""
    rows = [
        {"label": "a", "nodes": 5, "duration": "20s", "duration_us": 1, "seed": seed}
        | {"availability_during": share, "conflicts": 100 * share, "beside_own": share}
        | {"beside_signed": share - 0.2}
        for seed, share in enumerate((1.0, 1.0, 0.1))
    ]
    metrics = ["availability_during", "conflicts", "beside_own", "beside_signed"]
    numbers = as_csv(normalize_rows(rows), metrics)
    share, count, own, signed = csv.DictReader(numbers.splitlines())
    assert (float(share["low"]), float(share["high"])) == (0, 1)
    assert float(count["low"]) == 0 and float(count["high"]) > 100
    assert float(own["low"]) == 0 and float(own["high"]) > 1
    assert float(signed["low"]) < -0.1  # Only a negative value lets an interval reach below 0.


def test_an_invalid_format_or_width_is_rejected() -> None:
    with pytest.raises(InputError, match="format: 'gif'"):
        save_figures(RESULTS, "gif")
    with pytest.raises(InputError, match="width"):
        save_figures(RESULTS, "svg", width=3)


def test_figures_are_named_after_metrics(tmp_path, monkeypatch):
    keys = ("allowed", "answered", "lengths", "signature", "sizes")
    figures = ({key: f"<svg>{key}</svg>" for key in keys}, {key: f"{key}\n" for key in keys})
    monkeypatch.setattr("capray.reports.export.for_print.build_print_figures", lambda *_: figures)
    for name in ("manifest.json", "trials.jsonl.gz"):
        (tmp_path / name).symlink_to(RESULTS / name)
    files = save_figures(tmp_path, "svg")
    assert {file.stem for file in files} == {
        "availability-bound",
        "availability-by-duration",
        "availability-vs-staleness",
        "metrics-by-cluster-size",
        "metrics-by-duration",
    }
    assert set((tmp_path / "figures").iterdir()) == set(files)
