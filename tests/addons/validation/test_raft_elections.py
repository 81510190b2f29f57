"""Published elections and real servers, at reduced size: figure 16 of the Raft paper, the closed
form of split votes, a real etcd 3.4.23 under a cut."""

import json
import os
import runpy
import sys
from pathlib import Path
from statistics import median
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from support.contention import contended
from support.recordings import REAL_SERVERS

from capray.addons.real_servers.agreement import judge_agreement
from capray.addons.real_servers.comparison import SIMULATED_SEEDS
from capray.addons.validation.raft.answers import (
    LIMIT_US,
    PUBLISHED,
    SPLIT_LATENCY_US,
    answer_for_split_vote,
    answers,
    answers_for_range,
    measure_election,
    repeats_paper,
    rows_with_label,
    split_vote_probability,
)
from capray.addons.validation.raft.report import page
from capray.addons.validation.real_comparison import recovery_with_idle_time
from capray.addons.validation.real_server_runs.data import MEASUREMENTS
from capray.commands.experiment import parse_request
from capray.commands.reproduce import reproduce_directory
from capray.errors import InputError
from capray.experiments.validation import raft_elections as study
from capray.measures.measure import measure
from capray.reports.study_page import draw
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial, simulate
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from capray.sweep.storage.digest_check import digest_of_file
from capray.sweep.study_framework.study import figures

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[3]
FULL = bool(os.environ.get("CAPRAY_FULL"))
ELECTIONS = 600 if FULL else 120  # of each range


def given(*words: str) -> Any:
    """What these words of a command line ask."""
    *_, request = parse_request("raft_elections", ["--range", "150-300", *words])
    return request.script.namespace(request.options)


def elections(arguments: list[str], trials: int) -> dict[str, list[dict[str, Any]]]:
    """The rows of each range."""
    _, sweep, _ = parse_request("raft_elections", arguments)
    return {
        point.variant.label: elected(build_trial_scenario(sweep, point, 0), trials)
        for point in points(sweep)
    }


KEPT: dict[str, list[dict[str, Any]]] = {}  # the rows of a scenario, of seed 0 and on


def elected(scenario: Scenario, trials: int) -> list[dict[str, Any]]:
    rows = KEPT.setdefault(scenario.digest(), [])
    rows += [election(Trial(scenario, seed)) for seed in range(len(rows), trials)]
    return rows[:trials]


def election(trial: Trial) -> dict[str, Any]:
    """The row of one election; what comes after it is not simulated."""
    row: dict[str, Any] = {"heard_us": None}
    while (row["heard_us"] is None or row["heard_us"] > trial.now) and trial.now < LIMIT_US:
        trial.advance(min(LIMIT_US, trial.now + 250_000))
        record: Any = SimpleNamespace(
            faults=trial.network.fault_windows, trace=trial.network.traced_messages()
        )
        row = measure_election(record)
    return row


@pytest.mark.parametrize("name", PUBLISHED)
def test_election_times_match_figure_16_of_the_raft_paper(name: str) -> None:
    """ATC 2014, figure 16: mean and median within 7 %, 10th and 99th percentile within 15 %, 90th
    within 20 %, as far as so many elections can tell."""
    rows = elections(["--range", name], ELECTIONS)[name]
    for found in answers_for_range(name, rows):
        assert found["within"], found


def test_the_broadcast_time_matches_the_papers_15_ms() -> None:
    """5.6: the average time to send RPCs in parallel to every server and receive their responses;
    with five servers the slowest of four."""
    for servers, slowest in ((5, 1 + 1 / 2 + 1 / 3 + 1 / 4), (3, 1.5)):
        drawn = study.vote_reply_latency(given("--servers", str(servers)), 2000, 3000)
        assert drawn["shape"] == "exponential" and 2500 + 2000 + slowest * drawn[
            "mean_us"
        ] == pytest.approx(15_000, abs=2)


def test_a_constant_vote_persist_time_misses_the_papers_fastest_elections() -> None:
    """12 - 6 ms until somebody stands, 12 of its round, 2 until it is heard, 20 at least: a tenth
    were published to be over by 19.7."""
    rows = elections(["--range", "12-24", "--persist-ms", "8"], 200)["12-24"]
    assert min(row["leaderless_us"] for row in rows) >= 20_000
    found = {answer["measure"]: answer for answer in answers_for_range("12-24", rows)}
    assert not found["p10"]["within"]


def test_wider_election_timeout_ranges_shorten_the_time_without_a_leader() -> None:
    """9.3: "a small amount of randomization in the election timeout is enough to avoid split votes
    in elections."
    """
    means = {
        name: sum(row["leaderless_us"] for row in rows)
        for name, rows in elections(["--range", "150-151", "150-155", "150-175"], 30).items()
    }
    assert means["150-151"] > 2 * means["150-155"] > 3 * means["150-175"]


def test_split_votes_follow_the_closed_form() -> None:
    """Thesis, 9.2; the closed form itself against its values, .06 %, 5.2 %, 18.1 %."""
    shares = [round(100 * split_vote_probability(5, 4, share), 2) for share in study.SPLITS]
    assert shares == [0.06, 5.23, 18.08]
    rows = elections(["--range", "150-300", "--splits"], ELECTIONS)
    for share in study.SPLITS:
        own = [{**row, "nodes": 5} for row in rows[f"split {share}"]]
        assert answer_for_split_vote(share, own)["within"]


def test_the_report_plots_split_vote_rates_against_the_closed_form(tmp_path: Path) -> None:
    """Each share with what was counted and the closed form, in the figure and in the table."""
    words = ["--range", "12-24", "--splits", "0.1", "0.2", "--trials", "4"]
    run_sweep(parse_request("raft_elections", words)[1], tmp_path, "local")
    counted, form, *_ = figures(Results(tmp_path))["splits"].data
    exact = [split_vote_probability(5, 4, share) for share in (0.1, 0.2)]
    assert list(counted.x) == list(form.x) == [0.1, 0.2] and list(form.y) == exact
    page = draw(tmp_path).read_text()
    assert all(f"<td>latency {share} of the range</td>" in page for share in (0.1, 0.2))


def test_split_votes_follow_the_closed_form_for_4_and_7_servers() -> None:
    """c = s - floor(n / 2) + 1 candidates within one latency split the vote: 3 of 4 of 5 servers, 2
    of 3 of 4, 4 of 6 of 7. The form is exact: of s uniform timeouts the c-th lies within l of the
    first where c - 1 or more of s are below l (both are Beta(c - 1, s - c + 2))."""
    for servers in (4, 7):
        words = ["--range", "150-300", "--splits", "0.3", "--servers", str(servers)]
        rows = elections(words, 100)["split 0.3"]
        found = answer_for_split_vote(0.3, [{**row, "nodes": servers} for row in rows])
        exact = {4: 0.657, 7: 0.25569}[servers]
        assert found["within"] and found["published"] == pytest.approx(exact, abs=1e-5)


def test_the_first_of_four_timeouts_fires_a_fifth_into_the_range_on_average() -> None:
    """Ongaro's thesis, 9.2: the first of s uniform timeouts comes after 1 / (s + 1) of the range in
    the mean. With a constant latency it is heard of four latencies later (the heartbeat, the
    request, the vote, the new leader's append), but where the vote was split."""
    width = SPLIT_LATENCY_US / 0.01
    rows = elections(["--range", "150-300", "--splits"], ELECTIONS)["split 0.01"]
    first = [(row["heard_us"] - 4 * SPLIT_LATENCY_US - 4 * width) / width for row in rows]
    kept = [share for share in first if share <= 1]
    assert len(kept) > 0.99 * ELECTIONS and sum(kept) / len(kept) == pytest.approx(
        1 / 5, abs=3.3 * 0.163 / ELECTIONS**0.5
    )


def test_a_timeout_range_that_never_elects_a_leader_stops_after_the_pilot_trials(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Members whose timeouts do not differ stand together for ever: no more than a pilot is run of
    them, all of the range beside them."""
    monkeypatch.setattr(sys.modules[answers.__module__], "PILOT", 4)
    words = "--range 150-150 20-30 --heartbeat-ms 5 --latency-ms 2 2.5 --trials 8"
    _, sweep, request = parse_request("raft_elections", words.split())
    given = request.script.namespace(request.options)
    sweep = msgspec.structs.replace(sweep, after_us=1_000_000)
    finished = run_sweep(sweep, tmp_path, "local")
    digest_of, found = finished.digest(), finished.ordered()
    rows = list(found)
    assert [len(rows_with_label(rows, name)) for name in given.range] == [4, 8]
    assert run_sweep(sweep, tmp_path, "local").digest() == digest_of, "begun again, it is the same"
    results = answers(sweep, rows_with_label(rows, "150-150"))
    assert {(one.simulated, one["unfinished"]) for one in results} == {(None, 4)}
    drawn = [line.name for line in figures(Results(tmp_path))["elections"].data]
    assert drawn == ["150-150 ms (4 of 4 unfinished)", "20-30 ms"]


def test_no_election_outlasts_2500_timeouts() -> None:
    """Timeouts far below the broadcast time elect nobody: their members are stopped, so that it is
    not simulated for a minute."""
    stops = [
        {fault["at_us"] for fault in study.make_election_variant(name, given()).base["faults"]}
        for name in ("2-3", "12-24")
    ]
    assert stops == [{0, 7_500_000}, {0}]


def test_published_values_apply_only_to_the_papers_configuration() -> None:
    """Figure 16 is of 5 servers, U(2, 3) ms, a broadcast time of 15 ms and heartbeats every half of
    the smallest timeout."""
    others = ("--servers 7", "--latency-ms 2 4", "--broadcast-ms 20", "--heartbeat-ms 20")
    for words in ("", "--broadcast-ms 15", *others, "--persist-ms 8"):
        _, sweep, _ = parse_request("raft_elections", ["--range", "150-300", *words.split()])
        rows = [{"scenario": build_trial_scenario(sweep, points(sweep)[0], 0).digest()}]
        assert repeats_paper("150-300", rows) is (words in ("", "--broadcast-ms 15")), words


def test_changing_the_link_latency_does_not_change_the_vote_reply_time() -> None:
    """The interval in which the leader dies begins when its last heartbeats are heard, in the mean;
    a vote is persisted as fast as at the paper's latency."""
    plain = study.make_election_variant("150-300", given())
    slow = study.make_election_variant("150-300", given("--latency-ms", "10", "20"))
    assert (plain.settings["heard_after_us"], slow.settings["heard_after_us"]) == (500, 5000)
    assert plain.base["link"]["by_class"] == slow.base["link"]["by_class"]


@pytest.mark.parametrize(
    "words",
    ["--heartbeat-ms 151", "--splits 0", "--splits 1.5", "--servers 2", "--latency-ms 3 3"],
)
def test_invalid_options_are_rejected(words: str) -> None:
    with pytest.raises(InputError, match=words.split()[0].strip("-")):
        parse_request("raft_elections", ["--range", "150-300", *words.split()])
    with pytest.raises(InputError, match="trials"):
        parse_request("raft_elections", ["--trials", "1"])


def test_the_script_prints_a_json_object_for_each_metric(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    file = str(ROOT / "experiments/validation/raft_elections.py")
    words = ["--range", "150-300", "100-200", "--trials", "5", "--engine", "local", "--json"]
    monkeypatch.setattr(sys, "argv", [file, *words, "--out", str(tmp_path / "a")])
    runpy.run_path(file, run_name="__main__")
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [row["measure"] for row in rows] == ["mean", "p10", "median", "p90", "p99"] * 2
    assert all(row["low"] <= row["simulated"] <= row["high"] for row in rows)
    assert [row["published"] for row in rows[5:]] == [None] * 5 and rows[5]["within"] is None
    assert reproduce_directory(tmp_path / "a", "local", None, False) == 0
    assert "All results" in (tmp_path / "a" / "report.html").read_text()
    assert len((tmp_path / "a" / "trials.jsonl").read_text().splitlines()) == 10


# ---- real servers --------------------------------------------------------------------------------
RUNS = {
    "etcd_leader_cut_D10": ("leader-minority", "linearizable"),
    "etcd_follower_cut_D10": ("majority", "linearizable"),
    "etcd_ser_leader_cut_D10": ("leader-minority", "serializable"),
}
MEASURES = {
    "av_dur_min_r": "availability_during_minority_read",
    "av_dur_min_w": "availability_during_minority_write",
    "av_dur_maj_r": "availability_during_majority_read",
    "av_dur_maj_w": "availability_during_majority_write",
    "rec_first_ok_w": "beside_recovery_first_write_us",
    "rec_first_ok_r": "beside_recovery_first_read_us",
    "failover_w": "failover_write_us",
}


@pytest.mark.parametrize("run", RUNS)
def test_simulated_etcd_matches_real_etcd_under_a_partition(run: str) -> None:
    """Recovery needs a second election, whose time varies widely, so the rule's 16 trials matter."""
    shape, consistency = RUNS[run]
    real = json.loads((REAL_SERVERS / "index.json").read_text())[run]
    link = {"floor_us": 60, "latency": {"shape": "exponential", "mean_us": 40}}
    # half as many requests as there were; evenly spaced, they tell a share as well
    load = {"rate": 10, "arrivals": "even"}
    raw = {"policy": "etcd", "nodes": 5, "duration": "27s", "disk": "fsync-2ms", "link": link}
    faults = [{"shape": shape, "at": "5s", "for": "10s"}]
    settings = {"version": "3.4", "read_consistency": consistency}
    scenario = contended({**raw, "workload": load, "faults": faults, "settings": settings})
    records = (simulate(scenario, seed) for seed in range(SIMULATED_SEEDS))
    found = [measure(record) | recovery_with_idle_time(record) for record in records]
    for name, column in MEASURES.items():
        if name not in real["median"] or (run, name) == ("etcd_follower_cut_D10", "failover_w"):
            continue
        scale = 1e6 if column.endswith("_us") else 1.0
        precision = MEASUREMENTS.sources["etcd"].precision[name]
        simulated = [one[column] / scale for one in found]
        assert judge_agreement(real["median"][name], simulated, precision).agrees, name
    if consistency == "serializable":  # a minority's reads grow as old as the cut and its aftermath
        assert 9 <= median(one["staleness_max_us"] for one in found) / 1e6 <= 13
    else:
        assert all(one["stale_reads"] == 0 and one["linearizable"] == "valid" for one in found)


def test_elections_that_never_end_count_as_longer_than_all_others() -> None:
    """9.3: "In the absence of randomness, leader election consistently took longer than 10 seconds
    in our tests": such trials are not left out of a range's quantiles."""
    times = (160_000, 150_000, None, None, 170_000)
    rows = [{"label": "150-150", "leaderless_us": us} for us in times]
    found = {answer["measure"]: answer for answer in answers_for_range("150-150", rows)}
    simulated = [found[name]["simulated"] for name in ("p10", "median", "p90", "mean")]
    assert simulated == [150.0, 160.0, None, None]
    assert {answer["unfinished"] for answer in found.values()} == {2}


def test_results_of_an_earlier_version_can_be_rendered_reproduced_and_resumed(
    tmp_path: Path,
) -> None:
    """They were of a kind of their own, which had all seeds from the start."""
    _, sweep, _ = parse_request("raft_elections", ["--range", "12-24", "--trials", "40"])
    rows = run_sweep(sweep, tmp_path, "local").ordered()
    manifest = json.loads((tmp_path / "manifest.json").read_text())
    spec = {name: x for name, x in manifest["spec"].items() if name not in ("until", "study")}
    old = {**manifest, "format": 1, "kind": "elections", "spec": {**spec, "seeds": 40}}
    (tmp_path / "manifest.json").write_text(json.dumps(old))
    digest = digest_of_file(rows.path)
    (tmp_path / "manifest.json").write_text(json.dumps(old | {"digest": digest}))
    assert len(rows) == 40 and "The median time" in draw(tmp_path).read_text()
    assert reproduce_directory(tmp_path, "local", None, False) == 0
    assert run_sweep(sweep, tmp_path, "local").digest() == digest


def finding_of(times_us: list[int | None], *words: str) -> str:
    _, sweep, _ = parse_request("raft_elections", ["--range", "150-300", *words])
    digest = build_trial_scenario(sweep, points(sweep)[0], 0).digest()
    rows = [{"label": "150-300", "scenario": digest, "leaderless_us": us} for us in times_us]
    return page(sweep, rows, answers(sweep, rows)).answer


def test_the_finding_compares_only_enough_elections_of_the_papers_configuration() -> None:
    stored = Results(ROOT / "results" / "ci-raft-elections").rows()
    times_us = [row["leaderless_us"] for row in rows_with_label(stored, "150-300")]
    assert "matches 5 of 5 published values" in finding_of(times_us)
    assert "differs from 5" in finding_of([5 * us for us in times_us])
    assert "undecided for 5" in finding_of(times_us[:10])
    assert "published" not in finding_of(times_us, "--persist-ms", "0")


def test_the_finding_counts_the_unfinished_elections() -> None:
    assert "2 of 3 elections had no winner within 60 s" in finding_of([150_000, None, None])
