"""How a request is read is said where it may have been meant otherwise: once, and on the page."""

import json
import warnings
from pathlib import Path
from typing import Any

import pytest
import tomli_w

from capray import errors
from capray.errors import InputError, InputWarning
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import Story, read_story, story_toml
from capray.scenario.toml_format import read_toml
from capray.sweep.grid import sweep_from_dict
from capray.sweep.results import Results
from capray.sweep.running.trial_replay import format_toml
from capray.sweep.storage.import_runs import import_runs


def notes(raw: dict[str, Any]) -> list[str]:
    """What is said of a scenario."""
    with warnings.catch_warnings(record=True) as said:
        warnings.simplefilter("always")
        from_dict(raw)
    return [str(one.message) for one in said if issubclass(one.category, InputWarning)]


def test_a_duration_setting_without_a_unit_is_read_as_microseconds_with_a_warning() -> None:
    settings = {"election_timeout": "10000000", "heartbeat_interval": 1_000_000}
    with pytest.warns(InputWarning):
        scenario = from_dict({"policy": "etcd", "settings": settings})
    assert scenario.settings == {"election_timeout_us": 10**7, "heartbeat_interval_us": 10**6}
    first, second = notes({"policy": "etcd", "settings": settings})
    assert "election_timeout 10000000 is read as 10s" in first
    assert "heartbeat_interval 1000000 is read as 1s" in second


@pytest.mark.parametrize(
    ("raw", "field"),
    [
        ({"duration": 20_000_000}, "duration"),
        ({"workload": {"deadline": 1_000_000}}, "workload.deadline"),
        ({"link": {"floor": 2_000_000}}, "link.floor"),
        ({"faults": [{"at": 5_000_000, "for": "5s"}]}, "faults.at"),
    ],
)
def test_any_scenario_duration_without_a_unit_produces_a_warning(
    raw: dict[str, Any], field: str
) -> None:
    (said,) = notes(raw)
    assert said.startswith(field) and "microseconds" in said


def test_a_sweep_duration_without_a_unit_produces_a_warning_or_an_error() -> None:
    sweep: dict[str, Any] = {
        "variants": [{"label": "a", "policy": "abd"}],
        "grids": [{"nodes": [3], "durations": ["1s"]}],
    }
    with pytest.warns(InputWarning, match="^at 2000000 is read as 2s"):
        assert sweep_from_dict({**sweep, "at": 2_000_000, "after": "3s"}, "x").at_us == 2_000_000
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        sweep_from_dict({**sweep, "at": "2s", "after_us": 3000}, "x")
    sweep["grids"][0]["durations"] = [2000]
    with pytest.raises(InputError, match="durations: 2000 .* a duration with its unit"):
        sweep_from_dict(sweep, "x")


def test_an_imported_runs_duration_without_a_unit_produces_a_warning(tmp_path: Path) -> None:
    op = {"f": "write", "value": 1, "node": 0, "invoke": 0, "complete": 9, "type": "ok"}
    (tmp_path / "h.jsonl").write_text(json.dumps({"process": 0, "key": "x", **op}) + "\n")
    run = '[[runs]]\nhistory = "h.jsonl"\nlabel = "a"\nduration = 5000000\n'
    (tmp_path / "RUNS.TOML").write_text(run)
    with pytest.warns(InputWarning, match="duration 5000000 is read as 5s"):
        import_runs([tmp_path / "RUNS.TOML"], tmp_path / "out", "")
    assert Results(tmp_path / "out").rows()[0]["duration"] == "5s"


@pytest.mark.parametrize(
    "raw",
    [
        {"duration_us": 20_000_000},
        {"policy": "etcd", "settings": {"election_timeout_us": 1_000_000}},
        {"policy": "etcd", "settings": {"election_timeout": "1s", "request_timeout": 0}},
        {"link": "wan-3dc", "policy": "cassandra", "settings": {"datacenters": 3}},
        {"policy": "etcd", "link": {"duplication": 0.5}},  # where a policy sends datagrams
        {"faults": [{"kind": "crash-host", "nodes": [1], "at": "1s", "for": "1s"}]},
    ],
)
def test_a_duration_with_an_explicit_unit_produces_no_warning(raw: dict[str, Any]) -> None:
    assert notes(raw) == []


@pytest.mark.parametrize(
    ("link", "field"),
    [
        ({"regions": [[0, 40], [40, 0]]}, "link.regions"),
        (
            {"latency": {"shape": "empirical", "points": [[0, 40], [1, 90.5]]}},
            "link.latency.points",
        ),
    ],
)
def test_a_file_needs_units_in_a_matrix_and_capray_writes_them(
    tmp_path: Path, link: dict[str, Any], field: str
) -> None:
    file, raw = tmp_path / "a.toml", {"policy": "abd", "link": link}
    file.write_text(tomli_w.dumps(raw))
    with pytest.raises(InputError, match=f'^{field}: 40 .* such as "40s" or "40ms"'):
        read_toml(file)
    file.write_text(format_toml(raw))
    assert from_dict(read_toml(file)).digest() == from_dict(raw).digest()
    file.write_text(story_toml(Story(setup=raw)))
    assert read_story(file).scenario().link_used == from_dict(raw).link_used


@pytest.mark.parametrize(
    ("raw", "says"),
    [
        (
            {"policy": "cassandra", "link": "wan-3dc", "settings": {"datacenters": 2}},
            "datacenters 2 and a link of 3 regions do not agree",
        ),
        ({"faults": [{"nodes": [3], "at": "1s", "for": "1s"}]}, "nodes [3] has no effect"),
        (
            {"faults": [{"kind": "pause", "shape": "halves", "at": "1s", "for": "1s"}]},
            "shape 'halves' has no effect",
        ),
        (
            {"policy": "abd", "faults": [{"on_role": "leader", "for": "1s"}]},
            "abd has no leader",
        ),
        (
            {
                "policy": "cassandra",
                "nodes": 3,
                "settings": {"datacenters": 5, "strategy": "simple"},
            },
            "datacenters 5 and 3 nodes do not agree",
        ),
        ({"link": {"transport": "tcp", "duplication": 0.5}}, "duplication 0.5 has no effect"),
        (
            {"policy": "abd", "link": {"rto": "1s", "transport": "datagram"}},
            "link.rto 1s has no effect",
        ),
        (
            {"policy": "redis", "link": {"transport": "datagram"}},
            'link.transport "datagram" has no effect, because redis uses TCP',
        ),
        ({"workload": {"zipf_exponent": 2}}, "zipf_exponent 2 has no effect"),
        (
            {"requests": [{"at": "1s", "f": "write", "key": "k0", "value": 7}]},
            "k0 = 7 may be written by the workload too",
        ),
        (
            {"faults": [{"kind": "link", "loss": 0.1, "factor": 5, "at": "1s", "for": "1s"}]},
            "factor 5 has no effect, because a link fault uses only shape, nodes, loss, delay, reordering,",
        ),
    ],
)
def test_contradictory_settings_produce_a_warning(raw: dict[str, Any], says: str) -> None:
    (said,) = notes(raw)
    assert says in said


def test_base_fields_that_the_sweep_overrides_produce_warnings() -> None:
    sweep = {
        "variants": [{"label": "a", "policy": "etcd", "base": {"policy": "abd"}}],
        "grids": [{"nodes": [3], "durations": ["1s"]}],
        "base": {"settings": {"heartbeat_interval": "50ms"}, "link": "lan", "duration": "9s"},
    }
    with warnings.catch_warnings(record=True) as said:
        warnings.simplefilter("always")
        sweep_from_dict(sweep, "x")
    idle = [str(one.message).partition(" ")[0] for one in said]
    assert idle == ["base.settings", "base.duration", "base.policy"]


def test_a_repeated_note_is_printed_and_recorded_only_once(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(errors, "NOTED", [])
    with warnings.catch_warnings():
        errors.install_warning_printer()
        for _ in range(3):
            from_dict({"policy": "etcd", "settings": {"election_timeout": 2_000_000}})
    out, err = capsys.readouterr()
    assert not out and err.count("\n") == 1 and err.startswith("capray: note: setting election")
    assert len(errors.NOTED) == 1


def test_notes_of_a_command_are_not_stored_with_later_results() -> None:
    from capray.commands.terminal.exit_status import run_to_end
    from capray.sweep.validity.provenance import build_provenance

    def command() -> None:
        errors.warn_input("three nodes are assumed")
        assert build_provenance(["abd"], {})["read as"] == "three nodes are assumed"

    with warnings.catch_warnings(), pytest.raises(SystemExit) as stop:
        run_to_end("capray", command)
    assert stop.value.code == 0
    assert "read as" not in build_provenance(["abd"], {})
