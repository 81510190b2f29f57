"""The coverage-guided choice of the next schedules in a search.

A schedule that reaches a new abstract state joins a corpus. About half of the later schedules are
mutations of corpus entries, and the rest are new. The corpus is updated only after each batch and
in the order of the schedules, so the same seed finds the same counterexamples on every engine.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple

from capray.addons.guarantees.database_guarantees import LOSSLESS
from capray.addons.searching.evaluate import Outcome
from capray.addons.searching.generate import (
    LENGTHS_S,
    FaultOpportunity,
    Schedule,
    SearchSpace,
    generate_schedule,
    mutate_schedule,
    parse_scenario_quietly,
    vary_schedule,
)
from capray.addons.searching.recovery_schedules import generate_recovery_schedule
from capray.replica import SECOND
from capray.replica.random_streams import Stream
from capray.scenario.scenario import Scenario

BATCH = 16
MOST_LEADS = 200
# Some faults void the `LOSSLESS` claims, so a schedule is sampled up to `DRAWS` times until one applies.
DRAWS = 3


class CorpusEntry(NamedTuple):
    """A schedule that reached new `states`, with the `moments` at which to add faults to it."""

    schedule: Schedule
    moments: tuple[FaultOpportunity, ...]
    states: tuple[str, ...]


class Search:
    """The state of a search: its corpus of schedules, the states reached and the claims checked.

    `promised` returns the claims that apply to a scenario. It is None if the user named the claims,
    because no fault voids those.
    """

    def __init__(
        self,
        plan: SearchSpace,
        seed: int = 0,
        promised: Callable[[Scenario], Sequence[str]] | None = None,
    ) -> None:
        self.plan = plan
        self.promised = promised
        self.seed = seed
        self.tried = 0
        self.found = ""  # The claim whose counterexample is being minimized.
        self.cut_mode = ""  # What partitions do to messages, or "" if no trial has had one.
        self.judged: Counter[str] = Counter()  # The number of trials that checked each claim.
        self.unmeasured: dict[str, str] = {}  # The claims whose metric was missing in some trial.
        self.leads: list[CorpusEntry] = []
        self.seen: dict[str, int] = {}  # The number of trials that reached each state.
        # For each load duration, the number of its trials and of the new states that they reached.
        self.lengths = {length: (0, 0) for length in LENGTHS_S}

    def batch(self) -> list[Schedule]:
        """Generate the next batch of schedules."""
        return [self._next(self.tried + i) for i in range(BATCH)]

    def _next(self, number: int) -> Schedule:
        dice = Stream(self.seed, "search", number)
        variation = Stream(self.seed, "variation", number)
        plan = self.plan
        if plan.recovery and (number + 1) % plan.recovery == 0:
            schedule = generate_recovery_schedule(dice, plan, number // plan.recovery)
            return vary_schedule(variation, plan, schedule)
        for _ in range(DRAWS - 1):
            schedule = self._sample(dice, variation)
            if self.promised is None:
                return schedule
            if LOSSLESS.intersection(self.promised(parse_scenario_quietly(schedule.raw))):
                return schedule
        return self._sample(dice, variation)

    def _sample(self, dice: Stream, variation: Stream) -> Schedule:
        if self.leads and dice.below(2):
            # Take the newer of two random entries, because new entries are the least explored.
            lead = self.leads[max(dice.below(len(self.leads)), dice.below(len(self.leads)))]
            return mutate_schedule(dice, self.plan, lead.schedule, lead.moments)
        schedule = generate_schedule(dice, self.plan, self._length(dice))
        return vary_schedule(variation, self.plan, schedule)

    def _length(self, dice: Stream) -> int:
        """Sample a workload duration in seconds, weighted by new states per simulated second."""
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
        """Record which claims a trial checked, and which lacked their metric."""
        self.judged.update(outcome.judged)
        self.unmeasured |= outcome.unmeasured

    def take(self, schedules: Sequence[Schedule], outcomes: Sequence[Outcome]) -> None:
        """Update the coverage statistics and the corpus with the outcomes of a batch."""
        for schedule, outcome in zip(schedules, outcomes):
            if schedule.raw.get("until_settled"):
                continue  # Mutations would crowd a recovery schedule with faults, at a high cost.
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
