"""Regions as they were measured: a square table, a log of pings, a distribution for each pair."""

import statistics
import tomllib
from pathlib import Path
from typing import Any

import pytest

from capray.errors import InputError
from capray.scenario.latency.distributions import Constant, Samples
from capray.scenario.latency.regions import read_regions
from capray.scenario.links import Link, region_names
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.toml_format import read_toml
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

PINGS = """at,from,to,rtt_ms
12:00,oslo,lima,190
12:01,oslo,lima,204
12:02,lima,oslo,192
12:03,oslo,cairo,80
12:04,lima,cairo,240
12:05,lima,cairo,
12:06,lima,cairo,240
"""
SQUARE = "rtt_ms,oslo,lima,cairo\noslo,0.4,190,80\nlima,190,0.4,240\ncairo,80,240,0.4\n"


def link_of(tmp_path: Path, text: str, table: str) -> Link:
    """The link of a scenario's file that names one of regions beside it."""
    (tmp_path / "far.csv").write_text(text)
    (tmp_path / "s.toml").write_text(f"policy = 'abd'\nnodes = 4\n[link]\n{table}\n")
    return from_dict(read_toml(tmp_path / "s.toml")).link_used


def test_pings_become_regions_with_names_and_jitter(tmp_path: Path) -> None:
    link = link_of(tmp_path, PINGS, "regions = 'far.csv'")
    assert region_names(link) == ("oslo", "lima", "cairo")
    assert link.regions == (
        (0, 95_000, 40_000),
        (96_000, 0, 120_000),
        (40_000, 120_000, 0),
    )
    assert link.pairs()[0, 1] == Samples(times_us=(0, 7000), counts=(1, 1))
    assert set(link.between) == {"oslo>lima", "lima>cairo", "cairo>lima"}


@pytest.mark.parametrize(
    ("text", "table", "half"),
    [
        (SQUARE, "regions = 'far.csv'", True),
        (SQUARE.replace("rtt_ms", "one way (ms)"), "regions = 'far.csv'", False),
        (SQUARE.replace("rtt_", ""), "regions = { file = 'far.csv', round_trip = true }", True),
        (
            SQUARE.replace("rtt_ms", "").replace(",", ";"),
            "regions = { file = 'far.csv', unit = 'ms', round_trip = false }",
            False,
        ),
    ],
)
def test_a_latency_matrix_is_halved_only_if_its_values_are_round_trip_times(
    tmp_path: Path, text: str, table: str, half: bool
) -> None:
    link = link_of(tmp_path, text, table)
    assert link.regions[0] == ((200, 95_000, 40_000) if half else (400, 190_000, 80_000))
    assert link.names == ("oslo", "lima", "cairo") and not link.between


@pytest.mark.parametrize(
    ("text", "given", "says"),
    [
        (
            SQUARE.replace("rtt_", ""),
            {},
            "round_trip: None is not accepted; it takes true or false",
        ),
        (SQUARE.replace("rtt_ms", "rtt"), {}, "unit: '' is not accepted"),
        (SQUARE.replace("\nlima", "\nrome"), {}, "the rows are oslo, rome, cairo and the col"),
        (SQUARE.replace("240,0.4", "far,0.4"), {}, "line 4: 'far' is not accepted"),
        (
            PINGS.replace("oslo,cairo", "oslo,lima"),
            {},
            "nothing was measured between oslo and cairo",
        ),
        (PINGS, {"speed": 1}, "it takes a square table of durations, or a table with file"),
    ],
)
def test_an_ambiguous_region_file_is_rejected_and_the_error_names_the_missing_option(
    tmp_path: Path, text: str, given: dict[str, Any], says: str
) -> None:
    (tmp_path / "far.csv").write_text(text)
    with pytest.raises(InputError) as caught:
        read_regions({"file": str(tmp_path / "far.csv"), **given}, "link.regions")
    assert says in str(caught.value) and "\n" not in str(caught.value)


PAIRS = """
policy = "abd"
nodes = 4
duration = "4s"
trace = ["0s", "4s"]
[link]
latency = { shape = "constant", value = "1ms" }
regions = [["0ms", "10ms"], ["10ms", "0ms"]]
names = ["us-east", "us-west"]
between = { "us-east-us-west" = { shape = "constant", value = "5ms" }, "us-west>us-east" = { shape = "uniform", low = "20ms", high = "30ms" } }
"""


def test_a_region_pair_can_have_its_own_latency_distribution() -> None:
    """Nodes 0 and 2 stand in us-east, 1 and 3 in us-west."""
    scenario = from_dict(tomllib.loads(PAIRS))
    assert scenario.lookahead_us == 1000 and scenario.regions == ("us-east", "us-west")
    took: dict[tuple[int, int], list[int]] = {}
    for sent in simulate(scenario, seed=3).trace:
        if sent.arrived is not None:
            took.setdefault((sent.src % 2, sent.dst % 2), []).append(sent.arrived - sent.sent)
    assert min(took[0, 0]) == 1000 and min(took[0, 1]) == 15_000
    assert simulate_in_windows(scenario, 3).digest() == simulate(scenario, 3).digest()
    assert 30_000 <= min(took[1, 0]) < 31_000 and 34_000 < statistics.median(took[1, 0]) < 36_000


@pytest.mark.parametrize(
    ("changes", "says"),
    [
        (
            {"between": {"a-b": Constant(1)}},
            "link.between: 'a-b' is not accepted; it takes two reg",
        ),
        ({"names": ("a",)}, "link.names"),
        ({"between": {"0-1": Constant(-1)}}, "link.between.0-1: value_us -1"),
        ({"regions": (), "between": {"0-1": Constant(1)}}, "only if link.regions is set"),
    ],
)
def test_invalid_region_pairs_are_rejected_by_field_name(
    changes: dict[str, Any], says: str
) -> None:
    link = {"regions": ((0, 9), (9, 0)), **changes}
    with pytest.raises(InputError, match=says):
        Scenario(policy="abd", nodes=2, link=Link(**link)).resolved()


def test_empty_region_names_and_pairs_do_not_change_the_scenario_digest() -> None:
    assert Scenario(link=Link()).digest() == Scenario(link=Link(names=(), between={})).digest()
