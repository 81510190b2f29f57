"""A sweep that is too large gets an early message, with the typed value and a remedy that works."""

import re

import pytest
from msgspec.structs import replace
from support.command_line import run_cli

from capray import Grid, InputError, Sweep, Variant, run_sweep
from capray.errors import InputWarning, refusing_options
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.running import stages, trial_cost
from capray.sweep.running.adaptive_seeds import SeedStoppingRule
from capray.sweep.specification.size_limit import require_feasible_size


def sweep_of(nodes, duration="1s", policy="abd", **workload):
    variants = [Variant(label="a", policy=policy)]
    grids = [Grid(nodes=nodes, durations=[duration])]
    return Sweep(name="large", variants=variants, grids=grids, base={"workload": workload})


def scenarios_of(*arguments, **more):
    sweep = sweep_of(*arguments, **more)
    return [build_trial_scenario(sweep, point, 0) for point in points(sweep)]


@pytest.mark.parametrize(("nodes", "duration"), [(500, "60s"), (9, "1000h")])
def test_a_refusal_names_the_typed_duration_and_the_exact_limit(nodes, duration):
    with pytest.raises(InputError, match=f"^durations: '{duration}'") as error:
        scenarios_of([nodes], duration, rate=5)
    most_s = int(re.search(r"at most (\d+)s", str(error.value))[1])
    assert scenarios_of([nodes], f"{most_s}s", rate=5)
    with pytest.raises(InputError):
        scenarios_of([nodes], f"{most_s + 1}s", rate=5)


def test_a_rate_is_suggested_if_no_partition_is_short_enough():
    with pytest.raises(InputError, match="^the trial is too large") as error:
        scenarios_of([1000], rate=5)
    rate = int(re.search(r"--total-rate (\d+)", str(error.value))[1])
    assert scenarios_of([1000], total_rate=rate)


@pytest.mark.parametrize("policy", ["mysql", "zookeeper"])
def test_no_message_recommends_a_refused_option(monkeypatch, policy):
    monkeypatch.setattr(trial_cost, "_measure_traffic", lambda _, usual: usual)
    with refusing_options(["--set", "--total-rate"]):
        with pytest.raises(InputError) as error:
            scenarios_of([1000], policy=policy, rate=20, keys=5)
        with pytest.warns(InputWarning) as notes:
            trial_cost.warn_about_large_trials(
                scenarios_of([200], policy=policy, rate=20, keys=5) * 100
            )
    assert len(notes) == 2
    assert "--" not in str([error.value, *(note.message for note in notes)])


def test_the_limit_counts_only_the_initial_trials(tmp_path):
    sweep = replace(sweep_of(range(3, 14)), seeds=1_000_000)
    with pytest.raises(InputError, match="^seeds: 1000000 .* such as 909090,"):
        run_sweep(sweep, tmp_path / "out", engine="local")
    assert not (tmp_path / "out").exists()
    rule = SeedStoppingRule(measure="availability", width=0.1, max_seeds=1_000_000)
    require_feasible_size(replace(sweep, seeds=909_090, until=rule))
    require_feasible_size(replace(sweep, grids=[replace(sweep.grids[0], max_seeds=9)]))


def test_too_many_points_are_refused_without_listing_them():
    over = dict.fromkeys(("rate", "keys", "deadline_us", "read_share"), range(1, 61))
    grid = Grid(nodes=[3], durations=["1s"], over=over)
    with pytest.raises(InputError, match="12,960,000 points"):
        require_feasible_size(replace(sweep_of([3]), grids=[grid]))


def test_a_sweep_that_is_too_large_to_plan_is_refused_but_its_results_open(tmp_path):
    over = dict.fromkeys(("rate", "keys", "deadline_us"), range(1, 48))
    sweep = replace(sweep_of([3]), grids=[Grid(nodes=[3], durations=["1s"], over=over)])
    with pytest.raises(InputError, match="103,823 points .* at most 100,000"):
        run_sweep(sweep, tmp_path / "out", engine="local")
    require_feasible_size(sweep)


@pytest.mark.filterwarnings("error")
def test_the_estimate_precedes_the_planning_of_all_seeds(tmp_path, monkeypatch):
    stage = stages.Stage

    def plan(sweep, chosen, first, seeds):
        assert seeds <= stages.MOST_SAMPLED_TRIALS
        return stage(sweep, chosen, first, seeds)

    monkeypatch.setattr(stages, "Stage", plan)
    with pytest.raises(InputWarning, match="these 2,000,000 trials will need"):
        run_sweep(replace(sweep_of([3, 5]), seeds=1_000_000), tmp_path, engine="local")


@pytest.mark.extended
def test_a_few_pilots_agree_with_a_pilot_of_each_size(monkeypatch):
    scenarios = scenarios_of(range(70, 140, 10), rate=20, keys=5)
    expected = [trial_cost.estimate_cost(it, {}).cpu_s for it in scenarios]
    sizes = []
    measure = trial_cost._measure_traffic
    monkeypatch.setattr(
        trial_cost,
        "_measure_traffic",
        lambda it, usual: sizes.append(it.nodes) or measure(it, usual),
    )
    estimated = [cost.cpu_s for _, cost in trial_cost._estimate_costs(scenarios)]
    assert estimated == pytest.approx(expected, rel=0.02)
    assert sorted(sizes) == [70, 100, 130]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("study", "duration", "message"), [("locks", "0s", "above 0"), ("mysql", "1000h", "too large")]
)
def test_a_study_refuses_an_extreme_duration(
    tmp_path, monkeypatch, capsys, study, duration, message
):
    words = "experiment", study, "--durations", duration, "--engine", "local", "--out", tmp_path
    code, _, error = run_cli(monkeypatch, capsys, *words)
    assert code == 2
    assert message in error
    assert ("--total-rate" in error) == (study == "mysql")  # Only that script has the option.
