"""A program can still pass a study's former options to its functions `options` and `sweep_of`."""

from argparse import ArgumentParser, Namespace
from importlib import import_module

import pytest

from capray.sweep.grid import points


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("name", "flag", "value", "field"),
    [
        ("locks", "--lasts", "12s", "duration"),
        ("redis_failover", "--cut", "12s", "duration"),
        ("repair_ablation", "--cut", "12s", "duration"),
        ("zookeeper_minority", "--for", "12s", "duration"),
        ("production_latency", "--nodes", 7, "nodes"),
    ],
)
def test_an_old_option_reaches_the_sweep(name, flag, value, field):
    study = import_module(f"capray.studies.{name}")
    parser = ArgumentParser()
    study.options(parser)
    given = parser.parse_args([flag, str(value)], Namespace(scale="ci", seeds=1))
    assert {getattr(point, field) for point in points(study.sweep_of(given))} == {value}
