"""`--durations` accepts ranges with a step."""

import random
import re

import pytest

from capray.commands.support.sweeps.sweep_axes import parse_durations
from capray.errors import InputError, duration_us


@pytest.mark.parametrize(
    "typed, listed",
    [
        ("58s..62s:2s", "58s,60s,62s"),
        ("2s..7s:2s", "2s,4s,6s"),
        ("5s..5s:1s", "5s"),
        ("0..2s:1s", "0s,1s,2s"),
        ("0.1s..0.3s:0.1s", "0.1s,0.2s,0.3s"),
        ("1min..2min:30s", "60s,90s,120s"),
        ("10s..2min:1min", "10s,70s"),
        ("1s,2s..4s:2s,4s,cenic-software", "1s,2s,4s,cenic-software"),
    ],
)
def test_a_range_gives_the_durations_that_a_list_would(typed, listed):
    assert parse_durations([typed]) == tuple(listed.split(","))


@pytest.mark.parametrize(
    "typed, example",
    [
        ("2s..120s", "2s..120s:2s"),
        ("5-60s", "5s..60s:1s"),
        ("5s:60s:5s", "5s..60s:5s"),
        ("2..120:2", "2s..120s:2s"),
        ("2s..120s:0s", "2s..120s:2s"),
        ("60s..5s:5s", "2s..120s:2s"),
        ("5s..", "2s..120s:2s"),
        ("5s..9s:-1s", "2s..120s:2s"),
    ],
)
def test_a_malformed_range_is_refused_with_an_example(typed, example):
    with pytest.raises(InputError, match=re.escape(f"such as {example}")):
        parse_durations([typed])


def test_a_range_is_counted_before_it_is_listed():
    with pytest.raises(InputError, match="86,400,000,000,000,000,000 durations.* 10,000"):
        parse_durations(["1us..1000000000d:1us"])


def test_a_step_in_the_wrong_unit_is_refused():
    assert len(parse_durations(["1ms..10s:1ms"])) == 10_000
    with pytest.raises(InputError, match="it has 59,001 durations.* Use a larger step"):
        parse_durations(["2s..120s:2ms"])


def test_the_values_of_any_range_are_exact():
    rng = random.Random(1)
    for _ in range(300):
        start, step = (
            f"{rng.randint(1, 999) / 100}{rng.choice(['ms', 's', 'min', 'h'])}" for _ in range(2)
        )
        expected = [duration_us(start) + k * duration_us(step) for k in range(rng.randint(1, 9))]
        values = parse_durations([f"{start}..{expected[-1]}us:{step}"])
        assert [duration_us(value) for value in values] == expected


def test_any_text_is_either_parsed_or_refused():
    rng = random.Random(2)
    pieces = ["0", "2", "1.5", "s", "ms", "x", "..", ".", ":", "-", " ", "3s", "9s"]
    for _ in range(3000):
        text = "".join(rng.choices(pieces, k=rng.randint(1, 7)))
        try:
            values = parse_durations([text])
        except InputError as error:
            assert str(error).startswith("durations: ")
        else:
            assert len({duration_us(value) for value in values}) == len(values) > 0
