"""The measured runs of real servers, at reduced size: what was measured is what the script says,
and a few of those systems come out of the simulation."""

import json
import sys
from functools import lru_cache
from math import comb
from pathlib import Path
from statistics import median
from typing import Any, ClassVar

import msgspec
import pytest
from support.contention import contended
from support.recordings import REAL_SERVERS

from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.addons.validation.real_server_runs.comparison import comparable_measurements
from capray.addons.validation.real_server_runs.metrics import COLUMNS, row_of, script_measures
from capray.addons.validation.real_server_runs.report import (
    answer_of,
    median_interval,
    repeat_run_columns,
)
from capray.addons.validation.real_server_runs.systems import MEASURED
from capray.commands.experiment import parse_request, run_study
from capray.errors import InputError
from capray.experiments.validation import real_servers as script
from capray.measures.measure import measure
from capray.record.record import Operation
from capray.replica.tcp import retransmission_at
from capray.scenario.scenario import from_dict
from capray.simulation.nodes.client import NEVER_US, Client
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.storage.import_runs import read_real_server_record, read_real_server_run_index
from capray.sweep.study_framework.measured_vs_published import Answer

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[3]
INDEX: dict[str, dict[str, Any]] = read_real_server_run_index(REAL_SERVERS)


@lru_cache(maxsize=8)
def answers(*arguments: str, seeds: int) -> dict[str, Answer]:
    """The answers of one system and variant by measure, from trials that no results directory
    keeps. Ten seconds after heal, half of the study's, all has recovered."""
    _, whole, _ = parse_request("real_servers", list(arguments))
    sweep = msgspec.structs.replace(whole, after_us=10_000_000)
    rows = []
    for point in points(sweep):
        for seed in range(seeds):
            scenario = build_trial_scenario(sweep, point, seed)
            place = {"label": point.variant.label, "duration": point.duration}
            rows.append({**place, **row_of(scenario, simulate(scenario, seed))})
    return {answer.measure: answer for answer in script.answers(whole, rows)}


def published(*arguments: str) -> dict[Any, Any]:
    """What was measured of the systems that these arguments ask for. What an earlier cut left is
    simulated for the trials alone."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(script.KNOWN), "warm_up_read_timeouts", lambda *_: {})
        return comparable_measurements(parse_request("real_servers", list(arguments))[1])


# ---- what was measured ---------------------------------------------------------------------------
def test_the_studys_reference_values_match_the_index_of_real_runs() -> None:
    known = published()
    assert len(known) == len(INDEX)
    for run in INDEX.values():
        told = known[f"{run['system']} {run['variant']}", "10s"]
        for name, (middle, least, most) in told.items():
            assert middle == pytest.approx(run["median"][name], abs=6e-5), name
            seen = run["spread"].get(name) or [run["median"][name]] * 2
            assert [least, most] == pytest.approx(
                seen if run["runs"] > 1 else [middle, middle], abs=6e-5
            ), name


@pytest.mark.parametrize("name", list(INDEX))
def test_metrics_computed_from_real_histories_match_the_index(name: str) -> None:
    found, measured = (
        script_measures(read_real_server_record(name, REAL_SERVERS)),
        INDEX[name]["measured"],
    )
    for column in ("failover_w_all", "failover_r_all", "min_last_ok_r", "min_last_ok_w"):
        assert (found[column] is None) == (column not in measured) and found[
            column
        ] == pytest.approx(measured.get(column), abs=0.0011), column
    assert found["info_applied"] is None  # a history alone does not tell what was applied


def test_the_minority_sides_match_those_of_the_real_runs() -> None:
    """The leader and the next node, or the two after the leader; Cassandra's n1 and n2."""
    for run in INDEX.values():
        leader = int(run["leader"][1:]) - 1 if "leader" in run else 0
        minority = {int(server[1:]) - 1 for server in run["minority"]}
        begins = {"leader_cut": leader, "follower_cut": (leader + 1) % 5, "minority2": 0}[
            run["variant"]
        ]
        assert minority == {begins, (begins + 1) % 5}


# ---- what comes out ------------------------------------------------------------------------------
# Shares of about 200 operations of a kind and side hold to 3 points where they are 0 or 1, and the
# times here do not hang on luck; two seeds suffice.
IN_THE_CUT = "av_dur_min_r av_dur_min_w av_dur_maj_r av_dur_maj_w"
SURE = {
    ("zookeeper", "follower_cut"): f"av_before {IN_THE_CUT} min_last_ok_r rec_first_ok_r stale"
    " stale_max_s lost_acked",
    ("zookeeper", "leader_cut"): "av_dur_maj_w av_dur_min_w failover_w maj_gap_w rec_last_bad"
    " lost_acked",
    ("redis", "leader_cut"): "av_dur_min_r av_dur_min_w failover_w maj_gap_w stale lost_acked",
    ("postgres", "leader_cut"): f"{IN_THE_CUT} failover_w rec_first_ok_w rec_last_bad stale"
    " lost_acked",
    ("cassandra_rf5_one", "minority2"): f"{IN_THE_CUT} av_after_min rec_last_bad stale lost_acked",
    ("etcd", "leader_cut"): "av_before av_dur_min_r av_dur_min_w stale lost_acked",
}


@pytest.mark.parametrize("run", SURE)
def test_simulated_metrics_match_the_real_server_measurements(run: tuple[str, str]) -> None:
    found = answers("--system", run[0], "--variant", run[1], seeds=2)
    for name in SURE[run].split():
        # The rule needs the range of 16 trials, so these two trials get a margin for chance.
        real, count = found[name].published, name in ("stale", "lost_acked")
        margin = 0.03 if name.startswith("av_") else 0.35 * real if count else max(0.5, 0.2 * real)
        assert found[name].simulated == pytest.approx(real, abs=margin), found[name]


def test_simulated_redis_loses_about_as_many_writes_as_real_redis() -> None:
    """192 to 204 of 400 were lost: all that two clients wrote in 10 s. Two seeds of a Poisson
    process: within 15 %."""
    found = answers("--system", "redis", "--variant", "leader_cut", seeds=2)["lost_acked"]
    assert found["simulated"] == pytest.approx(194, rel=0.15)


def test_redis_loses_the_old_primarys_writes_after_a_30_second_partition() -> None:
    """A cut of 30 s, our own runs of Redis 7.0.15 in network namespaces: 603 to 687 lost, 2 x 10 a
    second for 30 s and the 1 to 3 s until the minority's Sentinels heard; 20 s after heal one
    replica still followed the old primary in each of the runs, its parallel-sync slot being taken.
    """
    found = answers("--system", "redis", "--variant", "leader_cut", "--durations", "30s", seeds=2)
    assert found["lost_acked"]["simulated"] == pytest.approx(644, rel=0.12)


def test_etcd_applies_few_of_the_writes_that_timed_out() -> None:
    """16 to 42 of about 280 were applied, those under way when a leader was lost: the gateway
    withdraws what its client gave up. All of the minority's would be 200."""
    found = answers("--system", "etcd", "--variant", "leader_cut", seeds=2)["info_applied"]
    assert found["simulated"] == pytest.approx(38, abs=22)


@pytest.mark.parametrize(
    ("system", "variant", "most"), [("redis", "follower_cut", 4), ("postgres", "leader_cut", 8)]
)
def test_some_timed_out_writes_are_applied_after_the_partition_heals(
    system: str, variant: str, most: int
) -> None:
    """The kernel goes on sending what a closed connection held: recorded 1 to 2 (redis), 1
    (postgres); our own runs of PostgreSQL 15.18, cut for 5 and 20 s: 3 of 3 writes of unknown
    outcome, 7 of 8. About half of the idle connections that the clients of the other side had: one
    to three each."""
    found = answers("--system", system, "--variant", variant, seeds=2)["info_applied"]
    assert 1 <= found["simulated"] <= most


class Again(Client):
    """A client that asks what one of the measured runs asked, when it asked."""

    asked_then: ClassVar[dict[int, list[Operation]]] = {}  # by node

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.left = list(self.asked_then[self.node])
        self.last = 0

    def first_request_time(self) -> int:
        return self.sample_time_to_next_request()

    def sample_time_to_next_request(self) -> int:
        due = self.left[0].invoke if self.left else NEVER_US
        self.last, since = due, due - self.last
        return since

    def next_request(self) -> tuple[str, str, Any]:
        then = self.left.pop(0)
        return then.f, str(then.key), then.value


def test_replaying_real_cassandra_requests_reproduces_stale_read_count_and_age(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The oldest stale read, and how many there are, hang on who wrote which key when: over other
    requests the oldest is 1.1 s old in the median, over the recorded ones of write ANY, read ONE
    1.5 s, as recorded."""
    measured = read_real_server_record("cassandra_rf3_wany_rone_minority2_D10", REAL_SERVERS)
    cut = measured.faults[0]
    assert cut.until is not None
    asked = [op for op in measured.history if not op.final]
    by_node = {node: [op for op in asked if op.node == node] for node in range(5)}
    monkeypatch.setattr(Again, "asked_then", by_node)
    monkeypatch.setattr("capray.simulation.nodes.node.Client", Again)
    policy, settings = script.KNOWN.resolve_system("cassandra_rf3_wany_rone")
    fault = {"shape": "0,1|2,3,4", "at_us": cut.at, "for_us": cut.until - cut.at}
    raw = {"policy": policy, "nodes": 5, "settings": settings, "faults": [fault]}
    scenario = contended({**script.BASE, **raw, "duration_us": measured.end})
    found, known = measure(simulate(scenario, 0)), measure(measured)
    assert found["operations"] == pytest.approx(known["operations"], abs=30)
    assert found["stale_reads"] == pytest.approx(known["stale_reads"], rel=0.2)
    assert found["staleness_max_us"] == pytest.approx(known["staleness_max_us"], abs=50_000)
    assert found["availability_during_minority_write"] == pytest.approx(
        known["availability_during_minority_write"], abs=0.01
    )


def test_an_unmeasured_duration_or_setting_has_results_but_no_reference_values() -> None:
    for more in (("--durations", "1s"), ("--set", "query_timeout=2s")):
        found = answers("--system", "postgres", "--variant", "leader_cut", *more, seeds=1)
        assert {(row["published"], row["within"]) for row in found.values()} == {(None, None)}
        assert found["failover_w"]["simulated"] is not None and found["failover_w"]["low"] is None


# ---- how it is judged ----------------------------------------------------------------------------
def judge_redis(measure: str, values: list[int | None]) -> Answer:
    """Judge made-up trials against the real Redis, which lost 194 writes and failed over in 6.694 s."""
    rows = [{COLUMNS[measure]: value} for value in values] * ENOUGH_TRIALS
    real = MEASURED["redis", "leader_cut"][measure]
    return answer_of("redis leader_cut", "10s", measure, rows, real)


@pytest.mark.parametrize(
    ("measure", "values", "agrees"),
    [
        ("lost_acked", [180, 210], True),
        ("lost_acked", [3, 7], False),  # Two positive counts do not agree if their sizes differ.
        ("lost_acked", [None], None),
        ("failover_w", [6_700_000, 7_000_000], True),
        ("failover_w", [6_900_000, 7_000_000], False),
        ("failover_w", [None], False),
        ("p50_r", [700], None),
    ],
)
def test_agreement_with_real_redis_is_judged_within_per_metric_tolerances(
    measure: str, values: list[int | None], agrees: bool | None
) -> None:
    assert judge_redis(measure, values).within is agrees


def test_additional_real_runs_are_compared_by_their_median_only() -> None:
    def verdict(simulated: list[float | None], variant: str, comparable: bool = True) -> Any:
        fields = repeat_run_columns(
            "etcd", variant, "rec_first_ok_w", simulated * ENOUGH_TRIALS, comparable
        )
        return fields["again_within"]

    # The 20 additional runs have a median of 3.15 s, and a range of 1.2 to 7.7 s.
    assert verdict([2.0, 3.2], "follower_cut") is True
    assert verdict([2.0, 2.2], "follower_cut") is False
    assert verdict([2.0, 3.2], "leader_cut") is None  # This partition has no additional runs.
    assert verdict([2.0, 3.2], "follower_cut", comparable=False) is None


@pytest.mark.parametrize("measure", ["av_dur_min_r", "av_dur_maj_r"])
def test_cassandra_read_availability_is_pooled_over_three_write_consistency_levels(
    measure: str,
) -> None:
    """Up to three runs are all known from their median, least and most."""
    known, values = published(), []
    for level, runs in (("one", 3), ("wany_rone", 2), ("wall_rone", 1)):
        middle, least, most = known[f"cassandra_rf3_{level} minority2", "10s"][measure]
        values += {3: [least, middle, most], 2: [least, most], 1: [middle]}[runs]
    for level in ("one", "wany_rone", "wall_rone"):
        told = repeat_run_columns(f"cassandra_rf3_{level}", "minority2", measure, 0.84, True)
        spread = [told[name] for name in ("again_runs", "again_low", "again_high")]
        assert spread == [len(values), min(values), max(values)]
        assert told["again"] == pytest.approx(median(values), abs=6e-5)


@pytest.mark.parametrize("count", [1, 2, 5, 6, 8, 9, 12, 40])
def test_the_median_confidence_interval_has_95_percent_coverage(count: int) -> None:
    """Of n values the median lies below the rank-th with probability sum C(n, i) / 2^n; the next
    narrower pair of ranks covers less than 95 %."""
    low, high = median_interval([float(i) for i in range(count)])
    if count < 6:
        assert (low, high) == ((0.0, count - 1.0) if count > 1 else (None, None))
        return
    ranks = (int(low), int(low) + 1)
    missed = [2 * sum(comb(count, i) for i in range(rank + 1)) / 2**count for rank in ranks]
    assert missed[0] <= 0.05 < missed[1] and high == count - 1 - low


@pytest.mark.parametrize(("more", "service_us"), [(["--service", "2ms"], 2_000), ([], 0)])
def test_real_measurements_are_not_compared_if_a_service_time_is_set(
    more: list[str], service_us: int
) -> None:
    """The measured runs tell nothing of them. What a message takes is a field of the scenario."""
    words = ["--system", "postgres", "--variant", "leader_cut", *more]
    _, sweep, _ = parse_request("real_servers", words)
    assert build_trial_scenario(sweep, points(sweep)[0], 0).service_us == service_us
    assert bool(comparable_measurements(sweep)) == (not service_us)


# ---- the first retransmission --------------------------------------------------------------------
def test_the_initial_retransmission_timeout_is_configurable_with_link_rto() -> None:
    """What is sent into a 10 s cut at its beginning goes out again after 13.1 s with 200 ms, after
    19.2 s with 300 ms."""
    assert retransmission_at(0, 10_000_000) == 13_056_000
    assert retransmission_at(0, 10_000_000, 300_000) == 19_200_000
    faults = [{"shape": "0|1,2", "at": "2s", "for": "2s"}]
    base = {"policy": "zookeeper", "nodes": 3, "duration": "6s", "quiet": "0s", "faults": faults}
    plain, same, slow = (
        contended({**base, "link": {"floor_us": 100, **more}})
        for more in ({}, {"rto_us": 200_000}, {"rto_us": 900_000})
    )
    assert plain.digest() == same.digest() != slow.digest()
    assert simulate(plain, 0).history != simulate(slow, 0).history
    said = "link.rto: '0s' is not accepted; it takes 1us to 120s"
    with pytest.raises(InputError, match=said):
        from_dict({**base, "link": {"rto_us": 0}})


# ---- the command line ----------------------------------------------------------------------------
def test_the_study_prints_json_rows_and_writes_a_report_and_figure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    options = (
        "--system postgres --variant leader_cut --durations 2s --seeds 1 --engine local --json"
    )
    options = [*options.split(), "--out", str(tmp_path / "out")]
    # simulated again, to be drawn: tests of the page have that
    monkeypatch.setattr("capray.reports.results_directory.replay_featured_trials", lambda *_: [])
    monkeypatch.setattr(
        sys, "argv", [str(ROOT / "experiments/validation/real_servers.py"), *options]
    )
    run_study("real_servers")
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [row["measure"] for row in rows] == list(COLUMNS)
    columns = {"measure", "published", "simulated", "low", "high", "within"}
    assert all(columns <= row.keys() for row in rows)
    assert "behave like real servers?" in (tmp_path / "out" / "report.html").read_text()
    assert (tmp_path / "out" / "figures" / "real_servers.figure.json").exists()


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        ("--system oracle", "system: 'oracle' is not accepted; it takes one of etcd, "),
        (
            "--system etcd --variant sideways",
            "variant: 'sideways' is not accepted; it takes one of leader_cut, follower_cut, minority2, ",
        ),
        ("--system postgres --set server", "set: 'server' is not accepted; it takes KEY=VALUE"),
        ("--system postgres --durations soon", "'soon' is not accepted"),
        (
            "--system postgres --durations 0s",
            "durations: '0s' is not accepted; it takes a duration above 0",
        ),
        ("--system postgres --service slow", "service: 'slow' is not accepted"),
    ],
)
def test_an_invalid_option_is_rejected_with_a_single_line_error(
    arguments: str, complaint: str
) -> None:
    with pytest.raises(InputError) as error:
        parse_request("real_servers", arguments.split())
    assert complaint in str(error.value) and "\n" not in str(error.value)
