"""The racing algorithm that decides how many trials each candidate configuration gets.

Candidates run in rounds, and those that are clearly worse are eliminated after each round except
the first. The method is S-Race (Zhang, Georgiopoulos and Anagnostopoulos, GECCO 2013), which
compares several metrics at once with a sign test. Its correction for multiple comparisons is
omitted, because it would double the number of trials.

- Under one seed, all candidates receive the same requests. A candidate wins that seed against
  another if it is better on at least one metric and worse on none.
- Candidates with identical results after five seeds are duplicates, and only the first continues.
- A requirement must hold in every trial, so winning most seeds says nothing about it. A candidate
  that has met the requirements is therefore never eliminated by one that has not, and returns to the
  race if its winner violates them later.
- All remaining candidates have the same number of trials after each round, so the outcome depends
  only on the seed.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import pairwise
from math import comb, fsum
from typing import NamedTuple

from capray.addons.choose.comparison_metrics import (
    Criterion,
    correct_answer_share,
    wrong_answer_share,
)
from capray.addons.choose.constraints import Constraint
from capray.common.plain_data import Row
from capray.measures.readings import read
from capray.sweep.stats import paired_difference

# The total number of trials per candidate after each round. A sign test needs at least five.
ROUNDS = (1, 5, 7, 10)
CHANCE = 0.05
TIE = 0.01  # Fractions of correct responses that differ by at most this much are a tie.
OF_ITS_OWN = (
    "record",
    "linearizable",
    # These columns are ignored when looking for duplicates. The digest covers the settings, and the
    # checker may run out of budget.
)
Rows = Mapping[int, Mapping[int, Row]]  # The result rows, by candidate and seed.


class Standing(NamedTuple):
    """The state of the race after a round.

    Attributes:
        runs: The number of trials that each remaining candidate has had.
        left: The remaining candidates, best first.
        beaten_by: For each eliminated candidate, the candidate that beat or duplicated it.
        certain: Whether the ranking is settled, so that more trials are unnecessary.
    """

    runs: int
    left: tuple[int, ...]
    beaten_by: Mapping[int, int]
    certain: bool


def beats(one: Row, other: Row, counts: Sequence[Criterion]) -> bool:
    """Return whether the first trial is better on at least one criterion and worse on none.

    The first trial does not win if it lacks a value that the other trial has, or has only a lower
    bound of a harm whose limit the other trial knows.
    """
    values = [(count.value(one), count.value(other)) for count in counts]
    if any(ours is None and theirs is not None for ours, theirs in values):
        return False
    if any(it.is_riskier(read(one, it.column), read(other, it.column)) for it in counts):
        return False
    signs = [count.apart(*both) for count, both in zip(counts, values)]
    return min(signs, default=0) >= 0 and max(signs, default=0) > 0


def surely_beats(
    one: Mapping[int, Row], other: Mapping[int, Row], counts: Sequence[Criterion]
) -> bool:
    """Return whether the first candidate won significantly more seeds (a one-sided sign test)."""
    both = one.keys() & other.keys()
    won = sum(beats(one[seed], other[seed], counts) for seed in both)
    lost = sum(beats(other[seed], one[seed], counts) for seed in both)
    fought = won + lost
    return fought > 0 and sum(comb(fought, k) for k in range(won, fought + 1)) <= CHANCE * 2**fought


def ranking_key(rows: Mapping[int, Row]) -> tuple[float, float]:
    """Return the key that sorts candidates from best to worst, given a candidate's rows by seed.

    Candidates are ranked by their mean fraction of correct responses, rounded to 1%. Ties go to the
    candidate with fewer stale reads and lost writes.
    """
    correct, wrong = (
        fsum(map(metric, rows.values())) / len(rows)
        for metric in (correct_answer_share, wrong_answer_share)
    )
    return -round(correct, 2), wrong


def race(
    settings: int,
    first_seed: int,
    run: Callable[[Sequence[tuple[int, int]]], None],
    rows: Rows,
    counts: Callable[[], Sequence[Criterion]],
    requirements: Sequence[Constraint] = (),
) -> Iterator[Standing]:
    """Run rounds of trials until the ranking is settled, and yield the standing after each round.

    `settings` is the number of candidates. `run` receives (candidate, seed) pairs and must store
    their results in `rows`. The race also ends after the last of `ROUNDS`.
    """

    def meets(candidate: int) -> bool:
        return all(it.granted(it.worst_of(rows[candidate].values())) for it in requirements)

    def may_replace(winner: int, loser: int) -> bool:
        return meets(winner) or not meets(loser)

    left, beaten_by = list(range(settings)), dict[int, int]()
    for runs in ROUNDS:
        seeds = range(first_seed, first_seed + runs)
        while missing := [(it, seed) for seed in seeds for it in left if seed not in rows[it]]:
            run(missing)
            for loser, winner in list(beaten_by.items()):
                if not may_replace(winner, loser):
                    del beaten_by[loser]
                    left.append(loser)
        if runs > 1:  # A single trial is too little evidence to eliminate a candidate.
            beaten_by |= _find_duplicates(left, rows)
            left = [candidate for candidate in left if candidate not in beaten_by]
            beaten_by |= _find_beaten(left, rows, counts(), may_replace)
        left = sorted(
            (candidate for candidate in left if candidate not in beaten_by),
            key=lambda number: ranking_key(rows[number]),
        )
        certain = runs > 1 and _is_certain(left, rows)
        yield Standing(runs, tuple(left), beaten_by, certain)
        if certain:
            return


def _find_duplicates(left: Sequence[int], rows: Rows) -> dict[int, int]:
    """Map each candidate whose results are identical to an earlier candidate's to that
    candidate.
    """
    seen: dict[object, int] = {}
    duplicates = {}
    for candidate in left:
        numbers = tuple(
            tuple(
                tuple(value.items()) if isinstance(value, dict) else value
                for name, value in row.items()
                if name not in OF_ITS_OWN
            )
            for _, row in sorted(rows[candidate].items())
        )
        if (first := seen.setdefault(numbers, candidate)) != candidate:
            duplicates[candidate] = first
    return duplicates


def _find_beaten(
    left: Sequence[int],
    rows: Rows,
    counts: Sequence[Criterion],
    may_replace: Callable[[int, int], bool],
) -> dict[int, int]:
    """Map each significantly beaten candidate to the best-ranked candidate that beats it.

    `may_replace(winner, loser)` says whether the requirements allow that elimination.
    """
    winners = {}
    for candidate in left:
        better = [
            other
            for other in left
            if other != candidate
            and surely_beats(rows[other], rows[candidate], counts)
            and may_replace(other, candidate)
        ]
        if better:
            winners[candidate] = min(better, key=lambda other: ranking_key(rows[other]))
    return winners


def _is_certain(order: Sequence[int], rows: Rows) -> bool:
    """Return whether each candidate is at worst `TIE` behind the next, with 95% confidence."""
    for candidate, other in pairwise(order):
        ours, theirs = (
            {seed: correct_answer_share(row) for seed, row in rows[number].items()}
            for number in (candidate, other)
        )
        difference = paired_difference(theirs, ours)
        if difference.low is None or difference.low < -TIE:
            return False
    return True
