"""Under `--config`, a lucky placement of a few keys confirms no limit, and servers are warm."""

from pathlib import Path

import pytest
from support.command_line import run_cli

import capray
from capray.addons.choose.question import TuningQuestion
from capray.addons.configs.table_of_faults.worst_cases import count_needed_keys, preview_faults
from capray.addons.configs.tuning import with_worst_placement
from capray.scenario.scenario import from_dict

BROKER = "process.roles=broker,controller\ndefault.replication.factor=3\nmin.insync.replicas=2\n"
TWO_BROKERS = ("--nodes", "7", "--partition", "3,6|rest", "--for", "40s", "--total-rate", "90")


@pytest.fixture
def broker(tmp_path: Path) -> Path:
    file = tmp_path / "server.properties"
    file.write_text(BROKER)
    return file


@pytest.mark.parametrize("policy", ["kafka", "cassandra"])
@pytest.mark.parametrize("down", [[4], [3, 6], [1, 5, 7]])
def test_the_needed_keys_show_every_number_of_replicas_that_can_be_down(
    policy: str, down: list[int]
) -> None:
    crashes = [{"kind": "crash-host", "nodes": [node], "at": "1s", "for": "5s"} for node in down]
    scenario = from_dict({"policy": policy, "nodes": 9, "faults": crashes})
    needed = count_needed_keys(scenario, preview_faults(scenario, seed=0))
    lost = [len(set(scenario.placement(f"k{key}")) & set(down)) for key in range(1000)]
    assert set(lost[:needed]) == set(lost)
    assert needed < 1000


def test_a_cluster_that_stores_every_key_everywhere_needs_one_key() -> None:
    scenario = from_dict({"policy": "kafka", "nodes": 3, "faults": [{"at": "1s", "for": "2s"}]})
    assert count_needed_keys(scenario, preview_faults(scenario, seed=0)) == 1


@pytest.mark.extended
@pytest.mark.parametrize(
    ("keys", "reason"), [((), "violates"), (("--keys", "1"), "the worst placement of a key")]
)
def test_a_limit_fails_if_some_key_could_lose_two_replicas(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    broker: Path,
    keys: tuple[str, ...],
    reason: str,
) -> None:
    options = ("--config", str(broker), *TWO_BROKERS, *keys, "--require", "write_outage<=38s")
    status, _, errors = run_cli(monkeypatch, capsys, "run", *options)
    assert status == 1
    assert reason in " ".join(errors.split())


@pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
def test_choose_gives_its_candidates_a_key_that_loses_two_replicas(broker: Path) -> None:
    raw = capray.read_config(broker, nodes=7).scenario()
    faults = [{"shape": "3,6|rest", "at": "1s", "for": "5s"}]
    question = with_worst_placement(TuningQuestion(stores=("kafka",), raw=raw | {"faults": faults}))
    scenario = from_dict(question.raw)
    assert any({3, 6} <= {*scenario.placement(f"k{key}")} for key in range(scenario.workload.keys))
