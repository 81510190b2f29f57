"""What the runs of all settings come to: which are best, which did the same, which values decide.

Decides: which settings stand in the answer, and in which order.
May not know: how trials were run, the words of the answer.

A setting stands there if no other is as good on every count and better on one, by the means over
all runs.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations

from capray.choose.comparison_metrics import ALL, CUT_OFF, OTHERS, TRUTH, Criterion, Row
from capray.choose.constraints import Constraint, find_conflicting_constraints
from capray.choose.elimination_race import Standing, ranking_key
from capray.choose.trials import CandidateTrials
from capray.sweep.stats import paired_difference


class Findings:
    """What the runs of all settings come to. `best`: those that stand in the answer, `others`: the
    rest, both the best first."""

    def __init__(self, trials: CandidateTrials, standing: Standing) -> None:
        self.trials, self.wishes, self.counts = trials, trials.asked.wishes, trials.counts
        columns = [count.column for count in self.counts] + [wish.measure for wish in self.wishes]
        self.means = [
            {column: trials.summary(one, column).mean for column in columns}
            for one in range(len(trials.settings))
        ]
        self.known: dict[tuple[int, int, str], int] = {}
        self.than = dict(standing.beaten_by)
        self.left = sorted(standing.left, key=self.place)
        self.best = self._best(self.left)
        self.others = sorted(self.than, key=self.place)
        self.seed = trials.typical_seed(self.best)

    def place(self, one: int) -> tuple[float, float]:
        return ranking_key(self.trials.rows[one])

    def apart(self, one: int, other: int, count: Criterion) -> int:
        """1 where the first is better on average, and surely; -1 where the other is."""
        if (one, other, count.column) not in self.known:
            sign = count.apart(self.means[one][count.column], self.means[other][count.column])
            sure = sign and self._are_apart(one, other, count)
            self.known[one, other, count.column] = sign if sure else 0
        return self.known[one, other, count.column]

    def _are_apart(self, one: int, other: int, count: Criterion) -> bool:
        """Whether the 95 % interval of their difference, run by run, leaves out 0; or only one of
        them ever had any, as of lost writes: a single one proves that it can."""
        ours, theirs = (
            {seed: count.value(row) for seed, row in self.trials.rows[it].items()}
            for it in (one, other)
        )
        never = [not any(values.values()) for values in (ours, theirs)]
        return never[0] != never[1] or paired_difference(ours, theirs).apart is not False

    def _as_good(self, one: int, other: int) -> bool:
        return all(self.apart(one, other, count) >= 0 for count in self.counts)

    def _best(self, left: Sequence[int]) -> list[int]:
        """Those that no other is as good as; of equal ones the better known. With wishes the
        settings that grant them come first, and where there are any, they are all."""
        short = {one: sum(wish.short_by(self.means[one]) for wish in self.wishes) for one in left}
        ordered = sorted(left, key=short.__getitem__)
        granted = [one for one in ordered if not short[one]] or ordered
        best: list[int] = []
        for one in ordered:
            better = [
                other
                for other in granted
                if other != one
                and other not in self.than  # else, within a slack, all could put one another out
                and self._as_good(other, one)
                and (other < one or not self._as_good(one, other))
            ]
            if better or one not in granted:
                self.than[one] = (better or granted)[0]
            else:
                best.append(one)
        return best

    def lacks(self, one: int, among: Sequence[int]) -> list[Criterion]:
        """The counts on which another one of these is better."""
        return [
            count
            for count in self.counts
            if any(self.apart(other, one, count) > 0 for other in among)
        ]

    def tells(self, count: Criterion, lines: Sequence[int]) -> bool:
        """Whether a column tells any of these apart; a single one from all others."""
        others = lines if len(lines) > 1 else range(len(self.means))
        return any(self.apart(one, other, count) for one in lines for other in others)

    def same_as(self, one: int) -> list[int]:
        """Those that were left out though they did just as well."""
        return [
            other
            for other in sorted(self.than)
            if self._as_good(other, one)
            and self._as_good(one, other)
            and self.grants(other) == self.grants(one)
        ]

    def instead_of(self, one: int) -> int:
        """The one in the answer for which a setting is left out; itself, where it stands there."""
        while one in self.than:
            one = self.than[one]
        return one

    def seed_of(self, one: int) -> int:
        """Of the run whose numbers are shown."""
        rows = self.trials.rows[one]
        return self.seed if self.seed in rows else min(rows)

    def row(self, one: int) -> Row:
        """These numbers."""
        return self.trials.rows[one][self.seed_of(one)]

    def answers_all(self, one: int) -> bool:
        """On both sides of the cut."""
        return all((self.means[one][count.column] or 0.0) >= ALL for count in (CUT_OFF, OTHERS))

    def tells_truth(self, one: int) -> bool:
        """In every run."""
        return self.means[one].get(TRUTH.column) == 1

    # ---- wishes ----------------------------------------------------------------------------------
    def grants(self, one: int) -> bool:
        """Whether a setting grants all wishes."""
        return all(wish.granted(self.means[one]) for wish in self.wishes)

    def excluded(self) -> tuple[Constraint, ...]:
        """The wishes that no setting grants together. Who is out of the race is better on none."""
        return find_conflicting_constraints(self.wishes, [self.means[one] for one in self.left])

    def deciding(self, one: int) -> tuple[str, ...]:
        """The fewest of a setting's values with which all that were tried of its store grant the
        wishes; none where all of them do."""
        settings = self.trials.settings
        own = settings[one].moved
        failing = [
            other.moved
            for number, other in enumerate(settings)
            if other.policy == settings[one].policy and not self.grants(number)
        ]
        for size in range(len(own)):
            for names in combinations(own, size):
                if not any(all(it.get(name) == own[name] for name in names) for it in failing):
                    return names
        return tuple(own)
