"""The export of a script's own figure, and the widths that exported figures need."""

import json
import random
import re
import shutil
from contextlib import suppress

import plotly.graph_objects as go
import pytest
from generators.doc_pages import ROOT
from plotly.subplots import make_subplots
from support.curve_rows import trials

import capray
from capray.errors import InputWarning
from capray.reports.curves_file import load_curves, load_stored_plot
from capray.reports.export.paper_fit import (
    adapt_for_paper,
    describe_needed_widths,
    draw_curves_for_paper,
)
from capray.reports.export.plot_arguments import ARGUMENTS_FILE, PlotArguments
from capray.reports.export.svg_conversion import POINT, svg_size

pytestmark = pytest.mark.extended


@pytest.fixture
def directory(tmp_path, monkeypatch):
    """Return stored results of which only the script's own figure is exported."""
    monkeypatch.setattr("capray.reports.export.for_print.build_print_figures", lambda *_: ({}, {}))
    return shutil.copytree(ROOT / "results/ci-textbook", tmp_path / "results")


def test_the_export_draws_the_edited_figure_without_running_stored_code(directory, tmp_path):
    figure = capray.plot_curves(directory, metrics="messages", where={"nodes": range(2, 3)})
    figure.title = "Mine <b>"
    figure.caption = f"Before. {figure.caption} After."
    figure.names = {"AP": "My store"}
    figure.save(directory / "plot.html")
    [source] = (directory / "sources").rglob("*.py")
    source.write_text(f"open({str(tmp_path / 'ran')!r}, 'w')")
    table, picture = capray.save_figures(directory, "svg")
    assert picture.read_text() == figure._repr_svg_()
    assert table.read_text() == (directory / "plot.csv").read_text()
    assert not (tmp_path / "ran").exists()
    assert json.loads((directory / ARGUMENTS_FILE).read_text())["caption"] == [
        "Before. ",
        " After.",
    ]


def test_only_the_directorys_own_plot_html_stores_arguments(directory, tmp_path):
    for path in (tmp_path / "plot.html", directory / "other.html", directory / "plot.svg"):
        capray.plot_curves(directory, path)
    assert not list(tmp_path.rglob(ARGUMENTS_FILE))


@pytest.mark.parametrize(
    ("name", "reason"), [("plot.html", "save_plot"), (ARGUMENTS_FILE, "cannot be read")]
)
def test_the_export_says_that_it_omits_a_replaced_or_damaged_figure(directory, name, reason):
    capray.plot_curves(directory, directory / "plot.html")
    (directory / name).write_text("something else")
    with pytest.warns(InputWarning, match=f"omits the figure of plot.html.*{reason}"):
        assert capray.save_figures(directory, "svg") == []


def test_random_arguments_are_either_drawn_or_refused(directory):
    values = [None, True, 3, "", "nodes", [], ["AP"], ["messages"], {}, {"nodes": [[]]}, {"AP": ""}]
    drawn = 0
    for seed in range(150):
        rng = random.Random(seed)
        fields = rng.sample(PlotArguments.__struct_fields__, 2)
        arguments = {field: rng.choice(values) for field in fields}
        (directory / ARGUMENTS_FILE).write_text(json.dumps(arguments))
        with suppress(capray.InputError):
            drawn += load_stored_plot(directory).draw(252).startswith("<svg")
    assert drawn


def draw_rows(count, width_pt):
    rows = [row for i in range(count) for seconds in (4, 8) for row in trials(f"c{i}", 5, seconds)]
    curves = load_curves(rows)._replace(title="", caption="")
    return {"mine": draw_curves_for_paper(curves, round(width_pt * POINT))}


def height_pt(count, width_pt):
    width, height = svg_size(draw_rows(count, width_pt)["mine"])
    return width_pt * height / width


def notes_on(count):
    return list(describe_needed_widths(draw_rows(count, 252), 252, lambda it: draw_rows(count, it)))


def test_a_tall_figure_gets_lower_panels_or_a_note_with_a_width_that_suffices():
    assert 640 < height_pt(8, 252) <= 650
    assert notes_on(8) == []
    [note] = notes_on(9)
    assert height_pt(9, 252) > 650
    assert height_pt(9, int(re.match(r"use a width of (\d+) pt for mine", note)[1])) <= 650
    assert "plot fewer configurations" in notes_on(20)[0]


def test_one_plotly_panel_gets_a_list_as_its_legend_and_several_need_more_width():
    single = adapt_for_paper(go.Figure([{"y": [1], "name": "a long name " * 5}]), 252)
    assert single.layout.legend.orientation == "v"
    assert "<br>" in single.data[0].name
    figures = {"single": single, "panels": adapt_for_paper(make_subplots(cols=3), 252)}
    [note] = describe_needed_widths(figures, 252, lambda _: figures)
    assert note.startswith("use a width of 570 pt for panels,")
