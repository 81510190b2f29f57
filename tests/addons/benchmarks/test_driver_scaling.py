"""The benchmarks of the driver's cost and of the use of a cluster's CPUs."""

import json

import pytest

from capray.addons.benchmarks import driver_scaling
from capray.addons.benchmarks.bench import run_bench
from capray.addons.benchmarks.driver_scaling import busy_fraction
from capray.errors import InputError


def test_the_cost_of_a_further_trial_leaves_out_the_fixed_cost(monkeypatch, capsys):
    def probe(_, trials):
        return {"trials": trials, "cpu_s": 5 + trials / 250, "peak_bytes": 2e8 + 20_000 * trials}

    monkeypatch.setattr(driver_scaling, "_run_probe", probe)
    run_bench("driver", True, trials="3000,30000")
    results = map(json.loads, capsys.readouterr().out.splitlines())
    assert {result["name"]: result["value"] for result in results} == {
        "driver_cpu_time_3000_trials": 4,
        "driver_cpu_time_30000_trials": 4,
        "driver_memory_3000_trials": 20,
        "driver_memory_30000_trials": 20,
    }


@pytest.mark.parametrize(
    ("sleeps", "expected"),
    [
        ([(1, 0, 10), (2, 9, 10)], 1.0),  # The time before the second worker starts is left out.
        ([(1, 0, 1), (1, 1, 2)], 0.5),  # A CPU that never gets a worker is idle.
        ([(1, 0, 4), (2, 0, 1), (3, 3, 4)], 0.75),  # A replaced worker does not hide a gap.
    ],
)
def test_the_busy_fraction_of_two_cpus(sleeps, expected):
    assert busy_fraction(sleeps, 2) == expected


@pytest.mark.parametrize(
    ("group", "option"), [("driver", "trials"), ("driver", "nodes"), ("utilization", "trials")]
)
def test_an_option_that_a_group_cannot_use_is_rejected(group, option):
    with pytest.raises(InputError, match=option):
        run_bench(group, False, **{option: "100"})


@pytest.mark.extended
@pytest.mark.ray
def test_the_probe_measures_a_whole_sweep():
    measured = driver_scaling._run_probe("cost", 12)
    assert measured["trials"] == 12
    assert measured["cpu_s"] > 0
    assert measured["peak_bytes"] > 50e6


@pytest.mark.extended
@pytest.mark.ray
def test_the_probe_records_the_sleep_of_each_trial():
    sleeps = driver_scaling._run_probe("utilization", 3, 2, 0.1)
    assert len(sleeps) == 6
    assert 0 < busy_fraction(sleeps, 3) <= 1
