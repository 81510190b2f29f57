"""The one rule that decides whether a value from real servers agrees with the simulation.

A real value agrees if it lies in the range of the simulated trials, widened on both sides by the
precision of the measurement. Two clauses keep the precision from hiding a qualitative difference:

- A loss of zero agrees only with a simulated trial that lost nothing, and any other loss only with a
  trial that lost something. Otherwise one lost write would agree with a model that never loses any.
- An event that never happened agrees only with a simulated trial in which it never happened.

If some values are only bounds, a verdict must hold for all values that those bounds allow. Otherwise
the comparison is undecided. A real event that had not happened is such a bound, because simulated
trials that ran longer may have seen it later.

The rule does not look at the distribution inside the range. A real value between two distinct
outcomes of the simulation therefore agrees, although no simulated trial is close to it.
"""

import sys
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from capray.measures.reading_types import NEVER, Kind, Limits, Reading

LARGEST = sys.float_info.max  # The most that a lower bound allows, apart from `NEVER`.
ROUNDING = 1e-9  # Sums such as 0.1 + 0.2 must not decide a verdict.


class Agreement(NamedTuple):
    """The verdict on one real value.

    Attributes:
        agrees: Whether the value agrees. It is None if the real value or all simulated values are
            unknown, which counts neither as agreement nor as disagreement.
        lowest: The lowest simulated value, which can be `NEVER`, or None if no trial has a value.
        highest: The highest simulated value, likewise.
        unknown_trials: The number of simulated trials that have no value.
    """

    agrees: bool | None
    lowest: float | None
    highest: float | None
    unknown_trials: int


def judge_agreement(
    real: float | None,
    simulated: Iterable[float | None],
    precision: float = 0,
    *,
    is_loss: bool = False,
) -> Agreement:
    """Decide whether a real value agrees with the values of several simulated trials.

    Args:
        real: The real value, `NEVER`, or None if it is unknown.
        simulated: One such value for each simulated trial.
        precision: How far the real value may be from the truth, in the unit of the values.
        is_loss: Whether the values count or time a loss, such as lost writes, so that zero differs
            from every other value.

    >>> judge_agreement(10.4, [9.0, 10.0], precision=0.5).agrees
    True
    >>> judge_agreement(7, [160, 210], precision=12, is_loss=True).agrees
    False
    >>> judge_agreement(1, [0, 0], precision=12, is_loss=True).agrees
    False
    """
    trials = list(simulated)
    known = [value for value in trials if value is not None]
    lowest, highest = min(known, default=None), max(known, default=None)
    if real is None or not known:
        agrees = None
    elif real == NEVER or (is_loss and real == 0):
        agrees = real in known
    else:
        happened = [value for value in known if value != NEVER]
        margin = precision + ROUNDING
        is_possible = any(happened) if is_loss else bool(happened)
        agrees = is_possible and min(happened) - margin <= real <= max(happened) + margin
    return Agreement(agrees, lowest, highest, len(trials) - len(known))


def judge_readings(
    real: Reading, simulated: Sequence[Reading], precision: float = 0, *, is_loss: bool = False
) -> bool | None:
    """Apply `judge_agreement` to values that may be bounds, and return None if it is undecided."""

    def agrees(value: float, values: Iterable[float]) -> bool | None:
        return judge_agreement(value, values, precision, is_loss=is_loss).agrees

    if real.rank is None or all(it.rank is None for it in simulated):
        return None
    least, most = _ends(real)
    lows, highs = zip(*(_ends(it) for it in simulated if it.kind is not Kind.NOT_APPLICABLE))
    if all(agrees(value, values) for value in (least, most) for values in (lows, highs)):
        return True
    if real.never_ended and real.waited_us:
        least = real.waited_us
    nearest = min(max(min(lows), least), most)
    may_both_be_endless = min(most, max(highs)) >= LARGEST
    return None if may_both_be_endless or agrees(nearest, lows + highs) else False


def _ends(reading: Reading) -> Limits:
    """Return a reading's limits as values of `judge_agreement`, for which infinity is `NEVER`."""
    if reading.never_ended:
        return Limits(NEVER, NEVER)
    return Limits(reading.limits.least, min(reading.limits.most, LARGEST))
