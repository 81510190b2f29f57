"""The search: schedules in batches, led by what was new, until one breaks a claim.

Decides: which schedule is tried next.
May not know: where it is tried, files.

Schedules are numbered. What leads the drawing is taken in by batch, in the order of their numbers:
so the same seed makes the same finds, wherever the trials run.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from capray.replica.random_streams import Stream
from capray.searching.evaluate import Outcome
from capray.searching.generate import (
    LENGTHS_S,
    SECOND,
    FaultOpportunity,
    Schedule,
    SearchSpace,
    generate_schedule,
    mutate_schedule,
)

BATCH = 16
MOST_LEADS = 200


class CorpusEntry(NamedTuple):
    """A schedule that showed something new."""

    schedule: Schedule
    moments: tuple[FaultOpportunity, ...]
    states: tuple[str, ...]


class Search:
    """What is known so far, and what is to be tried next."""

    def __init__(self, plan: SearchSpace, seed: int = 0) -> None:
        self.plan = plan
        self.seed = seed
        self.tried = 0
        self.found = ""  # the claim of a find that is being made small
        self.judged: Counter[str] = Counter()  # how many trials were held against each claim
        self.unmeasured: dict[str, str] = {}  # those whose measure some trial had not
        self.leads: list[CorpusEntry] = []
        self.seen: dict[str, int] = {}  # state -> how many trials met it
        self.lengths = {
            length: (0, 0) for length in LENGTHS_S
        }  # trials, and states first met in them

    def batch(self) -> list[Schedule]:
        """The next schedules."""
        return [self._next(self.tried + i) for i in range(BATCH)]

    def _next(self, number: int) -> Schedule:
        dice = Stream(self.seed, "search", number)
        if self.leads and dice.below(2):
            # the newer of two, as often as not: what was just found is least explored
            lead = self.leads[max(dice.below(len(self.leads)), dice.below(len(self.leads)))]
            return mutate_schedule(dice, self.plan, lead.schedule, lead.moments)
        return generate_schedule(dice, self.plan, self._length(dice))

    def _length(self, dice: Stream) -> int:
        """Of a new schedule's load, in seconds: the more often the more it shows for what it costs."""
        worth = [
            (1_000_000 * (1 + states) // ((1 + trials) * length), length)
            for length, (trials, states) in self.lengths.items()
        ]
        at = dice.below(sum(weight for weight, _ in worth))
        for weight, length in worth:
            at -= weight
            if at < 0:
                break
        return length

    def note(self, outcome: Outcome) -> None:
        """Remember what a trial was held against."""
        self.judged.update(outcome.judged)
        self.unmeasured |= outcome.unmeasured

    def take(self, schedules: Sequence[Schedule], outcomes: Sequence[Outcome]) -> None:
        """Learn from a batch."""
        for schedule, outcome in zip(schedules, outcomes):
            new = tuple(state for state in outcome.states if state not in self.seen)
            for state in outcome.states:
                self.seen[state] = self.seen.get(state, 0) + 1
            length = schedule.raw["duration_us"] // SECOND
            if length in self.lengths:
                trials, states = self.lengths[length]
                self.lengths[length] = trials + 1, states + len(new)
            if new:
                self.leads.append(CorpusEntry(schedule, outcome.moments, new))
        self.leads = self.leads[-MOST_LEADS:]
        self.tried += len(schedules)
