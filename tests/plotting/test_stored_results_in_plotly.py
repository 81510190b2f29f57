"""Build the figures of every stored result in Plotly, which validates them only at that moment."""

import os

import plotly.graph_objects as go
import pytest
from generators.doc_pages import ROOT
from generators.results_index import StoredResult, _definitions, _tracked_manifests
from support.recordings import OLD_RESULTS

import capray
from capray.plotting.curves.layout.plot_frame import REAL_TRIAL
from capray.reports.results_directory import _figures

pytestmark = pytest.mark.extended
RESULTS = ROOT / "results"
STORED = [
    StoredResult(file.parent, capray.Results(file.parent).manifest())
    for file in sorted(_tracked_manifests(RESULTS) or RESULTS.glob("**/manifest.json"))
]
BY_SIZE = {"x": "duration", "by": "nodes"}
IS_FULL = bool(os.environ.get("CAPRAY_FULL"))


def name_of(result):
    return result.path.relative_to(RESULTS).as_posix()


@pytest.mark.parametrize("result", [it for it in STORED if not it.has_own_figure], ids=name_of)
def test_the_curves_of_a_stored_sweep_convert_to_plotly(result):
    results = capray.Results(result.path)
    own = {"metrics": list(_definitions(result).get("METRICS", ()))}
    choices = [own | BY_SIZE]
    if IS_FULL:
        choices += [{}, own, BY_SIZE, own | {"x": "nodes", "by": "duration"}]
    if any(row.get("stale_read_fraction_during") for row in results.rows()):
        choices.append({"x": "stale_read_fraction_during"})
    for options in choices:
        traces = capray.plot_curves(results, **options).to_plotly().data
        assert any(value is not None for trace in traces for value in trace.y), options


@pytest.mark.parametrize(
    "result", [it for it in STORED if it.has_own_figure or IS_FULL], ids=name_of
)
def test_the_exported_figures_of_a_stored_result_are_valid(result):
    figures, _ = _figures(capray.Results(result.path), 0)
    assert figures
    for name, figure in figures.items():
        assert "<svg" in figure if isinstance(figure, str) else go.Figure(figure).data, name


def test_real_trials_keep_their_name_on_lines_with_hollow_markers():
    real = OLD_RESULTS / "real-cap-tradeoff"
    plot = capray.plot_curves(RESULTS / "cap-tradeoff-full", real=real, **BY_SIZE).to_plotly()
    assert any(REAL_TRIAL in str(trace.hovertext) for trace in plot.data)
