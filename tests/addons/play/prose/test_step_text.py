"""What a page says of steps whose author has not remarked on them."""

from pathlib import Path

import pytest

from capray.addons.play.animation.select_compared_policies import (
    build_session_from_dict,
    build_session_from_file,
)
from capray.addons.play.prose.step_text import ASKS, DOES, describe_step
from capray.scenario.stories.steps import FAULTS, FORMS, read_step
from capray.scenario.toml_format import read_toml

INCIDENTS = Path(__file__).parents[4] / "experiments" / "incidents"


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("1s write x = 1 at A", "Somebody writes x = 1 at A."),
        ("1s ann writes x = 2 if 1", "Ann writes x = 2, if it is 1."),
        ("1s read x at leader with ONE", "Somebody reads x at the leader with ONE."),
        ("1s partition A|rest", "The network breaks: A cannot reach the others."),
        ("1s partition A,B|C", "The network breaks: C cannot reach the others."),
        ("1s partition A,B|C,D,E", "The network breaks: A and B cannot reach the others."),
        ("1s partition A|B", "The network breaks: A and B do not reach each other."),
        ("1s partition isolate-leader", "The network breaks: The leader reaches nobody."),
        ("1s partition A|B|C", "The network breaks: 3 parts do not reach each other."),
        ("1s skew B by -5s", "The clock of B jumps back by 5s."),
        ("1s slow A by 50", "A becomes 50 times as slow."),
    ],
)
def test_step_is_described_as_a_sentence(line, said):
    assert describe_step(read_step(line)) == said


def test_every_kind_of_step_has_a_description():
    assert set(FORMS) == {*DOES, *ASKS, *FAULTS}


def test_variant_titles_name_the_only_setting_that_differs():
    raw = read_toml(INCIDENTS / "etcd-stale-read.toml")
    assert [store.title for store in build_session_from_dict(raw).stores] == [
        "etcd with read consistency serializable",
        "etcd with read consistency linearizable",
    ]
    named = build_session_from_file(INCIDENTS / "etcd-stale-read.toml", [], [], {})
    assert [store.title for store in named.stores] == ["Serializable reads", "Linearizable reads"]
    assert [store.title for store in build_session_from_file(None, [], [], {}).stores] == [
        "Cassandra, 2 machines must agree",
        "Cassandra, one machine may answer",
    ]


def test_quoted_value_may_contain_the_words_of_an_expectation() -> None:
    for line in ('1s write k = "x, expect ok" at A', '1s ann writes k = "x, expect ok"'):
        step = read_step(f"{line}, expect refused")
        assert (step.value, step.expect) == ("x, expect ok", "refused")
