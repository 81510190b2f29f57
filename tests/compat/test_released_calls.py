"""Functions of released versions that today's code only stands in for answer as they did."""

import pytest
from capray.checkers.sets import removed_levels
from capray.measures.holdings import holdings
from capray.measures.ordered import ordered_staleness
from capray.measures.phases import Calendar
from capray.play.card import three
from capray.play.film import operation_shown
from capray.play.gallery import Measured, incident_card, index_page
from capray.play.incidents import file_of
from capray.play.moments import films_of, is_lost, moments_of
from capray.play.told import telling_of

from capray.measures.measure import measure
from capray.record.record import Operation
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate


def op(f, value, at, result=None):
    return Operation(
        process=0,
        node=0,
        f=f,
        key="x",
        value=value,
        invoke=at,
        complete=at + 1,
        type="ok",
        result=result,
    )


def test_the_legacy_set_checker_still_detects_a_read_your_writes_violation():
    ops = [op("add", 1, 0), op("add", 2, 2), op("remove", 2, 4), op("read", None, 6, [])]
    assert removed_levels(ops)["read-your-writes"].status == "invalid"


def test_the_legacy_ordered_staleness_function_matches_the_current_metric():
    cut = {"shape": "majority", "at": "1s", "for": "2s"}
    scenario = from_dict({"policy": "zookeeper", "nodes": 3, "faults": [cut], "duration": "4s"})
    record = simulate(scenario, 1)
    row = ordered_staleness(record.history, holdings(record), Calendar(record.faults, 3))
    assert row["stale_reads_ordered"] == measure(record)["stale_reads_ordered"] > 0
    assert scenario.wire is scenario.link_used


@pytest.mark.extended
def test_legacy_animation_functions_still_accept_their_old_arguments():
    told = telling_of(file_of("redis-short-outage"))
    shown = told.sides[0].shown
    film, moments = films_of(shown)[0], moments_of(shown)
    assert {is_lost(film, one) for one in film.asked} == {True, False}
    assert moments[0] in three(moments, 0) != three(moments, len(moments) - 1)
    assert not operation_shown(op("write", 1, 0), None, "", False, False, "ann").lost
    cards = {told.name: incident_card(told)}
    page = index_page(cards, {"lesson.svg": "<svg>the lesson</svg>"}, Measured("So.", "", ""))
    assert cards[told.name] in page and "<svg>the lesson</svg>" in page
    assert 'data-is="Redis">Redis <small>1</small>' in page
