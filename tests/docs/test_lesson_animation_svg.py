"""The lesson as a loop: what is shown when, and what is left at the end."""

import re
from typing import Any
from xml.etree import ElementTree

import msgspec
import pytest
from generators.lesson_animation_svg import (
    CLOSING,
    build_lesson_frames,
    draw_lesson,
)

from capray.addons.play.animation.select_compared_policies import build_session_from_file


@pytest.fixture(scope="module")
def shown() -> dict[str, Any]:
    found: dict[str, Any] = msgspec.to_builtins(build_session_from_file(None, [], [], {}).show())
    return found


def test_animation_opens_with_the_outcome_and_then_shows_each_step(shown: dict[str, Any]) -> None:
    told = build_lesson_frames(shown)
    assert told[0][2:] == told[-1][2:] and told[0].seconds >= 2
    assert list(dict.fromkeys(one.words for one in told)) == [
        "One seat is left. Two people want it.",
        "The network breaks.",
        "Ann buys the seat at A.",
        "Bob buys the same seat at C.",
        "Ann asks A whose seat it is.",
        CLOSING,
    ]
    assert 15 < sum(one.seconds for one in told) < 20
    strict, eager = told[-1].responses
    assert [words[1] for words in strict.values()] == ["✗ refused", "✓ ok"]
    assert [words[1] for words in eager.values()] == ["✓ ok", "✓ ok, too"]
    assert told[-2].responses[1][0] == ("whose seat? ann's", "out of date", "said")
    assert [said for said, _ in told[-1].ends] == [
        "Only bob was told ok",
        "Ann and bob were both told ok",
    ]


@pytest.mark.parametrize("wide", [True, False])
def test_svg_is_small_has_no_scripts_and_respects_reduced_motion(
    shown: dict[str, Any], wide: bool
) -> None:
    svg = draw_lesson(shown, wide)
    ElementTree.fromstring(svg)
    assert len(svg) < 35_000 and "<script" not in svg and "prefers-reduced-motion" in svg
    # one picture at a time: each ends when the next begins
    times = re.findall(
        r'calcMode="discrete" dur="\S+" repeatCount="indefinite" keyTimes="([^"]+)"', svg
    )
    edges = [[float(at) for at in one.split(";")] for one in times]
    assert [one[-1] for one in edges[:-1]] == [one[1] for one in edges[1:]]
