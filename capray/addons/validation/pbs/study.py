"""Plan, run and evaluate the study of probabilistically bounded staleness (PBS).

This study is no sweep, because a batch drives its trial directly (`batch.py`), and it stores no
trials. The module chooses the setups, distributes their batches, pools the rows and compares
them with the published values.

- The samples are independent, so intervals are computed over samples. Fractions use the Wilson
  interval, and quantiles use order statistics with the ranks n q +- z sqrt(n q (1 - q)). `low` and
  `high` bound the 95% confidence interval.
- `within` is true if the 99.9% confidence interval overlaps the accepted range. With few samples,
  only a significant difference counts as a disagreement, and with 2 million samples the interval
  adds almost nothing. The level is 99.9% because the study makes about 150 comparisons.
- An overlap is undecided if the interval has no upper bound or rests on fewer than 100 samples,
  because almost any value would then agree.
"""

import math
import sys
from argparse import ArgumentParser, Namespace
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from math import comb
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from capray.addons.validation.pbs.batch import batch_row
from capray.addons.validation.pbs.cluster_setup import (
    MOST_COORDINATORS,
    VERSIONS,
    Setup,
    miss_probability,
    scenario_of,
)
from capray.addons.validation.pbs.latency_histogram import quantile
from capray.common.plain_data import Row
from capray.errors import duration_us, invalid_value
from capray.ray_actors.engines.ray_session import RaySession
from capray.sweep.stats import Z, binomial_tail_quantiles, round_significant, wilson_interval
from capray.sweep.study_framework.measured_vs_published import (
    FORMULA,
    PUBLICATION,
    Answer,
    group_by,
    intervals_overlap,
)

REPORTED = (("p50", 0.5), ("p99", 0.99), ("p999", 0.999))
VERSIONS_BACK = (1, 2, 3, 5, 10)
SURE_Z = 3.290526731491926  # The 99.95th percentile of the standard normal distribution.
LEAST_SAMPLES = 100
SURE_TAIL = 0.0005
CLOSED_FORM = "closed form, Bailis et al., VLDB 2012, equation 2"


class Job(NamedTuple):
    """One batch to run."""

    setup: Setup
    samples: int
    seed: int


class BatchPlan(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The specification of a PBS study.

    Each setup samples `samples` keys, or `version_samples` keys for k-staleness. The keys are
    divided among `batches` seeds.
    """

    name: str
    setups: tuple[Setup, ...]
    samples: int
    version_samples: int
    batches: int
    first_seed: int = 0

    def validate(self) -> None:
        """Raise InputError if the study cannot be run."""
        if not self.setups:
            raise invalid_value("setups", self.name, "at least one setup")
        for name, value in (("samples", self.samples), ("version_samples", self.version_samples)):
            if not self.batches <= value <= 1_000_000_000:
                accepts = f"a whole number from {self.batches} (one for each batch) to 1000000000"
                raise invalid_value(name, value, accepts)
        if not 1 <= self.batches <= 1_000_000:
            raise invalid_value("seeds", self.batches, "a whole number from 1 to 1000000")
        for setup in self.setups:
            scenario_of(setup)

    def jobs(self) -> list[Job]:
        """Return a job for each batch of each setup."""
        jobs = []
        for setup in self.setups:
            samples = self.version_samples if setup.counts_versions else self.samples
            share, rest = divmod(samples, self.batches)
            for i in range(self.batches):
                jobs.append(Job(setup, share + (i < rest), self.first_seed + i))
        return jobs


class PublishedValue(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """A published value of the metric `measure` for the setup `label`.

    A simulated value from `low` to `high` agrees with it. `at` is the time after the commit in
    microseconds, or a number of versions.
    """

    label: str
    measure: str
    value: float
    low: float
    high: float
    source: str
    at: int | None = None

    @property
    def origin(self) -> str:
        """Whether the paper prints this value, or the value was computed from the paper's model."""
        return (
            FORMULA if self.source == CLOSED_FORM or "Monte Carlo" in self.source else PUBLICATION
        )


# ---- Running -------------------------------------------------------------------------------------
def run_batches(study: BatchPlan, engine: str, address: str | None = None) -> Iterator[Row]:
    """Run the study's batches, and yield each row as its batch finishes.

    A batch always runs in one process, so every engine except `local` distributes the batches as
    Ray tasks.
    """
    if engine == "local":
        yield from (batch_row(*job) for job in study.jobs())
        return
    with RaySession(address, False, None) as session:
        yield from session.map_in_tasks(batch_row, study.jobs())


# ---- Pooling the batches -------------------------------------------------------------------------
class SampledEstimate(NamedTuple):
    """An estimate from `samples` samples.

    `low` and `high` bound its 95% confidence interval, and `least` and `most` its 99.9% interval.
    """

    value: float
    low: float
    high: float
    samples: int
    least: float
    most: float


class PooledBatches:
    """The summed counts of all batches of one PBS setup."""

    def __init__(self, rows: list[Row]) -> None:
        first = rows[0]
        self.label: str = first["label"]
        self.fit: str = first["fit"]
        self.shape: tuple[int, int, int] = (first["n"], first["r"], first["w"])
        self.quorums = "N={} R={} W={}".format(*self.shape)
        self.samples = sum(row["samples"] for row in rows)
        self.t_us: list[int] = first.get("t_us", [])
        self.fresh: dict[int, tuple[int, int]] = {}  # Fresh and total reads by time t.
        for t, good, total in (counts_at_t for row in rows for counts_at_t in row.get("fresh", [])):
            before = self.fresh.get(t, (0, 0))
            self.fresh[t] = (before[0] + good, before[1] + total)
        self.behind: list[int] = list(map(sum, zip(*(row.get("behind", []) for row in rows))))
        self.latencies: dict[str, list[tuple[int, int]]] = {}  # Histograms by request kind.
        for kind in ("read", "write"):
            counts = Counter[int]()
            for row in rows:
                counts.update(dict(row.get(f"{kind}_latencies", [])))
            if counts:
                self.latencies[kind] = sorted(counts.items())

    def fresh_at(self, t_us: int) -> SampledEstimate:
        """Estimate the probability that a read is fresh `t_us` after the commit."""
        return _share(*self.fresh[t_us])

    def within(self, k: int) -> SampledEstimate:
        """Estimate the probability that a read returns one of the newest k versions."""
        return _share(sum(self.behind[:k]), sum(self.behind))

    def latency_ms(self, kind: str, share: float) -> SampledEstimate:
        """Estimate a latency quantile of `read` or `write` requests, in milliseconds."""
        counts = self.latencies[kind]
        n = sum(count for _, count in counts)
        deviation = math.sqrt(share * (1 - share) / n)
        at, low, high = (
            round_significant(quantile(counts, min(1.0, max(0.0, share + z * deviation))) / 1000)
            for z in (0, -Z, Z)
        )
        return SampledEstimate(at, low, high, n, *_sure(counts, n, share))


def _sure(counts: list[tuple[int, int]], n: int, share: float) -> tuple[float, float]:
    """Return the exact 99.9% confidence interval of a latency quantile, in milliseconds.

    The number of samples above the true quantile is binomial. With 3,000 samples, there is a 5%
    chance that none is above the true p99.9, so the interval then has no upper bound.
    """

    def at(above: int) -> float:
        return round_significant(quantile(counts, 1 - (above - 0.5) / n) / 1000)

    most, fewest = binomial_tail_quantiles(n, 1 - share, SURE_TAIL)
    return at(most + 1) if most < n else 0.0, at(fewest) if fewest else math.inf


def _share(good: int, total: int) -> SampledEstimate:
    sure = wilson_interval(good, total, SURE_Z)
    return SampledEstimate(
        round_significant(good / total), *wilson_interval(good, total), total, *sure
    )


def pool_batches(rows: Iterable[Row], study: BatchPlan | None = None) -> list[PooledBatches]:
    """Pool the batches of each setup, in the order of `study` or else in the order of the rows."""
    place = {setup.label: i for i, setup in enumerate(study.setups if study else ())}
    pooled = [
        PooledBatches(group) for group in group_by(rows, lambda row: str(row["label"])).values()
    ]
    return sorted(pooled, key=lambda pool: place.get(pool.label, len(place)))


def answers_of(pool: PooledBatches, anchors: Iterable[PublishedValue]) -> Iterator[Answer]:
    """Yield an answer for each metric of a setup, with the published value if there is one.

    The answers give times in milliseconds.
    """
    if pool.fit == VERSIONS:
        for k in (k for k in VERSIONS_BACK if k < len(pool.behind)):
            exact = 1 - miss_probability(k, *pool.shape)
            form = PublishedValue(
                label=pool.label,
                measure="p_within_k",
                value=round_significant(exact),
                low=exact - 0.005,
                high=exact + 0.005,
                source=CLOSED_FORM,
            )
            yield _answer(pool, form.measure, pool.within(k), form, k=k)
        return
    by_metric = {
        (anchor.measure, anchor.at): anchor for anchor in anchors if anchor.label == pool.label
    }
    for t in sorted(pool.fresh):
        if not t:
            measure = "p_fresh_0"
        elif t in pool.t_us:
            measure = "p_fresh_t"
        else:
            measure = "p_fresh_curve"
        published = by_metric.get(("p_fresh_t", t) if t else ("p_fresh_0", None))
        yield _answer(pool, measure, pool.fresh_at(t), published, t_ms=t / 1000)
    for kind in ("read", "write"):
        for name, share in REPORTED:
            measure = f"{kind}_{name}_ms"
            yield _answer(
                pool, measure, pool.latency_ms(kind, share), by_metric.get((measure, None))
            )


def _answer(
    pool: PooledBatches,
    measure: str,
    estimate: SampledEstimate,
    anchor: PublishedValue | None,
    **at: float,
) -> Answer:
    within = None
    if anchor is not None:
        within = intervals_overlap(estimate.least, estimate.most, anchor.low, anchor.high)
    is_undecided = within and (estimate.most == math.inf or estimate.samples < LEAST_SAMPLES)
    return Answer(
        measure=measure,
        published=anchor and anchor.value,
        simulated=estimate.value,
        low=estimate.low,
        high=estimate.high,
        within=None if is_undecided else within,
        expected_from=anchor.origin if anchor else "",
        undecided_because="there are too few samples" if is_undecided else "",
        place=pool.label + "".join(f", {name} {value:g}" for name, value in at.items()),
        about={
            "fit": pool.fit,
            **dict(zip("nrw", pool.shape)),
            **at,
            "samples": estimate.samples,
            "accepted": anchor and [round_significant(anchor.low), round_significant(anchor.high)],
            "source": anchor and anchor.source,
        },
    )


# ---- Published values ----------------------------------------------------------------------------
PAPER = "Bailis et al., VLDB 2012"
MONTE_CARLO = "an independent Monte Carlo simulation of 10 million samples"
FITS = ("lnkd-ssd", "lnkd-disk", "ymmr", "wan")
# For each (R, W) and each fit: the read p99.9, the write p99.9 and the time t at which P(fresh)
# reaches 0.999, all in milliseconds.
TABLE_4 = {
    (1, 1): ((0.66, 0.66, 1.85), (0.66, 10.99, 45.5), (5.58, 10.83, 1364), (3.4, 55.12, 113)),
    (1, 2): ((0.66, 1.63, 1.79), (0.65, 20.97, 43.3), (5.61, 427.12, 1352), (3.4, 167.64, 0)),
    (2, 1): ((1.63, 0.65, 0), (1.63, 10.9, 13.6), (32.6, 10.73, 202), (151.3, 56.36, 30.2)),
    (2, 2): ((1.62, 1.64, 0), (1.64, 20.96, 0), (33.18, 428.11, 0), (151.31, 167.72, 0)),
    (3, 1): ((4.14, 0.65, 0), (4.12, 10.89, 0), (219.27, 10.79, 0), (153.86, 55.19, 0)),
    (1, 3): ((0.65, 4.09, 0), (0.65, 112.65, 0), (5.63, 1870.86, 0), (3.44, 241.55, 0)),
}
# For each (R, W), P(fresh) at t = 0 for the first two fits, from a Monte Carlo simulation.
AT_0 = {
    (1, 2): (0.9783, 0.7129),
    (2, 1): (0.9994, 0.7628),
    **dict.fromkeys(((2, 2), (3, 1), (1, 3)), (1, 1)),
}
# Published points with R = W = 1: the fit, N, t in ms, P(fresh) and the tolerance. The tolerance is
# half a percentage point, plus half of the last digit for a value with two printed digits.
CURVES = (
    ("lnkd-ssd", 3, 0, 0.974, 0.005),
    ("lnkd-disk", 3, 0, 0.439, 0.005),
    ("lnkd-disk", 2, 0, 0.575, 0.005),
    ("lnkd-disk", 10, 0, 0.211, 0.005),
    ("lnkd-disk", 3, 10, 0.925, 0.005),
    ("lnkd-ssd", 3, 5, 0.99999, 0.00001),
    ("exp-0.25", 3, 0, 0.94, 0.01),
    ("exp-10", 3, 0, 0.41, 0.01),
    ("ymmr", 3, 0, 0.893, 0.005),
    ("wan", 3, 0, 0.33, 0.01),
)
# The times at which each fit's curve is sampled, in milliseconds.
GRIDS = {
    "lnkd-ssd": (0.25, 0.5, 1, 1.5, 3, 5),
    "lnkd-disk": (2, 5, 10, 20, 30, 80),
    "ymmr": (10, 50, 200, 500, 900, 2000),
    "wan": (20, 40, 60, 80, 100, 150),
}
OTHER_GRID = (1, 2, 5, 10, 20, 40)


def published_values() -> list[PublishedValue]:
    """Return every published PBS value with the range of simulated values that agree with it."""
    anchors = []

    def add(setup: Setup, measure: str, value: float, low: float, high: float, **more: Any) -> None:
        anchors.append(
            PublishedValue(
                label=setup.label, measure=measure, value=value, low=low, high=high, **more
            )
        )

    for (i, fit), (r, w) in product(enumerate(FITS), TABLE_4):
        setup, (read, write, t) = Setup(fit=fit, r=r, w=w), TABLE_4[r, w][i]
        table = f"{PAPER}, Table 4"
        for measure, value in (("read_p999_ms", read), ("write_p999_ms", write)):
            add(setup, measure, value, 0.97 * value, 1.03 * value, source=table)
        if t:
            add(setup, "p_fresh_t", 0.999, 0.9985, 0.9992, source=table, at=round(t * 1000))
        elif i > 1:
            add(setup, "p_fresh_0", 0.999, 0.9985, 1, source=f"{table}: at least .999 at t = 0")
        if i < 2 and (r, w) in AT_0:
            p = AT_0[r, w][i]
            add(setup, "p_fresh_0", p, p - 0.005, min(1, p + 0.005), source=MONTE_CARLO)
    for fit, n, t, p, off in CURVES:
        where = {"source": PAPER, "at": t * 1000 or None}
        add(
            Setup(fit=fit, n=n),
            "p_fresh_t" if t else "p_fresh_0",
            p,
            p - off,
            min(1, p + off),
            **where,
        )
    return anchors


# ---- Options and setups --------------------------------------------------------------------------
SAMPLES = {"ci": 3_000, "default": 60_000, "full": 2_000_000}
# The sample counts for a single setup. The default takes a minute or two, and it estimates the
# p99.9 of the disk fits to within 5% with 95% confidence.
SAMPLES_ALONE = {**SAMPLES, "default": 400_000}
VERSION_SAMPLES = {"ci": 1_500, "default": 10_000, "full": 50_000}
BATCH = 25_000  # The maximum number of keys in one trial, unless --seeds is given.


def add_read_times(
    plain: Setup, anchors: list[PublishedValue], requested_times: Sequence[int] = ()
) -> Setup:
    """Return the configuration with the delays after a write at which each sample reads again.

    The delays are `requested_times` or, if that is empty, the published time at which the probability of a
    fresh read reaches 0.999. The times of the plotted curve are added unless almost every read is
    fresh from the start.
    """
    near_certain = [
        anchor for anchor in anchors if anchor.label == plain.label and anchor.value >= 0.999
    ]
    matter = tuple(
        requested_times
        or [anchor.at for anchor in near_certain if anchor.at and anchor.value == 0.999]
    )
    sure = not matter and any(anchor.measure == "p_fresh_0" for anchor in near_certain)
    curve = [round(t * 1000) for t in GRIDS.get(plain.fit, OTHER_GRID)]
    if sure or plain.r + plain.w > plain.n:
        curve = []
    return replace(plain, t_us=matter, curve_us=tuple(us for us in curve if us not in matter))


def setups(
    alone: Setup | list[Setup] | None,
    anchors: list[PublishedValue],
    requested_times: Sequence[int] = (),
) -> list[Setup]:
    """Return the PBS configurations to run: only `alone` if it is given, or else all that have
    published values.

    A k-staleness configuration is added for each partial quorum (R + W <= N) among them. If it
    would need more than `MOST_COORDINATORS` coordinators, it is skipped with a note on stderr.
    """
    table = [Setup(fit=fit, r=r, w=w) for fit, (r, w) in product(FITS, TABLE_4)]
    table += [Setup(fit=fit, n=n) for fit, n, *_ in CURVES]
    table = [alone] if isinstance(alone, Setup) else alone or list(dict.fromkeys(table))
    setups = [
        add_read_times(setup, anchors, requested_times) for setup in table if setup.fit != VERSIONS
    ]
    for setup in dict.fromkeys(
        replace(setup, fit=VERSIONS) for setup in table if setup.r + setup.w <= setup.n
    ):
        coordinators = comb(setup.n, setup.r) + comb(setup.n, setup.w)
        if coordinators <= MOST_COORDINATORS:
            setups.append(setup)
        else:
            reason = f"it would need {coordinators} coordinators"
            print(
                f"Skipping k-staleness for N={setup.n} R={setup.r} W={setup.w}, because {reason}.",
                file=sys.stderr,
            )
    return setups


def options(parser: ArgumentParser) -> None:
    """Add the options that define a single setup and the number of samples."""
    add = parser.add_argument
    help_text = (
        "Run a single setup with this latency distribution: lnkd-ssd, lnkd-disk, ymmr, wan, "
        "another link preset, or exp-M. With exp-M, writes take Exp(mean M ms) and other "
        "messages take Exp(mean 1 ms)."
    )
    add("--fit", default=None, help=help_text)
    add(
        "--n",
        "--nodes",
        type=int,
        default=None,
        help="The number of replicas, which is 3 by default. Without --fit, this option, --r and --w "
        "apply to each of the paper's four production latencies.",
    )
    add(
        "--r",
        type=int,
        default=None,
        help=("The number of replicas that must respond to a read. The default is 1."),
    )
    add(
        "--w",
        type=int,
        default=None,
        help=("The number of replicas that must acknowledge a write. The default is 1."),
    )
    help_text = (
        "Read at this time after the commit, in ms or with a unit. Repeat the option for "
        "several times. The default is the published time."
    )
    add("--t", action="append", default=[], help=help_text)
    help_text = "The number of keys to sample per setup. The default depends on --scale."
    add("--samples", type=int, default=None, help=help_text)


def study_of(given: Namespace, anchors: list[PublishedValue]) -> tuple[BatchPlan, bool]:
    """Build the study that the options request, and say whether it is the unmodified default study.

    Raise InputError for invalid options.
    """
    scale = given.scale
    quorums = {name: getattr(given, name) for name in "nrw" if getattr(given, name) is not None}
    fits = [given.fit.lower()] if given.fit else FITS
    chosen = [Setup(fit=fit, **quorums) for fit in fits] if given.fit or quorums else []
    for setup in chosen:
        scenario_of(setup)  # This raises InputError for an invalid setup.
    times = [text if not text.replace(".", "", 1).isdigit() else f"{text}ms" for text in given.t]
    read_times_us = [us for text in times if (us := duration_us(text, "t"))]
    samples = (
        (SAMPLES_ALONE if given.fit else SAMPLES)[scale] if given.samples is None else given.samples
    )
    batches = given.seeds
    if batches is None:
        batches = max(1, min(samples, max(2, -(-samples // BATCH))))
    study = BatchPlan(
        name={"ci": "ci-pbs-staleness", "full": "pbs-staleness-full"}.get(scale, "pbs-staleness"),
        setups=tuple(setups(chosen, anchors, read_times_us)),
        samples=samples,
        version_samples=max(min(VERSION_SAMPLES[scale], max(1, samples)), batches),
        batches=batches,
    )
    study.validate()
    return study, not (chosen or given.samples is not None or given.seeds is not None or given.t)
