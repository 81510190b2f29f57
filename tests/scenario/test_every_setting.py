"""No setting is silently ignored.

Every setting of every policy, client library and workload must change the history of some trial.
If a setting cannot matter in a scenario, capray prints a note, and the note must be true. The
trials are listed in `setting_witnesses.toml`, and a new setting fails here until it is listed too.
"""

import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Literal, get_args, get_origin

import msgspec
import pytest
from support.fixed_choices import FIXED, FIXED_POSTGRES
from support.setting_witnesses import Baseline, Raw, resolve_with_notes, with_changes

from capray.policies import POLICIES, load
from capray.policies.clients import all_libraries, default_library, load_library
from capray.policies.profiles import NO_PROFILE, profile_of
from capray.scenario.parse_settings import fields_of
from capray.scenario.unused_settings import WORKLOAD_RULES, library_rules, policy_rules
from capray.scenario.workload import Workload

pytestmark = pytest.mark.slow

WITNESSES: dict[str, Raw] = tomllib.loads(
    Path(__file__).with_name("setting_witnesses.toml").read_text()
)
Setting = tuple[str, str, str]  # the table, the policy or library, and the setting's name


def scenario_of(name: str) -> Raw:
    """Return a witness's scenario, whose faults name nodes and so need a known placement."""
    raw = {key: it for key, it in WITNESSES[name].items() if key not in ("changes", "unused")}
    has_fsync = "fsync" in fields_of(load(raw["policy"]).Settings)
    fixed = FIXED_POSTGRES if has_fsync else FIXED.get(raw["policy"], {})
    return raw | {"settings": fixed | raw.get("settings", {})}


def witnesses_with(key: str) -> list[str]:
    return [name for name, witness in WITNESSES.items() if key in witness]


def listed_settings(key: str) -> Iterator[Setting]:
    """Yield the settings that the witnesses list under `changes` or under `unused`."""
    for name in witnesses_with(key):
        witness = WITNESSES[name]
        usual = "transactions" if "transactions" in witness else default_library(witness["policy"])
        library = witness.get("clients", [{}])[0].get("library", usual)
        owners = {"settings": witness["policy"], "clients": library, "workload": ""}
        for table, values in witness[key].items():
            yield from ((table, owners[table], setting) for setting in values)


def variable_fields(struct: type[msgspec.Struct]) -> Iterator[str]:
    """Yield the name of each field that accepts more than one value."""
    for name, field in fields_of(struct).items():
        if get_origin(field.type) is not Literal or len(get_args(field.type)) > 1:
            yield name.removesuffix("_us")


def test_every_setting_has_a_scenario_that_demonstrates_its_effect() -> None:
    structs = {
        **{("settings", name): load(name).Settings for name in POLICIES},
        **{("clients", name): load_library(name).Settings for name in all_libraries()},
        ("workload", ""): Workload,
    }
    settings = {(*owner, name) for owner in structs for name in variable_fields(structs[owner])}
    assert sorted(settings - set(listed_settings("changes"))) == []


def test_every_no_effect_note_has_a_scenario_that_demonstrates_the_note() -> None:
    rules = {
        **{("settings", name): policy_rules(profile_of(name)) for name in POLICIES},
        **{("clients", name): library_rules(name, NO_PROFILE) for name in all_libraries()},
        ("workload", ""): WORKLOAD_RULES,
    }
    named = {
        (*owner, name) for owner in rules for rule in rules[owner] for name in rule.names.split()
    }
    assert sorted(named - set(listed_settings("unused"))) == []


@pytest.mark.repeats
@pytest.mark.parametrize("name", witnesses_with("changes"))
def test_each_setting_changes_the_history_and_produces_no_note(name: str) -> None:
    raw = scenario_of(name)
    baseline = Baseline(resolve_with_notes(raw)[0])
    for table, values in WITNESSES[name]["changes"].items():
        for setting, value in values.items():
            changed, notes = resolve_with_notes(with_changes(raw, table, {setting: value}))
            assert baseline.first_difference_us(changed), f"{setting} = {value} changes nothing"
            assert not [note for note in notes if f"{setting} has no effect" in note]


@pytest.mark.parametrize("name", witnesses_with("unused"))
def test_unused_settings_produce_notes_and_leave_the_history_unchanged(name: str) -> None:
    raw = changed_raw = scenario_of(name)
    for table, values in WITNESSES[name]["unused"].items():
        changed_raw = with_changes(changed_raw, table, values)
    scenario, plain_notes = resolve_with_notes(raw)
    changed, notes = resolve_with_notes(changed_raw)
    noted = {note.partition(" has no effect")[0].rpartition(".")[2] for note in notes}
    assert plain_notes == []
    assert noted == {setting for values in WITNESSES[name]["unused"].values() for setting in values}
    assert Baseline(scenario).first_difference_us(changed) is None
