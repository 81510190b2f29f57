"""Run the sweep of a script in `experiments/` in this process, without its report and figure."""

import shlex
from pathlib import Path

import capray
from capray.commands.experiment import parse_request


def plan(name: str, options: str = "") -> capray.Sweep:
    """Return the sweep that a script runs with these command-line options."""
    return parse_request(name, shlex.split(options))[1]


def run(name: str, options: str, directory: Path) -> capray.Results:
    """Run a script's sweep, with one seed unless the options ask for more."""
    return capray.run_sweep(plan(name, f"--seeds=1 {options}"), directory, engine="local")


def means(results: capray.Results, metric: str) -> dict[str, float | None]:
    """Return the mean of a metric by label, which is None for a bound."""
    return dict(results.summary(metric).select("label", "mean").rows())
