"""Name and order the sides of a partition in the figures over time, as the tables do.

The stored counts call an unnamed side `side 1`, `side 2` and so on, in the order of the groups in
the trial's record. That order can differ between seeds. Each trial's sides are therefore renamed
before its counts are added to those of other trials.
"""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from capray.common.plain_data import Row
from capray.summaries.points.partition_sides import (
    SIDES,
    list_given_names,
    locate_numbered_sides,
    measured_sides,
    name_measured_sides,
)
from capray.sweep.running.window_counts import (
    MAJORITY,
    MINORITY,
    MOST_SIDES,
    TrialCounts,
    numbered_side,
)

NUMBERED = frozenset(map(numbered_side, range(MOST_SIDES)))
_TITLES = dict(zip(SIDES, (MINORITY, MAJORITY)))


def sort_sides(sides: Iterable[str], order: Sequence[str]) -> list[str]:
    """Return the side names in `sides` sorted for display, without duplicates.

    Names that occur in `order` come first, in that order. The minority and the majority come next.
    Any others, such as all clients, follow alphabetically.
    """
    known = [*order, MINORITY, MAJORITY]
    return sorted(set(sides), key=lambda it: (known.index(it) if it in known else len(known), it))


def name_common_sides(trials: Sequence[Row]) -> tuple[str, ...]:
    """Return display names for the sides of partitions that have no majority, as in a 2:2 split.

    One set of names serves all such trials. Trials with a minority and a majority are ignored.
    """
    return name_measured_sides([row for row in trials if measured_sides(row) != SIDES])


def translate_sides(
    rows: Sequence[Row], counts: Sequence[TrialCounts], common: Sequence[str]
) -> tuple[list[TrialCounts], list[str]] | None:
    """Replace `side 1`, `side 2` and so on in one configuration's request counts by display names.

    `counts` has an item for each trial in `rows`. `common` holds the names that the whole figure
    uses for the sides of partitions without a majority.

    Returns (the renamed counts, the side names in display order). Returns None if some trial does
    not record which nodes its numbered sides had.
    """
    shown = common or name_measured_sides(rows)
    translated = []
    order: list[str] = []
    for row, trial in zip(rows, counts):
        names = name_measured_sides([row]) if measured_sides(row) == SIDES else shown
        names = [_TITLES.get(name, name) for name in names]
        given = list_given_names(row)
        positions = dict(enumerate(locate_numbered_sides(row, trial.lowest_nodes)))
        if len(given) == len(names) and given.count("") == 1:  # Only one side can have a number.
            positions = dict.fromkeys(range(len(given)), given.index(""))
        by_stored = {numbered_side(it): names[at] for it, at in positions.items() if names}
        if any(it.side in NUMBERED and it.side not in by_stored for it in trial.series):
            return None
        series = [replace(it, side=by_stored.get(it.side, it.side)) for it in trial.series]
        translated.append(replace(trial, series=series))
        order += (
            [a or b for a, b in zip(given, names)] if len(given) == len(names) else given or names
        )
    return translated, order
