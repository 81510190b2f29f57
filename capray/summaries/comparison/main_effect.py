"""Write the sentence with which a comparison opens if a metric moves alike at most points.

With few seeds, even a clear trend is significant at few points. The count of significant
differences alone would then hide the effect that the user wanted to see.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence

from capray.summaries.comparison.change_size import change_sizer, is_decided
from capray.summaries.comparison.compared_values import format_both, rounds_away
from capray.summaries.comparison.comparison_table import (
    STALE_FRACTIONS,
    ComparedPoint,
    ComparedValue,
)
from capray.summaries.points.metric_titles import title_of, uncapitalize
from capray.sweep.comparison.point_differences import Line

NAMES_IN_SENTENCE = {  # The metrics whose titles do not fit into a sentence.
    "availability_during_minority": "the minority's availability",
    "availability_during_majority": "the majority's availability",
    "stale_read_fraction_during": "stale reads",
    "linearizable": "the number of linearizable trials",
}


def describe_main_effect(
    names: tuple[str, str],
    points: Sequence[ComparedPoint],
    values: Sequence[ComparedValue],
    headings: Mapping[str, str],
) -> str:
    """Describe the most important change that has one direction at most points of a configuration.

    `names` are the names of the two results, `values` are the rows of their table, and `headings`
    has the name of each configuration by its label. The result is "" if there is no such change.
    A change counts only if it is significant, or large with every seed, at one of those points.
    A new anomaly comes first, and then a large change, preferably of an availability.
    """
    totals = Counter(point.place[0] for point in points)
    alike: dict[tuple[str, str, int], list[ComparedValue]] = defaultdict(list)
    for value in values:
        if value.is_main and (direction := _direction_of(value)):
            alike[*value.group, direction].append(value)
    examples = [
        (value, value.line, len(own))
        for (label, _, _), own in alike.items()
        if len(own) > max(1, totals[label] / 2)
        for value in own
        if value.line and is_decided(value.line) and value.verdict != ("tolerated",)
    ]
    if not examples:
        return ""
    size = change_sizer([line for _, line, _ in examples])

    def importance(value: ComparedValue, line: Line) -> tuple[float, ...]:
        novelty, _, magnitude = size(line)
        return novelty, line["in_every_pair"], value.is_availability, magnitude

    example, _, count = max(examples, key=lambda it: importance(it[0], it[1]))
    label = example.point.place[0]
    if count < totals[label]:
        where = f"{count} of the {totals[label]}"
    else:
        where = "both" if count == 2 else f"all {count}"
    verb = "rose" if _direction_of(example) > 0 else "fell"
    first, second = format_both(example.means, example.line)
    return (
        f"From {names[0]} to {names[1]}, {_name_in_sentence(example)} {verb} at {where} points of "
        f"{headings[label]}, for example from {first} to {second}{_other_side(example, values)}."
    )


def _other_side(example: ComparedValue, values: Sequence[ComparedValue]) -> str:
    """Return a clause on the other side of the trade-off at the point of `example`, or "".

    That is the stale reads for an availability, and the availability for any other metric.
    """
    for other in (value for value in values if value.point is example.point and value.has_value):
        if other.metric in STALE_FRACTIONS if example.is_availability else other.is_availability:
            first, second = format_both(other.means, other.line)
            course = f"stayed at {first}" if first == second else f"went from {first} to {second}"
            return f", while {_name_in_sentence(other)} {course}"
    return ""


def _direction_of(value: ComparedValue) -> int:
    """Return 1 if a row shows a rise, -1 if it shows a fall, and 0 if it shows neither for sure."""
    first, second = value.means
    if first.rank is None or second.rank is None or rounds_away(value.means, value.line):
        return 0
    is_judged = value.verdict[:1] in (("better",), ("worse",), ("changed",))
    is_exact = None not in (first.exact, second.exact) and value.verdict != ("not judged",)
    return (second.rank > first.rank) - (second.rank < first.rank) if is_judged or is_exact else 0


def _name_in_sentence(value: ComparedValue) -> str:
    title = uncapitalize(title_of(value.metric, value.point.examples))
    return NAMES_IN_SENTENCE.get(value.metric, title)
