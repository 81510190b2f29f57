"""How many seeds a point gets where the user asks for an interval and not for a number
(`--until-interval MEASURE=WIDTH`).

Decides: when an interval is narrow enough, and how many seeds come next.
May not know: how trials are run, what a measure means.

- A point is looked at when all its seeds so far have ended, and seeds are taken in their order. So
  which seeds it gets depends on the scenario alone, not on the engine or a kill.
- Each look comes after half as many seeds again, so that there are few.
- Stopping at a narrow interval is a fixed-width sequential procedure (Chow and Robbins 1965): the
  interval holds the stated 95 % only as the width goes to 0. That of few seeds is narrow by chance too
  often, and covers somewhat less: with 3 to 8 seeds 91 % or more, of 100,000 normal samples. A larger
  `--seeds`, which each point gets at first, makes up for that.
"""

from __future__ import annotations

from difflib import get_close_matches
from functools import lru_cache
from typing import Any

import msgspec

from capray.errors import UNITS_US, duration_us, invalid_value
from capray.measures.applications import bank
from capray.measures.measure import current_name, measure
from capray.record.record import FaultWindow, Record

FEWEST = 3  # seeds before the first look: the width of fewer says too little
USUAL = ("availability", "stale_share_during", "failover_write_us")
AT_MOST = 20  # times the seeds at first, where no other limit is given


@lru_cache(maxsize=1)
def known_measures() -> tuple[str, ...]:
    """The columns that a measurement has, whatever was simulated (columns of sides that only some
    cuts have are not among them)."""
    blocked = ((0, 1), (1, 0), (0, 2), (2, 0))
    cut = FaultWindow(kind="partition", at=0, until=1, groups=((0,), (1, 2)), blocked=blocked)
    empty = Record(
        policy="",
        nodes=3,
        seed=0,
        scenario="",
        history=[],
        faults=[cut],
        versions=[],
        placement={},
        counters={"messages": 0, "bytes": 0},
        end=2,
    )
    return tuple(sorted([*measure(empty), *bank.COLUMNS]))


class SeedStoppingRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Add seeds to a point until the 95 % interval of `measure` is at most `width` wide (in the
    measure's unit), or it has `max_seeds` seeds. With the width 0 it gets all of those at once,
    where any of the first trials has a value."""

    measure: str
    width: float
    max_seeds: int

    def validate(self, seeds: int, any_measure: bool = False) -> None:
        """Refuse what cannot end or says nothing. `seeds`: what each point gets at first;
        `any_measure`: there are measures of the user's own, whose names are not known yet. Raises
        InputError."""
        if self.width == 0 and seeds <= self.max_seeds:
            return
        if not self.width > 0:
            raise invalid_value(
                "until-interval", f"{self.measure}={self.width:g}", "a width above 0"
            )
        if seeds < FEWEST:
            why = "an interval of fewer says too little"
            raise invalid_value("seeds", seeds, f"at least {FEWEST} with --until-interval: {why}")
        if not seeds <= self.max_seeds <= 1_000_000:
            accepts = f"a whole number from --seeds, {seeds}, to 1000000"
            raise invalid_value("max-seeds", self.max_seeds, accepts)
        known = known_measures()
        if current_name(self.measure) not in known and not any_measure:
            near = ", ".join(get_close_matches(self.measure, known, 3, 0.5) or USUAL)
            accepts = f"a measure, narrowed or not: one of {len(known)} columns of the table, such as {near}"
            raise invalid_value("until-interval", self.measure, accepts)

    def narrow(self, values: list[Any]) -> bool:
        """Whether a point with these values, in the order of its seeds, gets no more: narrow
        enough, at the limit, or nowhere measured."""
        from capray.sweep.stats import summarize

        if self.width == 0:
            return len(values) >= self.max_seeds or all(value is None for value in values)
        found = summarize(values)
        if len(values) >= self.max_seeds or not found.trials:
            return True
        known = found.low is not None and found.high is not None
        return known and (found.high or 0) - (found.low or 0) <= self.width

    def more(self, seeds: int) -> int:
        """How many seeds come after the first `seeds`."""
        left = self.max_seeds - seeds
        return min(left, max(1, seeds // 2)) if self.width else left


def parse_until(text: str, seeds: int, max_seeds: int | None = None) -> SeedStoppingRule:
    """`MEASURE=WIDTH` (a width of a `_us` measure may have a unit: `500ms`).  Raises InputError."""
    measure, equals, width = text.partition("=")
    is_time = measure.endswith("_us") and width.strip().endswith(tuple(UNITS_US))
    try:
        number = float(duration_us(width) if is_time else width)
    except ValueError:
        number = 0.0
    if not equals or not measure or not 0 < number < float("inf"):
        accepts = "MEASURE=WIDTH, such as availability=0.02 or failover_write_us=500ms"
        raise invalid_value("until-interval", text, accepts)
    limit = AT_MOST * seeds if max_seeds is None else max_seeds
    return SeedStoppingRule(measure=measure, width=number, max_seeds=limit)
