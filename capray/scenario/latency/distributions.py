"""Probability distributions for latencies, disk sync times and gaps between requests.

`inverse_cdf_table` turns a distribution into a table of integer microseconds, from which the
simulator samples. The entry for quantile q is the smallest integer t with F(t) >= q. Floating point
finds a candidate for t. If the candidate is within rounding error of the boundary, 40-digit
arithmetic decides, so the tables are identical on every CPU.
"""

import math
from bisect import bisect_right
from collections.abc import Sequence
from functools import lru_cache, partial
from itertools import accumulate, pairwise
from typing import Any

import msgspec
import numpy as np

from capray.common.text_files import unit_in
from capray.errors import InputError, invalid_value, warn_input
from capray.scenario.latency.benchmark_output import SampleTable
from capray.scenario.latency.inverse_cdf import BINS, InverseCdf
from capray.scenario.latency.sample_files import (
    column_of,
    find_quantile_columns,
    is_number,
    names_round_trips,
    pad_percentiles,
    parse_percentile_columns,
    parse_percentile_rows,
    read_lines,
    read_samples_lines,
    times_rise,
    unit_us,
)

CEILING_US = 1 << 50  # The longest possible sample, about 36 years.
# Importing scipy's erfc would take as long as building hundreds of tables.
_erfc = np.frompyfunc(math.erfc, 1, 1)
MOST_TIMES = 2000  # The largest number of distinct samples that a scenario stores.


class Distribution(msgspec.Struct, frozen=True, tag_field="shape", forbid_unknown_fields=True):
    """The base class of distributions over non-negative times in microseconds."""

    def survival(self, t: np.ndarray) -> np.ndarray:
        """Return P(T > t) for an array of times, in floating point."""
        raise TypeError("a distribution names its survival function")

    def survival_exact(self, t: int) -> Any:
        """Return P(T > t) with 40 decimal digits."""
        raise TypeError("a distribution names its exact survival function")

    def least(self) -> int:
        """Return the smallest possible time, rounded up to a whole microsecond."""
        return 0

    def precision(self) -> float:
        """Return a safe upper bound for the relative floating-point error of `survival`."""
        return 1e-10

    def rounding(self) -> float:
        """Return a bound for the absolute error that subtraction adds to `survival`."""
        return 0.0

    def problems(self) -> list[str]:
        """Return an error message for each invalid parameter of the distribution."""
        return [
            f"{name} {value!r} is not accepted; it takes a number above 0 and at most {CEILING_US}"
            for name in self.__struct_fields__
            if isinstance(value := getattr(self, name), (int, float))
            and not 0 < value <= CEILING_US
        ]


class Constant(Distribution, frozen=True, tag="constant"):
    """A distribution that always gives `value_us`."""

    value_us: float = 0

    def survival(self, t: np.ndarray) -> np.ndarray:
        return (t < self.value_us).astype(float)

    def survival_exact(self, t: int) -> Any:
        return 1 if t < self.value_us else 0

    def least(self) -> int:
        return -int(-self.value_us // 1)

    def problems(self) -> list[str]:
        if 0 <= self.value_us <= CEILING_US:
            return []
        takes = f"a number from 0 to {CEILING_US}"
        return [f"value_us {self.value_us!r} is not accepted; it takes {takes}"]


class Uniform(Distribution, frozen=True, tag="uniform"):
    """The uniform distribution between `low_us` and `high_us`."""

    low_us: float
    high_us: float

    def survival(self, t: np.ndarray) -> np.ndarray:
        return np.asarray(np.clip((self.high_us - t) / (self.high_us - self.low_us), 0.0, 1.0))

    def survival_exact(self, t: int) -> Any:
        mp = _mp()
        low, high = mp.mpf(self.low_us), mp.mpf(self.high_us)
        return min(mp.mpf(1), max(mp.mpf(0), (high - t) / (high - low)))

    def least(self) -> int:
        return -int(-self.low_us // 1)

    def problems(self) -> list[str]:
        if 0 <= self.low_us < self.high_us <= CEILING_US:
            return []
        bounds = f"low_us, high_us {self.low_us!r}, {self.high_us!r}"
        return [f"{bounds} are not accepted; they take 0 <= low_us < high_us <= {CEILING_US}"]


class Exponential(Distribution, frozen=True, tag="exponential"):
    """The exponential distribution with mean `mean_us`."""

    mean_us: float

    def survival(self, t: np.ndarray) -> np.ndarray:
        return np.asarray(np.exp(-t / self.mean_us))

    def survival_exact(self, t: int) -> Any:
        mp = _mp()
        return mp.exp(-mp.mpf(t) / mp.mpf(self.mean_us))


class Lognormal(Distribution, frozen=True, tag="lognormal"):
    """The lognormal distribution. `sigma` is the standard deviation of the natural logarithm."""

    median_us: float
    sigma: float

    def survival(self, t: np.ndarray) -> np.ndarray:
        with np.errstate(divide="ignore"):
            z = np.log(t / self.median_us) / (self.sigma * 2**0.5)
        return 0.5 * np.asarray(_erfc(z), float)

    def survival_exact(self, t: int) -> Any:
        mp = _mp()
        if t <= 0:
            return mp.mpf(1)
        deviation = mp.mpf(self.sigma) * mp.sqrt(2)
        return mp.erfc(mp.log(mp.mpf(t) / mp.mpf(self.median_us)) / deviation) / 2

    def precision(self) -> float:
        """Return an error bound that is tighter than the default, so that tables build quickly.

        For z < 9, the error is at most 9 / sigma + 81 ulps, which is below 1e-14 / sigma + 1e-13
        including erfc's own error. For times of hours, adjacent microseconds differ by less than
        1e-10, so the default bound would send most entries to 40-digit arithmetic.
        """
        return min(1e-10, 1e-12 + 1e-13 / self.sigma)


class Pareto(Distribution, frozen=True, tag="pareto"):
    """The Pareto distribution with the minimum `scale_us` and the tail index `alpha`."""

    scale_us: float
    alpha: float

    def survival(self, t: np.ndarray) -> np.ndarray:
        return np.asarray((self.scale_us / np.maximum(t, self.scale_us)) ** self.alpha)

    def survival_exact(self, t: int) -> Any:
        mp = _mp()
        if t <= self.scale_us:
            return mp.mpf(1)
        return mp.power(mp.mpf(self.scale_us) / t, mp.mpf(self.alpha))

    def least(self) -> int:
        return -int(-self.scale_us // 1)


class Empirical(Distribution, frozen=True, tag="empirical"):
    """A distribution that interpolates linearly between measured quantiles.

    `points` are (probability, microseconds), and both must rise, with probabilities from 0 to 1.
    Alternatively, `file` names a CSV file of `probability,time` rows. Its times are microseconds
    unless `unit` or the header gives a unit, and `round_trip` halves them.
    """

    points: tuple[tuple[float, float], ...] = ()
    file: str = ""
    unit: str = ""
    round_trip: bool = False

    def survival(self, t: np.ndarray) -> np.ndarray:
        probability, time = np.array(self.points).T
        return np.asarray(1.0 - np.interp(t, time, probability, left=0.0, right=1.0))

    def survival_exact(self, t: int) -> Any:
        mp = _mp()
        if t < self.points[0][1]:
            return mp.mpf(1)
        for lower, upper in pairwise(self.points):
            if t < upper[1]:
                (p0, t0), (p1, t1) = map(mp.mpf, lower), map(mp.mpf, upper)
                return 1 - (p0 + (p1 - p0) * (mp.mpf(t) - t0) / (t1 - t0))
        return mp.mpf(0)

    def least(self) -> int:
        return -int(-self.points[0][1] // 1) if self.points else 0

    def rounding(self) -> float:
        return 1e-15

    def problems(self) -> list[str]:
        if self.file:
            return []
        rising = all(a[0] < b[0] and a[1] < b[1] for a, b in pairwise(self.points))
        if len(self.points) >= 2 and rising:
            (first, least), (last, most) = self.points[0], self.points[-1]
            if (first, last) == (0, 1) and 0 <= least and most <= CEILING_US:
                return []
        return ["points must rise in both columns, from probability 0 to probability 1"]


class Samples(Distribution, frozen=True, tag="samples"):
    """A distribution that picks one of the measured times at random.

    The times come from `values`, or from `file` and its optional `column`. `unit` is their unit,
    and `round_trip` halves them. Loading converts them into the distinct `times_us` and their
    `counts`. If there are more than MOST_TIMES distinct times, the longest are kept exactly and the
    others are merged into groups of equal size.
    """

    file: str = ""
    values: tuple[float, ...] = ()
    column: str = ""
    unit: str = ""
    round_trip: bool = False
    times_us: tuple[int, ...] = ()
    counts: tuple[int, ...] = ()

    def survival(self, t: np.ndarray) -> np.ndarray:
        above = np.append(np.cumsum(self.counts[::-1])[::-1], 0)
        return np.asarray(above[np.searchsorted(self.times_us, t, side="right")] / above[0])

    def survival_exact(self, t: int) -> Any:
        above = sum(self.counts[bisect_right(self.times_us, t) :])
        return _mp().mpf(above) / sum(self.counts)

    def quantiles(self, remains: list[tuple[int, int]]) -> list[int]:
        """Return, for each tail probability (a, b), the smallest time t with P(T > t) <= a / b."""
        # Samples above each time, from the largest down.
        longer = [0, *accumulate(self.counts[:0:-1])]
        total = sum(self.counts)
        return [self.times_us[-bisect_right(longer, a * total // b)] for a, b in remains]

    def least(self) -> int:
        return self.times_us[0] if self.times_us else 0

    def problems(self) -> list[str]:
        rising = all(a < b for a, b in zip(self.times_us, self.times_us[1:]))
        paired = len(self.times_us) == len(self.counts) > 0 and min(self.counts) > 0
        if paired and rising and 0 <= self.times_us[0] and self.times_us[-1] <= CEILING_US:
            return []
        return [f"times_us must rise, from 0 to {CEILING_US}, each with a count above 0"]


class MixtureComponent(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One component of a mixture, with its weight, its distribution and a constant to add."""

    weight: float
    of: AnyDistribution
    plus_us: int = 0


class Mixture(Distribution, frozen=True, tag="mixture"):
    """A weighted mixture of distributions. The weights do not need to add up to 1."""

    parts: tuple[MixtureComponent, ...]

    def survival(self, t: np.ndarray) -> np.ndarray:
        total, longer = sum(part.weight for part in self.parts), np.zeros(np.shape(t))
        for part in self.parts:
            beyond = part.of.survival(np.maximum(t - part.plus_us, 0.0))
            longer = longer + part.weight / total * np.where(t < part.plus_us, 1.0, beyond)
        return longer

    def survival_exact(self, t: int) -> Any:
        mp = _mp()
        total = mp.fsum(mp.mpf(part.weight) for part in self.parts)
        return mp.fsum(
            mp.mpf(p.weight) / total * (1 if t < p.plus_us else p.of.survival_exact(t - p.plus_us))
            for p in self.parts
        )

    def least(self) -> int:
        return min(part.plus_us + part.of.least() for part in self.parts)

    def precision(self) -> float:
        return max(part.of.precision() for part in self.parts)

    def rounding(self) -> float:
        return max(part.of.rounding() for part in self.parts)

    def problems(self) -> list[str]:
        weighed = all(0 < part.weight <= CEILING_US for part in self.parts)
        placed = all(0 <= part.plus_us <= CEILING_US for part in self.parts)
        if not (self.parts and weighed and placed):
            takes = "one or more, each with a weight above 0 and a plus_us of 0 or more"
            return [f"parts must be {takes}"]
        return [problem for part in self.parts for problem in part.of.problems()]


AnyDistribution = (
    Constant | Uniform | Exponential | Lognormal | Pareto | Empirical | Samples | Mixture
)


@lru_cache(maxsize=256)
def inverse_cdf_table(distribution: AnyDistribution) -> InverseCdf:
    """Return a distribution's sampling table, which is cached because it is slow to compute."""
    least = distribution.least()
    if isinstance(distribution, Constant):
        return InverseCdf(lambda _: [least] * (BINS + 1), least, True)
    return InverseCdf(partial(_level, distribution), least, False)


def _level(distribution: AnyDistribution, level: int) -> list[int]:
    """Compute the entries of one level of a distribution's inverse CDF table."""
    remains = [(BINS - i, BINS * 64**level) for i in range(BINS)]
    # The last entry gives an infinite tail a finite end. Only the deepest level uses that entry.
    remains.append((1, 2 * BINS * 64**level))
    if level == 0:
        return [distribution.least(), *_quantiles(distribution, remains[1:])]
    return _quantiles(distribution, remains)


def _quantiles(distribution: AnyDistribution, remains: list[tuple[int, int]]) -> list[int]:
    """Return, for each tail probability (a, b), the smallest integer t with P(T > t) <= a / b."""
    if isinstance(distribution, Samples):
        return distribution.quantiles(remains)
    tail = np.array([a / b for a, b in remains])
    top = 1  # An upper bound for all the quantiles.
    while top < CEILING_US and distribution.survival(np.array([float(top)]))[0] > tail.min():
        top *= 2
    low = np.full(len(tail), -1, dtype=np.int64)  # Invariant in floating point: P(T > low) > tail.
    high = np.full(len(tail), top, dtype=np.int64)
    while bool(np.any(high - low > 1)):
        middle = (low + high) // 2
        enough = distribution.survival(middle.astype(float)) <= tail
        high = np.where(enough, middle, high)
        low = np.where(enough, low, middle)
    unsure = np.zeros(len(tail), dtype=bool)
    for t in (high - 1, high):
        unsure |= (
            np.abs(distribution.survival(np.maximum(t, 0).astype(float)) - tail)
            <= distribution.precision() * tail + distribution.rounding()
        )
    out = [int(t) for t in high]
    for i in np.flatnonzero(unsure):
        out[i] = _decide(distribution, out[i], *remains[i])
    return out


def _decide(distribution: AnyDistribution, t: int, a: int, b: int) -> int:
    """Find the exact quantile for the tail probability a / b near `t`, with 40-digit arithmetic.

    The search widens in doubling steps, because the CDF can be flat over a long range.
    """
    if isinstance(distribution, Lognormal) and 2 * a == b:
        return math.ceil(distribution.median_us)  # This avoids the slow import of mpmath.
    mp = _mp()
    tail = mp.mpf(a) / b
    low, high, step = t - 1, t, 1  # The goal is P(T > low) > tail >= P(T > high).
    while low >= 0 and distribution.survival_exact(low) <= tail:
        high, low, step = low, max(-1, low - step), 2 * step
    while high < CEILING_US and distribution.survival_exact(high) > tail:
        low, high, step = high, min(CEILING_US, high + step), 2 * step
    while high - low > 1:
        middle = (low + high) // 2
        if distribution.survival_exact(middle) <= tail:
            high = middle
        else:
            low = middle
    return high


def _mp() -> Any:
    import mpmath

    mpmath.mp.dps = 40
    return mpmath.mp


def read_quantiles(path: str, field: str, unit: str = "", round_trip: bool = False) -> Empirical:
    """Read quantiles from a CSV file of `probability,time` rows or from a benchmark's output.

    Times are microseconds unless `unit` or the header gives a unit. Raises InputError.
    """
    lines = read_lines(path, field, lambda cells: all(map(is_number, cells[:2])))
    return _quantiles_of(
        parse_percentile_rows(lines) or parse_percentile_columns(lines) or lines,
        path,
        field,
        unit,
        round_trip,
    )


def _quantiles_of(
    lines: SampleTable, path: str, field: str, unit: str, round_trip: bool, column: str = ""
) -> Empirical:
    names = lines.names
    share, time = find_quantile_columns(names)
    time = next((at for at, name in enumerate(names) if column and column == name), time)
    name = names[time] if len(names) > 1 else ""
    scale = unit_us(unit, name, field, "us") / (2 if round_trip or names_round_trips(name) else 1)
    points, places = [], []
    for number, cells in lines.cells:
        pair = [cells[at] if at < len(cells) else "" for at in (share, time)]
        if not all(map(is_number, pair)):
            between = ";" if any("," in cell for cell in cells) else ","
            raise InputError(
                f"{field}: {path} line {number}: {between.join(cells)!r} is not accepted; it takes "
                "two numbers, probability,time_us, where the header line gives the unit"
            )
        points.append((float(pair[0]), round(float(pair[1]) * scale, 6)))
        places.append(number)
    for (low, high), number in zip(pairwise(points), places[1:]):
        if low[0] > high[0] or low[1] > high[1]:
            raise InputError(
                f"{field}: {path} line {number}: probabilities and times must rise from line to"
                f" line; {high[1] / scale:g} at {high[0]:g} is below the line before"
            )
    whole = 100 if max((share for share, _ in points), default=0) > 1 else 1
    points = pad_percentiles([(share / whole, at) for share, at in points], f"{field}: {path}")
    distribution = Empirical(points=without_ties(points))
    if problems := distribution.problems():
        raise InputError(f"{field}: {path}: {problems[0]}")
    if not unit and not unit_in(name):
        warn_input(
            f"{field}: the times of {path} have no unit and are read as microseconds; use the "
            "header line probability,time_ms for milliseconds"
        )
    return distribution


def without_ties(points: Sequence[tuple[float, float]]) -> tuple[tuple[float, float], ...]:
    """Nudge tied quantiles apart, so that probabilities and times both rise strictly.

    Of two equal times, the first is lowered by 1e-6 us, and of two equal probabilities by 1e-12.
    Decreasing points are returned unchanged, so that validation rejects them.
    """
    if any(low[0] > high[0] or low[1] > high[1] for low, high in pairwise(points)):
        return tuple(points)
    strict: list[tuple[float, float]] = []
    for share, at in reversed(points):
        if strict and (share, at) == points[-1]:
            continue
        if strict:
            after = strict[-1]
            share = share if share < after[0] else after[0] - 1e-12
            at = at if at < after[1] else after[1] - 1e-6
        if share < 0 or at < 0:
            break
        strict.append((share, at))
    return tuple(reversed(strict))


def read_samples(given: Samples, field: str) -> Samples | Empirical:
    """Load measured samples and count them in microseconds. Raises InputError.

    If the file turns out to contain percentiles, the result is an `Empirical` distribution.
    """
    if bool(given.file) == bool(given.values):
        raise invalid_value(
            field, given.file, "either a file of measured times or values, but not both"
        )
    name, values = "", list(given.values)
    if given.file:
        lines = read_samples_lines(given.file, field)
        shares = parse_percentile_rows(lines) or (
            None if given.column else parse_percentile_columns(lines)
        )
        if shares and times_rise(shares):
            return _in_place_of_samples(shares, given, field)
        name, values = column_of(lines, given.file, given.column, field)
    elif not all(0 <= value < float("inf") for value in values):
        raise invalid_value(f"{field}.values", min(values), "numbers of 0 or more")
    halved = given.round_trip or names_round_trips(name)
    scale = unit_us(given.unit, name, field) / (2 if halved else 1)
    if max(values) * scale > CEILING_US:
        raise invalid_value(field, max(values), f"times of at most {CEILING_US} microseconds")
    return _counted(np.sort(np.rint(np.array(values) * scale).astype(np.int64)))


def _in_place_of_samples(lines: SampleTable, samples: Samples, field: str) -> Empirical:
    """Read a file of percentiles that was declared as samples, and warn. Raises InputError."""
    names, time = lines.names, find_quantile_columns(lines.names)[1]
    if samples.column and samples.column not in names:
        raise invalid_value(f"{field}.column", samples.column, "one of " + ", ".join(names))
    # Samples must have an explicit unit.
    unit_us(samples.unit, samples.column or names[time], field)
    warn_input(
        f"{field}: {samples.file} has percentiles, not samples, so the shape empirical is used"
    )
    return _quantiles_of(
        lines, samples.file, field, samples.unit, samples.round_trip, samples.column
    )


def _counted(ordered: np.ndarray) -> Samples:
    """Count the distinct values among sorted times, merging short times if there are too many."""
    weights = np.ones(len(ordered), dtype=np.int64)
    if len(np.unique(ordered)) > MOST_TIMES:
        half = MOST_TIMES // 2
        groups = np.array_split(ordered[:-half], half)
        middles = np.array([group[len(group) // 2] for group in groups])
        ordered = np.concatenate([middles, ordered[-half:]])
        weights = np.concatenate([[len(group) for group in groups], weights[-half:]])
    times, place = np.unique(ordered, return_inverse=True)
    counts = np.bincount(place, weights=weights).astype(np.int64)
    return Samples(times_us=tuple(times.tolist()), counts=tuple(counts.tolist()))
