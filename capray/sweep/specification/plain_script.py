"""Turn a sweep that a script passes to `run_sweep_script` into the function that builds it."""

from collections.abc import Callable

from msgspec.structs import replace

from capray.sweep.grid import Sweep


def builder_of(sweep: Sweep) -> Callable[[bool], Sweep]:
    """Return a function that gives `sweep`, or a sample of it if its argument `small` is true.

    The sample, which `--scale ci` runs, has one seed at each grid's first size and duration.
    """

    def build(small: bool) -> Sweep:
        if not small:
            return sweep
        sweep.validate()
        grids = [replace(it, nodes=it.nodes[:1], durations=it.durations[:1]) for it in sweep.grids]
        return replace(sweep, name=f"{sweep.name}-ci", grids=grids, seeds=1, until=None)

    return build
