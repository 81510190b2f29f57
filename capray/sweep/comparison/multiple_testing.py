"""Decide which of many differences are significant, with one error rate for all of them together.

A comparison makes hundreds of tests, so some 95% confidence intervals always exclude 0 by chance.

- Independent samples get the step-down permutation test of the maximum statistic (Westfall and
  Young 1993). It assumes no distribution. A t test would be certain of a change if three trials
  happened to fail over and three others did not. If the samples differ in size, the permutation
  test mistakes unequal variances for unequal means, so a t test with unpooled variances must agree.
- Trials with the same seeds get paired t tests with Holm's correction (Holm 1979). A permutation
  test could find nothing in fewer than six pairs. It is also less needed here, because the trials
  are deterministic, so the two trials of a pair differ only if something was changed. A yes-or-no
  outcome gets the exact sign test instead, because three coins often fall alike.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from statistics import fmean, stdev, variance

import numpy as np

from capray.sweep.stats import CONFIDENCE, Difference, Floats, t_tail_probability

ERROR_RATE = 1 - CONFIDENCE
# A permutation test is exact, so unchanged code would fail as often as this rate allows.
INDEPENDENT_ERROR_RATE = ERROR_RATE / 2
PERMUTATIONS = 1_999
PERMUTATION_SEED = 1993  # Any fixed number makes the verdicts repeatable.
TIE_TOLERANCE = 1e-9  # Equal statistics can differ this much through rounding.


@dataclass(frozen=True, eq=False)
class Hypothesis:
    """The null hypothesis that the means of two samples differ by at most `threshold`.

    Attributes:
        first: The baseline's value for each of its seeds, which is NaN if the trial has no value.
        second: The same for the second result.
        change: The observed difference of the means, with its uncorrected confidence interval.
        threshold: The largest tolerated difference.
        is_yes_or_no: Whether the values stand for an outcome that a trial either has or lacks.
        resolution: The step between two possible values, such as 1 for a count, or 0 if unknown.
    """

    first: Mapping[int, float]
    second: Mapping[int, float]
    change: Difference
    threshold: float
    is_yes_or_no: bool = False
    resolution: float = 0.0

    def paired_differences(self) -> list[float]:
        """Return the difference, second minus first, for each seed with a value in both samples."""
        seeds = sorted(self.first.keys() & self.second.keys())
        differences = (self.second[seed] - self.first[seed] for seed in seeds)
        return [value for value in differences if not math.isnan(value)]

    def is_interval_beyond_threshold(self) -> bool:
        """Return whether the whole confidence interval is outside [-threshold, threshold]."""
        if self.change.low is None or self.change.high is None:
            return False
        return self.change.low > self.threshold or self.change.high < -self.threshold


def reject_hypotheses(family: Sequence[Hypothesis]) -> set[Hypothesis]:
    """Return the null hypotheses that are rejected at a family-wise error rate of at most 5%.

    Each hypothesis says that two means differ by at most a threshold. It is never rejected if the
    confidence interval of the difference includes a value within that threshold.
    """
    testable = [test for test in family if test.change.low is not None]
    independent = [test for test in testable if not test.change.paired]
    # Identical pairs cannot give a false alarm, so they need not make the other tests stricter.
    paired = [test for test in testable if test.change.paired and any(test.paired_differences())]
    paired_rate = ERROR_RATE - INDEPENDENT_ERROR_RATE if independent else ERROR_RATE
    rejected = set(_westfall_young(independent, INDEPENDENT_ERROR_RATE))
    unbalanced = [test for test in independent if test.change.mean and _has_unequal_sizes(test)]
    if rejected:
        rejected -= set(unbalanced) - set(_holm(unbalanced, ERROR_RATE))
    rejected.update(_holm(paired, paired_rate))
    return {test for test in rejected if test.is_interval_beyond_threshold()}


def _holm(family: Sequence[Hypothesis], error_rate: float) -> Iterator[Hypothesis]:
    """Yield the null hypotheses that t tests or sign tests reject after Holm's correction.

    The hypothesis with the smallest p-value comes first.
    """
    p_values = {
        test: _paired_p_value(test) if test.change.paired else _unpooled_p_value(test)
        for test in family
        if test.is_interval_beyond_threshold()
    }
    for rank, test in enumerate(sorted(p_values, key=p_values.__getitem__)):
        if p_values[test] > error_rate / (len(family) - rank):
            return
        yield test


def _paired_p_value(test: Hypothesis) -> float:
    """Return the two-sided p-value of a paired test of the null hypothesis `test`.

    The observed mean difference must exceed the tolerated difference, `test.threshold`.
    """
    differences = test.paired_differences()
    if test.is_yes_or_no:
        return _sign_test_p_value(differences)
    # Small counts are often equal by chance, so they get at least the spread of two roundings.
    deviation = max(stdev(differences), test.resolution / math.sqrt(6))
    standard_error = deviation / math.sqrt(len(differences))
    if not standard_error:
        return 0.0
    excess = abs(fmean(differences)) - test.threshold
    return t_tail_probability(excess / standard_error, len(differences) - 1)


def _sign_test_p_value(differences: Sequence[float]) -> float:
    """Return the two-sided p-value of the exact sign test, which ignores ties.

    >>> _sign_test_p_value([1, 1, 0, 1])
    0.25
    """
    rises = sum(value > 0 for value in differences)
    falls = sum(value < 0 for value in differences)
    as_extreme = sum(math.comb(rises + falls, count) for count in range(min(rises, falls) + 1))
    return min(1.0, 2 * as_extreme / (1 << (rises + falls)))


def _samples_of(test: Hypothesis) -> list[list[float]]:
    return [
        [it for it in side.values() if not math.isnan(it)] for side in (test.first, test.second)
    ]


def _has_unequal_sizes(test: Hypothesis) -> bool:
    first, second = _samples_of(test)
    return len(first) != len(second)


def _unpooled_p_value(test: Hypothesis) -> float:
    """Return the two-sided p-value of Welch's t test for the two independent samples of `test`.

    The test uses the degrees of freedom of the smaller sample. Welch's usual formula is avoided,
    because it gives too many degrees of freedom if a tiny sample happens to vary little.
    """
    samples = _samples_of(test)
    standard_error = math.sqrt(sum(variance(sample) / len(sample) for sample in samples))
    if not standard_error:
        return 0.0
    excess = abs(test.change.mean or 0) - test.threshold
    return t_tail_probability(excess / standard_error, min(map(len, samples)) - 1)


def _westfall_young(family: Sequence[Hypothesis], error_rate: float) -> Iterator[Hypothesis]:
    """Yield the null hypotheses that Westfall and Young's step-down permutation test rejects.

    Each hypothesis compares two independent samples. The largest test statistic comes first.
    """
    observed = {test: float(_permutation_statistics(test, 1)[0]) for test in family}
    ascending = sorted(family, key=observed.__getitem__)
    # Each statistic is ranked among the maxima of its own test and of all weaker tests.
    maxima = np.zeros(1 + PERMUTATIONS)
    p_values = {}
    for test in ascending:
        maxima = np.maximum(maxima, _permutation_statistics(test, len(maxima)))
        p_values[test] = np.mean(maxima >= observed[test] - TIE_TOLERANCE)
    for test in reversed(ascending):
        if p_values[test] > error_rate:
            return
        yield test


def _permutation_statistics(test: Hypothesis, count: int) -> Floats:
    """Return the statistic of a permutation test for `count` splits of the trials into two samples.

    The first split is the observed one, and the others are random. The statistic is the squared
    difference of the two means, divided by the variance of that difference over all permutations,
    so that metrics with different units are comparable.
    """
    tolerated = min(max(test.change.mean or 0, -test.threshold), test.threshold)
    values = np.array(
        [*test.first.values(), *(value - tolerated for value in test.second.values())]
    )
    has_value = ~np.isnan(values)
    values = values[has_value]
    if values.min() == values.max():
        return np.zeros(count)
    in_second = _assignments(len(test.first), len(test.second))[:count, has_value]
    second_sizes = in_second.sum(axis=1)
    sums = in_second @ (values - values.mean())
    # If all values fall into one result, their centred sum is 0, and so is the statistic.
    size_products = np.maximum(second_sizes * (len(values) - second_sizes), 1)
    statistics: Floats = sums**2 / (size_products * values.var(ddof=1) / len(values))
    return statistics


@lru_cache(maxsize=8)
def _assignments(first_size: int, second_size: int) -> Floats:
    """Return a matrix whose rows split the trials of a permutation test into two samples.

    A row has a 1 for each trial in the second sample. The first row is the observed split, and the
    others are random. Tests with the same sample sizes share the matrix, which preserves the
    correlation between all values that were measured with one seed.
    """
    rows = np.zeros((1 + PERMUTATIONS, first_size + second_size))
    rows[:, first_size:] = 1
    rows[1:] = np.random.default_rng(PERMUTATION_SEED).permuted(rows[1:], axis=1)
    return rows
