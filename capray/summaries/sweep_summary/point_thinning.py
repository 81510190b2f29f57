"""Choose the points that the table of a large sweep shows.

Each numeric axis keeps its two ends and evenly spaced values between them. The other axes and the
configurations have no order, so none of their values can stand for another, and all are kept.
"""

from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.sweep.user_measures import AXIS_PREFIX

MOST_POINTS = 100
Coordinates = dict[str, float]


def choose_shown_points(points: Sequence[Row]) -> set[int]:
    """Return the indexes of the points to show, given one trial of each point."""
    series: dict[tuple[str, ...], dict[int, Coordinates]] = {}
    for index, row in enumerate(points):
        name, coordinates = _locate(row)
        series.setdefault(name, {})[index] = coordinates
    limits: dict[str, int] = {}
    for own in series.values():
        for axis, values in _axis_values(own).items():
            limits[axis] = max(limits.get(axis, 0), len(values))
    shown = set(range(len(points)))
    while len(shown) > MOST_POINTS and max(limits.values()) > 2:
        longest = max(limits, key=limits.__getitem__)
        limits[longest] = limits[longest] * 9 // 10
        shown = {index for own in series.values() for index in _thin_out(own, limits)}
    return shown


def _locate(row: Row) -> tuple[tuple[str, ...], Coordinates]:
    """Return a point's coordinates in two parts: the non-numeric ones and the numeric ones.

    The first part, which includes the configuration, is a key for grouping points. The second part
    maps each numeric axis to its value.
    """
    is_distribution = row["duration"][0].isalpha()
    values = {
        f"{AXIS_PREFIX}label": row["label"],
        "nodes": row["nodes"],
        "duration": row["duration" if is_distribution else "duration_us"],
    }
    for name in row:
        if name.startswith(AXIS_PREFIX) and row[name] is not None and f"{name}_us" not in row:
            values[name] = row[name]
    numbers = {name: value for name, value in values.items() if type(value) in (int, float)}
    return tuple(f"{it}={'' if it in numbers else values[it]}" for it in sorted(values)), numbers


def _axis_values(points: dict[int, Coordinates]) -> dict[str, list[float]]:
    axes = next(iter(points.values()))
    return {axis: sorted({point[axis] for point in points.values()}) for axis in axes}


def _thin_out(points: dict[int, Coordinates], limits: dict[str, int]) -> list[int]:
    """Return the indexes of the points to keep if each axis may have `limits[axis]` values.

    An axis keeps its lowest value, its highest value and evenly spaced values between them. For
    example, a limit of 3 reduces the cluster sizes 3, 5, 7, 9 and 11 to 3, 7 and 11.
    """
    for axis in _axis_values(points):
        values = sorted({point[axis] for point in points.values()})
        if len(values) > limits[axis]:
            step = (len(values) - 1) / (limits[axis] - 1)
            kept = {values[round(step * number)] for number in range(limits[axis])}
            points = {index: point for index, point in points.items() if point[axis] in kept}
    return list(points)
