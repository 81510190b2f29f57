"""Are real clusters of up to 9 nodes as available on each side of a partition as simulated ones?

The script runs the real trials of by_cluster_size.py, and simulates each of them with the same
partition. It prints each real availability beside the simulated range, and writes these values to
verdicts.jsonl. The exit code is 0 only if every trial agrees. docs/real-servers.md says how to
install the servers.

    python experiments/validation/real_cluster_size.py --fleets 1 --out results/my-real
"""

import sys
from argparse import Namespace
from collections.abc import Sequence

from capray import Study, Sweep, run_sweep_script
from capray.addons.validation.cluster_size import judge_real_trials, tabulate_real_trials
from capray.addons.validation.differential.partition_sides import agrees
from capray.common.display_table import DisplayTable
from capray.common.theme import format_count
from capray.errors import invalid_value
from capray.sweep.study_framework.scripts import load_script


def sweep_of(
    given: Namespace, *, nodes: Sequence[int] = (), durations: Sequence[str] = ()
) -> Sweep:
    """Return the real trials that the command line asks for."""
    if given.engine != "real":
        raise invalid_value("engine", given.engine, "real, because the script judges real trials")
    sweep: Sweep = load_script("by_cluster_size").build_real_sweep(given.scale, nodes, durations)
    return sweep


STUDY = Study(
    question="Are real clusters as available on each side of a partition as simulated ones?",
    sweep=sweep_of,
    seeds={"ci": 1, "default": 1},
    engine="real",
)

if __name__ == "__main__":
    lines = judge_real_trials(run_sweep_script(STUDY, __doc__))
    out = sys.stderr if "--json" in sys.argv else sys.stdout
    print(*DisplayTable(tabulate_real_trials(lines)).text_lines(), sep="\n", file=out)
    if (agreeing := sum(map(agrees, lines))) < len(lines):
        trials = format_count(len(lines), "real trial")
        sys.exit(f"Only {agreeing} of {trials} agree with the simulation.")
