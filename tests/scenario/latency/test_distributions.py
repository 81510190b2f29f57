"""Distributions: tables against scipy's quantiles and against the definition, entry by entry, in 40
digits."""

import os
import subprocess
import sys
import warnings
from itertools import pairwise
from pathlib import Path

import mpmath
import msgspec
import numpy as np
import pytest

# its `stats` takes most of a second to import, so that a worker without these tests leaves it
import scipy

from capray.errors import InputError, InputWarning
from capray.replica.random_streams import Stream
from capray.scenario.faults import FIELD_DURATIONS
from capray.scenario.latency import distributions
from capray.scenario.latency.distributions import (
    BINS,
    CEILING_US,
    MOST_TIMES,
    AnyDistribution,
    Constant,
    Empirical,
    Exponential,
    Lognormal,
    Mixture,
    MixtureComponent,
    Pareto,
    Samples,
    Uniform,
    inverse_cdf_table,
    read_quantiles,
    read_samples,
)
from capray.scenario.latency.inverse_cdf import LEVELS, TAIL_BIN, InverseCdf
from capray.scenario.links import DISKS, LINKS

MEASURED = Empirical(
    points=((0.0, 100.0), (0.5, 200.0), (0.9, 1000.0), (0.9999999, 5e5), (1.0, 2e6))
)
# its name in scipy.stats, its arguments there
CLOSED: list[tuple[AnyDistribution, str, tuple[float, ...]]] = [
    (Exponential(75), "expon", (0, 75)),
    (Exponential(545_454.5), "expon", (0, 545_454.5)),
    (Lognormal(2_000, 0.99), "lognorm", (0.99, 0, 2_000)),
    (Pareto(235, 10), "pareto", (10, 0, 235)),
    (Pareto(1050, 1.51), "pareto", (1.51, 0, 1050)),
    (Uniform(10, 5_000), "uniform", (10, 4_990)),
]
EVERY: list[AnyDistribution] = [ours for ours, *_ in CLOSED] + [
    MEASURED,
    Samples(times_us=(200, 400, 9000), counts=(2, 1, 1)),
    Constant(7),
    Mixture(
        (MixtureComponent(0.9122, Pareto(235, 10)), MixtureComponent(0.0878, Exponential(602.4)))
    ),
    Mixture((MixtureComponent(1, MEASURED, 50), MixtureComponent(3, Constant(90)))),
    Mixture(
        tuple(MixtureComponent(1, Constant(us)) for us in (10, 1_000_000, 10**12))
        + (MixtureComponent(1, Constant(5)),)
    ),
]
SOME = EVERY if os.environ.get("CAPRAY_FULL") else EVERY[:2]  # tables take seconds each


def bits_at(share: float) -> int:
    return min(int(share * 2**64), 2**64 - 1)


@pytest.mark.repeats
@pytest.mark.parametrize("ours, theirs, arguments", CLOSED, ids=[str(ours) for ours, *_ in CLOSED])
def test_quantiles_agree_with_scipy(
    ours: AnyDistribution, theirs: str, arguments: tuple[float, ...]
) -> None:
    """Within 0.4 %: between the 12,288 entries a draw is linear, which shows where a bin is steep."""
    drawn = inverse_cdf_table(ours)
    for share in (0.001, 0.01, 0.25, 0.5, 0.9, 0.99, 0.999, 0.9999, 1 - 1e-6, 1 - 1e-8):
        expected = getattr(scipy.stats, theirs)(*arguments).ppf(share)
        assert drawn.draw(bits_at(share)) == pytest.approx(expected, rel=4e-3, abs=1.5), share


@pytest.mark.repeats
@pytest.mark.parametrize("ours, theirs, arguments", CLOSED, ids=[str(ours) for ours, *_ in CLOSED])
def test_draws_pass_kolmogorov_smirnov(
    ours: AnyDistribution, theirs: str, arguments: tuple[float, ...]
) -> None:
    drawn, stream = inverse_cdf_table(ours), Stream(4, "ks")
    # integers, rounded up
    sample = np.array([drawn.draw(stream.bits()) for _ in range(20_000)]) + np.random.default_rng(
        1
    ).uniform(-1, 0, 20_000)
    assert scipy.stats.kstest(sample, getattr(scipy.stats, theirs)(*arguments).cdf).statistic < 0.02


def test_the_tail_is_resolved_to_two_to_the_minus_47() -> None:
    drawn = inverse_cdf_table(Pareto(1000, 2))
    for k in (13, 20, 24, 30, 35, 41, 47):
        assert drawn.draw(2**64 - 2 ** (64 - k)) == pytest.approx(1000 * 2 ** (k / 2), rel=2e-3), k
    assert drawn.draw(2**64 - 1) < CEILING_US


@pytest.mark.parametrize("distribution", SOME, ids=lambda d: type(d).__name__)
def test_every_entry_is_the_smallest_integer_that_reaches_its_quantile(
    distribution: AnyDistribution,
) -> None:
    """By the definition itself, in 40 digits, on a sample of entries of each level."""
    drawn = inverse_cdf_table(distribution)
    for level in range(LEVELS):
        for i in [1, 2, 100, 1024, 2048, 2049, 3072, 3700, 4000, 4094, 4095]:
            t = drawn.levels[level][i]
            with mpmath.workdps(40):
                tail = mpmath.mpf(BINS - i) / (BINS * 64**level)
                assert distribution.survival_exact(t) <= tail, (level, i)
                assert t == 0 or distribution.survival_exact(t - 1) > tail, (level, i)


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize("distribution", EVERY, ids=lambda d: type(d).__name__)
def test_inverse_cdf_tables_are_monotonic_continuous_and_start_at_the_minimum(
    distribution: AnyDistribution,
) -> None:
    drawn = inverse_cdf_table(distribution)
    assert drawn.draw(0) == drawn.least == distribution.least()
    for level in drawn.levels:
        assert all(a <= b for a, b in pairwise(level))
    assert [level[TAIL_BIN] for level in drawn.levels[:-1]] == [
        level[0] for level in drawn.levels[1:]
    ]
    assert all(type(entry) is int for level in drawn.levels for entry in level[::97])


@pytest.mark.parametrize("ulp", [-1, 1])
def test_a_floating_point_error_of_1_ulp_does_not_change_the_table(
    ulp: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Floating point only proposes: shift every survival value to its neighbour and nothing
    changes."""
    for distribution in SOME:
        kind = type(distribution)
        if kind is Mixture or kind is Constant:
            continue
        honest = inverse_cdf_table(distribution)
        plain = kind.survival
        with monkeypatch.context() as patch:
            patch.setattr(
                kind,
                "survival",
                lambda self, t, plain=plain: np.nextafter(plain(self, t), ulp * np.inf),
            )
            shifted = inverse_cdf_table.__wrapped__(distribution)
        assert shifted.levels == honest.levels, kind


def test_without_exact_arithmetic_an_error_of_1_ulp_changes_the_table(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The test above can fail: uniform on [0, 4096] has a boundary on every entry."""
    distribution = Uniform(0, 4096)
    honest = inverse_cdf_table(distribution).levels
    monkeypatch.setattr(distributions, "_decide", lambda _, t, a, b: t)
    plain = Uniform.survival
    monkeypatch.setattr(Uniform, "survival", lambda self, t: np.nextafter(plain(self, t), np.inf))
    assert inverse_cdf_table.__wrapped__(distribution).levels != honest


def test_a_mixture_of_widely_spaced_constants_samples_each_constant_exactly() -> None:
    """Six incidents, each as likely: at one half the survival function is flat for 42 minutes of
    microseconds."""
    incidents = FIELD_DURATIONS["incidents"]
    drawn = inverse_cdf_table(incidents)
    assert [drawn.draw(bits_at((k + 0.5) / 6)) for k in range(6)] == [
        p.of.value_us for p in incidents.parts
    ]  # type: ignore[union-attr]


def test_a_mixture_weights_its_components_and_adds_their_offsets() -> None:
    both = inverse_cdf_table(
        Mixture((MixtureComponent(1, Constant(10), 5), MixtureComponent(3, Uniform(100, 200))))
    )
    assert (both.draw(bits_at(0.2)), both.least) == (15, 15)
    assert both.draw(bits_at(0.625)) == pytest.approx(150, abs=1)


def test_a_constant_is_constant_and_rounded_up() -> None:
    drawn = inverse_cdf_table(Constant(2.5))
    assert {drawn.draw(Stream(i, "c").bits()) for i in range(50)} == {3} and drawn.constant


def test_presets_reproduce_the_means_they_cite() -> None:
    assert np.mean(
        [inverse_cdf_table(LINKS["lan"].latency).draw(Stream(i, "m").bits()) for i in range(20_000)]
    ) == pytest.approx(75, rel=0.03)
    fsync = sorted(
        inverse_cdf_table(DISKS["fsync-2ms"]).draw(Stream(i, "d").bits()) for i in range(20_000)
    )  # type: ignore[arg-type]
    assert fsync[10_000] == pytest.approx(2_000, rel=0.03) and fsync[19_800] == pytest.approx(
        20_000, rel=0.1
    )


@pytest.mark.parametrize(
    "distribution, names",
    [
        (Exponential(0), "mean_us 0"),
        (Exponential(-1), "mean_us -1"),
        (Exponential(float("nan")), "mean_us nan"),
        (Exponential(float("inf")), "mean_us inf"),
        (Lognormal(1, 0), "sigma 0"),
        (Pareto(1, -2), "alpha -2"),
        (Constant(-1), "value_us -1"),
        (Uniform(5, 5), "low_us"),
        (Empirical(), "points"),
        (Empirical(points=((0, 5), (1, 5))), "points"),
        (Empirical(points=((0.1, 5), (1, 6))), "points"),
        (Mixture(()), "parts"),
        (Mixture((MixtureComponent(0, Constant(1)),)), "weight"),
        (Mixture((MixtureComponent(1, Constant(1), -5),)), "plus_us"),
        (Mixture((MixtureComponent(float("nan"), Constant(1)),)), "weight"),
        (Mixture((MixtureComponent(1, Exponential(0)),)), "mean_us 0"),
    ],
    ids=str,
)
def test_an_invalid_distribution_parameter_is_named_in_the_error(
    distribution: AnyDistribution, names: str
) -> None:
    (problem,) = distribution.problems()
    assert names in problem and "\n" not in problem


def test_quantiles_come_from_a_file_with_or_without_a_header(tmp_path: Path) -> None:
    file = tmp_path / "rtt.csv"
    file.write_text("probability,time_us\n0,100\n0.5,200\n\n1,1000\n")
    assert read_quantiles(str(file), "link.latency") == Empirical(
        points=((0, 100), (0.5, 200), (1, 1000))
    )
    assert inverse_cdf_table(read_quantiles(str(file), "x")).draw(bits_at(0.75)) == pytest.approx(
        600, abs=1
    )


@pytest.mark.parametrize(
    "text",
    [
        "probability,time_ms\n0,1.5\n0.5,4\n1,90\n",
        "p;t (ms)\n0;1,5\n0,5;4\n1;90\n",  # where a half is 0,5
        "sep=;\nP;ms\n0;1,5\n0,5;4\n1;90\n",
        "Round trips of March\n\nprobability\ttime_ms\n0\t1.5\n0.5\t4\n1\t90\n",
        "time_ms,percentile\n1.5,0\n4,50\n90,100\n",
        '"probability","time_s"\n"0","0.0015"\n"0.5","0.004"\n"1","0.09"\n',
        '"p","time_ms"\n"0","1,5"\n"0,5","4,0"\n"1","90,0"\n',
        "probability,timeMs\n0,1.5\n0.5,4\n1,90\n",
        "probability,milliseconds\n0,1.5\n0.5,4\n1,90\n",
        "probability,latency [msec]\n0,1.5\n0.5,4\n1,90\n",
        "probability,seconds\n0,0.0015\n0.5,0.004\n1,0.09\n",
        "latency_ms,F\n1.5,0\n4,0.5\n90,1\n",
        "n,probability,time_ms\n1,0,1.5\n2,0.5,4\n3,1,90\n",
        ",probability,,time_ms\n,0,,1.5\n,0.5,,4\n,1,,90\n",
        "probability,time\n-,ms\n0,1.5\n0.5,4\n1,90\n",
        "# probability time_ms\n0.0 1.5e0\n5.0e-1 4\n1 90\n",  # numpy.savetxt
    ],
)
def test_quantile_files_are_read_in_common_spreadsheet_export_formats(
    tmp_path: Path, text: str
) -> None:
    file = tmp_path / "cdf.csv"
    file.write_text(text)
    assert read_quantiles(str(file), "x").points == ((0, 1500), (0.5, 4000), (1, 90_000))


@pytest.mark.parametrize("text", ["0,1\n1,90\n", "probability,times\n0,1\n1,90\n"])
def test_quantiles_without_a_unit_are_read_as_microseconds_with_a_warning(
    tmp_path: Path, text: str
) -> None:
    (tmp_path / "cdf.csv").write_text(text)
    with pytest.warns(InputWarning, match="cdf.csv have no unit and are read as microseconds"):
        read = read_quantiles(str(tmp_path / "cdf.csv"), "x")
    assert read.points == ((0, 1), (1, 90))
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert read_quantiles(str(tmp_path / "cdf.csv"), "x", "us") == read


HISTOGRAM = """{}       Value     Percentile TotalCount 1/(1-Percentile)

       1.500 0.000000000000          1           1.00
       4.000 0.500000000000        520           2.00
       4.000 0.900000000000        911          10.00
      90.000 0.999000000000       1000        1000.00
      90.000 1.000000000000       1000
#[Mean    =        9.120, StdDeviation   =        7.410]
#[Buckets =           20, SubBuckets     =         2048]
----------------------------------------------------------
  1000 requests in 10.00s, 1.28MB read
"""
WRK2 = HISTOGRAM.format(
    "Running 10s test @ http://127.0.0.1\n  Latency Distribution (HdrHistogram - Recorded Latency)\n"
    " 50.000%    4.00ms\n\n  Detailed Percentile spectrum:\n"
)
TIED = "quantile,time_ms\n0,1.5\n0.5,4\n0.9,4\n0.999,90\n1,90\n"


@pytest.mark.parametrize(
    ("text", "unit"),
    [
        (HISTOGRAM.format(""), "ms"),
        (WRK2, ""),
        (TIED, ""),
        ("," + TIED.replace("quantile", ""), ""),
    ],
)
def test_quantiles_with_equal_times_form_a_point_mass(tmp_path: Path, text: str, unit: str) -> None:
    """Two fifths of the messages took 4 ms to the microsecond, one in a thousand 90 ms."""
    (tmp_path / "cdf").write_text(text.replace(",,", ","))
    read = read_quantiles(str(tmp_path / "cdf"), "x", unit)
    drawn = [
        inverse_cdf_table(read).draw(bits_at(share)) for share in (0.25, 0.51, 0.7, 0.89, 0.9995)
    ]
    assert drawn == [2750, 4000, 4000, 4000, 90_000]
    halved = read_quantiles(str(tmp_path / "cdf"), "x", unit, round_trip=True)
    assert inverse_cdf_table(halved).draw(bits_at(0.7)) == 2000


PINGS = {
    "iputils": """PING etcd-2 (10.0.0.2) 56(84) bytes of data.
64 bytes from 10.0.0.2: icmp_seq=1 ttl=64 time=0.800 ms
no answer yet for icmp_seq=2
64 bytes from 10.0.0.2: icmp_seq=3 ttl=64 time=4 ms

--- etcd-2 ping statistics ---
3 packets transmitted, 2 received, 33.3333% packet loss, time 2003ms
rtt min/avg/max/mdev = 0.800/2.400/4.000/1.600 ms
""",
    "windows": """Pinging 10.0.0.2 with 32 bytes of data:
Reply from 10.0.0.2: bytes=32 time=0.8ms TTL=57
Request timed out.
Reply from 10.0.0.2: bytes=32 time=4ms TTL=57
""",
}


@pytest.mark.parametrize("round_trip", [False, True])
def test_a_column_of_round_trips_is_halved_once(tmp_path: Path, round_trip: bool) -> None:
    (tmp_path / "log").write_text("rtt_ms\n0.8\n4\n")
    given = Samples(file=str(tmp_path / "log"), round_trip=round_trip)
    assert read_samples(given, "x").times_us == (400, 2000)


@pytest.mark.parametrize("tool", PINGS)
def test_round_trip_times_from_ping_are_halved_to_get_latencies(tmp_path: Path, tool: str) -> None:
    (tmp_path / "log").write_text(PINGS[tool])
    assert read_samples(Samples(file=str(tmp_path / "log")), "x").times_us == (400, 2000)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("host;ms\nTurin;0,4\nLyon;2,0\nTotal;2,4\n", "skipped line 4 .Total., because"),
        ("at,time_ms\n1,0.4\n2,\n3,2\n4,timeout\n", "2 of 4 lines have no time"),
    ],
)
def test_skipped_or_ambiguous_data_in_a_sample_file_produces_a_warning(
    tmp_path: Path, text: str, says: str
) -> None:
    (tmp_path / "log.csv").write_text(text)
    column = "time_ms" if "time_ms" in text else ""
    with pytest.warns(InputWarning, match=says):
        read = read_samples(Samples(file=str(tmp_path / "log.csv"), column=column), "x")
    assert read.times_us == (400, 2000)


def test_a_comma_that_could_be_a_thousands_separator_is_rejected(tmp_path: Path) -> None:
    file = tmp_path / "cdf.csv"
    file.write_text("p;t\n0;1,234\n1;90,000\n")
    with pytest.raises(InputError, match="line 2"):
        read_quantiles(str(file), "x")


@pytest.mark.parametrize(
    "text, complaint",
    [
        ("0,100\nhalf,200\n1,300\n", "line 2: 'half,200'"),
        ("0,100\n1\n", "line 2: '1'"),
        ("0,100\n1,50\n", "line 2: probabilities and times must rise from line to line; 50 at 1"),
        ("", "points must rise"),
        ("p,t\n0,1\n0.5,nan\n1,9\n", "line 3: '0.5,nan'"),
        ("p,t\n0,1\n#N/A,4\n1,9\n", "line 3: '#N/A,4'"),  # a spreadsheet's error, no remark
    ],
)
def test_a_malformed_quantile_file_is_rejected_with_the_line_number(
    tmp_path: Path, text: str, complaint: str
) -> None:
    file = tmp_path / "bad.csv"
    file.write_text(text)
    with pytest.raises(InputError) as error:
        read_quantiles(str(file), "link.latency")
    assert (
        complaint in str(error.value)
        and "link.latency" in str(error.value)
        and "\n" not in str(error.value)
    )


def test_a_missing_or_binary_quantile_file_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "binary").write_bytes(b"\xff\xfe\x00\x80")
    for path in (tmp_path / "none", tmp_path / "binary", tmp_path):
        with pytest.raises(InputError, match="link.latency"):
            read_quantiles(str(path), "link.latency")


def test_raw_samples_are_drawn_as_often_as_they_were_measured(tmp_path: Path) -> None:
    file = tmp_path / "rtt.txt"
    file.write_text("0.4\n0.2\n\n# a remark\n0.2\n9\n")
    read = read_samples(Samples(file=str(file), unit="ms"), "link.latency")
    assert (read.times_us, read.counts) == ((200, 400, 9000), (2, 1, 1)) and read.least() == 200
    drawn = [
        inverse_cdf_table(read).draw(bits_at(share))
        for share in (0.1, 0.49, 0.51, 0.74, 0.76, 0.999)
    ]
    assert drawn == [200, 200, 400, 400, 9000, 9000]
    halved = Samples(values=(0.4, 0.2, 0.2, 9), unit="ms", round_trip=True)
    assert read_samples(halved, "link.latency").times_us == (100, 200, 4500)


def test_the_fast_table_for_samples_equals_the_general_inverse_cdf_table() -> None:
    """The way without arithmetic of 40 digits, against that of every other distribution."""
    samples = Samples(times_us=(3, 70, 500, 501, 9000), counts=(64, 1000, 30, 1, 1))
    general = Mixture((MixtureComponent(1, samples),))
    for level, (quick, slow) in enumerate(
        zip(inverse_cdf_table(samples).levels, inverse_cdf_table(general).levels)
    ):
        assert quick == slow, level


def test_large_sample_sets_are_bucketed_except_for_the_slowest_values() -> None:
    values = tuple(range(1, 100_001))
    read = read_samples(Samples(values=values, unit="us"), "x")
    assert len(read.times_us) <= MOST_TIMES and sum(read.counts) == len(values)
    assert read.times_us[-1000:] == values[-1000:]
    for share in (0.01, 0.5, 0.9, 0.995):
        assert inverse_cdf_table(read).draw(bits_at(share)) == pytest.approx(
            share * 100_000, abs=150
        )


@pytest.mark.parametrize(
    "text, options, complaint",
    [
        ("0.4\n", {}, "unit: '' is not accepted"),
        ("0.4\n", {"unit": "msec"}, "unit: 'msec' is not accepted; it takes one of ns, us, ms"),
        ("a_ms,b_ms\n1,0.4\n", {}, "column: '' is not accepted; it takes one of a_ms, b_ms"),
        ("rtt_ms\n0.4\n", {"unit": "s"}, "unit: 's' is not accepted; it takes ms, as the column"),
        ("0,4\n0,5\n", {"unit": "ms"}, "column: '' is not accepted; it takes a file of one column"),
        ("0.4\ncat\n", {"unit": "ms"}, "line 2: 'cat'"),
        ("0.4\n-1\n", {"unit": "ms"}, "line 2: '-1'"),
        ('host,ms\n"a\n\nb",1\nc,-1\n', {}, "line 5: '-1'"),
        ("delay_ms\n", {}, "a file with at least one number"),
    ],
)
def test_invalid_samples_are_rejected_with_a_single_line_error(
    tmp_path: Path, text: str, options: dict[str, str], complaint: str
) -> None:
    (tmp_path / "rtt").write_text(text)
    with pytest.raises(InputError) as error:
        read_samples(Samples(file=str(tmp_path / "rtt"), **options), "link.latency")
    assert complaint in str(error.value) and "\n" not in str(error.value)


@pytest.mark.parametrize(
    "text",
    [
        "delay_ms\n0.4\n2\n",
        "sep=;\r\nseq;DELAY (ms)\r\n1;0.4\r\n;\r\n2;2\r\n",
        "\ufeffn\tms\n7\t0.4\n8\t2\n",
    ],
)
def test_the_unit_of_a_sample_column_is_inferred_from_its_header(tmp_path: Path, text: str) -> None:
    (tmp_path / "rtt.csv").write_text(text, encoding="utf-8")
    column = next(name for name in ("delay_ms", "delay (ms)", "ms") if name in text.lower())
    given = Samples(file=str(tmp_path / "rtt.csv"), column=column)
    assert read_samples(given, "link.latency").times_us == (400, 2000)


def test_the_unit_of_a_quantile_file_is_inferred_from_its_header(tmp_path: Path) -> None:
    for name, scale in (("time_ms", 1000), ("delay (\u00b5s)", 1), ("d", 1), ("time", 1)):
        (tmp_path / "q.csv").write_text(f"probability,{name}\n0,1\n1,4\n", encoding="utf-8")
        read = read_quantiles(str(tmp_path / "q.csv"), "x")
        assert read.points == ((0, scale), (1, 4 * scale)), name


def test_distributions_round_trip_through_messagepack() -> None:
    for distribution in EVERY:
        assert (
            msgspec.msgpack.decode(msgspec.msgpack.encode(distribution), type=AnyDistribution)
            == distribution
        )


def test_an_inverse_cdf_table_has_a_fixed_size() -> None:
    assert [len(level) for level in inverse_cdf_table(Exponential(75)).levels] == [
        BINS + 1
    ] * LEVELS and isinstance(inverse_cdf_table(Exponential(75)), InverseCdf)


def test_interpolation_keeps_the_pareto_tail_mean_within_1_percent() -> None:
    """A linear chord over a bin of a Pareto tail lies above it: drawn over the whole last 1/64, the
    mean excess stays within 1 % of the true one."""
    drawn, n = inverse_cdf_table(Pareto(1050, 1.51)), 200_000
    for low, high in ((0.98, 0.99), (0.999, 0.9995), (0.9995, 0.9999)):
        mean = sum(
            drawn.draw(int((low + (high - low) * (k + 0.5) / n) * 2**64)) for k in range(0, n, 20)
        ) / (n / 20)
        true = (
            1050
            * 1.51
            / 0.51
            * ((1 - low) ** (1 - 1 / 1.51) - (1 - high) ** (1 - 1 / 1.51))
            / (high - low)
        )
        assert mean == pytest.approx(true, rel=0.01), (low, high)


@pytest.mark.extended
def test_running_a_trial_does_not_import_scipy() -> None:
    """Its import takes each process that runs trials longer than many of them."""
    code = (
        "import sys, capray; capray.simulate({'policy': 'abd', 'link': 'lan', 'disk': 'ssd'});"
        "print('scipy' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "False\n"


@pytest.mark.parametrize(
    "text",
    [
        'host,ms\n"alpha\nrack 2",0.4\nbeta,2\n',
        'ms;note\r\n0.4;"a ""b""\r\n# c"\r\n2;"d\r\ne"\r\n',
        '# The "first run\nhost,ms\na,0.4\nb 19",2\n',
    ],
)
def test_only_a_quoted_cell_extends_over_several_lines(tmp_path: Path, text: str) -> None:
    (tmp_path / "log.csv").write_bytes(text.encode())
    assert read_samples(Samples(file=str(tmp_path / "log.csv")), "x").times_us == (400, 2000)
