"""A study is compared with real servers or a paper only if it ran the measured scenario.

No trial is simulated. Each row has the coordinates that a sweep would store, and made-up metrics.
If a shipped scenario changes on purpose and still describes the real runs, store its new digest
with the measurement.
"""

import json
import re
from collections.abc import Callable
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from capray.addons.validation.raft.answers import PUBLISHED_SCENARIOS
from capray.addons.validation.real_measurements import parse_measurements
from capray.addons.validation.real_server_runs.comparison import comparable_measurements
from capray.addons.validation.real_server_runs.data import REPEATED
from capray.addons.validation.real_server_runs.systems import WARM_UP
from capray.commands.experiment import parse_request
from capray.common.plain_data import Row
from capray.experiments.validation import real_servers
from capray.sweep.grid import Sweep, Variant, build_trial_scenario, coordinates, points
from capray.sweep.study_framework.measured_vs_published import PUBLICATION, REAL_SERVERS, Answer

pytestmark = pytest.mark.extended

# For each script: the number of values that it compares, and a setting with another value.
SCRIPTS: dict[str, tuple[int, dict[str, Any]]] = {
    "kafka_cuts": (499, {"replica_lag_time_max": "17s"}),
    "real_locks": (6, {"pre_vote": False}),
    "real_minority": (12, {"quorum": 2}),
    "real_mongodb": (84, {"heartbeat_interval": "700ms"}),
    "real_mysql": (194, {"max_connections": 77}),
    "real_patroni": (79, {"loop_wait": "3s"}),
    "raft_elections": (20, {"pre_vote": True}),
    "real_servers": (352, {"read_mode": "sync"}),
    "transactions": (211, {"deadlock_timeout": "3s"}),
}
FEW_POINTS = {
    "kafka_cuts": "--only leader_10",
    "raft_elections": "--scale default",  # The scale ci also compares split votes with a formula.
    "real_locks": "--policy etcd",
    "real_minority": "--policy redis",
    "real_mysql": "--only innodb",
    "real_servers": "--system zookeeper",
    "transactions": "--part failover",
}
CLAIM = re.compile(
    r"simulation matches|(matches|differs from|against) (our real|published)|undecided"
    r"|real median|real Redis|(and|on|with) real (\w+ )?servers|Real and|figure 16|, published",
    re.IGNORECASE,
)


class AnyMetrics(dict):
    """A row in which every metric is 1, and no flag is set."""

    def __missing__(self, column: str) -> int:
        return 1


@pytest.fixture(autouse=True)
def made_up_warm_up(monkeypatch):
    """Replace the simulations that give Cassandra its earlier timeouts with another result."""

    def warm_up(_self, system, _variant):
        return {WARM_UP: [1, 2, 3, 4, 5]} if "cassandra" in system else {}

    monkeypatch.setattr(type(real_servers.KNOWN), "warm_up_read_timeouts", warm_up)


def make_rows(sweep: Sweep, first_seed: int = 0) -> list[Row]:
    return [
        AnyMetrics(coordinates(sweep, point, scenario, seed))
        for point in points(sweep)
        for scenario in [build_trial_scenario(sweep, point, first_seed)]
        for seed in (first_seed, first_seed + 1)
    ]


@cache
def whole_study(name: str) -> tuple[list[Row], list[Answer]]:
    study, sweep, _ = parse_request(name, [])
    rows = make_rows(sweep, first_seed=100)
    return rows, study.answers(sweep, rows)


def count_comparisons(answers: list[Answer]) -> int:
    return sum(answer.expected_from in (REAL_SERVERS, PUBLICATION) for answer in answers)


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_shipped_script_gets_all_its_comparisons_with_any_seeds(name):
    assert count_comparisons(whole_study(name)[1]) == SCRIPTS[name][0]


def test_every_stored_digest_is_that_of_a_shipped_scenario():
    shipped = {row["scenario"] for name in SCRIPTS for row in whole_study(name)[0]}
    assert set(PUBLISHED_SCENARIOS.values()) <= shipped
    paths = list(Path(str(files("capray.addons.validation"))).rglob("*.toml"))
    assert paths
    for path in paths:
        for real in parse_measurements(path.read_text(encoding="utf-8")).measurements:
            assert real.digests or real.source.endswith(REPEATED), real.name
            # Cassandra's digests leave out the warm-up, so the test above checks them.
            assert "cassandra" in real.name or set(real.digests) <= shipped, real.name


def change_field(field: str, change: dict[str, Any]) -> Callable[[Sweep, Variant, str], Variant]:
    def edit(sweep: Sweep, variant: Variant, name: str) -> Variant:
        before = {**sweep.base, **variant.base}.get(field)
        value = before | change if isinstance(before, dict) and "shape" not in change else change
        return replace(variant, base={**variant.base, field: value})

    return edit


EDITS = {
    "nothing": lambda sweep, variant, name: variant,
    "links": change_field("link", {"floor_us": 150_000}),
    "disk": change_field("disk", {"shape": "constant", "value_us": 77_000}),
    "workload": change_field("workload", {"keys": 3}),
    "setting": lambda sweep, variant, name: replace(
        variant, settings=variant.settings | SCRIPTS[name][1]
    ),
}


@pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
@pytest.mark.parametrize("edit", EDITS)
@pytest.mark.parametrize("name", SCRIPTS)
def test_an_edited_script_makes_no_comparison_and_claims_none(name, edit):
    study, shipped, _ = parse_request(name, ["--scale", "ci", *FEW_POINTS.get(name, "").split()])
    sweep = replace(shipped, variants=[EDITS[edit](shipped, it, name) for it in shipped.variants])
    rows = make_rows(sweep)
    answers = study.answers(sweep, rows)
    page = study.page(sweep, rows, answers)
    texts = [page.answer, page.drawn, json.dumps(page.table)]
    texts += [part.heading + part.text for part in page.parts if part.text]
    texts += [figure.to_json() for figure in page.figures.values()]
    claims = [found[0] for found in CLAIM.finditer(" ".join(texts))]
    assert len(page.table) > 1
    assert bool(count_comparisons(answers)) is (edit == "nothing")
    assert bool(claims) is (edit == "nothing"), claims


def test_timeouts_of_an_earlier_run_that_the_user_sets_are_another_scenario():
    words = ["--system", "cassandra_rf3_one"]
    assert comparable_measurements(parse_request("real_servers", words)[1])
    words += ["--set", f"{WARM_UP}=9,9,9,9,9"]
    assert not comparable_measurements(parse_request("real_servers", words)[1])
