"""Count a trial's requests in windows of time, and store the counts in its result row.

`plot_over_time` and the report draw these counts without replaying the trial. The rules are those of
the metrics. A request belongs to the window in which it was scheduled, and to its client's side of
the latest partition, or of the first partition if none has begun. Final reads and the requests
during the boot are left out.

The counts are no metric, so digests and `capray compare` ignore them. The tables omit them as they
omit every dictionary.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from typing import Annotated, Literal

import msgspec
import numpy as np

from capray.common.plain_data import Row
from capray.errors import InputError
from capray.measures.consistency.list_anomalous_operations import stale_read_ages
from capray.measures.inputs.history_columns import Flags
from capray.measures.inputs.phases import Span, sides_of
from capray.measures.inputs.trial_data import TrialData, trial_data_of
from capray.measures.measure import WINDOW_COUNTS
from capray.measures.service.availability import find_boot_ends
from capray.record.record import FaultWindow, Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario

MINORITY, MAJORITY = "minority side", "majority side"
ALL_CLIENTS, OUTSIDE = "all clients", "clients outside the partition"
MOST_SIDES = 4  # A partition with more groups and no majority is counted as a whole.
WINDOWS_IN_PARTITION = 24  # More windows would have too few requests each.
FEWEST_WINDOWS, MOST_WINDOWS = 8, 128  # in a whole trial
MOST_BYTES = 2_000  # The windows grow until the counts of a trial fit.
MOST_SPANS = 24  # A partition that flaps more often is stored as one period.

Kind = Literal["read", "write", "stale"]
Staleness = Literal["exact", "lower bound", "unknown"]
# Numbers with spaces between them take less memory and less room in the file than a list.
Numbers = Annotated[str, msgspec.Meta(pattern=r"^\d+( \d+)*$")]


class CountedSeries(msgspec.Struct):
    """The reads or writes of one side in each window, and how many of them failed.

    For the kind `stale`, `total` counts the successful reads, and `bad` those that were stale.
    """

    side: str
    kind: Kind
    total: Numbers
    bad: Numbers


class TrialCounts(msgspec.Struct):
    """The counts of one trial. Time 0 is the start of its first partition, or else of the trial.

    Attributes:
        window_us: The length of a window. Window `n` begins at `n * window_us`.
        since_us: The start of the trial, which lies in the first window of every series.
        until_us: The end of the workload.
        partitions: The periods in which the network was partitioned.
        staleness: What the record tells about stale reads.
        series: The counts of each side and kind that had requests.
    """

    window_us: Annotated[int, msgspec.Meta(gt=0)]
    since_us: int
    until_us: int
    partitions: list[Span]
    staleness: Staleness
    series: list[CountedSeries]

    def windows_of(self, series: CountedSeries) -> Iterator[tuple[int, int, int]]:
        """Yield the start of each window, with its total and its bad requests."""
        starts = count(self.since_us - self.since_us % self.window_us, self.window_us)
        return zip(starts, map(int, series.total.split()), map(int, series.bad.split()))


def window_count_columns(scenario: Scenario, seen: TrialData) -> Row:
    """Return the column `WINDOW_COUNTS` of a trial, in the form that JSON gives back."""
    return {WINDOW_COUNTS: msgspec.json.decode(msgspec.json.encode(count_trial(scenario, seen)))}


def add_window_counts(row: Row, scenario: Scenario, record: Record) -> Row:
    """Return a copy of an older row with the counts of its trial's record."""
    return row | window_count_columns(scenario, trial_data_of(record))


def parse_counts(stored: object, key: str) -> TrialCounts:
    """Convert the stored column of the trial `key`, or raise InputError if it is damaged."""
    try:
        return msgspec.convert(stored, TrialCounts)
    except msgspec.ValidationError as error:
        raise InputError(f"trial {key}: the column {WINDOW_COUNTS} is damaged ({error})") from None


def count_trial(scenario: Scenario, seen: TrialData) -> TrialCounts:
    """Count the requests of a trial in the shortest suitable windows that fit `MOST_BYTES`."""
    ops = seen.history
    origin_us = seen.calendar.cuts[0].at if seen.calendar.cuts else 0
    last_us = int(ops.due[~ops.final].max(initial=0))
    workload_us = min(scenario.duration_us + seen.record.extension_us, seen.record.end)
    end_us = max(workload_us, last_us + 1)
    spans = [(a - origin_us, b - origin_us) for a, b in _partitioned_spans(seen.record, end_us)]
    selections = list(_select_requests(seen))
    window_us = choose_window_us(_planned_length_us(scenario))
    while end_us > MOST_WINDOWS * window_us:
        window_us *= 2
    while True:
        first = -origin_us // window_us
        size = (end_us - 1 - origin_us) // window_us - first + 1
        windows = (ops.due - origin_us) // window_us - first
        series = []
        for side, kind, *masks in selections:
            total, bad = (np.bincount(windows[mask], minlength=size).tolist() for mask in masks)
            series.append(CountedSeries(side, kind, _join(total), _join(bad)))
        counts = TrialCounts(
            window_us, -origin_us, end_us - origin_us, spans, staleness_of(seen), series
        )
        if size <= FEWEST_WINDOWS or len(msgspec.json.encode(counts)) <= MOST_BYTES:
            return counts
        window_us *= 2


def _join(numbers: list[int]) -> str:
    return " ".join(map(str, numbers))


def choose_window_us(partition_us: int) -> int:
    """Return a round length for the windows, with which one ends at the heal if that is possible.

    >>> [choose_window_us(seconds * SECOND) / SECOND for seconds in (1, 5, 40, 45, 60)]
    [0.25, 1.0, 2.0, 2.5, 2.5]
    """
    least = max(partition_us // WINDOWS_IN_PARTITION, min(SECOND, partition_us // 4), 1_000)
    unit: int = 10 ** (len(str(least)) - 2)
    lengths = [unit * it for it in (10, 20, 25, 50, 100, 200) if least <= unit * it < 2.5 * least]
    return next((length for length in lengths if not partition_us % length), lengths[0])


def _planned_length_us(scenario: Scenario) -> int:
    """Return the planned length of the longest partition, because a real one is slightly shorter."""
    lengths = [fault.for_us or 0 for fault in scenario.faults if fault.kind == "partition"]
    return max(lengths, default=0) or scenario.duration_us


def _select_requests(seen: TrialData) -> Iterator[tuple[str, Kind, Flags, Flags]]:
    """Yield the side and the kind of each series, with the masks of its total and bad requests."""
    ops = seen.history
    boot_ends = find_boot_ends(ops, seen.calendar)
    kinds: tuple[Kind, ...] = ("read", "write")
    for side, is_on_side in _select_sides(seen).items():
        for kind in kinds:
            selected = is_on_side & ops.of[kind] & (ops.due >= boot_ends.get(kind, 0))
            if selected.any():
                yield side, kind, selected, selected & ~ops.ok
    if staleness_of(seen) != "unknown":
        answered = ops.is_read & ops.acknowledged & ~ops.final
        is_stale = np.zeros(len(ops), bool)
        is_stale[list(stale_read_ages(seen))] = True
        yield ALL_CLIENTS, "stale", answered, answered & is_stale


def _select_sides(seen: TrialData) -> dict[str, Flags]:
    """Return a mask of each side's requests, by the side's name."""
    calendar = seen.calendar
    places, place = seen.history.places(calendar)
    partitions = [calendar.partition_at(at) for at in (-1, *calendar.edges)]
    names = [side_of(node, partitions[segment], calendar.nodes) for segment, node in places]
    return {side: np.array([it == side for it in names])[place] for side in sorted(set(names))}


def side_of(node: int, partition: FaultWindow | None, nodes: int) -> str:
    """Name the side of the client beside `node`. The node is negative for a client on no side."""
    if partition is None:
        return ALL_CLIENTS
    if node < 0:
        return OUTSIDE
    majority = sides_of(partition.groups, nodes).get("majority")
    if len(partition.groups) <= MOST_SIDES and (partition.group_names or not majority):
        for number, group in enumerate(partition.groups, 1):
            if node in group:
                return partition.name_of(group) or f"side {number}"
    if majority:
        return MAJORITY if node in majority else MINORITY
    return ALL_CLIENTS


def rank_side(side: str) -> tuple[bool, bool, str]:
    """Return the key by which figures sort the sides, beginning with the minority."""
    return side != MINORITY, side != MAJORITY, side


def staleness_of(seen: TrialData) -> Staleness:
    """Return how well a trial's stale reads are known. The history alone gives a lower bound."""
    if seen.logs is not None or seen.keys is not None:
        return "exact"
    return "unknown" if seen.stale is None else "lower bound"


def active_spans(record: Record, end_us: int, kind: str = "") -> Iterator[Span]:
    """Yield the periods of all faults or those of one kind, without a flapping one's healed phases."""
    for number, fault in enumerate(record.faults):
        if kind and fault.kind != kind:
            continue
        healed = [edge for of, *span in record.whole if of == number for edge in span]
        edges = [fault.at, *healed, end_us if fault.until is None else fault.until]
        for since, until in zip(edges[::2], edges[1::2]):
            if since < min(until, end_us):
                yield since, min(until, end_us)


def _partitioned_spans(record: Record, end_us: int) -> list[Span]:
    spans = sorted(active_spans(record, end_us, "partition"))
    return spans if len(spans) <= MOST_SPANS else [(spans[0][0], max(end for _, end in spans))]
