"""Detect whether the trials of one configuration fall into distinct outcomes.

Summaries and figures show means. If nine trials fail over and one does not, the mean describes none
of them, so such trials are also shown one by one.
"""

from collections.abc import Sequence
from itertools import pairwise

# Two groups of trials are distinct if the gap between them is wider than either group, and at least
# `LEAST_GAP`. Fewer than `ENOUGH_TRIALS` trials often have such a gap by chance, so they need more.
LEAST_GAP, LEAST_GAP_OF_FEW, ENOUGH_TRIALS = 0.05, 0.25, 6
# How many times wider than either group the gap must be, by the number of trials. About 4% of the
# samples from a normal distribution exceed these ratios, whatever its deviation is.
GAP_RATIOS = {3: 43, 4: 7.4, 5: 3.7, 6: 2.5, 7: 1.9, 8: 1.55, 9: 1.35, 10: 1.15, 11: 1.05}


def split_outcomes(shares: Sequence[float]) -> tuple[list[float], list[float]] | None:
    """Return the lower and the upper group of fractions, or None if they form a single group.

    >>> split_outcomes([0.81, 0.66, 0.82, 0.8, 0.65, 0.79])
    ([0.65, 0.66], [0.79, 0.8, 0.81, 0.82])
    """
    if len(shares) < 3:
        return None
    ordered = sorted(shares)
    gap, index = max((b - a, i) for i, (a, b) in enumerate(pairwise(ordered), 1))
    lower, upper = ordered[:index], ordered[index:]
    least = LEAST_GAP if len(shares) >= ENOUGH_TRIALS else LEAST_GAP_OF_FEW
    widest = max(group[-1] - group[0] for group in (lower, upper))
    is_distinct = gap >= least and gap > GAP_RATIOS.get(len(shares), 1) * widest
    return (lower, upper) if is_distinct else None


def has_distinct_outcomes(values: Sequence[float], is_fraction: bool) -> bool:
    """Return whether the trials' values fall into two separate groups.

    Unless the values are fractions (`is_fraction`), a mix of zero and nonzero values always counts
    as two groups. An example is the lost writes 0, 0 and 12.
    """
    if is_fraction or not any(values):
        return split_outcomes(values) is not None
    largest = max(map(abs, values))
    return not all(values) or split_outcomes([value / largest for value in values]) is not None
