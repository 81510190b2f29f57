"""Runs of a real store become a results directory that can be reported, reproduced and compared."""

import json
import re
import shutil
from pathlib import Path

import pytest
from support.embedded_data import extract_embedded_data
from support.recordings import REAL_SERVERS

from capray.commands.compare import compare_directories
from capray.commands.reproduce import reproduce_directory
from capray.errors import InputError
from capray.record.history_files import write_history
from capray.record.record import Operation
from capray.reports.results_directory import write_report
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate
from capray.sweep.results import Results
from capray.sweep.storage.import_runs import import_runs, remeasure_runs

RUNS = """
[[runs]]
history = "one.jsonl.gz"
label = "my store"
duration = "3s"
[[runs.faults]]
shape = "0,1|2,3,4"
at = "2s"
for = "3.01s"
[[runs]]
history = "two.edn"
label = "my store"
duration = "3s"
[[runs.faults]]
shape = "0,1|2,3,4"
at = "2s"
for = "3s"
"""


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Two recorded runs of a store of five nodes, cut for three seconds."""
    folder = tmp_path_factory.mktemp("recorded")
    cut = {"shape": "0,1|2,3,4", "at": "2s", "for": "3s"}
    load = {"duration": "7s", "workload": {"rate": 10.0}, "faults": [cut]}
    scenario = from_dict({"policy": "abd", "nodes": 5, **load})
    for seed, name in enumerate(("one.jsonl.gz", "two.edn")):
        write_history(folder / name, simulate(scenario, seed).history)
    (folder / "runs.toml").write_text(RUNS)
    return folder


@pytest.fixture
def folder(recorded: Path, tmp_path: Path) -> Path:
    """A copy of them."""
    return Path(shutil.copytree(recorded, tmp_path / "recorded"))


@pytest.mark.extended
def test_imported_histories_can_be_reproduced_reported_and_compared(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    out = folder / "out"
    digest, trials = import_runs([folder / "runs.toml"], out, "capray import runs.toml")
    rows = Results(out).rows()
    places = [(row["label"], row["nodes"], row["duration"], row["seed"]) for row in rows]
    assert trials == 2 and places == [("my store", 5, "3s", 0), ("my store", 5, "3s", 1)]
    assert rows[0]["duration_us"] == 3_010_000
    assert rows[0]["availability_during_minority"] < 0.5 < rows[0]["availability_during_majority"]
    # what needs the replicas' versions is not known
    assert rows[0]["linearizable"] == "valid" and rows[0]["lost_writes"] is None
    for name in ("one.jsonl.gz", "two.edn", "runs.toml"):
        (folder / name).unlink()  # the directory stands alone
    assert reproduce_directory(out, "", None, True) == 0
    assert json.loads(capsys.readouterr().out)["digest_now"] == digest
    page = write_report(out).read_text()
    assert (
        "my store, 5 nodes, 3s partition, recorded" in page
        and "timeline-0" in extract_embedded_data(page)
    )
    assert compare_directories(out, out, [], [], [], False, None, False) == 0


@pytest.mark.extended
def test_runs_can_be_imported_again_into_a_directory_of_an_earlier_version(folder: Path) -> None:
    out = folder / "real"
    first = import_runs([folder / "runs.toml"], out, "capray import")
    manifest = json.loads((out / "manifest.json").read_text())
    (out / "manifest.json").write_text(json.dumps({**manifest, "version": "0.1.0"}))
    assert import_runs([folder / "runs.toml"], out, "capray import") == first


def test_reproduce_detects_a_modified_history(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    import_runs([folder / "runs.toml"], folder / "out", "")
    file = folder / "out" / "histories" / "0000-one.jsonl.gz"
    times = {"invoke": 0, "complete": 1, "type": "ok"}
    read = Operation(process=0, node=0, f="read", key="k0", value=None, result=None, **times)
    write_history(file, [read])
    assert reproduce_directory(folder / "out", "", None, False) == 1
    assert "DIFFERS" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ('"0,1|2,3,4"', '"majority"', "actual groups"),
        ('"0,1|2,3,4"', '"0,1|1,2"', "0,1|1,2"),
        ('at = "2s"', 'at = "2 parsecs"', "parsecs"),
        ('for = "3s"', 'fro = "3s"', "fro"),
        ('"one.jsonl.gz"', '"gone.jsonl"', "gone.jsonl"),
        ('label = "my store"', "label = 3", "label"),
        ('duration = "3s"', 'duration = "long"', "long"),
        ('duration = "3s"', "nodes = 3", "nodes"),
        ("[[runs]]", "[[trials]]", "runs"),
        (RUNS, "", "runs"),
        (RUNS, "runs = 1", "runs"),
        (
            RUNS,
            '[[runs]]\nhistory = "one.jsonl.gz"\nlabel = "my store"\nfaults = 3\n',
            "run 1: faults: 3 is not accepted",
        ),
    ],
)
def test_an_invalid_runs_file_gives_a_single_line_error_and_writes_nothing(
    folder: Path, old: str, new: str, said: str
) -> None:
    (folder / "runs.toml").write_text(RUNS.replace(old, new))
    with pytest.raises(InputError) as error:
        import_runs([folder / "runs.toml"], folder / "out", "")
    assert said in str(error.value) and "\n" not in str(error.value)
    assert not (folder / "out").exists()


@pytest.mark.extended
def test_imported_real_server_runs_have_the_metrics_in_their_index(tmp_path: Path) -> None:
    known = json.loads((REAL_SERVERS / "index.json").read_text())
    name = "redis_leader_cut_D10"
    (tmp_path / "index.json").write_text(json.dumps({name: known[name]}))
    shutil.copy(REAL_SERVERS / f"{name}.jsonl.gz", tmp_path)
    import_runs([tmp_path], tmp_path / "out", "")
    [row] = Results(tmp_path / "out").rows()
    assert (row["label"], row["duration"], row["stale_reads"]) == ("redis leader_cut", "10s", 89)
    assert remeasure_runs(Results(tmp_path / "out").manifest(), tmp_path / "out") == [row]


@pytest.mark.extended
def test_the_report_omits_the_timeline_of_a_trial_whose_digest_no_longer_matches(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    from capray.sweep.grid import sweep_from_dict
    from capray.sweep.run import run_sweep

    spec = {
        "seeds": 1,
        "at": "1s",
        "after": "2s",
        "variants": [{"label": name, "policy": "abd"} for name in ("kept", "changed")],
        "grids": [{"nodes": [3], "durations": ["0s", "1s"]}],
    }
    run_sweep(sweep_from_dict(spec, "tiny"), tmp_path / "out", "local")
    trials = tmp_path / "out" / "trials.jsonl"
    lines = trials.read_text().splitlines(True)
    trials.write_text(
        "".join(
            line if '"kept|' in line else re.sub(r'"record": "\w+"', '"record": "0000"', line)
            for line in lines
        )
    )
    page = write_report(tmp_path / "out").read_text()
    assert "omits a timeline: trial changed|3|1s|000000" in capsys.readouterr().err
    assert "<option value=0 selected>kept</option></select>" in page and "value=1" not in page


def one_run(folder: Path, history: str, more: str = "") -> dict[str, object]:
    """The row of one imported run, of a history given as EDN or JSON Lines."""
    (folder / "h").write_text(history)
    (folder / "runs.toml").write_text(f'[[runs]]\nhistory = "h"\nlabel = "store"\n{more}')
    shutil.rmtree(folder / "out", ignore_errors=True)
    import_runs([folder / "runs.toml"], folder / "out", "")
    [row] = Results(folder / "out").rows()
    assert remeasure_runs(Results(folder / "out").manifest(), folder / "out") == [row]
    return row


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("error", "availability"),
    [
        ("", 1.0),
        (":error :did-not-succeed", 1.0),
        (':error [:precondition-failed "3"]', 1.0),
        (":error :timeout", 0.5),
        (":error :connection-refused", 0.5),
    ],
)
def test_a_compare_and_set_that_did_not_match_counts_as_available(
    tmp_path: Path, error: str, availability: float
) -> None:
    history = (
        "{:time 1000000 :type :invoke :process 0 :f :write :value 1}\n"
        "{:time 2000000 :type :ok :process 0 :f :write :value 1}\n"
        "{:time 3000000 :type :invoke :process 0 :f :cas :value [5 6]}\n"
        f"{{:time 4000000 :type :fail :process 0 :f :cas :value [5 6] {error}}}\n"
    )
    assert one_run(tmp_path, history, "nodes = 3")["availability"] == availability
    with pytest.raises(InputError, match="nodes: this field is required"):
        one_run(tmp_path, history)


def test_fault_times_use_the_clock_of_the_history(tmp_path: Path) -> None:
    """Some recorders write the time of day."""
    start = 1_734_529_000_000_000
    history = "".join(
        json.dumps(
            {"process": i, "node": f"n{i + 1}", "f": "write", "key": "x", "value": i}
            | {"invoke": start + at, "complete": start + at + 1000, "type": kind}
        )
        + "\n"
        for i, (at, kind) in enumerate([(0, "ok"), (2_500_000, "fail"), (6_000_000, "ok")])
    )
    cut = '[[runs.faults]]\nshape = "0|1,2"\nfor = "3s"\nat = '
    with pytest.raises(
        InputError, match=r"runs from 1734529000 s to 1734529006.001 s; the first fault"
    ):
        one_run(tmp_path, history, cut + '"2s"')
    row = one_run(tmp_path, history, cut + '"1734529002s"')
    assert (row["availability_during"], row["availability_before"], row["nodes"]) == (0.0, 1.0, 3)


VERSIONED = """{:time 1000000 :type :invoke :process 0 :f :write :value [0 [nil 3]]}
{:time 2000000 :type :ok :process 0 :f :write :value [0 [1 3]]}
{:time 3000000 :type :invoke :process 1 :f :read :value [0 [nil nil]]}
{:time 4000000 :type :ok :process 1 :f :read :value [0 [1 3]]}
"""


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("history", "linearizable"),
    [
        (VERSIONED, "valid"),
        (
            VERSIONED.replace(
                ":ok :process 1 :f :read :value [0 [1 3]]",
                ":ok :process 1 :f :read :value [0 [1 4]]",
            ),
            "invalid",
        ),
        (VERSIONED.replace("[0 [nil 3]]", "[[:w 0 1]]").replace("[0 [1 3]]", "[[:w 0 1]]"), None),
        (VERSIONED.replace(":read", ":get").replace(":write", ":put"), None),
    ],
)
def test_an_imported_history_is_checked_against_the_model_that_fits_its_operations(
    tmp_path: Path, history: str, linearizable: str | None
) -> None:
    row = one_run(tmp_path, history, "nodes = 3")
    assert (row["linearizable"], row["availability"]) == (linearizable, 1.0)
    assert "timeline-0" in extract_embedded_data(write_report(tmp_path / "out").read_text())


def test_an_imported_register_may_have_a_non_null_initial_value(tmp_path: Path) -> None:
    """Many tests write 0 first, before they record."""
    history = (
        "{:time 1000000 :type :invoke :process 0 :f :read :value nil}\n"
        "{:time 2000000 :type :ok :process 0 :f :read :value 0}\n"
        "{:time 3000000 :type :invoke :process 0 :f :write :value 1}\n"
        "{:time 4000000 :type :ok :process 0 :f :write :value 1}\n"
    )
    assert one_run(tmp_path, history, "nodes = 3")["linearizable"] == "valid"


def test_text_with_an_escaped_byte_is_rejected_with_its_line_number(tmp_path: Path) -> None:
    write = {
        "process": 0,
        "node": 0,
        "f": "write",
        "value": "caf\udce9",
        "invoke": 0,
        "complete": 9,
    }
    (tmp_path / "h.jsonl").write_text(json.dumps(write) + "\n")
    (tmp_path / "r.toml").write_text("[[runs]]\nhistory = 'h.jsonl'\nlabel = 's'\n")
    with pytest.raises(InputError, match="h.jsonl:1: value: .* it takes valid Unicode text"):
        import_runs([tmp_path / "r.toml"], tmp_path / "out", "")
    assert not (tmp_path / "out").exists()


def test_an_integer_beyond_64_bits_is_rejected_with_its_line_number(tmp_path: Path) -> None:
    rows = "process,node,f,value,invoke,complete\n0,0,write,1,0,9\n0,0,write,[3, 18446744073709551616],10,19\n"
    (tmp_path / "h.csv").write_text(
        rows.replace("[3, 18446744073709551616]", '"[3, 18446744073709551616]"')
    )
    (tmp_path / "r.toml").write_text("[[runs]]\nhistory = 'h.csv'\nlabel = 's'\n")
    with pytest.raises(InputError, match="h.csv:3: value: .* it takes whole numbers of at most 64"):
        import_runs([tmp_path / "r.toml"], tmp_path / "out", "")
    assert not (tmp_path / "out").exists()
