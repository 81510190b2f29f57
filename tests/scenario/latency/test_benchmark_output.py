"""Measured times as tools print them: percentiles, pings, summaries, tables of distances."""

import warnings
from pathlib import Path
from typing import Any

import pytest

from capray.errors import InputError, InputWarning
from capray.scenario.latency.distributions import (
    Empirical,
    Samples,
    inverse_cdf_table,
    read_samples,
)
from capray.scenario.latency.regions import read_regions
from capray.scenario.toml_format import read_toml
from capray.sweep.results import Results
from capray.sweep.storage.import_runs import import_runs
from capray.sweep.storage.recorded_runs import runs_listed_in_manifest


def samples(tmp_path: Path, text: str, **options: Any) -> Any:
    (tmp_path / "times").write_text(text, encoding="utf-8")
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", InputWarning)
        return read_samples(Samples(file=str(tmp_path / "times"), **options), "x")


PERCENTILES = {
    "vegeta": "Value(ms)  Percentile  TotalCount  1/(1-Percentile)\n"
    "2  0.0  1  1\n3  0.5  50  2\n70  0.99  99  100\n400  1.0  100  10000000\n",
    "hey": "Latency distribution:\n  10% in 0.002 secs\n  50% in 0.003 secs\n  99% in 0.07 secs\n",
    "wrk": "  Thread Stats   Avg\n  Latency Distribution\n 25% 900.00us\n 50% 3.00ms\n 99% 1.20s\n",
    "ab": "Percentage of the requests served within a certain time (ms)\n"
    "  50%      3\n  90%     40\n 100%    400 (longest request)\n",
    "redis": "0.000% <= 2 milliseconds (cumulative count 1)\n"
    "50.000% <= 3 milliseconds (cumulative count 50)\n100.000% <= 90 milliseconds (cumulative)\n"
    "0.000% <= 0.1 milliseconds (cumulative count 0)\n",
    "csv": "quantile,latency_ms\n0,2\n0.5,3\n0.9,60\n1,400\n",
    "wide": "test,rps,min_latency_ms,p50_latency_ms,p95_latency_ms,p99_latency_ms\nGET,9,1,3,8,70\n",
    "named": "stat,latency_ms\nmin,2\nmean,9\np50,3\np99.9,300\nmax,400\n",
    "markdown": "| percentile | time |\n|---|---|\n| 50% | 3 ms |\n| 99% | 0.4 s |\n",
}


@pytest.mark.parametrize("tool", PERCENTILES)
def test_percentile_output_is_read_as_a_distribution_not_as_samples(
    tmp_path: Path, tool: str
) -> None:
    read = samples(tmp_path, PERCENTILES[tool])
    assert isinstance(read, Empirical) and inverse_cdf_table(read).draw(1 << 63) == 3000


@pytest.mark.parametrize(
    "text",
    [
        "700\u00b5s\n1.5ms\n",
        "took\n0.7ms\n0.0015s\n",
        "0.7 ms\n1.5\n",
        "seconds\ttook_ms\n1800000009\t0.7\n1800000002\t1.5\n",
        "host,took_ms\np1,0.7\np2,1.5\n",
        "probe,p,took_ms\n1,1,1.5\n2,2,0.7\n",
        "```\n# n   took_ms\n  1       0.7\n  2       1.5\n```\n",
        "h : [0], 64 bytes, 1.4 ms (1.4 avg)\nh : [1], timed out\nh : [2], 64 bytes, 3 ms (2 avg)\n",
        (
            '{"type":"Point","data":{"value":0.7},"metric":"http_req_duration"}\n'
            '{"type":"Point","data":{"value":1},"metric":"vus"}\n'
            '{"metric":"http_req_duration","type":"Point","data":{"value":1.5}}\n'
        ),
        " n | took_ms\n---+--------\n 1 |     0.7\n 2 |     1.5\n(2 rows)\n",
        "   took_ms\n0      0.7\n1      1.5\n".replace("   took", "n  took"),
        "loss_percent,took_ms\n0,0.7\n0,1.5\n5,0.7\n0,1.5\n",
        "n,took_ms,ok\n1,0.7,y\n2,1.5,y\n3,1",
    ],
)
def test_latency_samples_are_read_from_various_text_formats(tmp_path: Path, text: str) -> None:
    assert samples(tmp_path, text).times_us == (700, 1500)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("traceroute to a (10.0.0.1), 30 hops max\n 1  gw  0.4 ms\n", "ping the destination"),
        ('wait_seconds_bucket{le="0.1"} 40\n', "Prometheus"),
        ("starting vacuum...end.\nprogress: 1.0 s, 90.0 tps, lat 4.1 ms stddev 1\n", "--log"),
        ("min: 0, max: 3, avg: 0.21 (900 samples)\n", "redis-benchmark"),
        ('[{"rtt": 4}]', "this is JSON"),
    ],
)
def test_unusable_tool_output_is_rejected_with_a_specific_hint(
    tmp_path: Path, text: str, says: str
) -> None:
    with pytest.raises(InputError, match=says):
        samples(tmp_path, text)


def test_a_sample_file_too_large_for_memory_is_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("capray.scenario.latency.sample_files.free_bytes", lambda: 1000)
    with pytest.raises(InputError, match="fewer lines, such as every tenth, because 50 lines need"):
        samples(tmp_path, "1ms\n" * 50)


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("rtt_ms,Bern,C\u00e1diz,Riga\nBern,,,\nC\u00e1diz,40,,\nRiga,30,60,\n", {}),
        ("rtt_ms,Bern,c\u00e1diz\nC\u00e1diz,40,\nRiga,30,60\n", {}),
        ("rtt_ms,C\u00e1diz,Riga\nBern,40,30\nC\u00e1diz,,60\n", {}),
        (
            "rtt_ms,Bern,C\u00e1diz,Riga\nBern,\u2014,,30\nCa\u0301diz,40,\u2014,60\nRiga,30,60,x\n",
            {},
        ),
        ("From,Bern,C\u00e1diz,Riga\nBern,,40 ms,30 ms\nC\u00e1diz,,,0.06 s\nRiga,,,\n", {}),
        (
            (
                "sender,receiver,rtt_ms\nBern,C\u00e1diz,\nBern,Riga,30\nRiga,C\u00e1diz,60\n"
                "C\u00e1diz,Bern,40\n"
            ),
            {},
        ),
        (
            "from,to,min,avg\nBern,C\u00e1diz,1,40\nBern,Riga,1,30\nRiga,C\u00e1diz,1,60\n",
            {"column": "avg", "unit": "ms"},
        ),
    ],
)
def test_regions_keep_their_order_in_the_latency_table(
    tmp_path: Path, text: str, options: dict[str, str]
) -> None:
    (tmp_path / "far").write_text(text, encoding="utf-8")
    link = read_regions({"file": str(tmp_path / "far"), "round_trip": True, **options}, "x")
    assert link["names"] == ["Bern", "C\u00e1diz", "Riga"]
    assert link["regions"] == [[0, 20_000, 15_000], [20_000, 0, 30_000], [15_000, 30_000, 0]]


@pytest.mark.extended
def test_a_long_log_of_pings_is_read(tmp_path: Path) -> None:
    """Looking for the least once for each line would take minutes."""
    pings = "".join(f"a,b,{20 + i % 7}\n" for i in range(40_000))
    (tmp_path / "far").write_text(f"from,to,rtt_ms\n{pings}")
    link = read_regions(str(tmp_path / "far"), "x")
    assert link["regions"][0][1] == 10_000 and sum(link["between"]["a>b"]["counts"]) == 40_000


def test_toml_with_smart_quotes_is_accepted_and_a_history_file_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "s.toml").write_text("policy\u00a0= \u201cabd\u201d\n", encoding="utf-8")
    assert read_toml(tmp_path / "s.toml") == {"policy": "abd"}
    (tmp_path / "s.toml").write_text('{"process": 1, "f": "read"}\n')
    with pytest.raises(InputError, match="`capray check`"):
        read_toml(tmp_path / "s.toml")


@pytest.mark.repeats
@pytest.mark.parametrize(
    "at", ['"2026-05-04T12:00:01.5+02:00"', "2026-05-04T10:00:01.5Z", '"10:00:01.5"', "10:00:01.5"]
)
def test_a_fault_time_may_be_a_wall_clock_timestamp_like_those_in_the_history(
    tmp_path: Path, at: str
) -> None:
    (tmp_path / "h.csv").write_text(
        "who,op,value,start,end\n1,write,1,2026-05-04T10:00:00Z,2026-05-04T10:00:03Z\n"
    )
    run = f'[[runs]]\nhistory = "h.csv"\nlabel = "a"\n[[runs.faults]]\nshape = "0|1"\nat = {at}\n'
    (tmp_path / "r.toml").write_text(run)
    import_runs([tmp_path / "r.toml"], tmp_path / "out", "")
    assert (
        runs_listed_in_manifest(Results(tmp_path / "out").manifest())[0].faults[0].at == 1_500_000
    )
