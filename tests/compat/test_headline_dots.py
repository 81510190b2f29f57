"""The dot figure of released versions still draws what it drew."""

from __future__ import annotations

import re

import pytest
from capray.report.prose.headline import headline
from capray.report.summary_by_database import BOTH, NONE_DID, ONE, TWO, OutcomeShares
from capray.theme import LIGHT
from support.headline_rows import EAGER, MAGIC, NEITHER, SERVER, SLOW, S, cut_of, row, uncut

from capray._compat.legacy_headline_dots import draw_headline_dots, draw_narrow


def test_configurations_are_grouped_by_cap_tradeoff_with_the_stalest_first() -> None:
    svg = draw_headline_dots(cut_of(SLOW, NEITHER, SERVER, EAGER))
    places = [svg.index(f">{word}<") for word in (TWO, "eager", "neither", ONE, "server", "slow")]
    assert places == sorted(places)
    assert f"{BOTH}:" in svg and NONE_DID in svg and "partition for 20 s" in svg


def test_the_cap_conclusion_appears_only_if_the_sweep_tested_the_theorem() -> None:
    for rows in ([SLOW], [SLOW, SERVER], [MAGIC, SLOW], [uncut("a", 1.0), uncut("b", 1.0)]):
        assert NONE_DID not in draw_headline_dots(cut_of(*rows))
    short = [{**one, "duration": "1s", "duration_us": S} for one in (EAGER, SLOW)]
    assert NONE_DID not in draw_headline_dots(cut_of(*short))
    assert NONE_DID in draw_headline_dots(cut_of(EAGER, SLOW))


@pytest.mark.repeats
@pytest.mark.parametrize("wide", [True, False])
@pytest.mark.parametrize("shape", ["majority", "0,1|2,3|4", "isolate", "bridge"])
def test_all_dots_stay_within_the_figure_for_any_partition_shape(shape: str, wide: bool) -> None:
    """With thirty configurations, each has half as many dots."""
    bare = {
        name: value
        for name, value in SLOW.items()
        if "minority" not in name and "majority" not in name
    }
    sides = ("n0n1", "n2n3", "n4") if "|" in shape else ("minority", "majority")
    one = {**bare, **{f"availability_during_{side}": 0.5 for side in sides}, "shape": shape}
    for many in (1, 30):
        svg = draw_headline_dots(
            cut_of(*({**one, "label": f"store {i}"} for i in range(many))), wide
        )
        width = float(re.findall(r'viewBox="0 0 (\S+)', svg)[0])
        places = [float(x) for x in re.findall(r"M(\S+) \S+?(?:h0|a)", svg)]
        assert 0 <= min(places) and max(places) < width
        dots = 100 if many <= 12 and wide else 50
        assert len(places) == (many + wide) * dots + 3  # the row before the cut, the legend


def test_markup_in_a_configuration_name_is_escaped() -> None:
    svg = draw_headline_dots(cut_of({**EAGER, "label": '<b>"mine" & yours'}))
    assert "&lt;b&gt;&quot;mine&quot; &amp; yours" in svg and "<b>" not in svg


def test_lost_writes_appear_in_the_dot_chart_and_its_legend() -> None:
    losing = row("redis", 1.0, 0.4, lost_writes_during=30, operations_during_write=100)
    sides = {"lost_writes_during_minority": 30, "operations_during_minority_write": 40}
    svg = draw_headline_dots(cut_of({**losing, **sides}))
    assert "stale or lost" in svg and ">30 writes lost<" in svg
    assert cut_of({**losing, **sides}).stores[0].sides[0].writes == OutcomeShares(1.0, 0.75)
    assert "or lost" not in draw_headline_dots(cut_of(EAGER))


def test_the_first_phone_screen_shows_two_databases_per_group_and_the_conclusion() -> None:
    """Different policies are preferred, and a second figure has the other configurations."""
    eager = [row(f"eager {i}", 1.0, 1.0, 0.5 - i / 10) for i in range(3)]
    first, others = draw_narrow(cut_of(*eager, NEITHER, SERVER, SLOW), LIGHT)
    assert re.findall(r'font-size="14" [^>]*font-weight="600">([^<]+)', first) == [
        *("eager 0", "neither", "server", "slow")
    ]
    assert NONE_DID in first and NONE_DID not in others
    assert "eager 1" in others and "eager 2" in others and "server" not in others
    assert draw_narrow(cut_of(EAGER, SERVER), LIGHT)[1] == ""


def test_the_headline_and_figure_treat_an_unknown_verdict_consistently() -> None:
    cut = cut_of(MAGIC | {"linearizable": "unknown"}, SLOW)
    assert headline(cut)[0].endswith("so anomalies are not ruled out.")
    assert cut.stores[-1].group == BOTH and NONE_DID not in draw_headline_dots(cut)
