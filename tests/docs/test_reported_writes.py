"""A custom policy gets true results if it reports its writes as the guide says, and help if not."""

import importlib
import os
import sys
from pathlib import Path

import pytest
from generators.doc_pages import ROOT, code_blocks
from support.command_line import run_cli
from support.contention import contended

import capray
from capray.policies import load

BLOCKS = code_blocks(ROOT / "docs" / "own-policy.md")
POLICIES = '''
from capray.replica import MS, Message, Replica
from stores import AP

class Confirm(Message, frozen=True):
    version: Version

class Sloppy(StandIn):
    """Node 0 is the only replica, and the others acknowledge writes as its stand-ins."""
    MESSAGES = (Version, Confirm)

    @classmethod
    def placement(cls, key, nodes, settings):
        return [0]

    def on_request(self, request):
        if request.f == "write":
            self.store_hint(Version(request.key, request.value, (self.now, self.node)))
            if self.node:
                self.later(50 * MS, self.hand_off, request.key)
        self.reply(request.id, "ok", self.peek(request.key))

    def hand_off(self, key):
        if key in self.data:
            self.send(0, self.data[key])
            self.later(50 * MS, self.hand_off, key)

    def on_message(self, src, message):
        if self.node == 0:
            self.keep_if_newer(message)
            self.send(src, Confirm(self.newest(message.key)))
        elif message.version.timestamp >= self.newest(message.version.key).timestamp:
            self.delete_hint(message.version)

class SendsHintsOnce(Sloppy):
    def hand_off(self, key):
        if key in self.data:
            self.send(0, self.data[key])
            self.delete_hint(self.data[key])

class DropsAKey(AP):
    def keep_if_newer(self, version):
        if version.key != "k0":
            super().keep_if_newer(version)

class OmitsLate(AP):
    def keep_if_newer(self, version):
        if version.timestamp > self.newest(version.key).timestamp:
            super().keep_if_newer(version)

class NoRestart(AP):
    on_restart = Replica.on_restart

class BadRestart(AP):
    def on_restart(self, journal):
        Replica.on_restart(self, journal)

class Rejects(Replica):
    def on_request(self, request):
        self.reply(request.id, "fail")
'''
SHORT = "--nodes 2 --rate 20 --keys 5 --at 500ms --for 500ms --after 500ms"


@pytest.fixture(autouse=True)
def policies(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("stores.py").write_text(next(it.text for it in BLOCKS if it.file == "stores.py"))
    stand_in = next(it.text for it in BLOCKS if "class StandIn" in it.text)
    Path("reporting.py").write_text(stand_in + POLICIES)
    monkeypatch.syspath_prepend(tmp_path)
    yield importlib.import_module("reporting")
    del sys.modules["stores"], sys.modules["reporting"]
    load.cache_clear()


@pytest.fixture
def output_of(monkeypatch, capsys):
    return lambda line: " ".join("".join(run_cli(monkeypatch, capsys, *line.split())[1:]).split())


def measure_partition(policy, seed):
    fault = {"shape": "0|1,2", "at": "300ms", "for": "1s"}
    scenario = {"policy": policy, "nodes": 3, "faults": [fault], "duration": "2s"}
    return capray.measure(capray.simulate(contended({**scenario, "cut_mode": "drop"}), seed))


def test_hints_are_lost_only_if_the_stand_in_drops_them(policies):
    for seed in range(100 if os.environ.get("CAPRAY_FULL") else 3):
        metrics = measure_partition(policies.Sloppy, seed)
        assert metrics["lost_writes"] == 0
        assert metrics["convergence_us"] < 300_000
        assert measure_partition(policies.SendsHintsOnce, seed)["lost_writes"] > 0


@pytest.mark.repeats
@pytest.mark.parametrize("option", ["", "--all", "--json", "--seeds 2"])
def test_a_trial_says_that_no_replica_reported_its_lost_writes(output_of, option):
    output = output_of(f"run reporting:DropsAKey --partition halves {SHORT} {option}")
    assert "No replica reported any of the" in output
    assert "own-policy.md" in output


def test_a_loss_of_reported_writes_gets_no_such_note(output_of):
    output = output_of(
        f"run stores:AP --fault crash-host {SHORT} --nodes 1 --require lost_writes=0"
    )
    assert "violates lost_writes=0" in output
    assert "No replica reported" not in output


@pytest.mark.extended
def test_a_search_and_its_replay_say_that_no_replica_reported_the_lost_write(output_of):
    options = "--claim no-lost-writes --fault skew --nodes 2 --schedules 9 --out found"
    assert "No replica reported" in output_of(f"search --policy reporting:OmitsLate {options}")
    [story] = Path("found").glob("*.toml")
    assert "No replica reported" in output_of(f"run {story}")


@pytest.mark.parametrize("name", ["NoRestart", "BadRestart"])
def test_an_error_after_a_restart_names_the_handler_only_if_it_is_missing(output_of, name):
    output = output_of(f"run reporting:{name} --fault crash-process {SHORT}")
    assert "has no attribute 'data'" in output
    assert "stores.py:" in output
    assert (f"{name} has no method on_restart" in output) == (name == "NoRestart")


def test_the_exception_in_python_names_the_missing_handler_too(policies):
    crash = {"kind": "crash-host", "nodes": [0], "at": "100ms", "for": "100ms"}
    with pytest.raises(AttributeError, match="node 0 had restarted"):
        capray.simulate({"policy": policies.NoRestart, "faults": [crash]})


@pytest.mark.extended
def test_a_search_without_a_finding_says_what_its_partitions_did(output_of):
    search = "search --policy stores:AP --nodes 2 --claim converges --schedules 2"
    output = output_of(f"{search} --fault partition")
    assert "only delayed messages, as TCP does" in output
    Path("advised.toml").write_text(output.rpartition("file with ")[2].rstrip("."))
    assert "partitions dropped messages" in output_of(f"{search} --fault partition advised.toml")
    assert "partitions" not in output_of(f"{search} --fault pause")


def test_a_search_does_not_call_a_rejection_a_timeout(policies):
    [find] = capray.search(policies.Rejects, "responsive", schedules=3, nodes=1)
    assert find.complaint.endswith("fails all its final reads: rejected")
