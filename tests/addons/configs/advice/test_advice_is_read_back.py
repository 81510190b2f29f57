"""Every line that capray recommends gives the same value when `--set` or `--config` reads it."""

import warnings
from collections.abc import Iterator
from typing import Literal, get_args, get_origin

import pytest
from support.pasting import write_settings

import capray
from capray.addons.configs.advice import Change
from capray.addons.configs.advice.placed_lines import key_value_pairs
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.set_options import translate_set_options, translate_settings_to_vary
from capray.errors import InputError, InputWarning
from capray.policies import POLICIES, load
from capray.policies.common.render_config_files import config_keys, render_config_files
from capray.scenario.parse_settings import fields_of, settings_of

CONFIGURABLE = [policy for policy in POLICIES if config_keys(policy)]
# Each of these is 1,000 or more in milliseconds, and the last is over a million in seconds.
DURATIONS = ("2s", "1h", "365d")
NEEDS = {"synchronous_mode_strict": {"synchronous_mode": "true"}}


@pytest.fixture(autouse=True)
def without_notes():
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", InputWarning)
        yield


def values_with_lines(policy: str) -> Iterator[tuple[str, str]]:
    """Yield every choice of each setting that has a line, or else a few numbers or durations."""
    fields = fields_of(load(policy).Settings)
    for setting in dict.fromkeys(key.setting for key in config_keys(policy)):
        keys = [key for key in config_keys(policy) if key.setting == setting]
        kind = (fields.get(setting) or fields[f"{setting}_us"]).type
        values = [key.fixed for key in keys if key.fixed]
        if get_origin(kind) is Literal:
            values += map(str, get_args(kind))
        elif any(key.unit for key in keys):
            values += DURATIONS
        elif kind in (bool, bool | None):
            values += ["true", "false"]
        else:
            values += ["ANY 1 (1, 2)"] if kind is str else ["2", "7"]
        for value in dict.fromkeys(values):
            try:
                settings_of(load(policy), {setting: value})
            except InputError:
                continue
            if render_config_files(policy, {setting: value}):
                yield setting, value


def is_same(policy: str, setting: str, value: str, read: dict) -> bool:
    """Return whether `read` has the value, or a value of another setting with the same line."""
    if setting in read:
        own = {setting: read[setting]}
        return settings_of(load(policy), own) == settings_of(load(policy), {setting: value})
    return render_config_files(policy, read) == render_config_files(policy, {setting: value})


@pytest.mark.parametrize("policy", CONFIGURABLE)
def test_set_option_reads_back_every_recommended_value(policy):
    wrong = []
    for setting, value in values_with_lines(policy):
        [(file, lines)] = render_config_files(policy, {setting: value}).items()
        keys = [key for key in config_keys(policy) if key.setting == setting]
        names = {key.name for key in keys if not key.spelling.startswith("--")}
        pairs = key_value_pairs(policy, Change(setting, value, file, tuple(lines), None))
        # Commands and lines of code have no key. Their settings keep capray's own names.
        options = [f"{key}={text}" for key, text in pairs if key in names] or [f"{setting}={value}"]
        read = dict(pair.split("=", 1) for pair in translate_set_options(policy, options))
        if not is_same(policy, setting, value, read):
            wrong.append((options, read))
    assert wrong == []


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize("policy", CONFIGURABLE)
def test_config_option_reads_back_every_recommended_line(policy, tmp_path):
    wrong = []
    for setting, value in values_with_lines(policy):
        blocks = write_settings(ClusterConfig(policy=policy, nodes=7), {setting: value})
        lines = [line for block in blocks.values() for line in block]
        (tmp_path / "pasted").write_text("\n".join(lines))
        try:
            config = capray.read_config(
                tmp_path / "pasted", policy=policy, nodes=7, settings=NEEDS.get(setting)
            )
        except InputError as error:
            wrong.append((lines, str(error)))
            continue
        if not is_same(policy, setting, value, config.settings):
            wrong.append((lines, config.settings))
    assert wrong == []


def test_bare_number_of_milliseconds_means_the_same_in_set_and_vary():
    name = "rpl_semi_sync_source_timeout"
    assert translate_set_options("mysql", [f"{name}=3600000"]) == [f"{name}=3600s"]
    moves = {f"{name} max_connections": ("3600000 9", "2s 10")}
    assert [*translate_settings_to_vary("mysql", moves).values()] == [("3600s 9", "2s 10")]


def test_value_rounded_to_fit_the_config_syntax_gives_a_warning():
    with pytest.warns(InputWarning, match="min_replicas_max_lag=1500ms is rounded up"):
        write_settings(ClusterConfig(policy="redis", nodes=3), {"min_replicas_max_lag": "1500ms"})
