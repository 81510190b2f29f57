"""Add seeds to each point of a sweep until a confidence interval is narrow enough.

This implements `--until-interval MEASURE=WIDTH`. A point is evaluated only when all its trials so
far have finished, and seeds are used in order. The seeds of a point therefore do not depend on the
engine or on interruptions. Each round adds half as many seeds as the point already has, up to the
seed limit, which keeps the number of rounds small.

Stopping at a narrow interval is a fixed-width sequential procedure (Chow and Robbins 1965), whose
coverage reaches 95% only as the width approaches 0. With few seeds, an interval is too often narrow
by chance. Coverage was at least 91% for 3 to 8 seeds in 100,000 normally distributed samples. A
larger initial `--seeds` compensates for this.
"""

from functools import lru_cache
from typing import Any

import msgspec

from capray.errors import UNITS_US, duration_us, invalid_value
from capray.measures.applications import bank
from capray.measures.measure import find_column, measure, unknown_metric
from capray.record.record import FaultWindow, Record

MIN_INITIAL_SEEDS = 3  # the minimum initial seeds, because an interval from fewer is unreliable
DEFAULT_SEED_FACTOR = 20  # the default limit, as a multiple of the initial number of seeds


@lru_cache(maxsize=1)
def standard_metric_names() -> tuple[str, ...]:
    """Return the names of capray's built-in metrics, including the metrics of transactions.

    Metrics that exist only in some scenarios are not included. An example is the availability on
    each side of a partition in which no side has a majority.
    """
    blocked = ((0, 1), (1, 0), (0, 2), (2, 0))
    partition = FaultWindow(kind="partition", at=0, until=1, groups=((0,), (1, 2)), blocked=blocked)
    empty = Record(
        policy="",
        nodes=3,
        seed=0,
        scenario="",
        history=[],
        faults=[partition],
        versions=[],
        placement={},
        counters={"messages": 0, "bytes": 0},
        end=2,
    )
    return tuple(sorted([*measure(empty), *bank.COLUMNS]))


class SeedStoppingRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """A rule that runs more seeds at a grid point until a metric's 95% confidence interval is
    narrow enough.

    The rule stops when the interval of `measure` is at most `width` wide (in the metric's unit) or
    the point has `max_seeds` seeds. With a width of 0, a point gets all remaining seeds at once if
    any initial trial has a value for the metric.
    """

    measure: str
    width: float
    max_seeds: int

    def validate(self, seeds: int, any_measure: bool = False) -> None:
        """Raise InputError if this rule for adding seeds to a sweep is invalid.

        `seeds` is the sweep's initial number of seeds. The rule must name a built-in metric, unless
        `any_measure` is true. A sweep with custom metrics sets that flag, because their columns are
        not known in advance.

        A rule whose target width is 0 is valid whenever its `max_seeds` is at least `seeds`.
        """
        if self.width == 0 and seeds <= self.max_seeds:
            return
        if not self.width > 0:
            raise invalid_value(
                "until-interval", f"{self.measure}={self.width:g}", "a width above 0"
            )
        if seeds < MIN_INITIAL_SEEDS:
            why = "because a confidence interval from fewer seeds is unreliable"
            raise invalid_value(
                "seeds", seeds, f"at least {MIN_INITIAL_SEEDS} with --until-interval, {why}"
            )
        if not seeds <= self.max_seeds <= 1_000_000:
            accepts = f"a whole number from {seeds} (the value of --seeds) to 1000000"
            raise invalid_value("max-seeds", self.max_seeds, accepts)
        known = standard_metric_names()
        if not (any_measure or find_column(self.measure, known)):
            raise unknown_metric("until-interval", self.measure, self.measure, known)

    def has_enough_seeds(self, values: list[Any]) -> bool:
        """Return whether a grid point needs no more seeds, given a metric's value in each trial.

        This is so if the confidence interval of the mean is narrow enough, `max_seeds` trials have
        run, or no trial has a value.
        """
        from capray.sweep.stats import summarize

        if self.width == 0:
            return len(values) >= self.max_seeds or all(value is None for value in values)
        summary = summarize(values)
        if len(values) >= self.max_seeds or not summary.trials:
            return True
        if summary.low is None or summary.high is None:
            return False
        return summary.high - summary.low <= self.width

    def seeds_to_add(self, seeds: int) -> int:
        """Return how many more seeds to run at a grid point that has already run `seeds` seeds."""
        remaining = self.max_seeds - seeds
        return min(remaining, max(1, seeds // 2)) if self.width else remaining


def parse_stopping_rule(text: str, seeds: int, max_seeds: int | None = None) -> SeedStoppingRule:
    """Parse the option `--until-interval` into a rule that decides how many seeds a sweep runs.

    For example, `failover_write_us=500ms` adds seeds until the 95% confidence interval of that
    metric is at most 500 ms wide. Raises InputError for invalid text.
    """
    measure, equals, width = text.partition("=")
    column = find_column(measure, standard_metric_names()) or measure
    is_time = column.endswith("_us") and width.strip().endswith(tuple(UNITS_US))
    try:
        number = float(duration_us(width) if is_time else width)
    except ValueError:
        number = 0.0
    if not equals or not measure or not 0 < number < float("inf"):
        accepts = "MEASURE=WIDTH, such as availability=0.02 or failover_write_us=500ms"
        raise invalid_value("until-interval", text, accepts)
    limit = DEFAULT_SEED_FACTOR * seeds if max_seeds is None else max_seeds
    return SeedStoppingRule(measure=measure, width=number, max_seeds=limit)


def convert_stopping_rule(rule: object) -> SeedStoppingRule:
    """Return a stopping rule that may be given as a dictionary. Raises InputError if it is invalid."""
    try:
        return msgspec.convert(rule, SeedStoppingRule)
    except msgspec.ValidationError:
        accepts = (
            'a dictionary such as {"measure": "availability", "width": 0.02, "max_seeds": 100}'
        )
        raise invalid_value("until", rule, accepts) from None
