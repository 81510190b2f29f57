"""Figures that earlier versions drew still come from the functions that programs call."""

import shutil
from pathlib import Path

import pytest
from capray.commands.story import tell
from capray.report.earlier import narrow_story, story_figure
from capray.scenario.story import story_from_dict

from capray import Results
from capray.measures.measure import measure
from capray.simulation.trial import simulate

RESULTS = Path(__file__).parents[2] / "results" / "ci-partition-sweep"


@pytest.mark.repeats
@pytest.mark.parametrize("name", ["availability", "inconsistency", "heatmap", "allowed"])
def test_legacy_plot_functions_still_return_figures(name):
    from capray import plots

    rows = list(Results(RESULTS).ordered())
    drawn = getattr(plots, name)(*([rows] if name == "heatmap" else [rows, 1_000_000]))
    assert len(drawn.data) > 3 and drawn.layout.title.text


@pytest.mark.extended
def test_legacy_figures_are_still_available_by_name():
    from capray import plots

    drawn = plots.figures(list(Results(RESULTS).ordered()))
    assert "heatmap" not in list(drawn) and drawn["heatmap"].layout.updatemenus
    with pytest.raises(KeyError):
        drawn["nonsense"]


def test_the_legacy_sides_figure_has_a_menu_for_majority_and_minority_side():
    from capray.report.figures.sides import sides_figure

    rows = [row for row in Results(RESULTS).ordered() if row["nodes"] == 5]
    drawn = sides_figure([row for row in rows if row["policy"] in ("rdbms", "etcd")])
    [menu] = drawn["layout"]["updatemenus"]
    assert [entry["label"] for entry in menu["buttons"]][:2] == [
        "answered, majority side",
        "answered, minority side",
    ]
    assert [(one["name"], round(one["y"][-1], 1)) for one in drawn["data"][:4]] == [
        ("etcd", 1.0),
        ("rdbms, server in minority", 0.0),
        ("etcd", 0.0),
        ("rdbms, server in minority", 1.0),
    ]


@pytest.mark.extended
def test_legacy_figure_helpers_still_import_from_their_old_paths():
    import plotly.graph_objects as go
    from capray.report.figures.png import write_pngs
    from capray.report.figures.style import chooser, duration_ticks

    assert all(callable(one) for one in (write_pngs, duration_ticks))
    figure = chooser(go.Figure([{}, {}]), [("a", [True, False], "A"), ("b", [True, True], "B")], 0)
    assert [one.visible for one in figure.data] == [True, False] and figure.layout.updatemenus


@pytest.mark.extended
def test_the_legacy_draw_pngs_function_still_exports_a_results_directory(tmp_path, monkeypatch):
    from capray.commands.report import draw_pngs

    kept = shutil.copytree(RESULTS, tmp_path / "kept")
    monkeypatch.setattr("capray.report.figures.files.write_pictures", lambda *_: "")
    files, why = draw_pngs(kept)
    assert not why and "headline.png" in [file.name for file in files]


def test_the_legacy_story_figure_function_still_draws_a_scripted_scenario() -> None:
    story = story_from_dict({"policy": "abd", "nodes": 3, "steps": "1s write x = 1 at A"})
    record = simulate(story.scenario(), 0)
    told = tell(story, record, measure(record))
    figure = narrow_story(story_figure(told, record, story.node_names(), "One write"))
    assert "One write" in figure.layout.title.text and figure.data
