"""The command line of experiments/validation/differential.py, which validates models on random schedules."""

import json
import shlex
import sys
from argparse import Namespace
from collections.abc import Sequence
from pathlib import Path

from capray.addons.validation.differential import accuracy
from capray.addons.validation.differential.judge import (
    ScheduleVerdict,
    count_verdicts,
    judge_schedules,
)
from capray.addons.validation.differential.predictions import (
    VERDICTS,
    describe_differences,
    read_judged_schedules,
    summarize_verdicts,
)
from capray.addons.validation.differential.schedules import SETTINGS, build_sweep
from capray.commands.support.scripts.script_axes import refuse_changes
from capray.commands.support.scripts.script_parser import ScriptParser, script_name
from capray.commands.support.sweeps.sweep_axes import split_at_commas
from capray.commands.support.sweeps.sweep_options import CHANGES, SEED_OPTIONS, flag_of
from capray.commands.sweep_progress_and_report import RealProgress
from capray.commands.terminal.exit_status import run_to_end
from capray.commands.terminal.stdout import print_table
from capray.commands.terminal.wrap_and_progress import print_wrapped
from capray.common.atomic_write import (
    clear_links,
    delete_generated_file,
    replace_generated_file,
)
from capray.common.plain_data import Row
from capray.errors import TrialsFailed, invalid_value, print_note
from capray.ray_actors.engines.engine import (
    IGNORED_OPTIONS,
    REAL,
    Engine,
    EngineConfig,
    parse_fleet_count,
)
from capray.record.stored_records import is_real
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from capray.sweep.running.trial_replay import scenario_toml
from capray.sweep.storage.manifest import Manifest
from capray.sweep.study_framework.study import select_names

MOST_SCHEDULES = 1000  # Real trials of so many schedules of one database take about ten hours.
PLOT, DISAGREEMENTS = "plot.svg", "disagreements"
FIXED = {
    "durations": "each schedule has faults of random durations",
    "nodes": "the schedules are generated for three nodes",
    "check": "real trials are not repeatable. Use --stored to judge the stored ones",
}
IGNORED = {
    **dict.fromkeys(("address", *IGNORED_OPTIONS[REAL]), "the trials run on local real servers"),
    **dict.fromkeys(("scale", *SEED_OPTIONS), "--schedules counts the trials"),
    "all": "the script prints every schedule that differs",
}


def parse_options(description: str) -> tuple[Namespace, str]:
    """Return the script's options and the command to store, or raise InputError."""
    fixed = refuse_changes(CHANGES) | FIXED
    parser = ScriptParser(description, engines=[REAL], fixed=fixed, ignored=IGNORED)
    parser.set_defaults(engine=REAL, out=Path("results/my-differential"))
    add = parser.add_argument
    add("--policy", nargs="+", metavar="NAME", help=f"Test only some of {', '.join(SETTINGS)}.")
    add("--schedules", type=int, default=10, help="The number of schedules for each database.")
    add("--first", type=int, default=0, help="The number of the first schedule.")
    add("--stored", action="store_true", help="Start no server, and judge the stored real trials.")
    add("--power", action="store_true", help="Also judge models with a doubled or halved timeout.")
    add("--server-path", action="append", default=[], metavar="DIR", help="A server's directory.")
    options, script, command = parser.parse_command_line()
    given = script.namespace(options)
    if given.policy:
        given.policy = select_names("policy", split_at_commas(given.policy), list(SETTINGS))
    if not 1 <= given.schedules <= MOST_SCHEDULES:
        raise invalid_value("schedules", given.schedules, f"a number from 1 to {MOST_SCHEDULES}")
    if given.first < 0:
        raise invalid_value("first", given.first, "a number from 0")
    changed = {*script.changed, *map(flag_of, options.given(["fresh", "fleets"]))}
    for name in ("policy", "schedules", "first", "fresh", "server_path", "fleets"):
        if given.stored and flag_of(name) in changed:
            accepts = "no --stored beside it, because that option runs no real trial"
            raise invalid_value(name.replace("_", "-"), getattr(given, name), accepts)
    return given, command


def run_script(description: str) -> None:
    """Call `run_differential`, and exit the process with its exit code."""
    run_to_end(script_name(), lambda: run_differential(description))


def run_differential(description: str) -> None:
    """Run the real trials that are missing, judge all stored ones, and print the errors.

    Raises TrialsFailed after printing unless every schedule agrees.
    """
    given, command = parse_options(description)
    if not given.stored:
        _run_real_trials(given, command)
    manifest = Results(given.out).manifest()
    if not is_real(manifest) or manifest.get("name") != "differential":
        raise invalid_value("out", str(given.out), "the results of this experiment")
    earlier = read_judged_schedules(given.out)
    print("Simulating the same schedules", file=sys.stderr, flush=True)
    with Engine(EngineConfig(engine="tasks"), "differential") as engine:
        attempts = judge_schedules(given.out, engine, wrong_timeouts=given.power)
    schedules = summarize_verdicts(attempts, earlier, are_new_trials_fresh=not given.stored)
    lines = "".join(json.dumps(schedule) + "\n" for schedule in schedules)
    replace_generated_file(given.out / VERDICTS, lines)
    replace_generated_file(given.out / PLOT, accuracy.draw_plot(schedules))
    verdicts = [verdict for verdict in attempts if not verdict.is_repeated]
    _write_disagreements(given.out / DISAGREEMENTS, manifest, verdicts)
    if given.json:
        print(lines, end="")
    else:
        _print_errors(schedules)
        _print_differences(verdicts, given.out)
    planned, (agreeing, *_) = len(manifest["spec"]["variants"]), count_verdicts(verdicts)
    if agreeing < planned:
        missing = planned - len(verdicts)
        unfinished = f", and {missing} have no real trial" if missing else ""
        raise TrialsFailed(f"only {agreeing} of {planned} schedules agree{unfinished}")


def _run_real_trials(given: Namespace, command: str) -> None:
    policies = list(dict.fromkeys(given.policy or SETTINGS))
    sweep = build_sweep(policies, range(given.first, given.first + given.schedules))
    fleets, server_path = parse_fleet_count(given.fleets), tuple(given.server_path)
    where = EngineConfig(engine=REAL, fleets=fleets, server_path=server_path)
    progress = RealProgress()
    try:
        run_sweep(
            sweep,
            given.out,
            where,
            progress=progress,
            command=command,
            fresh=given.fresh,
        )
    except TrialsFailed as failure:  # The other trials are still worth judging.
        print_note(str(failure))
    finally:
        progress.close()


def _write_disagreements(
    folder: Path, manifest: Manifest, verdicts: Sequence[ScheduleVerdict]
) -> None:
    """Write a scenario file for each schedule that differs, and remove those of the others."""
    clear_links(folder.parent, folder.name)
    for verdict in verdicts:
        path = folder / f"{Path(verdict.row['label']).name}.toml"
        if verdict.verdict != "differs":
            delete_generated_file(path)
            continue
        folder.mkdir(exist_ok=True)
        comments = "".join(f"# {line}\n" for line in describe_differences(verdict))
        replace_generated_file(path, f"{comments}{scenario_toml(manifest, verdict.row)}")


def _print_errors(schedules: Sequence[Row]) -> None:
    print_wrapped(accuracy.headline(schedules))
    for title, table in accuracy.tables(schedules).items():
        print(f"\n{title}")
        print_table(table)
    print()
    for remark in accuracy.remarks(schedules):
        print_wrapped(remark)


def _print_differences(verdicts: Sequence[ScheduleVerdict], directory: Path) -> None:
    print(f"Plot: {directory / PLOT}")
    lines = [
        f"{verdict.row['label']}: {verdict.why_undecided or '; '.join(describe_differences(verdict))}"
        for verdict in verdicts
        if verdict.verdict != "agrees"
    ]
    if lines:
        print("", *lines, sep="\n")
    if any(verdict.verdict == "differs" for verdict in verdicts):
        print(
            "\nA real trial can differ by chance. To see whether a difference repeats, run:\n"
            f"capray run {shlex.quote(str(directory / DISAGREEMENTS / 'NAME.toml'))} --engine real"
        )
