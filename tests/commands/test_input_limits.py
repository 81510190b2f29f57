"""Input past a limit gets one line that states the limit, and exit code 2."""

import gzip
import lzma
from pathlib import Path

import pytest
from support.command_line import run_cli

import capray
from capray.common import text_files
from capray.record.stored_records import load_record
from capray.simulation import trial_size

WRITE = '{"process":0,"type":"ok","f":"write","key":"x","value":%s,"invoke":0,"complete":1}\n'
READ = '{"process":0,"type":"ok","f":"read","key":"x","result":%s,"invoke":2,"complete":3}\n'


def nested(levels):
    return "[" * levels + "]" * levels


def history(value):
    return WRITE % value + READ % value


@pytest.fixture
def refusal(tmp_path, monkeypatch, capsys):
    """Return a function that runs a command, expects exit code 2 and returns the error."""
    monkeypatch.chdir(tmp_path)

    def run(command):
        status, _, error = run_cli(monkeypatch, capsys, *command.split())
        assert status == 2
        return " ".join(error.split())

    return run


DEEP_FILES = {
    "run arrays.toml": f"x = {nested(41)}",
    "run recursive.toml": f"x = {nested(5000)}",
    "sweep header.toml": f"[{'a.' * 5000}b]",
    "sweep key.toml": f"{'a.' * 5000}b = 1",
    "check values.jsonl": history(nested(41)),
    "check recursive.jsonl": history(nested(5000)),
    "check recursive.edn": f"{{:process 0 :type :invoke :f :write :value {nested(5000)}}}",
}


@pytest.mark.parametrize("command", DEEP_FILES)
def test_a_deeply_nested_file_is_refused(refusal, command):
    Path(command.split()[1]).write_text(DEEP_FILES[command])
    assert "nested more than 40 levels deep" in refusal(command)


def test_a_history_at_the_limit_of_nesting_is_checked(tmp_path):
    (file := tmp_path / "h.jsonl").write_text(history(nested(40)))
    assert capray.check(capray.read_history(file)).status == "valid"


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("MOST_DECOMPRESSED_BYTES", 2_000_000, "expands to more than the limit of 2 MB"),
        ("free_bytes", lambda: 5_000_000, "expands to 3 MB, but only 5 MB of memory is free"),
    ],
)
def test_a_compressed_file_may_expand_only_so_far(refusal, monkeypatch, name, value, message):
    monkeypatch.setattr(text_files, name, value)
    Path("h.jsonl.gz").write_bytes(gzip.compress(b" " * 1_000_000) * 3)
    assert message in refusal("check h.jsonl.gz")
    Path("records").mkdir()
    Path("records/abc.json.xz").write_bytes(lzma.compress(b" " * 3_000_000, preset=0))
    with pytest.raises(capray.InputError, match=message):
        load_record(Path(), "abc")


@pytest.mark.parametrize(
    "command",
    [
        "run redis --rate 1000",
        "run redis --rate 1000 --seeds 2",
        "choose redis --rate 1000 --fault crash-host=5s",
        "sweep --policy redis --nodes 5 --durations 5s --total-rate 5000 --out out",
    ],
)
def test_a_trial_that_exceeds_the_free_memory_does_not_start(refusal, monkeypatch, command):
    monkeypatch.setattr(trial_size, "free_bytes", lambda: 150_000_000)
    assert "of memory, and only 150 MB are free" in refusal(f"{command} --engine local")
    assert not Path("out").exists()


def test_a_long_fault_is_refused_with_its_longest_duration(refusal):
    error = refusal("run redis --engine local --partition leader-minority --for 1000h --rate 20")
    assert "for: '1000h' is not accepted; it takes at most 199957s" in error
