"""Warn if two grids of a sweep define the same point differently, so that one is ignored.

For example, both grids may include etcd with 5 nodes and a 10 s partition, but with different
workloads. The first grid then hides that point of the second.

A label, a cluster size and a duration identify a point, so only the first grid that has them runs
them. Grids may overlap, as long as they agree on the trials. A disagreement is no error, because
stored sweeps that have one must still resume.
"""

import msgspec

from capray.errors import InputError, warn_input
from capray.sweep.grid import Point, Sweep, points
from capray.sweep.specification.point_key import Place
from capray.sweep.validity.matching import identify_first_trial, most_seeds_of, name_grid_point

OTHER_SCENARIO = (
    "another scenario; to run both, add a second variant with its own label, or list the values "
    "in `over`"
)
FEWER_SEEDS = "fewer seeds; to run all seeds, put the grid with the larger `max_seeds` first"


def warn_about_hidden_points(sweep: Sweep) -> None:
    """Warn if some trials of a grid will not run because an earlier grid has the same points.

    This happens if the earlier grid gives those points another scenario or fewer seeds.
    """
    if len(sweep.grids) == 1:
        return
    running: dict[Place, tuple[int, Point]] = {}
    hidden: dict[tuple[int, int, str], list[Point]] = {}
    for number, grid in enumerate(sweep.grids, 1):
        for point in points(msgspec.structs.replace(sweep, grids=(grid,))):
            earlier, kept = running.setdefault(point.place, (number, point))
            if conflict := _describe_conflict(sweep, kept, point):
                hidden.setdefault((number, earlier, conflict), []).append(point)
    for (number, earlier, conflict), (example, *others) in hidden.items():
        more = f" and {len(others)} more of its points" if others else ""
        warn_input(
            f"grid {number} does not run {name_grid_point(example)}{more}, because grid {earlier} "
            f"has the same label, size and duration with {conflict}"
        )


def _describe_conflict(sweep: Sweep, kept: Point, hidden: Point) -> str:
    """Return a phrase that says why running the point `kept` does not cover the point `hidden`.

    Both have the same label, cluster size and duration, but only `kept` runs, because its grid
    comes first. The phrase says that `kept` has another scenario or fewer seeds. It is "" if `kept`
    runs all the trials of `hidden`.
    """
    if kept == hidden:
        return ""
    try:
        if identify_first_trial(sweep, kept) != identify_first_trial(sweep, hidden):
            return OTHER_SCENARIO
    except InputError:  # An invalid scenario is an error only if it runs.
        return OTHER_SCENARIO
    return FEWER_SEEDS if most_seeds_of(sweep, kept) < most_seeds_of(sweep, hidden) else ""
