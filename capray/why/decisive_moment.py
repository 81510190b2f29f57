"""Where a trial's bad end was decided: by its schedule of faults, or by luck, and at which event.

Decides: from which moments runs go on, how many, and what counts as a turn.
May not know: how a run goes on (reseeded_trial_forks.py), the words of the answer
(describe_findings.py).

First the whole schedule is run under other seeds. Where most of these end so too, the schedule
decides, and the question is which of its faults: runs leave just before and just after one, and meet
no later fault. Else luck decides: runs leave the trial at a moment and meet all its faults, and the
time over which more of them end so is halved, event by event.

- The end is asked for as a whole: at least half as many requests fare so as in the trial itself. So
  it has a meaning for runs whose clients ask otherwise.
- Of several faults each is left out in turn, to see which of them it takes.
- Halving finds the event that looks steepest, which may be chance. So both its sides get runs of
  their own, and where these do not differ a wider time is taken.
- All follows from the scenario and the seed: what bounds the number of runs is their messages, not a
  clock.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from capray.errors import invalid_value
from capray.record.record import Record
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial, resolve_scenario
from capray.sweep.stats import wilson_interval
from capray.why.bad_outcomes import ENDS, count_bad_outcomes
from capray.why.narrate_events import (
    FAULT,
    NarratedEvent,
    collect_event_times,
    describe_fault_at_index,
    narrate_events_until,
)
from capray.why.reseeded_trial_forks import START, Branches

S = 1_000_000
WORK = 1_000_000  # messages of all runs: some 20 s of a slow processor
AT_LEAST = 50  # runs, also where each takes long
EACH = 3_000  # what a run costs beside them: the copy, and to judge it
MOST_RUNS, LEAST_RUNS = 12, 5  # from a moment that is told of; none of 5 and all of 5 differ
LUCK = 0.7  # where more trials of other seeds end so, it is not luck
WIDER = 3  # halvings that are taken back at once
MOST_FAULTS = 12  # of more none is left out: it would take minutes
SETTLED_S = (2, 5, 10)  # after the last fault: when the end may show already


class BranchPoint(msgspec.Struct, frozen=True):
    """Of `runs` runs that left the trial just after `at` (microseconds) so many ended as it did.
    0 runs: it has ended so."""

    at: int
    ended: int
    runs: int

    @property
    def share(self) -> float:
        return self.ended / self.runs if self.runs else 1.0

    @property
    def range(self) -> tuple[float, float]:
        """What the true share may be, at 95 %: Wilson's interval."""
        return wilson_interval(self.ended, self.runs) if self.runs else (1.0, 1.0)

    def is_below(self, other: BranchPoint) -> bool:
        """Whether no chance explains that it is less."""
        return self.range[1] < other.range[0]


class Why(msgspec.Struct, frozen=True, kw_only=True):
    """Why a trial ended badly."""

    record: str  # the digest of the trial's record
    end: str  # one of ENDS
    count: int  # of the requests that fared so
    until: int  # the moment at which the runs are judged
    seeds: BranchPoint  # trials of other seeds under the same faults
    by_luck: bool  # else by the schedule
    # the line, by time: runs that leave then, and meet no later fault unless `by_luck`
    points: list[BranchPoint]
    turn: (
        tuple[BranchPoint, BranchPoint] | None
    )  # just before it was decided, and just after; None: it grew
    events: list[NarratedEvent]  # what happened between these, what tells most first
    needed: list[NarratedEvent] = []  # of several faults those without which it does not end so
    kinds: tuple[str, ...] = ()  # of all its faults


class DecisiveMomentSearch:
    """How likely the end was at the moments that were looked at."""

    def __init__(
        self, branches: Branches, record: Record, enough: int, tick: Callable[[int, int], None]
    ) -> None:
        self.branches = branches
        self.record = record
        self.enough = enough
        self.tick = tick  # told of each moment looked at, and of the runs so far
        self.by_luck = True
        self.points: dict[int, BranchPoint] = {}
        self.work = self.runs = 0
        self.most_work = max(WORK, AT_LEAST * self._cost(START))
        self.usual = min(MOST_RUNS, max(LEAST_RUNS, WORK // 6 // self._cost(START)))

    def _cost(self, at: int) -> int:
        """What a run from a moment costs, in messages."""
        messages = self.record.counters["messages"]
        return EACH + messages * (self.branches.until - at) // self.record.end

    def look(self, at: int, runs: int = 0) -> BranchPoint:
        """Have more runs leave at a moment, as many as usual unless it is said."""
        runs = runs or self.usual
        there = self.points.get(at, BranchPoint(at, 0, 0))
        lucks = range(there.runs, there.runs + runs)
        counts = self.branches.leave(at, lucks, scheduled=self.by_luck)
        self.work += runs * self._cost(at)
        self.runs += runs
        self.tick(at, self.runs)
        ended = there.ended + sum(count >= self.enough for count in counts)
        self.points[at] = BranchPoint(at, ended, there.runs + runs)
        return self.points[at]

    # ---- the schedule ----------------------------------------------------------------------------
    def which_fault(self, begins: Sequence[int]) -> tuple[BranchPoint, BranchPoint] | None:
        """Just before and just after the fault that decided; None where none did."""
        self.by_luck, self.points = False, {}
        low, high = 0, len(begins) - 1
        before = self.look(begins[0] - 1 if begins else START)
        if not begins or before.share > LUCK:
            return None
        while low < high:  # the first after which it is likely
            middle = (low + high) // 2
            if self.look(begins[middle]).share > before.share + (1 - before.share) / 2:
                high = middle
            else:
                low = middle + 1
        self.look(START, LEAST_RUNS)
        before, after = (
            self.points.get(at) or self.look(at) for at in (begins[low] - 1, begins[low])
        )
        return (before, after) if before.is_below(after) else None

    # ---- luck ------------------------------------------------------------------------------------
    def which_event(self, instants: Sequence[int]) -> tuple[BranchPoint, BranchPoint] | None:
        """Just before and just after the event that decided, or a short time that did; None where it
        grew more likely bit by bit."""
        moments = [START, *instants]
        sides = [(0, len(moments) - 1)]
        low, high = self.points[START], self.end
        while self.work < self.most_work and sides[-1][1] - sides[-1][0] > 1:
            middle = sum(sides[-1]) // 2
            there = self.look(moments[middle], LEAST_RUNS)
            if there.share - low.share > high.share - there.share:
                high, place = there, (sides[-1][0], middle)
            else:
                low, place = there, (middle, sides[-1][1])
            sides.append(place)
        for one, other in sides[:0:-WIDER]:
            before, after = self._sure(moments[one]), self._sure(moments[other])
            if before.is_below(after):
                return before, after
        return None

    def _sure(self, at: int) -> BranchPoint:
        """What is known of a moment after twice as many runs as usual."""
        if at >= self.branches.until:
            return self.end
        there = self.points.get(at, BranchPoint(at, 0, 0))
        more = 2 * self.usual - there.runs
        return self.look(at, more) if more > 0 else there

    @property
    def end(self) -> BranchPoint:
        """The end itself, where nothing is open any more."""
        return BranchPoint(self.branches.until, 0, 0)


def why(
    scenario: Scenario | dict[str, Any],
    seed: int = 0,
    end: str = "",
    tick: Callable[[int, int], None] = lambda at, runs: None,
    names: Sequence[str] = (),
) -> Why | None:
    """Why a trial ended badly; None where it did not. `end`: of several bad ends the one that is
    asked about, one of ENDS; else the worst. `tick` is told of each moment looked at, and of the
    runs so far; `names`: of the machines. Raises InputError; Failed where the policy raised in a run.

    >>> cut = {"shape": "0|1,2", "at": "2s", "for": "1s"}
    >>> answer = why({"policy": "rdbms", "nodes": 3, "faults": [cut], "duration": "4s"})
    >>> answer.end, answer.by_luck, answer.events[0].said
    ('unanswered', False, '1 of 3 machines, the leader, was cut off for 1 s')
    """
    if end and end not in ENDS:
        raise invalid_value("end", end, f"one of {', '.join(ENDS)}")
    scenario = resolve_scenario(scenario)
    record, early = _records(scenario, seed)
    there = count_bad_outcomes(record)
    end = end or next(iter(there), "")
    if end not in there:
        return None
    counts = [(one.end, ENDS[end].count(one)) for one in early]
    settled = [(at, count) for at, count in counts if count >= 0.9 * there[end]]
    until, count = settled[0] if settled else (record.end, there[end])
    line = DecisiveMomentSearch(
        Branches(scenario, seed, until, ENDS[end].count), record, -(-count // 2), tick
    )
    seeds = line.look(START)
    if seeds.share > LUCK:
        turn = line.which_fault(sorted({fault.at for fault in record.faults if fault.at < until}))
    else:
        turn = line.which_event(collect_event_times(Trial(scenario, seed), until))
    return Why(
        record=record.digest(),
        end=end,
        count=there[end],
        until=until,
        seeds=line.points[START] if line.by_luck else seeds,
        by_luck=line.by_luck,
        points=[*(line.points[at] for at in sorted(line.points)), line.end],
        turn=turn,
        events=[] if turn is None else _events(Trial(scenario, seed), turn, record, names),
        needed=list(_needed(line, seeds, names)),
        kinds=tuple(fault.kind for fault in record.faults),
    )


def _needed(
    line: DecisiveMomentSearch, seeds: BranchPoint, names: Sequence[str]
) -> Iterator[NarratedEvent]:
    """The faults without which the trial ends otherwise, and so do its repetitions: surely more of
    them than with all faults, or all. `seeds`: how those with all faults ended."""
    whole, record = line.branches, line.record
    faults = whole.scenario.faults
    for at, index in _windows(faults, record) if 1 < len(faults) <= MOST_FAULTS else ():
        others = (*faults[:at], *faults[at + 1 :])
        fewer = replace(whole.scenario, faults=others, duration_us=whole.scenario.load_us)
        branches = Branches(fewer, whole.seed, whole.until, whole.count)
        line.tick(record.faults[index].at, line.runs)
        counts = branches.leave(whole.until, [0])  # the trial itself: no luck is left to change
        if counts[0] < line.enough:
            counts = branches.leave(START, range(LEAST_RUNS), scheduled=True)
            line.runs += len(counts)
            without = BranchPoint(START, sum(count >= line.enough for count in counts), len(counts))
            if not without.ended or without.is_below(seeds):
                yield NarratedEvent(
                    FAULT, record.faults[index].at, describe_fault_at_index(record, index, names)
                )


def _windows(faults: Sequence[Fault], record: Record) -> list[tuple[int, int]]:
    """Each fault that struck and its window, by their numbers, in the order in which they struck."""
    left = dict(enumerate(record.faults))
    found = []
    for at, fault in sorted(enumerate(faults), key=lambda it: (bool(it[1].event), it[1].at_us)):
        fitting = (i for i, one in left.items() if one.kind == fault.kind and one.at >= fault.at_us)
        if (index := next(fitting, None)) is not None:
            found.append((at, index))
            del left[index]
    return sorted(found, key=lambda pair: pair[1])


def _records(scenario: Scenario, seed: int) -> tuple[Record, list[Record]]:
    """The trial's record, and what it had left some seconds after the last fault."""
    trial, early = Trial(scenario, seed), []
    faults = [fault.at_us + fault.for_us for fault in scenario.faults]
    for seconds in SETTLED_S if faults else ():
        at = max(faults) + seconds * S
        if at < scenario.end_us:
            trial.advance(at)
            if all(window.until is not None for window in trial.network.windows):
                early.append(trial.record(at))
    trial.advance(scenario.end_us)
    return trial.record(), early


def _events(
    trial: Trial, turn: tuple[BranchPoint, BranchPoint], record: Record, names: Sequence[str]
) -> list[NarratedEvent]:
    trial.advance(turn[0].at)
    return sorted(
        narrate_events_until(trial, turn[1].at, record, names),
        key=lambda one: (-one.weight, one.at),
    )
