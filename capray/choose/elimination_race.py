"""Which settings get more runs: a race, in which those that are clearly worse end early.

Decides: how many runs each setting gets, and when one is out.
May not know: what a setting or a count means, where trials are run.
Source: S-Race (Zhang, Georgiopoulos and Anagnostopoulos, GECCO 2013), a race over several counts at
once: a setting is out once another one has beaten it in so many runs that chance does not explain
it, by a sign test. Its correction for many pairs is left out, for it would take twice the runs.

- In one run a setting beats another that is better on no count, and worse on one. Under one seed
  all meet the same requests.
- Settings that gave the same numbers to the last digit in five runs are one, and the first runs on.
- All have the same number of runs at each look, so that the answer depends on the seed alone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import pairwise
from math import comb, fsum
from typing import NamedTuple

from capray.choose.comparison_metrics import (
    Criterion,
    Row,
    correct_answer_share,
    wrong_answer_share,
)
from capray.sweep.stats import paired_difference

ROUNDS = (1, 5, 7, 10)  # runs of each setting at each look: five can win a sign test
CHANCE = 0.05
TIE = 0.01  # of all requests: who answers so few more does not stand first for it
OF_ITS_OWN = (
    "record",
    "linearizable",
)  # a digest names the settings; a verdict may run out of time
Rows = Mapping[int, Mapping[int, Row]]  # setting -> seed -> what it came to


class Standing(NamedTuple):
    """Where the race stands: who is still in it, best first; of the others who beat them, or did
    the same; and whether more runs could change the order."""

    runs: int
    left: tuple[int, ...]
    beaten_by: Mapping[int, int]
    certain: bool


def beats(one: Row, other: Row, counts: Sequence[Criterion]) -> bool:
    """Whether the first is worse on no count, and better on one."""
    signs = [count.apart(count.value(one), count.value(other)) for count in counts]
    return min(signs, default=0) >= 0 and max(signs, default=0) > 0


def surely_beats(
    one: Mapping[int, Row], other: Mapping[int, Row], counts: Sequence[Criterion]
) -> bool:
    """Whether the first beat the second in more runs than chance explains (a one-sided sign
    test)."""
    both = one.keys() & other.keys()
    won = sum(beats(one[seed], other[seed], counts) for seed in both)
    lost = sum(beats(other[seed], one[seed], counts) for seed in both)
    fought = won + lost
    return fought > 0 and sum(comb(fought, k) for k in range(won, fought + 1)) <= CHANCE * 2**fought


def ranking_key(rows: Mapping[int, Row]) -> tuple[float, float]:
    """Where a setting stands, the best first: by the share of requests that were answered, and
    right; of those that are as good to a hundredth by the share that was answered wrongly."""
    good, old = (
        fsum(map(of, rows.values())) / len(rows)
        for of in (correct_answer_share, wrong_answer_share)
    )
    return -round(good, 2), old


def race(
    settings: int,
    first_seed: int,
    run: Callable[[Sequence[tuple[int, int]]], None],
    rows: Rows,
    counts: Callable[[], Sequence[Criterion]],
) -> Iterator[Standing]:
    """Run settings, by their numbers, until their order is certain, and yield each look. `run` puts
    what it is asked for (a setting, a seed) into `rows`."""
    left, beaten_by = list(range(settings)), dict[int, int]()
    ran = 0
    for runs in ROUNDS:
        seeds = range(first_seed + ran, first_seed + runs)
        run([(one, seed) for seed in seeds for one in left])
        if ran:  # one run puts out nobody
            beaten_by |= _alike(left, rows)
            left = [one for one in left if one not in beaten_by]
            beaten_by |= _beaten(left, rows, counts())
        left = sorted(
            (one for one in left if one not in beaten_by), key=lambda it: ranking_key(rows[it])
        )
        ran = runs
        certain = runs > 1 and _is_certain(left, rows)
        yield Standing(runs, tuple(left), beaten_by, certain)
        if certain:
            return


def _alike(left: Sequence[int], rows: Rows) -> dict[int, int]:
    """Those that did in every run just what one before them did."""
    seen: dict[object, int] = {}
    out = {}
    for one in left:
        numbers = tuple(
            tuple(value for name, value in row.items() if name not in OF_ITS_OWN)
            for _, row in sorted(rows[one].items())
        )
        if (first := seen.setdefault(numbers, one)) != one:
            out[one] = first
    return out


def _beaten(left: Sequence[int], rows: Rows, counts: Sequence[Criterion]) -> dict[int, int]:
    """Those that another one surely beats, and the best of these."""
    out = {}
    for one in left:
        better = [
            other for other in left if other != one and surely_beats(rows[other], rows[one], counts)
        ]
        if better:
            out[one] = min(better, key=lambda other: ranking_key(rows[other]))
    return out


def _is_certain(order: Sequence[int], rows: Rows) -> bool:
    """Whether each is surely as good as the next one, as far as a person would care."""
    for one, other in pairwise(order):
        ours, theirs = (
            {seed: correct_answer_share(row) for seed, row in rows[it].items()}
            for it in (one, other)
        )
        found = paired_difference(theirs, ours)
        if found.low is None or found.low < -TIE:
            return False
    return True
