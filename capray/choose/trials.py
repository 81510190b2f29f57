"""The trials of a race, on any engine, and what is known of each setting.

Decides: what a trial comes to; which run stands for all.
May not know: which setting is best.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from concurrent.futures.process import BrokenProcessPool
from functools import cached_property
from itertools import combinations
from typing import Any

from capray.choose.comparison_metrics import MACHINES, Criterion, Row, select_criteria
from capray.choose.elimination_race import Standing, race
from capray.choose.question import Candidate, TuningQuestion, format_run_command
from capray.choose.setting_advice_and_safety import safest_first
from capray.choose.transaction_comparison_metrics import (
    add_money_wrong_column,
    select_transaction_criteria,
)
from capray.choose.yearly_cost import add_yearly_cost
from capray.engines.engine import Engine
from capray.engines.trial_jobs import Ending, Job, attempt_trial, relax_gc
from capray.errors import TrialFailure, TrialsFailed
from capray.measures.measure import measure
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.sweep.compare import is_regression
from capray.sweep.stats import Summary, summarize

# trials done, of how many so far, messages, the newest row
Progress = Callable[[int, int, int, dict[str, Any] | None], None]


def measure_candidate_trial(scenario: Scenario, record: Record) -> dict[str, Any]:
    """A trial's row: its measures, as `capray run` has them, and how many copies a key has."""
    return {**add_money_wrong_column(measure(record)), "copies": len(scenario.placement("k0"))}


def _begin() -> None:
    """In a process for trials: an interrupt is its parent's to answer."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    relax_gc()


def run_in_process_pool(jobs: Sequence[Job]) -> Iterator[Ending]:
    """Run trials on all processors of this machine. Ray takes longer to start than these take to a
    first ranking."""
    workers = min(len(jobs), os.cpu_count() or 1)
    with ProcessPoolExecutor(workers, initializer=_begin) as pool:
        running = {
            pool.submit(attempt_trial, *job[1:], measure_candidate_trial): job[0] for job in jobs
        }
        try:
            for ended in as_completed(running):
                yield running[ended], ended.result(), 0
        except BrokenProcessPool:
            raise TrialsFailed(
                "a process that ran trials died (killed, or out of memory?)"
            ) from None
        finally:
            pool.shutdown(cancel_futures=True)


class CandidateTrials:
    """The settings of a question with all that was run of them; `rows`: by setting and seed.
    Of settings that do the same the one before the others stays, so the safer ones come first."""

    def __init__(self, asked: TuningQuestion, settings: Sequence[Candidate]) -> None:
        self.asked, self.settings = asked, safest_first(settings)
        self.several = len({id(one.asked) for one in settings}) > 1  # clusters
        self.rows: dict[int, dict[int, Row]] = {number: {} for number in range(len(settings))}
        self.messages = 0

    def race(
        self, engine: Engine, progress: Progress, told: Callable[[Standing], None]
    ) -> Standing:
        """Run them until the order is certain, or the runs are used up; `told` hears of each look.
        Raises TrialsFailed where a trial fails by itself."""

        def run(wanted: Sequence[tuple[int, int]]) -> None:
            self._run(engine, wanted, progress)

        standing = None
        for standing in race(
            len(self.settings), self.asked.seed, run, self.rows, lambda: self.all_counts
        ):
            told(standing)
        assert standing is not None
        return standing

    def _run(self, engine: Engine, wanted: Sequence[tuple[int, int]], progress: Progress) -> None:
        jobs = [
            (number, self.settings[setting].scenario, seed)
            for number, (setting, seed) in enumerate(wanted)
        ]
        done = sum(map(len, self.rows.values()))
        total = done + len(jobs)
        progress(done, total, self.messages, None)
        local = engine.where.engine == "local"
        for number, outcome, _ in (
            run_in_process_pool(jobs) if local else engine.run(jobs, measure_candidate_trial)
        ):
            setting, seed = wanted[number]
            if isinstance(outcome, TrialFailure):
                typed = format_run_command(self.asked, self.settings[setting], seed)
                raise TrialsFailed(f"a trial failed, {outcome.reason}: {typed}")
            if self.several:
                outcome = {**outcome, MACHINES.column: self.settings[setting].scenario.nodes}
            self.rows[setting][seed] = add_yearly_cost(outcome, self.asked.fears)
            self.messages += outcome["messages"]
            done += 1
            progress(done, total, self.messages, outcome)

    @cached_property
    def counts(self) -> tuple[Criterion, ...]:
        """On which settings are compared; known after the first look."""
        rows = [row for own in self.rows.values() for row in own.values()]
        return select_transaction_criteria(rows) or select_criteria(rows)

    @property
    def all_counts(self) -> tuple[Criterion, ...]:
        """The same, and what somebody wishes for, of which every difference counts."""
        wishes = [
            self.counts[0]._replace(
                column=wish.measure,
                better=-1 if is_regression(wish.measure, 1) else 1,
                slack=0,
                part=0,
            )
            for wish in self.asked.wishes
        ]
        return (*self.counts, *wishes)

    def summary(self, setting: int, column: str) -> Summary:
        """A measure of a setting over its runs, with its interval."""
        return summarize([row.get(column) for row in self.rows[setting].values()])

    def typical_seed(self, shown: Sequence[int]) -> int:
        """The run whose numbers stand in the answer, for anybody can run it again: that in which
        these settings differ most as their means do; of several the nearest to the means of all."""
        others = [one for one, own in self.rows.items() if len(own) > 1 and one not in shown]
        every = [*shown, *others]
        seeds = sorted(set.intersection(*(set(self.rows[one]) for one in every)))
        away = {seed: [0, 0.0] for seed in seeds}
        for count in self.counts:
            values = [{seed: count.value(self.rows[one][seed]) for seed in seeds} for one in every]
            means = [self.summary(one, count.column).mean for one in every]
            for seed in seeds:
                own = [one[seed] for one in values]
                away[seed][0] += sum(
                    count.apart(own[i], own[j]) != count.apart(means[i], means[j])
                    for i, j in combinations(range(len(shown)), 2)
                )
                off = [_off(own[i], [*values[i].values()], means[i]) for i in range(len(every))]
                away[seed][1] += _mean(off[: len(shown)]) + _mean(off[len(shown) :])
        return min(seeds, key=away.__getitem__)


def _mean(values: Sequence[float]) -> float:
    return sum(values) / max(1, len(values))


def _off(value: float | None, own: Sequence[float | None], mean: float | None) -> float:
    """How far one run's value is from the mean, as a part of how far apart all are."""
    known = [one for one in own if one is not None]
    apart = max(known, default=0.0) - min(known, default=0.0)
    return 0.0 if value is None or mean is None or not apart else abs(value - mean) / apart
