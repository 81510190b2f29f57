"""`plot_curves` draws verdicts and custom metrics, and creates the directory of its file."""

import csv

import pytest

import capray
from capray.reports.curves_file import load_curves


def trials(column, values):
    place = {"label": "a", "policy": "abd", "nodes": 3, "shape": "majority"}
    return [
        place | {"duration": f"{s}s", "duration_us": s * 10**6, "seed": seed, column: value}
        for s in (1, 2)
        for seed, value in enumerate(values)
    ]


def first_estimate(rows, column):
    [[panel]] = load_curves(rows, [column]).panels
    return panel.points["a"][0].estimate


def test_linearizable_is_the_share_of_the_checked_trials_with_its_wilson_interval(tmp_path):
    rows = trials("linearizable", ["valid", "invalid", "invalid", "invalid", "unknown"])
    assert first_estimate(rows, "linearizable") == pytest.approx((0.25, 0.0456, 0.6994, 4), 1e-3)
    figure = capray.plot_curves(rows, metrics=["linearizable"])
    assert "2 of 10" in figure.caption
    assert "was not linearizable" not in figure.caption
    assert "% of trials" in figure.save(tmp_path / "a.svg").read_text()
    [first, _] = csv.DictReader((tmp_path / "a.csv").read_text().splitlines())
    assert (first["mean"], first["omitted"]) == ("0.25", "1")
    with pytest.raises(capray.InputError, match="only mean for linearizable"):
        capray.plot_curves(rows, metrics=["linearizable"], statistic="median")


@pytest.mark.parametrize(("least", "is_clipped"), [(0, True), (-1, False)])
def test_the_interval_of_a_custom_metric_is_negative_only_if_a_value_is(least, is_clipped):
    estimate = first_estimate(trials("age_us", [least, 2, 900]), "age_us")
    assert (estimate.low == 0) if is_clipped else (estimate.low < -900)


@pytest.mark.parametrize("name", ["a.svg", "a.html"])
def test_a_missing_directory_is_created_unless_a_file_is_in_its_way(tmp_path, name):
    figure = capray.plot_curves(trials("age_us", [1]), metrics=["age_us"])
    path = figure.save(tmp_path / "paper" / "figures" / name)
    assert path.is_file()
    with pytest.raises(capray.InputError, match="a file that can be written"):
        figure.save(path / name)
