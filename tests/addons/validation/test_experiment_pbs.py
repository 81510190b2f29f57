"""Probabilistically bounded staleness (Bailis et al., VLDB 2012), from the real `cassandra` policy,
at reduced size; all published rows are tried with CAPRAY_FULL=1.

The tolerance here, of a few thousand samples: what the 99.9 % interval cannot tell from the
published value and its range.
"""

import csv
import json
import math
import os
import re
import shutil
from itertools import combinations
from pathlib import Path

import msgspec
import pytest
import scipy
from support.command_line import run_cli

from capray.addons.validation.pbs import study as script
from capray.addons.validation.pbs.batch import Batch, batch_row
from capray.addons.validation.pbs.cluster_setup import (
    Setup,
    miss_probability,
    readers,
    scenario_of,
    writers,
)
from capray.addons.validation.pbs.latency_histogram import (
    bucket_bounds_us,
    latency_bucket,
    quantile,
)
from capray.addons.validation.pbs.page import describe_immediate_reads
from capray.addons.validation.pbs.study import (
    BatchPlan,
    Job,
    PooledBatches,
    PublishedValue,
    _sure,
    answers_of,
    pool_batches,
)
from capray.commands.support.scripts.script_parser import ScriptParser
from capray.errors import InputError
from capray.simulation.trial import Trial

pytestmark = pytest.mark.extended


def pool_answers_as_json(pool, anchors):
    """Return a setup's answers as `--json` prints them."""
    return [answer.as_json() for answer in answers_of(pool, anchors)]


def measured(fit: str, n: int, r: int, w: int, samples: int, asked=(), seed: int = 0) -> dict:
    anchors = script.published_values()
    setup = script.add_read_times(Setup(fit=fit, n=n, r=r, w=w), anchors, asked)
    pool = PooledBatches([batch_row(setup, samples, seed)])
    return {
        line["measure"] + (f"@{line['t_ms']:g}" if line.get("t_ms") else ""): line
        for line in pool_answers_as_json(pool, anchors)
    }


# ---- the published values come out ---------------------------------------------------------------
TABLE_4 = [
    ("lnkd-disk", 3, 2, 1, 13.6),
    ("ymmr", 3, 1, 2, 1352),
    ("wan", 3, 1, 1, 113),
    ("lnkd-ssd", 3, 1, 1, 1.85),
    ("lnkd-disk", 3, 1, 1, 45.5),
    ("wan", 3, 2, 1, 30.2),
]
BEGINNINGS = [
    ("lnkd-disk", 2, 0.575),
    ("exp-10", 3, 0.41),
    ("exp-0.25", 3, 0.94),
    ("lnkd-disk", 10, 0.211),
]
FULL = bool(os.environ.get("CAPRAY_FULL"))


@pytest.mark.parametrize("fit, n, r, w, at", TABLE_4 if FULL else TABLE_4[:3])
def test_the_cassandra_policy_reproduces_table_4_of_the_pbs_paper(fit, n, r, w, at):
    lines = measured(fit, n, r, w, 2_000, seed=1)
    assert lines[f"p_fresh_t@{at:g}"]["published"] == 0.999
    judged = [line for line in lines.values() if line["published"] is not None]
    assert len(judged) >= 3
    assert [line for line in judged if line["within"] is False] == []
    # With so few samples, the interval of a p99.9 latency has no upper bound.
    undecided = {line["measure"] for line in judged if line["within"] is None}
    assert undecided == {"read_p999_ms", "write_p999_ms"}


@pytest.mark.parametrize("fit, n, p", BEGINNINGS if FULL else BEGINNINGS[:2])
def test_the_probability_of_a_fresh_read_at_commit_time_matches_the_paper(fit, n, p):
    line = measured(fit, n, 1, 1, 2_000)["p_fresh_0"]
    assert line["published"] == p and line["within"]
    assert abs(line["simulated"] - p) < 0.04


def test_strict_quorums_are_never_stale():
    row = batch_row(Setup(fit="lnkd-disk", r=2, w=2), 1_000, 0)
    assert row["p_fresh_0"] == 1 and row["unanswered"] == 0


@pytest.mark.parametrize(
    ("quorum", "share"), [(1, r"<b>4\d\.\d%</b> of the reads"), (2, "<b>400 of 400</b> reads")]
)
def test_the_finding_describes_the_quorums_that_ran(quorum, share):
    pool = PooledBatches([batch_row(Setup(fit="lnkd-disk", r=quorum, w=quorum), 400, 0)])
    finding = describe_immediate_reads(list(script.answers_of(pool, [])))
    assert finding.startswith(f"With N=3, R={quorum}, W={quorum}")
    assert re.search(share, finding)


def test_only_the_papers_own_numbers_count_as_published():
    for value in script.published_values():
        assert (value.origin == "publication") == value.source.startswith(script.PAPER)


def test_a_configuration_without_published_values_gets_no_verdict():
    lines = measured("lan", 3, 1, 1, 200, asked=[3_000])
    assert {line["published"] for line in lines.values()} == {None} and {
        line["within"] for line in lines.values()
    } == {None}
    assert "p_fresh_t@3" in lines and "p_fresh_curve@5" in lines


def test_a_misconfigured_read_path_disagrees_with_the_published_latency():
    """Reads sent to one replica only (Cassandra's own way) are no Dynamo: their latency is not the
    fastest of three's."""
    setup = Setup(fit="lnkd-disk", t_us=(45_500,))
    anchors = script.published_values()
    batch = Batch(setup, 1_500, 0)
    scenario = batch.trial.scenario
    wrong = msgspec.structs.replace(
        scenario, settings={**scenario.settings, "reads_sent_to": "needed"}
    ).resolved()
    batch.trial = Trial(wrong, 0)
    batch.run()
    lines = {
        line["measure"]: line
        for line in pool_answers_as_json(PooledBatches([batch.row(0)]), anchors)
    }
    assert lines["read_p999_ms"]["within"] is False


# ---- how a sample is asked -----------------------------------------------------------------------


def test_each_key_is_written_once_and_read_at_the_commit_and_once_later():
    setup = Setup(fit="lnkd-ssd", t_us=(2_000,), curve_us=(500, 1_000))
    batch = Batch(setup, 8, 0)
    batch.run()
    record = batch.trial.build_record(batch.trial.now)
    asked = sorted(operation.key for operation in record.history)
    assert asked == sorted(f"k{key}" for key in range(1, 9) for _ in range(3))
    commits = {
        operation.key: operation.complete for operation in record.history if operation.f == "write"
    }
    later = [
        operation.invoke - commits[operation.key]
        for operation in record.history
        if operation.f == "read"
    ]
    assert sorted(later) == [0] * 8 + [500] * 2 + [1_000] * 2 + [2_000] * 4
    assert all(operation.node >= 3 for operation in record.history)  # coordinators hold no replica
    assert record.placement["k1"] in {(0, 1, 2), (1, 2, 0), (2, 0, 1)}


def test_the_wan_setup_picks_the_local_replica_independently_for_writes_and_reads():
    setup = Setup(fit="wan")
    assert writers(setup) == readers(setup) == [3, 4, 5]
    link = scenario_of(setup).link_used
    for coordinator in writers(setup):
        assert sorted(link.distance_us(coordinator, replica) for replica in range(3)) == [
            0,
            75_000,
            75_000,
        ]
    batch = Batch(setup, 300, 0)
    batch.run()
    pairs: dict[str, dict[str, int]] = {}
    for operation in batch.trial.build_record(batch.trial.now).history:
        pairs.setdefault(operation.key, {})[operation.f] = operation.node
    together = sum(one["write"] == one["read"] for one in pairs.values())
    assert 70 < together < 130  # a third of 300


# ---- k-staleness ---------------------------------------------------------------------------------


def by_counting(k: int, n: int, r: int, w: int) -> float:
    """P(R replicas met by none of k writes to W replicas), by trying every set: a write misses them
    independently."""
    read = set(range(r))
    sets = list(combinations(range(n), w))
    return (sum(not read & set(one) for one in sets) / len(sets)) ** k


def test_the_closed_form_miss_probability_matches_brute_force_counting():
    for n in range(1, 6):
        for r in range(1, n + 1):
            for w in range(1, n + 1):
                assert miss_probability(2, n, r, w) == pytest.approx(by_counting(2, n, r, w))


@pytest.mark.parametrize("k, published", [(2, 0.556), (3, 0.704), (5, 0.868), (10, 0.983)])
def test_the_closed_form_gives_the_published_k_staleness_probabilities(k, published):
    assert 1 - miss_probability(k, 3, 1, 1) == pytest.approx(published, abs=0.0005)


@pytest.mark.parametrize("n, r, w", [(3, 1, 1), (5, 2, 2), (3, 2, 1)][: 3 if FULL else 2])
def test_simulated_k_staleness_matches_the_closed_form(n, r, w):
    lines = pool_answers_as_json(
        PooledBatches([batch_row(Setup(fit="k-staleness", n=n, r=r, w=w), 600, 0)]), []
    )
    assert [line["k"] for line in lines] == [1, 2, 3, 5, 10]
    assert all(line["within"] for line in lines)


# ---- counting and pooling ------------------------------------------------------------------------


def test_latency_buckets_are_contiguous_and_contain_their_values():
    for latency in [*range(3_000), 10**6, 10**9 + 7]:
        low, high = bucket_bounds_us(latency_bucket(latency))
        assert low <= latency < high and (high - low) <= max(1, latency / 128)
        assert latency_bucket(high) == latency_bucket(latency) + 1


def test_bucketed_quantiles_match_the_exact_quantiles():
    values = [int(300 * math.exp(i / 500)) for i in range(2_000)]
    counts: dict[int, int] = {}
    for value in values:
        counts[latency_bucket(value)] = counts.get(latency_bucket(value), 0) + 1
    for share in (0.01, 0.5, 0.99, 0.999):
        assert quantile(sorted(counts.items()), share) == pytest.approx(
            values[int(share * 2_000)], rel=0.005
        )


def test_batches_are_deterministic_and_split_the_samples_evenly():
    setup = Setup(fit="lnkd-ssd", t_us=(1_850,))
    assert batch_row(setup, 50, 7) == batch_row(setup, 50, 7) != batch_row(setup, 50, 8)
    study = BatchPlan(
        name="x", setups=(setup,), samples=101, version_samples=10, batches=4, first_seed=3
    )
    assert [(job.samples, job.seed) for job in study.jobs()] == [(26, 3), (25, 4), (25, 5), (25, 6)]
    assert (
        PooledBatches([batch_row(*Job(setup, 20, seed)) for seed in (0, 1)]).fresh_at(0).samples
        == 40
    )


# ---- the script ----------------------------------------------------------------------------------


def small(samples: int = 40) -> tuple[BatchPlan, list[PublishedValue]]:
    anchors = script.published_values()
    setups = (script.add_read_times(Setup(fit="lnkd-ssd"), anchors), Setup(fit="k-staleness"))
    return BatchPlan(
        name="small", setups=setups, samples=samples, version_samples=10, batches=2
    ), anchors


SMALL = ("experiment", "pbs_staleness", "--fit=wan", "--samples=20", "--engine=local")


def test_the_script_writes_the_same_table_and_its_figures_each_time(monkeypatch, capsys, tmp_path):
    monkeypatch.chdir(tmp_path)
    code, out, err = run_cli(monkeypatch, capsys, *SMALL, "--json", "--max-seeds=4")
    assert code == 0
    assert "--max-seeds has no effect" in err
    [directory] = Path("results").iterdir()
    assert sorted(path.name for path in directory.iterdir()) == ["plot.html", "table.csv"]
    table = (directory / "table.csv").read_text()
    printed = [json.loads(line)["simulated"] for line in out.splitlines()]
    assert [float(line["simulated"]) for line in csv.DictReader(table.splitlines())] == printed
    assert (directory / "plot.html").read_text().count("data-figure='") == 3
    run_cli(monkeypatch, capsys, *SMALL, "--out=again")
    assert Path("again/table.csv").read_text() == table
    run_cli(monkeypatch, capsys, *SMALL, "--nodes=4")
    assert len(list(Path("results").iterdir())) == 2


@pytest.mark.parametrize(
    ("option", "reason"),
    [
        ("--check", "stores no trials"),
        ("--policy=etcd", "partial quorums"),
        ("--durations=5s", "no partition"),
        ("--out=stored", "holds stored trials"),
    ],
)
def test_the_script_refuses_what_it_cannot_do(option, reason, monkeypatch, capsys, tmp_path):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(Path(__file__).parents[2] / "data/retired_studies/pbs", "stored")
    code, _, err = run_cli(monkeypatch, capsys, *SMALL, option)
    assert code == 2
    assert reason in err


def test_batches_are_pooled_separately_for_each_configuration():
    study, _ = small(20)
    found = pool_batches([batch_row(*job) for job in study.jobs()])
    assert [pool.label for pool in found] == ["lnkd-ssd N=3 R=1 W=1", "k-staleness N=3 R=1 W=1"]
    assert [pool.samples for pool in found] == [20, 10]


def test_k_staleness_is_skipped_if_too_many_coordinators_would_be_needed(capsys):
    alone = Setup(fit="lnkd-ssd", n=10, r=3, w=3)
    fits = [setup.fit for setup in script.setups(alone, script.published_values())]
    assert fits == ["lnkd-ssd"] and "k-staleness" in capsys.readouterr().err


@pytest.mark.parametrize(
    "setup, named",
    [
        (Setup(fit="lnkd"), "fit"),
        (Setup(fit="exp-x"), "fit"),
        (Setup(fit="exp-0"), "fit"),
        (Setup(fit="wan", r=4), "r"),
        (Setup(fit="wan", n=10, w=4), "w"),
        (Setup(fit="wan", n=0), "n"),
        (Setup(fit="wan", t_us=(10**12,)), "t"),
        (Setup(fit="k-staleness", n=10, r=3, w=3), "n"),
    ],
)
def test_an_invalid_configuration_is_rejected_by_field_name(setup, named):
    with pytest.raises(InputError, match=f"^{named}: .* is not accepted; it takes"):
        scenario_of(setup)


@pytest.mark.parametrize("n, bounded", [(3000, False), (10_000, True)])
def test_a_quantiles_confidence_interval_uses_exact_binomial_ranks(n: int, bounded: bool) -> None:
    """The 40 largest samples are powers of two, so that a value tells its rank; how many lie above
    the 99.9th percentile is binomial. So the interval covers the true value 99.9 % of the time or
    more (6,000 times 3,000 exponential latencies: 99.98 %); with normal ranks, which end at the
    largest of 3,000 samples, it would do so at most 95 % of the time, since once in twenty times
    none lies above the true value."""
    counts = [(latency_bucket(1), n - 40), *((latency_bucket(1000 * 2**i), 1) for i in range(40))]
    least, most = _sure(counts, n, 0.999)
    rank = 40 - round(math.log2(least))  # 1: the largest
    binom = scipy.stats.binom
    assert binom.sf(rank - 1, n, 0.001) <= 0.0005 < binom.sf(rank - 2, n, 0.001)
    assert (most < math.inf) == bounded
    if bounded:
        rank = 40 - round(math.log2(most))
        assert binom.cdf(rank - 1, n, 0.001) <= 0.0005 < binom.cdf(rank, n, 0.001)


def test_selecting_a_single_fit_ignores_case_and_raises_the_default_sample_count():
    """The paper writes LNKD-SSD; a row alone is worth more samples than one of forty."""
    studies = []
    for words in ("", "--fit LNKD-SSD", "--fit lnkd-ssd", "--fit lnkd-ssd --samples 500"):
        asked = ScriptParser("")
        script.options(asked)
        options, own, _ = asked.parse_command_line(words.split())
        studies.append(script.study_of(own.namespace(options), script.published_values())[0])
    assert [study.samples for study in studies] == [60_000, 400_000, 400_000, 500]
    assert studies[1] == studies[2] and studies[1].setups[0].fit == "lnkd-ssd"
