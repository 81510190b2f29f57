"""Every script takes its seeds from `--seeds`, or else from its sweep or its scale."""

import pytest

from capray import InputError, Study, Sweep
from capray.commands.support.scripts.script_runner import _study_of, build_study_request
from capray.commands.support.sweeps.sweep_directory import place_sweep
from capray.sweep.specification.plain_script import builder_of

RULE = {"measure": "availability", "width": 0.5, "max_seeds": 20}


def sweep_with(**fields):
    return Sweep(name="mine", variants=["crdt"], nodes=[3], durations=["1s"], **fields)


def study_with(**fields):
    return Study("Is it available?", lambda _: sweep_with(**fields))


def script_with(**fields):
    return _study_of(builder_of(sweep_with(**fields)))


@pytest.mark.parametrize(
    ("study", "default", "small"),
    [
        (study_with(), 8, 2),
        (study_with(seeds=3), 3, 2),
        (study_with(seeds=3, until=RULE), 3, 3),
        (script_with(), 8, 1),
        (script_with(seeds=3, until=RULE), 3, 1),
    ],
)
def test_the_option_wins_over_the_sweep_and_the_scale(study, default, small):
    def count_seeds(*words):
        return build_study_request(study, "", None, words).sweep.seeds

    assert count_seeds() == default
    assert count_seeds("--scale=ci") == small
    assert count_seeds("--seeds=5") == 5
    assert count_seeds("--scale=ci", "--seeds=5") == 5


@pytest.mark.parametrize("study", [study_with(seeds=3), script_with(seeds=3)])
def test_other_seeds_never_overwrite_the_results_of_the_unchanged_script(study):
    def name_directory(*words):
        return place_sweep(build_study_request(study, "", None, words))[1].name

    assert name_directory() == name_directory("--seeds=3") == "mine"
    assert name_directory("--seeds=5").startswith("mine-")


@pytest.mark.parametrize(
    "until", [{"measure": "availability"}, RULE | {"seeds": 3}, "availability"]
)
def test_an_invalid_stopping_rule_is_refused(until):
    with pytest.raises(InputError, match="until: .* it takes a dictionary such as"):
        sweep_with(until=until)


def test_the_seeds_of_a_study_must_name_their_scales():
    with pytest.raises(
        InputError, match="seeds: 2 is not accepted; it takes a number for each scale"
    ):
        build_study_request(study_with()._replace(seeds=2), "", None, [])
