"""Turn a sweep that a script passes to `run_sweep_script` into the function that builds it."""

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from capray.errors import duration_us
from capray.scenario.faults import FIELD_DURATIONS
from capray.sweep.grid import Sweep


def builder_of(sweep: Sweep) -> Callable[[bool], Sweep]:
    """Return a function that gives `sweep`, or a sample of it if its argument `small` is true.

    The sample, which `--scale ci` runs, has one seed at each grid's first size, with its shortest and
    its longest partition. Many mechanisms, such as a failover, act only in a long partition.
    """

    def build(small: bool) -> Sweep:
        if not small:
            return sweep
        sweep.validate()
        grids = [
            replace(it, nodes=it.nodes[:1], durations=_extremes(it.durations)) for it in sweep.grids
        ]
        return replace(sweep, name=f"{sweep.name}-ci", grids=grids, seeds=1, until=None)

    return build


def _extremes(durations: Sequence[str]) -> Sequence[str]:
    """Return the shortest and the longest partition, or the first duration if none has a length.

    >>> _extremes(["0s", "1min", "5s", "20s"]), _extremes(["0s"])
    (['5s', '1min'], ['0s'])
    """
    fixed = [it for it in durations if it not in FIELD_DURATIONS and duration_us(it)]
    fixed.sort(key=duration_us)
    return [*fixed[:1], *fixed[1:][-1:]] or durations[:1]
