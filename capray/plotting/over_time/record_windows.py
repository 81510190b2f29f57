"""Count a record's successful requests and stale reads in time intervals, for `plot_over_time`.

The code calls these intervals windows. The rules are those of `sweep/running/window_counts.py`,
with three differences. The intervals can have any length, they begin at the start of the trial, and
they include the requests that fail while the cluster boots.
"""

from collections import Counter
from dataclasses import dataclass, field

from capray.measures.consistency.list_anomalous_operations import stale_read_ages
from capray.measures.inputs.trial_data import TrialData, trial_data_of
from capray.record.record import Record
from capray.summaries.over_time.time_sides import RecordSides
from capray.sweep.running.window_counts import staleness_of


@dataclass
class Fractions:
    """A numerator and a denominator for each time interval, by the interval's number."""

    part: Counter[int] = field(default_factory=Counter)
    whole: Counter[int] = field(default_factory=Counter)

    def count(self, window: int, is_part: bool) -> None:
        """Count one operation in the time interval number `window`.

        The operation always adds to the fraction's denominator, and with `is_part` also to its
        numerator.
        """
        self.part[window] += is_part
        self.whole[window] += 1

    def at(self, window: int) -> float | None:
        """Return the fraction in the interval number `window`, or None if it has no operation."""
        return self.part[window] / self.whole[window] if self.whole[window] else None


@dataclass
class WindowCounts:
    """The counts of one or more trials. `availability` has an entry for each side, by its name."""

    window_us: int
    availability: dict[str, Fractions] = field(default_factory=dict)
    stale_reads: Fractions = field(default_factory=Fractions)
    # The trials in which only the history shows stale reads, and those in which nothing does.
    trials_with_lower_bound: int = 0
    trials_with_unknown_staleness: int = 0
    is_log: bool = False

    @property
    def stale_reads_apply(self) -> bool:
        """Whether stale reads are a meaningful metric for these trials.

        They are not for a log database, such as Kafka, in which no read was stale. A consumer that
        is merely behind counts as lagging, and never as stale.
        """
        return not self.is_log or any(self.stale_reads.part.values())

    def add_trial(self, record: Record, sides: RecordSides) -> None:
        """Add the requests of one trial to the counts."""
        seen = trial_data_of(record)
        ops = seen.history
        stale = self._find_stale_reads(seen)
        self.is_log |= seen.logs is not None
        for position, op in enumerate(ops):
            if op.final:
                continue
            due = int(ops.due[position])
            window = due // self.window_us
            partition = seen.calendar.partition_at(due)
            side = sides.name(int(ops.origin[position]), partition, record.nodes)
            self.availability.setdefault(side, Fractions()).count(window, bool(ops.ok[position]))
            if stale is not None and ops.is_read[position] and ops.acknowledged[position]:
                self.stale_reads.count(window, position in stale)

    def _find_stale_reads(self, seen: TrialData) -> set[int] | None:
        """Return the indexes of a trial's stale reads in its history, or None if unknown."""
        staleness = staleness_of(seen)
        self.trials_with_unknown_staleness += staleness == "unknown"
        self.trials_with_lower_bound += staleness == "lower bound"
        return None if staleness == "unknown" else set(stale_read_ages(seen))
