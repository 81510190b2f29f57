"""How soon after a write is a read with a partial quorum fresh?

This script reproduces Table 4 and the curves of "Probabilistically Bounded Staleness" (Bailis et al.,
VLDB 2012) with the `cassandra` policy.

It estimates the probability that a read returns a write that was committed a time t earlier, if
R + W <= N. The coordinators store no data and send each read to all replicas. Read repair, hinted
handoff and anti-entropy are off, and the latencies are those that the paper fitted to production.
By default, the script runs every setup with published values. `--fit` selects a single setup, which
gets more samples. The batches of samples run in Ray tasks, or without Ray with `--engine local`.
The script writes all values to table.csv and the figures to plot.html, and keeps no trials.

    python experiments/validation/pbs_staleness.py --scale ci
    python experiments/validation/pbs_staleness.py --fit wan --nodes 3 --r 1 --w 1 --t 50 --t 113

A result agrees with the paper (`within`) if its 99.9% confidence interval overlaps the accepted
range. That range is 3% around a published p99.9 latency, and 0.5 percentage points around the
probability of a fresh read at t = 0. At the published t, it is 0.9985 to 0.9992, because the paper
reports where its estimate first crossed 0.999. With the 2 million samples of the full scale, the
interval adds almost nothing. With the 3,000 samples of `--scale ci`, it adds up to 3 percentage
points at t = 0, and most p99.9 latencies stay undecided, because their intervals have no upper bound.
"""

import hashlib
import sys
from contextlib import closing
from pathlib import Path

import msgspec

from capray.addons.validation.pbs.page import (
    describe_immediate_reads,
    tabulate_fresh_reads,
    write_figures,
)
from capray.addons.validation.pbs.study import (
    BatchPlan,
    answers_of,
    options,
    pool_batches,
    published_values,
    run_batches,
    study_of,
)
from capray.commands.support.scripts.script_axes import refuse_changes
from capray.commands.support.scripts.script_parser import ScriptParser, script_name
from capray.commands.support.sweeps.sweep_options import CHANGES, SweepOptions
from capray.commands.sweep_progress_and_report import TerminalProgress, print_plot_path
from capray.commands.terminal.exit_status import run_to_end
from capray.commands.terminal.wrap_and_progress import print_wrapped
from capray.common.atomic_write import replace_generated_file
from capray.common.import_guard import is_results_directory
from capray.common.plain_data import Row
from capray.errors import refused_because, warn_input
from capray.reports.study_page import as_plain_text
from capray.sweep.running.progress import Progress
from capray.sweep.study_framework.measured_vs_published import (
    as_csv,
    describe_agreement,
    print_answers,
)

FIXED = {
    "policy": "the paper's model is one of partial quorums, which --r and --w select",
    "durations": "there is no partition, and --t sets the time between a write and its read",
    "check": "this script stores no trials. The same options always give the same table.csv",
}
IGNORED = {
    **dict.fromkeys(("until_interval", "max_seeds"), "--samples sets the precision of this study"),
    "dashboard": "this study starts no actors",
    "fresh": "this script always samples anew",
}


def choose_directory(study: BatchPlan, given: SweepOptions, is_stock: bool) -> Path:
    """Return the directory of the table and the figures. Other options lead to another one."""
    digits = hashlib.blake2b(msgspec.json.encode(study), digest_size=4).hexdigest()
    directory = given.out or Path("results", study.name if is_stock else f"{study.name}-{digits}")
    if is_results_directory(directory):
        raise refused_because("out", str(directory), "it holds stored trials. Give another --out")
    return directory


def sample(study: BatchPlan, directory: Path, given: SweepOptions) -> list[Row]:
    """Create the directory, run all batches and return their rows."""
    directory.mkdir(parents=True, exist_ok=True)
    rows: list[Row] = []
    total, messages = len(study.jobs()), 0
    with closing(TerminalProgress()) as progress:
        progress.show(Progress(0, total))
        for row in run_batches(study, given.engine, given.address):
            rows.append(row)
            messages += row["messages"]
            progress.show(Progress(len(rows), total, messages))
    return rows


def main() -> None:
    """Sample the setups that the command line asks for, and write and print their values."""
    parser = ScriptParser(__doc__, fixed=refuse_changes(CHANGES) | FIXED, ignored=IGNORED)
    parser.set_defaults(engine="tasks")
    options(parser)
    given, script, _ = parser.parse_command_line()
    if given.engine == "actors":
        warn_input("--engine actors has no effect, because each batch runs in one Ray task")
        given = given._replace(engine="tasks")
    given.engine_config().validate()
    published = published_values()
    study, is_stock = study_of(script.namespace(given), published)
    directory = choose_directory(study, given, is_stock)
    pools = pool_batches(sample(study, directory, given), study)
    answers = [answer for pool in pools for answer in answers_of(pool, published)]
    replace_generated_file(directory / "table.csv", as_csv(answers))
    plot = write_figures(directory, pools, published)
    if not given.json:
        finding = describe_immediate_reads(answers) + describe_agreement(answers)
        print_wrapped(as_plain_text(finding))
        print()
    print_answers(answers, (), given.json, given.all, tabulate_fresh_reads(answers))
    print("Table:", directory / "table.csv", file=sys.stderr if given.json else sys.stdout)
    print_plot_path(plot)


if __name__ == "__main__":
    run_to_end(script_name(), main)
