"""The value of `--fault skew` is an offset with a sign."""

import pytest

from capray import InputError
from capray.addons.choose.yearly_cost import A_YEAR, add_yearly_cost
from capray.replica import MINUTE, SECOND
from capray.scenario.named_faults import parse_fault_profile


@pytest.mark.parametrize(
    ("text", "offset_us", "words"),
    [("skew=-2h", -120 * MINUTE, "120 min behind"), ("skew=+1.5s", 3 * SECOND // 2, "1.5 s ahead")],
)
def test_a_clock_can_be_set_either_way(text: str, offset_us: int, words: str) -> None:
    profile = parse_fault_profile(text)
    assert profile.fields()["offset_us"] == offset_us
    assert words in profile.describe(has_leader=True)
    assert parse_fault_profile(profile.typed) == profile


@pytest.mark.parametrize("text", ["skew=-0s", "skew=--2h", "skew=-2", "skew=", "pause=-2s"])
def test_other_values_are_refused(text: str) -> None:
    with pytest.raises(InputError, match=f"fault {text.partition('=')[0]}"):
        parse_fault_profile(text)


def test_the_yearly_downtime_follows_the_length_of_a_skew_and_not_its_offset() -> None:
    row = {"availability_during": 0.5, "availability_during_read": 0.5}
    row |= {"operations_during": 2, "operations_during_read": 1}
    costed = add_yearly_cost(row, [parse_fault_profile("skew=-2h/month")])
    assert costed[A_YEAR.column] == 12 * MINUTE / 2
