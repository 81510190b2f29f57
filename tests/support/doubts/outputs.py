"""List the outputs that the differential test checks, and run one of them in several states."""

import contextlib
import gc
import io
import json
import os
import shlex
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Hashable, Sequence
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest.mock import patch

from .faults import Texts, can_skip
from .real_trials import copy_first_schedule, simulate_locally
from .states import overwrite
from .texts import read_texts

ROOT = Path(__file__).parents[3]

CUT = "--nodes 3 --rate 3 --partition leader-minority --for 8s --engine local"
SWEEP = "sweep --policy redis,cassandra --nodes 3 --durations 4s,8s --seeds 2 --engine local"
SMALL_SWEEP = "sweep --policy redis --nodes 3 --durations 4s --seeds 2 --engine local"
# With so many seeds, an event that no longer happens is a significant change.
MANY_SEEDS = SMALL_SWEEP.replace("--seeds 2", "--seeds 10")
CHANGE = f"{MANY_SEEDS} --out a && {MANY_SEEDS} --out b && compare a b --all --out page.html"
GATE = f"exact:{SMALL_SWEEP} --out a && {SMALL_SWEEP} --out b && compare a b --worse"
# The table of a grid shows only the metrics that differ for certain. Trials with these numbers of keys
# always get the same states, so that the table has its rows whatever the state of the other trials is.
STATE_BY_KEYS = {61: "huge", 62: "large"}
# Commands that are joined by && run in one folder. One that begins with `STATE:` always gets that state.
COMMANDS = {
    "run": f"run redis {CUT} --all --out out",
    "run-cassandra": f"run cassandra {CUT} --all --out out",
    "run-seeds": f"run redis {CUT} --seeds 2",
    # A gate tests one metric, because the large values of other metrics would fail it anyway.
    "require-loss": f"run redis {CUT} --require lost_writes<=400",
    "require-outage": f"run redis {CUT} --require write_outage<=50s",
    "run-config": "run --config {root}/docs/samples/patroni.yml --fault isolate-leader --seeds 2"
    " --engine local",
    "choose": "choose redis --nodes 3 --rate 3 --fault crash-host=1s --vary appendonly=no,everysec"
    " --engine local --out out",
    "sweep": f"{SWEEP} --all --out out && report out --figures svg",
    "grid": f"{SMALL_SWEEP} --grid keys=61,62,63 --out out",
    "compare": f"exact:{SWEEP} --out a && {SWEEP} --out b && compare a b --all --out page.html",
    # The table omits equal values. Beside these baselines, it shows lower and upper bounds with the
    # same verdict as an exact value, so that only their marks tell them apart.
    "compare-tiny": f"tiny:{CHANGE}",
    "compare-huge": f"huge:{CHANGE}",
    "worse-loss": f"{GATE} --measure lost_write_time --threshold lost_write_time=5s",
    "worse-outage": f"{GATE} --measure write_outage --threshold write_outage=5s",
}
OPTIONS = {
    "raft_elections": "--seeds 4",
    "pbs_staleness": "--fit wan --samples 200",
    "ladder": "--policy cassandra",
    "members": "--policy etcd",
    "planned_restarts": "--policy etcd",
    "sensitivity": "--policy redis",
    "loss_probability": "--policy redis",
}
# This script needs real servers, unless it judges stored real trials.
JUDGE_STORED = "experiment differential --stored --power --out out"


def list_outputs() -> dict[str, str]:
    """Return the commands of each output, which are those above and one for each script.

    No simulated script is exempt. If one shows no value of the rows, `find_faults` checks that it names none
    of their metrics either.
    """
    from capray.sweep.study_framework.scripts import scripts

    small = "--scale ci --seeds 1 --engine local --out out"
    commands = {it: f"experiment {it} {small} {OPTIONS.get(it, '')}" for it in sorted(scripts())}
    del commands["real_cluster_size"]  # It needs real servers, and shows only exact availabilities.
    return COMMANDS | commands | {"differential": JUDGE_STORED}


def run_output(name: str, states: Sequence[str]) -> Texts:
    """Run an output in each state. It gets a process of its own, because that patches capray."""
    with tempfile.TemporaryDirectory() as folder:
        result = Path(folder, "texts.json")
        settings = {"COLUMNS": "200", "CAPRAY_TRIAL_CACHE": folder, "XDG_CACHE_HOME": folder}
        module = "tests.support.doubts.outputs"
        command = [sys.executable, "-m", module, result, list_outputs()[name], *states]
        subprocess.run(command, cwd=ROOT, env=os.environ | settings, check=True)
        return json.loads(result.read_text(encoding="utf-8"))


class OverwrittenTrials:
    """Makes capray simulate and measure each trial only once, and puts its row into `state`."""

    def __init__(self) -> None:
        self.state = "exact"
        self.results: dict[Hashable, Any] = {}
        self.fixed_states: dict[str, str] = {}  # The keys are the hashes of scenarios.
        import_module("capray.common.this_machine").usable_cpus = lambda: 1
        measures = import_module("capray.measures.measure")
        self._measure = measures.measure_trial
        measures.measure_trial = self.measure
        import_module("capray").measure = self.measure_for_script
        trial = import_module("capray.simulation.trial")
        self._simulate = trial.simulate
        trial.simulate = self.simulate
        import_module("capray.ray_actors.jobs.trial_jobs")._simulate = self.simulate
        sweeps = import_module("capray.sweep.running.trial_rows")
        self._count_windows = sweeps.window_count_columns
        sweeps.window_count_columns = self.count_windows
        import_module("capray.commands.support.sweeps.live_page").WAIT_S = 3600
        # A comparison with a real run rightly drops the doubt "unsettled", which has a test of its own.
        # Keeping that doubt here checks that these reports would mark any lower bound.
        comparison = import_module("capray.addons.validation.real_comparison")
        comparison._within_measured_time = lambda reading: reading

    def simulate(self, scenario: Any, seed: int = 0, *_: Any) -> Any:
        record = self._call_once(repr((scenario, seed)), self._simulate, scenario, seed)
        if not isinstance(scenario, dict) and scenario.workload.keys in STATE_BY_KEYS:
            self.fixed_states[record.scenario] = STATE_BY_KEYS[scenario.workload.keys]
        return record

    def measure(self, seen: Any) -> Any:
        row = self._call_once((id(seen.record), repr(seen.needs)), self._measure, seen)
        return overwrite(type(row)(row), self.fixed_states.get(seen.record.scenario, self.state))

    def measure_for_script(self, record: Any) -> Any:
        """Measure a record for a script's own metric, whose values no state changes.

        members.py measures a part of each trial, and stores both bounds of its outage as columns of
        their own. tests/experiments/test_database_scripts.py checks how it words them.
        """
        measures = import_module("capray.measures.measure")
        with patch.object(measures, "measure_trial", self._measure):
            return measures.measure(record)

    def count_windows(self, scenario: Any, seen: Any) -> Any:
        return self._call_once(id(seen.record), self._count_windows, scenario, seen)

    def _call_once(self, key: Hashable, function: Callable[..., Any], *arguments: Any) -> Any:
        if key not in self.results:  # The arguments stay alive, so that no id is used again.
            self.results[key] = function(*arguments), arguments
        return self.results[key][0]


def _run_in_state(commands: str, state: str, trials: OverwrittenTrials) -> dict[str, str]:
    """Run commands in the current folder, and return what they print and write, by source."""
    from capray.commands import cli

    printed = io.StringIO()
    earlier: set[Path] = set()
    for command in commands.split(" && "):
        if command.startswith("compare"):  # The sweeps are another output.
            printed = io.StringIO()
            earlier = set(Path().rglob("*"))
        if command == JUDGE_STORED:
            copy_first_schedule(Path("out"))
            simulate_locally()
        words = shlex.split(command)
        fixed_state, _, words[0] = words[0].rpartition(":")
        trials.state = fixed_state or state
        sys.argv = ["capray", *(word.replace("{root}", str(ROOT)) for word in words)]
        status = 0
        with contextlib.redirect_stdout(printed), contextlib.redirect_stderr(printed):
            try:
                cli.main()
            except SystemExit as stop:
                status = stop.code or 0
            except Exception:  # noqa: BLE001 (A crash is one more fault of the output.)
                traceback.print_exc()
    texts = {"terminal": printed.getvalue(), "exit code": f"exit {status}"}
    for path in sorted(set(Path().rglob("*")) - earlier):
        texts |= read_texts(path)
    return texts


def _main(result: str, commands: str, *states: str) -> None:
    trials = OverwrittenTrials()
    gc.set_threshold(100_000, 50, 1000)  # A full collection would visit every stored record.
    texts = {}
    for state in states:
        if can_skip(state, texts):
            continue
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            texts[state] = _run_in_state(commands, state, trials)
    Path(result).write_text(json.dumps(texts), encoding="utf-8")


if __name__ == "__main__":
    _main(*sys.argv[1:])
