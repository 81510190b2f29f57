"""The figure of the trade-off experiment, its page and the index of results omit nothing that would mislead."""

import pytest
from generators.doc_pages import ROOT
from generators.front_page import tradeoff_curves
from generators.validation_tables import count_missed_goals

from capray.report.figures.static.curves_svg import draw_curves_svg
from capray.report.figures.static.plot_frame import BUSY_TRIAL

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def curves():
    return tradeoff_curves()


def test_the_caption_keeps_the_scenario_the_seeds_and_the_hidden_anomaly(curves):
    for fact in ("one of 3 zones", "24 requests/s", "8 seeds", "not linearizable in 1 of its 160"):
        assert fact in curves.caption


def test_only_trials_on_a_busy_machine_get_their_own_marker(curves):
    for row in curves.panels:
        svg = draw_curves_svg(curves._replace(panels=[row]))
        is_busy = "Cassandra" in row[0].axis.configuration
        assert (BUSY_TRIAL in svg) == is_busy
        shapes = {it.partition("><")[2].split()[0] for it in svg.split("<g stroke=")[1:]}
        assert shapes == {"path" if is_busy else "circle"}


def test_only_the_real_cassandra_has_no_time_to_converge(curves):
    for *_, panel in curves.panels:
        assert any(panel.real_points.values()) == ("Cassandra" not in panel.axis.configuration)


def test_the_index_admits_the_goals_that_the_validation_missed():
    assert f"missed {count_missed_goals()} " in (ROOT / "results/README.md").read_text()
