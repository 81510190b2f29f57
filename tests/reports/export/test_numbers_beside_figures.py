"""A figure never replaces a file that the user did not name."""

import csv
import shutil
import warnings

import pytest

import capray
from capray.errors import InputWarning

OWN = "minute,errors\n1,2\n"
PLOTS = [capray.plot_curves, capray.plot_over_time]


@pytest.fixture(scope="module")
def sweep(tmp_path_factory):
    """Redis loses its whole dataset, so its lost writes are only a lower bound."""
    base = {"faults": [{"kind": "crash-host", "at": "5s", "for": "1s"}], "workload": {"rate": 3}}
    redis = capray.Variant(
        label="redis", policy="redis", shape="none", settings={"appendonly": "no"}, base=base
    )
    variants = [redis, capray.Variant(label="abd", policy="abd")]
    grid = capray.Grid(nodes=[3], durations=["5s"])
    directory = tmp_path_factory.mktemp("sweep") / "out"
    spec = capray.Sweep(name="crash", variants=variants, grids=[grid], seeds=1)
    capray.run_sweep(spec, directory, engine="local")
    return directory


@pytest.fixture
def results(sweep, tmp_path):
    return shutil.copytree(sweep, tmp_path / "results")


@pytest.mark.parametrize("plot", PLOTS)
def test_the_users_own_file_is_kept(sweep, tmp_path, plot):
    (tmp_path / "outage.csv").write_text(OWN)
    with pytest.warns(InputWarning, match="outage.csv' is unchanged"):
        assert plot(sweep, tmp_path / "outage.svg").is_file()
    assert (tmp_path / "outage.csv").read_text() == OWN


def test_the_users_own_link_is_kept(sweep, tmp_path):
    (tmp_path / "outage.csv").symlink_to(tmp_path / "elsewhere.csv")
    with pytest.warns(InputWarning, match="it is a link"):
        capray.plot_curves(sweep, tmp_path / "outage.svg")
    assert (tmp_path / "outage.csv").is_symlink()
    assert not (tmp_path / "elsewhere.csv").exists()


def test_only_the_same_kind_of_figure_replaces_the_numbers(sweep, tmp_path):
    table = tmp_path / "a.csv"
    table.write_text("axis,value,fixed,configuration,label,metric,mean,low,high,trials\n")
    capray.plot_curves(sweep, tmp_path / "a.svg", metrics=["latency_p99"])
    assert "latency_p99" in table.read_text()
    with pytest.warns(InputWarning, match="it has other columns than this figure"):
        capray.plot_over_time(sweep, tmp_path / "a.svg")
    assert "latency_p99" in table.read_text()


def test_numbers_with_a_column_of_the_users_are_kept(sweep, tmp_path):
    table = capray.plot_curves(sweep, tmp_path / "a.svg").with_suffix(".csv")
    edited = table.read_text().replace("\n", ",my_notes\n")
    table.write_text(edited)
    with pytest.warns(InputWarning, match="it has other columns than this figure"):
        capray.plot_curves(sweep, tmp_path / "a.svg")
    assert table.read_text() == edited


@pytest.mark.extended
@pytest.mark.parametrize(("plot", "name"), list(zip(PLOTS, ("plot", "over-time"))))
def test_an_export_keeps_the_numbers_of_a_sweeps_page(results, plot, name):
    plot(results, results / f"{name}.html")
    numbers = (results / f"{name}.csv").read_text()
    with pytest.warns(InputWarning, match=f"it has the numbers of {name}.html"):
        plot(results, results / f"{name}.svg", labels=["abd"])
    assert (results / f"{name}.csv").read_text() == numbers
    with warnings.catch_warnings(action="error"):
        plot(results, results / f"{name}.svg")
        plot(results, results / f"{name}.html", labels=["abd"])
    assert (results / f"{name}.csv").read_text() != numbers


@pytest.mark.extended
def test_exported_tables_keep_the_users_file_and_name_each_reading(results):
    own = results / "figures" / "curves.csv"
    own.parent.mkdir()
    own.write_text(OWN)
    assert own in capray.save_figures(results)
    assert own.with_stem("curves.kept-1").read_text() == OWN
    lines = csv.DictReader(own.with_stem("headline").read_text().splitlines())
    readings = {it["label"]: it["reading"] for it in lines if it["measure"] == "lost_writes"}
    assert readings == {"redis": "at least", "abd": "exact"}
