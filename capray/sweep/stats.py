"""Means over seeds with 95 % intervals, shares of trials, paired differences.

Decides: which interval a set of trials gets, and whether two runs are told apart.
May not know: what a column means, how it is drawn.
Source: docs/measures.md, "Statistics". t: Student 1908. Wilson: Wilson 1927. Bootstrap: BCa, Efron
1987, with a fixed seed.

- Intervals are over seeds only, for operations of one trial fail together. One trial has none.
- Null values were not measured, or censored: they are left out and counted, never taken for 0.
- Fewer than BOOTSTRAP_FROM trials get a t interval, those up to BOOTSTRAP_TO BCa with 9,999 resamples.
  Beyond that t differs little from BCa, and costs less memory and time.
- Booleans and verdicts are shares of trials.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from functools import lru_cache
from statistics import NormalDist
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

CONFIDENCE = 0.95
Z = 1.959963984540054  # the standard normal's 97.5 % point
# fewer trials: resampling them says too little (BCa covers too rarely below about 20)
BOOTSTRAP_FROM = 20
# more trials: the skewness that BCa corrects for has fallen with the root of their number
BOOTSTRAP_TO = 1_000
RESAMPLES = 9_999
AT_ONCE = 500  # resamples whose values are held at once
BOOTSTRAP_SEED = 1987  # any fixed number
DIGITS = 9
STEPS = 60  # of Newton's at most
NORMAL = NormalDist()
Floats = npt.NDArray[np.float64]


class Interval(NamedTuple):
    """A mean (or share) and its 95 % interval; `low` and `high` are null for a single trial."""

    mean: float
    low: float | None
    high: float | None


class Summary(NamedTuple):
    """One column over several trials: `mean` (null where no trial has a value), its interval, how
    many trials have a value, and how many do not."""

    mean: float | None
    low: float | None
    high: float | None
    trials: int
    nulls: int


class Difference(NamedTuple):
    """The mean of b - a and its interval; `apart` is true iff the interval leaves out 0, null where
    there is no interval. `paired`: over seeds that both have (`trials` of them); else Welch's
    (`trials` is the smaller number)."""

    mean: float | None
    low: float | None
    high: float | None
    trials: int
    apart: bool | None
    paired: bool


def round_significant(value: float) -> float:
    """Rounded to nine significant digits, so that the last bits of a machine's mathematics do not
    show."""
    return float(f"{value:.{DIGITS - 1}e}")


@lru_cache(maxsize=1024)
def t_critical_value(freedom: float) -> float:
    """Student's t: the point that is exceeded with probability 2.5 %.

    The share outside of -t and t is I_x(f / 2, 1 / 2) with x = f / (f + t^2), the regularized
    incomplete beta function (Abramowitz and Stegun 26.7.1). It falls ever more slowly, so that
    Newton's steps from the normal's point come to the right one from below."""
    from mpmath import mp

    half = freedom / 2
    scale = math.exp(math.lgamma(half + 0.5) - math.lgamma(half)) / math.sqrt(math.pi * freedom)
    point = Z
    for _ in range(STEPS):
        x = freedom / (freedom + point**2)
        outside = float(mp.betainc(half, 0.5, 0, x, regularized=True))
        step = (outside - (1 - CONFIDENCE)) / (2 * scale * x ** (half + 0.5))
        point += step
        if abs(step) < 1e-13 * point:
            break
    return float(point)


def binomial_ranks(trials: int, share: float, tail: float) -> tuple[int, int]:
    """The least count that a binomial exceeds with probability `tail` at most, and the least that it
    stays at or below with `tail` at least: (its upper, its lower end)."""
    mean, deviation = trials * share, math.sqrt(trials * share * (1 - share))
    first = max(0, int(mean - 12 * deviation) - 12)
    last = min(trials, int(mean + 12 * deviation) + 12)
    log, log_not, whole = math.log(share), math.log1p(-share), math.lgamma(trials + 1)
    chances = [
        math.exp(
            whole
            - math.lgamma(count + 1)
            - math.lgamma(trials - count + 1)
            + count * log
            + (trials - count) * log_not
        )
        for count in range(first, last + 1)
    ]
    at_most = np.cumsum(chances)
    above = np.cumsum(chances[::-1])[::-1] - chances
    return first + int(np.argmax(above <= tail)), first + int(np.argmax(at_most >= tail))


def mean_of(values: Sequence[float]) -> float:
    """The mean; the sum is rounded once."""
    return math.fsum(values) / len(values)


def mean_interval(values: Sequence[float]) -> Interval:
    """The mean of one value or more, and its 95 % interval (see the module). Raises ValueError for
    none."""
    mean = mean_of(values)
    if len(values) < 2:
        return Interval(round_significant(mean), None, None)
    if min(values) == max(values):
        return Interval(round_significant(mean), round_significant(mean), round_significant(mean))
    low, high = (
        _bca(np.array(values, np.float64))
        if BOOTSTRAP_FROM <= len(values) <= BOOTSTRAP_TO
        else _t(values, mean)
    )
    return Interval(round_significant(mean), round_significant(low), round_significant(high))


def _t(values: Sequence[float], mean: float) -> tuple[float, float]:
    n = len(values)
    half = t_critical_value(n - 1) * math.sqrt(
        math.fsum((x - mean) ** 2 for x in values) / (n - 1) / n
    )
    return mean - half, mean + half


@lru_cache(maxsize=2)
def _resamples(n: int) -> npt.NDArray[np.int16]:
    return np.random.default_rng(BOOTSTRAP_SEED).integers(0, n, (RESAMPLES, n)).astype(np.int16)


def _bca(values: Floats) -> tuple[float, float]:
    """Bias-corrected and accelerated bootstrap of the mean (Efron 1987): the same resamples for
    every column, so columns of one set of trials agree with one another."""
    n, mean = len(values), float(values.mean())
    drawn = _resamples(n)
    means = np.sort(
        np.concatenate(
            [
                values[drawn[start : start + AT_ONCE]].mean(axis=1)
                for start in range(0, RESAMPLES, AT_ONCE)
            ]
        )
    )
    below = (np.count_nonzero(means < mean) + np.count_nonzero(means <= mean)) / 2 / RESAMPLES
    bias = NORMAL.inv_cdf(min(max(below, 1 / RESAMPLES), 1 - 1 / RESAMPLES))
    # Their mean minus a leave-one-out mean is (x - mean) / (n - 1): the acceleration is a sixth of
    # the values' own skewness.
    away = values - mean
    squares = float((away**2).sum())
    skew = float((away**3).sum()) / (6 * squares**1.5)
    ends = []
    for z in (-Z, Z):
        share = NORMAL.cdf(bias + (bias + z) / (1 - skew * (bias + z)))
        ends.append(float(means[min(max(int(share * (RESAMPLES + 1)) - 1, 0), RESAMPLES - 1)]))
    return min(ends[0], mean), max(ends[1], mean)


def wilson_interval(good: int, trials: int, z: float = Z) -> tuple[float, float]:
    """Wilson's interval of a share of trials, of 95 % unless `z` says another one. Raises ValueError for no trials; a single trial
    has one, but says little."""
    if trials < 1 or not 0 <= good <= trials:
        raise ValueError(f"{good} of {trials} is no share of trials")
    share, square = good / trials, z * z / trials
    centre = (share + square / 2) / (1 + square)
    half = z / (1 + square) * math.sqrt(share * (1 - share) / trials + square / trials / 4)
    return round_significant(max(0.0, centre - half)) if good else 0.0, round_significant(
        min(1.0, centre + half)
    ) if good < trials else 1.0


def as_bool(value: Any) -> Any:
    """A verdict as a bool: `valid` is true, `invalid` false; `unknown`, and any other text, is not
    known (null)."""
    return {"valid": True, "invalid": False}.get(value) if isinstance(value, str) else value


def summarize(values: Sequence[Any]) -> Summary:
    """One column over the trials of one point: each trial a value of its own seed, or null.
    Booleans and verdicts: the share that is true (`valid`), with Wilson's interval. Other text has
    no mean: it counts as null."""
    known = [value for value in map(as_bool, values) if value is not None]
    nulls = len(values) - len(known)
    if not known:
        return Summary(None, None, None, 0, nulls)
    if all(isinstance(value, bool) for value in known):
        good = sum(known)
        low, high = wilson_interval(good, len(known)) if len(known) > 1 else (None, None)
        return Summary(round_significant(good / len(known)), low, high, len(known), nulls)
    return Summary(*mean_interval([float(value) for value in known]), len(known), nulls)


def summary(values: Sequence[Any]) -> dict[str, Any]:
    """`summarize` as the command line prints it: {"mean", "low", "high", "trials"}, and "nulls"
    where there are some."""
    found = summarize(values)._asdict()
    if not found["nulls"]:
        del found["nulls"]
    return found


# ---- comparisons ---------------------------------------------------------------------------------


def paired_difference(a: Mapping[int, Any], b: Mapping[int, Any]) -> Difference:
    """b - a over the seeds that both have with a value: policies and durations under one seed meet
    the same requests. Verdicts and booleans count as 1 and 0, each difference -1, 0 or 1."""
    one, other = _numbers(a), _numbers(b)
    values = [other[seed] - one[seed] for seed in sorted(one.keys() & other.keys())]
    found = mean_interval(values) if values else None
    return _difference(found, len(values), True)


def _numbers(values: Mapping[int, Any]) -> dict[int, float]:
    known = {seed: as_bool(value) for seed, value in values.items()}
    return {seed: float(value) for seed, value in known.items() if value is not None}


def _difference(found: Interval | None, trials: int, paired: bool) -> Difference:
    """A difference with its interval, which tells the two apart where it leaves out 0."""
    mean, low, high = found or (None, None, None)
    apart = None if low is None or high is None else not low <= 0 <= high
    return Difference(mean, low, high, trials, apart, paired)


def independent_difference(a: Sequence[Any], b: Sequence[Any]) -> Difference:
    """mean(b) - mean(a) of two sets of trials that share no seeds (a real store's runs, say):
    Welch's t interval."""
    both = [[float(value) for value in map(as_bool, side) if value is not None] for side in (a, b)]
    trials = min(map(len, both))
    if not trials:
        return _difference(None, 0, False)
    mean = mean_of(both[1]) - mean_of(both[0])
    if trials < 2:
        return _difference(Interval(round_significant(mean), None, None), trials, False)
    parts = [math.fsum((x - mean_of(xs)) ** 2 for x in xs) / (len(xs) - 1) / len(xs) for xs in both]
    total, half = math.fsum(parts), 0.0
    if total:
        weights = (part**2 / (len(xs) - 1) for part, xs in zip(parts, both))
        half = t_critical_value(total**2 / math.fsum(weights)) * math.sqrt(total)
    return _difference(
        Interval(*map(round_significant, (mean, mean - half, mean + half))), trials, False
    )


def difference(a: Mapping[int, Any], b: Mapping[int, Any]) -> Difference:
    """Paired where the two have at least two seeds in common, else independent."""
    common = _numbers(a).keys() & _numbers(b).keys()
    return (
        paired_difference(a, b)
        if len(common) >= 2
        else independent_difference(list(a.values()), list(b.values()))
    )
