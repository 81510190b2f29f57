"""Combine the points of one configuration into a single test of a metric.

A change that is too noisy at each point can be clear over all of them. Points with the same seed
share their requests and start times, so they are no independent samples. Each seed therefore
contributes one value, which is its mean over the points.
"""

from collections.abc import Sequence
from statistics import fmean

from capray.sweep.comparison.multiple_testing import Hypothesis
from capray.sweep.stats import paired_difference


def pool_points(points: Sequence[Hypothesis]) -> Hypothesis | None:
    """Combine the paired tests of a configuration's points into one null hypothesis.

    The new hypothesis compares each seed's mean over all the points between the two results.
    Returns None if the results differ at fewer than two points, or if the points share fewer than
    two seeds.
    """
    if sum(any(point.paired_differences()) for point in points) < 2:
        return None
    seeds = set.intersection(*(point.first.keys() & point.second.keys() for point in points))
    if len(seeds) < 2:
        return None
    first = {seed: fmean(point.first[seed] for point in points) for seed in sorted(seeds)}
    second = {seed: fmean(point.second[seed] for point in points) for seed in sorted(seeds)}
    return Hypothesis(
        first,
        second,
        paired_difference(first, second),
        points[0].threshold,
        is_yes_or_no=all(point.is_yes_or_no for point in points),
        resolution=min(point.resolution for point in points) / len(points),
    )
