"""Classify the change of each metric between two results, for example as a regression.

This classification is the `Verdict`. It decides whether the change fails a regression test.

`point_differences.py` collects the facts about a value, and `ChangeFacts.verdict` weighs them.

Two kinds of regression are tolerated, because harmless changes cause them all the time:

- A small change can be significant. If a change hardly alters the course of a trial, the paired
  differences have almost no variance, so a t test detects microseconds. More seeds do not help.
- A configuration that is not linearizable anyway has rare anomalies of reads, and any changed timer
  moves them to other seeds and points.

Neither rule applies to damage, which is any anomaly that concerns more than reads. A threshold from
the user can replace both rules (`Thresholds.replaces_tolerance`).
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any, NamedTuple

from capray.measures.findings import anomaly_kind_of, unit_of
from capray.sweep.stats import round_significant

FRACTION_TOLERANCE = 0.01  # one percentage point
RELATIVE_TOLERANCE = 0.1  # of the baseline's mean, for a metric that is no fraction


class Verdict(StrEnum):
    """What a comparison concludes about one metric at one point."""

    NEW = "new"  # The baseline has the same seed and no such anomaly at this point.
    TOLERATED_ANOMALY = "tolerated_anomaly"  # It is new, but the baseline was not linearizable.
    SIGNIFICANT = "significant"
    TOLERATED = "tolerated"  # The change is significant and for the worse, but small.
    EVERY_PAIR = "every_pair"  # The change is not significant, but large in every paired trial.
    UNDECIDED = "undecided"  # The change may be large, but could be chance.
    UNTESTED = "untested"  # The trials are too few for a test, or too unequal in length.
    NOT_SIGNIFICANT = "not_significant"


NEW_ANOMALIES = (Verdict.NEW, Verdict.TOLERATED_ANOMALY)


class ChangeFacts(NamedTuple):
    """The facts about one metric at one point from which its verdict follows.

    Attributes:
        point_differs: Whether the test of this point is significant, or None without a test.
        configuration_differs: Whether the test over all points of the configuration is significant.
        has_new_anomaly: Whether a trial has an anomaly that the baseline lacks at this point.
        in_every_pair: Whether each of at least three paired trials shows a large change.
        may_be_large: Whether the mean changed much, or trials without a value may hide a change.
        is_small_regression: Whether a change for the worse is within the tolerance.
        is_known_anomaly: Whether the baseline's inconsistency can explain a new anomaly.
    """

    point_differs: bool | None
    configuration_differs: bool
    has_new_anomaly: bool
    in_every_pair: bool
    may_be_large: bool
    is_small_regression: bool
    is_known_anomaly: bool

    @property
    def verdict(self) -> Verdict:
        """The verdict on the change. If several facts apply, the strongest evidence decides."""
        is_significant = self.point_differs or self.configuration_differs
        if self.has_new_anomaly:
            is_excused = self.is_known_anomaly and not is_significant
            return Verdict.TOLERATED_ANOMALY if is_excused else Verdict.NEW
        if is_significant:
            return Verdict.TOLERATED if self.is_small_regression else Verdict.SIGNIFICANT
        if self.in_every_pair:
            return Verdict.EVERY_PAIR
        if self.may_be_large:
            return Verdict.UNDECIDED
        return Verdict.UNTESTED if self.point_differs is None else Verdict.NOT_SIGNIFICANT

    def as_fields(self) -> dict[str, Any]:
        """Return the verdict and the flags that `capray compare --json` prints with it."""
        verdict = self.verdict
        return {
            "told_apart": verdict in NEW_ANOMALIES or self.point_differs,
            "new_anomaly": verdict in NEW_ANOMALIES,
            "configuration_told_apart": self.configuration_differs,
            "in_every_pair": self.in_every_pair,
            "undecided": verdict is Verdict.UNDECIDED,
            "verdict": verdict.value,
        }


NO_FACTS = ChangeFacts(None, False, False, False, False, False, False)  # A value without a test.


def is_read_anomaly(measure: str) -> bool:
    """Return whether a metric reports stale reads, session violations or non-linearizability."""
    kind = anomaly_kind_of(measure)
    return kind is not None and kind.is_of_reads


def is_damage(measure: str) -> bool:
    """Return whether a metric reports an anomaly beyond reads, such as a loss or a broken lock."""
    kind = anomaly_kind_of(measure)
    return kind is not None and not kind.is_of_reads


def is_within_tolerance(measure: str, baseline: float, change: float) -> bool:
    """Return whether a regression of size `change` is small enough to be tolerated by default.

    `baseline` is the metric's earlier mean. Damage, such as a lost write, is never tolerated.
    """
    if is_damage(measure):
        return False
    if unit_of(measure) == "share":
        return abs(change) <= FRACTION_TOLERANCE
    return abs(change) <= round_significant(RELATIVE_TOLERANCE * abs(baseline))


def is_tolerated(line: Mapping[str, Any]) -> bool:
    """Return whether a compared value got worse in a way that does not fail a regression test."""
    return line.get("verdict") in (Verdict.TOLERATED, Verdict.TOLERATED_ANOMALY)
