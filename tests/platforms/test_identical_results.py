"""Results do not depend on the maths library, the processor or the operating system.

`.ci/run full` installs the emulated platforms, and names their folders in CAPRAY_ARM and
CAPRAY_WINDOWS.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from support import fingerprint

from capray.scenario.latency import distributions

LARGEST_ERROR_ULPS = 100  # Real libraries are wrong by a few units in the last place.


def compute_tables(chosen):
    tables = map(distributions.inverse_cdf_table.__wrapped__, chosen)  # This bypasses the cache.
    return [table.level(level) for table in tables for level in fingerprint.TABLE_LEVELS]


def disturb_maths_library(monkeypatch):
    """Give every exponential, logarithm, error function and power a random error."""
    random = np.random.default_rng(1)

    def disturb(owner, name):
        exact = getattr(owner, name)

        def disturbed(*arguments):
            value = np.asarray(exact(*arguments), float)
            ulps = random.integers(-LARGEST_ERROR_ULPS, LARGEST_ERROR_ULPS + 1, value.shape)
            return value * (1 + ulps * sys.float_info.epsilon)

        monkeypatch.setattr(owner, name, disturbed)

    disturb(np, "exp")
    disturb(np, "log")
    disturb(distributions, "_erfc")
    disturb(distributions.Pareto, "survival")


def test_errors_in_the_last_digits_change_no_sampling_table(monkeypatch):
    chosen = fingerprint.list_distributions()
    exact = compute_tables(chosen)
    disturb_maths_library(monkeypatch)
    assert compute_tables(chosen) == exact


def test_those_errors_would_change_a_table_without_the_exact_arithmetic(monkeypatch):
    chosen = [distributions.Pareto(scale_us=256, alpha=2)]
    monkeypatch.setattr(distributions, "_decide", lambda _, estimate, *tail: estimate)
    undisturbed = compute_tables(chosen)
    disturb_maths_library(monkeypatch)
    assert compute_tables(chosen) != undisturbed


def take_fingerprint(python, folder):
    subprocess.run([python, "-P", fingerprint.__file__, "values.json"], cwd=folder, check=True)
    return json.loads((folder / "values.json").read_text())


@pytest.fixture(scope="module")
def local_values(tmp_path_factory):
    return take_fingerprint(sys.executable, tmp_path_factory.mktemp("local"))


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("variable", ["CAPRAY_ARM", "CAPRAY_WINDOWS"])
def test_another_platform_computes_the_same_values(variable, request, tmp_path):
    if variable not in os.environ:
        pytest.skip(f"needs a folder from .ci/emulated_python in {variable}")
    values = take_fingerprint(Path(os.environ[variable], "python"), tmp_path)
    assert len(values) > 19_000
    assert values == request.getfixturevalue("local_values")
