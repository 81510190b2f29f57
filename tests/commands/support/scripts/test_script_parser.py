"""A script's parser: the options that it shares with `capray sweep`, and the script's own."""

import pytest
from generators.doc_pages import PAGES, code_blocks

from capray.commands.support.scripts.script_parser import ScriptParser
from capray.commands.support.scripts.script_runner import build_study_request
from capray.commands.support.sweeps.sweep_directory import place_sweep
from capray.commands.support.sweeps.sweep_options import SweepOptions
from capray.errors import InputError
from capray.ray_actors.engines.engine import EngineConfig
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.study import Study


def place(*words: str) -> tuple[str, str]:
    """Return the name and the directory of the sweep of a script with one option of its own."""

    def build(options):
        variants = [Variant(label=name, policy="abd") for name in options.range]
        return Sweep(name="mine", variants=variants, grids=[Grid(nodes=[3], durations=["0s"])])

    def add_options(parser):
        parser.add_argument("--range", nargs="+", default=["150-300"])

    study = Study("What?", build, options=add_options)
    sweep, directory = place_sweep(build_study_request(study, "", "", words))
    return sweep.name, str(directory)


def test_execution_options_do_not_change_the_default_results_directory():
    assert place() == ("mine", "results/mine")
    assert place("--engine", "local", "--json", "--in-flight", "4", "--fresh") == place()
    assert place("--range", "150-300") == place()


@pytest.mark.parametrize("words", [["--servers", "3", "5"], ["--servers=3,5"]])
def test_a_study_can_give_an_option_another_spelling(words):
    parser = ScriptParser("", spellings={"--servers": "nodes"})
    options, _, _ = parser.parse_command_line(words)
    assert ",".join(options.nodes) == "3,5"


def test_different_sweep_parameters_get_distinct_and_stable_directories():
    asked = [("--range", "25-50"), ("--range", "12-24"), ("--until-interval", "availability=0.1")]
    names = {place(*words) for words in asked}
    assert len({place(), place("--scale", "full"), *names}) == 5
    assert {place(*words) for words in asked} == names
    assert all(path.startswith("results/mine-") for _, path in names)


@pytest.mark.parametrize("words", [(), ("--range", "25-50")])
def test_out_option_overrides_the_results_directory(words):
    assert place(*words, "--out", "here") == ("mine", "here")


def test_experiment_script_accepts_the_options_of_the_sweep_command():
    parser = ScriptParser("What?")
    parser.set_defaults(engine="local", extra=1)
    options, script, _ = parser.parse_command_line(["--json", "--max-seeds", "7"])
    assert options == SweepOptions(engine="local", json=True, max_seeds=7)
    assert options.engine_config() == EngineConfig(engine="local")
    given = script.namespace(options)
    assert (given.max_seeds, given.extra) == (7, 1)
    assert not hasattr(given, "grid")
    options, script, _ = parser.parse_command_line(["--engine=tasks"])
    assert script.namespace(options).engine == "tasks"


@pytest.mark.parametrize(
    ("typed", "message"),
    [
        ("--scale huge", "scale: 'huge' .* ci, default, full"),
        ("--engine real", "engine: 'real' is not accepted"),
        ("--seed 4", "Did you mean --seeds"),
        ("--seeds=many", "seeds: 'many' .* a whole number"),
        ("--config my.cnf", "capray sweep --config"),
    ],
)
def test_an_invalid_option_is_refused(typed, message):
    with pytest.raises(InputError, match=message):
        ScriptParser("What?").parse_command_line(typed.split())


def test_the_help_has_the_own_options_and_those_that_the_script_accepts():
    parser = ScriptParser("What?", fixed={"zones": "no"}, ignored={"dashboard": "no"})
    parser.add_argument("--nodes", type=int, default=7, help="Half is 50%%.")
    parser.add_mutually_exclusive_group().add_argument("--keys", choices=["a", "b"])
    text = " ".join(parser.format_help().split())
    assert "--nodes NODES Half is 50%. The default is 7. --partition" in text
    assert "--keys a|b How many trials to run: --scale ci|default|full" in text
    assert "--zones" not in text
    assert "--dashboard" not in text


def test_documented_ray_job_submit_commands_enable_token_authentication():
    """Ray 2.60 sends it with RAY_AUTH_MODE=token only, and a head with a token refuses all others."""
    (page,) = [one for one in PAGES if one.name == "ray-cluster.md"]
    sent = [
        line
        for block in code_blocks(page)
        for line in block.text.splitlines()
        if "ray job submit" in line
    ]
    assert sent and all(line.startswith("RAY_AUTH_MODE=token ray job submit") for line in sent)
