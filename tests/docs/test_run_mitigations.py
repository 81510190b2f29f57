"""What helps against an incident: its kept runs, and an incident that options have changed."""

import os
from pathlib import Path

import pytest
from generators import run_mitigations
from support.command_line import run_cli

from capray.addons.play.site.incidents import file_of, incidents
from capray.addons.play.site.mitigations import build_mitigation_table, mitigation_results_path
from capray.scenario.toml_format import read_toml

FULL = bool(os.environ.get("CAPRAY_FULL"))
AGAIN = "make them again: PYTHONPATH=docs python -m generators.run_mitigations"
Capture = pytest.CaptureFixture[str]


@pytest.mark.parametrize("name", incidents())
def test_every_incident_has_stored_results_and_its_best_mitigation_has_an_effect(name: str) -> None:
    table = build_mitigation_table(file_of(name), read_toml(file_of(name)))
    assert table is not None, f"{AGAIN} {name}"
    assert len(table.rows) > 1 and sum(one.best for one in table.tried) <= 1
    if table.best is not None and name != "etcd-add-before-remove":  # whose refusal does no harm
        assert table.rows[table.tried.index(table.best)] != table.rows[0]


# The first of the quick cases watches a request, and the second watches a duration.
@pytest.mark.parametrize(
    "name", incidents() if FULL else ["etcd-added-not-started", "money-silent-till"]
)
def test_stored_mitigation_results_match_a_fresh_run(name: str) -> None:
    assert run_mitigations.main([name, "--check"]) == 0, f"{AGAIN} {name}"


@pytest.mark.extended
@pytest.mark.slow
def test_results_are_stored_beside_the_incident_and_check_fails_if_they_are_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = "redis-short-outage"
    file = tmp_path / f"{name}.toml"
    story = file_of(name).read_text().partition("[helps]")[0]
    tried = 'tried = [{ name = "Patient", variant = "patient" }]'
    file.write_text(
        f'{story}[helps]\nsays = ""\nabout = "it"\nwatch = "12s"\noutages = ["7s"]\n{tried}'
    )
    monkeypatch.setattr(run_mitigations, "file_of", lambda _: file)
    monkeypatch.setattr(run_mitigations, "SEEDS", 1)
    assert (
        run_mitigations.main([name, "--check"]) == 1 and not mitigation_results_path(file).exists()
    )
    assert run_mitigations.main([name]) == 0 and run_mitigations.main([name, "--check"]) == 0
    table = build_mitigation_table(file, read_toml(file))
    assert table is not None
    was, patient = ([cell.result for cell in row] for row in table.rows)
    assert was[0] == "ok, and lost" and was[1].endswith("writes lost")
    assert patient[:2] == ["ok, and kept", "nothing lost"]
    assert float(was[2].split()[0]) < 30 <= float(patient[2].split()[0])  # seconds of pause
    assert table.tried[1].lines == {
        "sentinel.conf": ["sentinel down-after-milliseconds mymaster 30000"]
    }


def test_incident_output_ends_with_the_recommended_mitigation(
    monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    status, out, _ = run_cli(monkeypatch, capsys, "run", "kafka-leader-alone-confirms")
    after = out.partition(": 1 acknowledged write was lost.\n\nMitigation: ")[2]
    assert status == 0 and "producer.properties:\n    acks=all" in after and "later lost" in after


@pytest.mark.parametrize(
    ("words", "status", "said"),
    [
        (
            "postgres-failover-in-43s --set synchronous=true",
            0,
            (
                "With synchronous=true, no write was lost. "
                "In the original incident, 1 acknowledged write was lost.\n"
                "In return, the write at 12 s times out.\n"
                "The repmgr model was never compared with real servers.\n"
            ),
        ),
        (
            "cassandra-one-copy --set replication_factor=2",
            0,
            ": ok. In the original incident: rejected.\n",
        ),
        (
            "zookeeper-stale-read --variant sync --set read_mode=local",
            1,
            "=local, 1 read was stale. In the original incident, there was no violation.\n",
        ),
    ],
)
def test_incident_with_overridden_options_is_compared_with_the_original(
    monkeypatch: pytest.MonkeyPatch, capsys: Capture, words: str, status: int, said: str
) -> None:
    code, out, err = run_cli(monkeypatch, capsys, "run", *words.split())
    assert code == status and out.endswith(said) and "expect" not in (out + err).lower()


def test_copied_incident_file_has_its_expectations_enforced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    mine = tmp_path / "etcd-stale-read.toml"
    mine.write_text(file_of(mine.stem).read_text())
    code, out, _ = run_cli(
        monkeypatch, capsys, "run", mine, "--set", "read_consistency=linearizable"
    )
    assert code == 1 and "EXPECTED" in out
