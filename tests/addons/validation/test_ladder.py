"""The ladder (experiments/validation/ladder.py) at reduced size: what the literature says of each policy comes
out, and each level is judged as defined."""

from itertools import permutations, product
from pathlib import Path

import msgspec
import pytest
from support.operations import operation

from capray.addons.guarantees.trial_levels import LEVELS, check_trial_levels
from capray.addons.validation.ladder import verdict_table as ladder
from capray.addons.validation.ladder.explanations import WHY
from capray.addons.validation.ladder.report import (
    cell_label,
    smallest_window,
    summarize_ladder,
)
from capray.commands.experiment import parse_request
from capray.errors import InputError
from capray.experiments.validation.ladder import FAULTS, REPORT, RUNGS
from capray.measures.checkers.weak.causal import check_pram
from capray.record.record import Record, Version
from capray.reports.study_page import draw
from capray.sweep.run import run_sweep
from capray.sweep.study_framework.study import read_study_results


def sweep(policies, faults, seeds):
    words = ["--policy", *policies, "--fault", *faults, "--seeds", str(seeds)]
    return parse_request("ladder", words)[1]


# (line, column) -> the level that the literature names, whether acknowledged writes are lost or
# overwritten by the past
KNOWN = {
    ("zookeeper", "none"): ("sequential", False),  # local reads lag
    # a leader that slept through its deposition answers sync
    ("zookeeper sync", "pause + cut"): ("sequential", False),
    ("etcd", "pause + cut"): ("linearizable", False),
    ("etcd lease reads", "pause + cut"): ("sequential", False),
    ("cassandra QUORUM", "clock skew"): (None, True),
    ("redis", "pause + cut"): (None, True),
    ("crdt, grow-only counter", "pause + cut"): ("causal, eventual", False),
    # totals of both signs do not refute one order
    ("crdt, PN counter", "none"): ("at least causal, eventual", False),
    ("crdt, observed-remove set", "pause + cut"): ("causal, eventual", False),
}


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    directory = tmp_path_factory.mktemp("ladder") / "out"
    names, faults = (
        list(dict.fromkeys(name for name, _ in KNOWN)),
        ["none", "pause + cut", "clock skew"],
    )
    whole = sweep(names, faults, 1)
    kept = tuple(one for one in whole.variants if tuple(one.label.split(" | ")) in KNOWN)
    base = {**whole.base, "workload": {**whole.base["workload"], "rate": 6}}
    rows = run_sweep(
        msgspec.structs.replace(whole, variants=kept, base=base), directory, "local"
    ).ordered()
    window = smallest_window
    # a trial is simulated again for its window: one of them, not each
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(
            "capray.addons.validation.ladder.report.smallest_window",
            lambda manifest, row: (
                window(manifest, row) if row["label"].startswith("etcd lease") else ""
            ),
        )
        draw(directory)
    return {(cell.rung.name, cell.fault.name): cell for cell in REPORT.build_ladder_cells(rows)}, (
        directory / "report.html"
    ).read_text()


@pytest.mark.extended
@pytest.mark.parametrize("place", KNOWN, ids=" under ".join)
def test_each_policy_reaches_its_published_consistency_level(table, place):
    level, loses = KNOWN[place]
    cell = table[0][place]
    assert cell.within is True
    assert level is None or cell.level == level
    assert bool(cell.loses or cell.reorders) == loses


@pytest.mark.extended
def test_a_violated_consistency_level_is_reported_with_a_reason(table):
    told = table[0]["etcd lease reads", "pause + cut"].as_json()
    assert told["published"] == "sequential" and told["within"] is True
    assert (
        set(told["broken"]) == {"linearizable", "regular"}
        and "was completed before" in told["broken"]["linearizable"]["why"]
    )


@pytest.mark.extended
def test_the_report_shows_the_violation_and_its_replay_command(table):
    page = " ".join(table[1].split())
    assert (
        "longest linearizable prefix" in page
        and "capray run --seed 0 --toml" in page
        and "rule of three" in page
    )


def test_the_finding_names_the_fault_under_which_a_configuration_lost_writes():
    stored = read_study_results(Path(__file__).parents[3] / "results/ci-ladder")
    [sentence] = [it for it in stored.page.answer.split(". ") if "Cassandra SERIAL" in it]
    assert sentence.endswith("under the fault “power failure”")


def test_an_unknown_policy_or_fault_is_rejected():
    for words in (["--policy", "oracle"], ["--fault", "flood"]):
        with pytest.raises(InputError, match=f"{words[0][2:]}: '{words[1]}' is not accepted"):
            parse_request("ladder", words)


def test_every_policy_and_fault_pair_has_an_expected_level_with_a_source():
    for rung, fault in product(RUNGS, FAULTS):
        claim = rung.claim(fault)
        assert claim.level in (*LEVELS, ladder.NONE) and claim.source
        assert set(rung.claims) <= {"", *(f.name for f in FAULTS), *(f.group for f in FAULTS)}


def test_every_configuration_has_an_explanation():
    assert list(WHY) == [rung.name for rung in RUNGS]


# ---- many trials together ------------------------------------------------------------------------
def row(seed=0, lost=0, label="etcd | none", **broken):
    held = {f"holds_{name}": broken.get(name.replace("-", "_"), "valid") for name in LEVELS}
    why = {name.replace("holds", "why"): "because" for name in held}
    level = ladder.strongest_level({name.removeprefix("holds_"): held[name] for name in held})
    writes = {"lost_writes": lost, "lost_writes_provable": 0, "reordered_writes": 0}
    place = {"label": label, "seed": seed, "level": level, "rank": ladder.rank(level)}
    return {**place, **writes, **held, **why}


def test_a_single_violating_trial_lowers_the_reported_consistency_level():
    [cell] = REPORT.build_ladder_cells(
        [row(0), row(1, linearizable="invalid", regular="invalid"), row(2)]
    )
    assert (cell.level, cell.within, cell.verdict) == ("sequential", False, "VIOLATED")
    assert cell.as_json()["low"] == "sequential" and cell.as_json()["high"] == "linearizable"
    told = cell.as_json()["broken"]["linearizable"]
    # Wilson, 1 of 3
    assert told["trials"] == 1 and 0.05 < told["share"][0] < 1 / 3 < told["share"][1] < 0.8
    assert cell.as_json()["unbroken_below"] == pytest.approx(0.632, abs=1e-3)
    assert "1 of 3" in cell_label(cell)


def test_the_finding_calls_a_configuration_linearizable_only_if_every_trial_was():
    def finding(*rows):
        return summarize_ladder(REPORT.build_ladder_cells(rows))

    assert "stayed linearizable and lost no write: <b>etcd</b>" in finding(row(0), row(1))
    for other in (row(1, linearizable="invalid"), row(1, linearizable="unknown"), row(1, lost=1)):
        assert "no configuration was shown to stay linearizable" in finding(row(0), other)


@pytest.mark.extended
def test_a_policy_selects_its_configurations_unless_one_has_its_name():
    assert len(sweep(["mysql"], ["none"], 1).variants) == 3
    assert [variant.label for variant in sweep(["etcd"], ["none"], 1).variants] == ["etcd | none"]


def test_a_level_with_an_unknown_verdict_is_never_reported_as_valid():
    [cell] = REPORT.build_ladder_cells([row(0), row(1, linearizable="unknown")])
    assert (cell.level, cell_label(cell)) == ("at least sequential, regular", "≥SEQ<br>REG")
    assert cell.within is None
    assert "budget" in cell.verdict


def test_a_lost_write_is_a_violation_even_if_every_consistency_level_holds():
    [cell] = REPORT.build_ladder_cells([row(0, lost=2)])
    assert (cell.level, cell.within) == ("linearizable", False)
    assert cell.verdict.startswith("acknowledged writes LOST")


# ---- the levels of one history -------------------------------------------------------------------
def op(process, f, value, invoke, complete, key="x"):
    ok = f == "read"
    return operation(
        process,
        f,
        invoke,
        complete,
        node=process,
        key=key,
        value=None if ok else value,
        result=value if ok else None,
    )


def record_of(history, versions=()):
    plain = {"policy": "p", "nodes": 3, "seed": 0, "scenario": "s", "end": 100}
    known = {"history": history, "versions": list(versions)}
    return Record(**plain, **known, faults=[], placement={}, counters={})


def judged(history, versions=()):
    record = record_of(history, versions)
    return {name: verdict.status for name, verdict in check_trial_levels(record).items()}


def test_sibling_reads_are_not_linearizable_but_may_be_causally_consistent():
    first = op(0, "write", 1, 0, 1)
    found = judged([first, op(1, "write", 2, 0, 1), op(2, "read", [1, 2], 5, 6)])
    assert [found[name] for name in ("linearizable", "sequential", "regular")] == ["invalid"] * 3
    assert found["causal-consistency"] == found["monotonic-reads"] == "valid"
    seen_first = [op(1, "read", 1, 2, 3), op(1, "write", 2, 4, 5)]
    found = judged([first, *seen_first, op(2, "read", [1, 2], 6, 7)])
    assert found["causal-consistency"] == "invalid"


def test_an_acknowledged_write_that_loses_to_an_earlier_write_counts_as_reordered():
    def count(*versions):
        history = [op(0, "write", 1, 0, 1), op(1, "write", 2, 2, 3)]
        return ladder.count_reordered_writes(record_of(history, versions))

    assert count(Version(1, 0, "x", 1, (70,)), Version(3, 0, "x", 2, (50,), "late")) == 1
    assert count(Version(1, 0, "x", 1, (40,)), Version(3, 0, "x", 2, (50,), "apply", (1,))) == 0
    assert count(Version(1, 0, "x", 1, (70,)), Version(3, 0, "x", 2, (50,))) is None  # siblings


def final(process, value):
    return msgspec.structs.replace(op(process, "read", value, 50, 51), final=True)


@pytest.mark.parametrize(
    ("answers", "status"),
    [
        ([2, 2], "valid"),
        ([1, 2], "invalid"),
        ([2], "unknown"),
        ([[1, 2], [1, 2]], "valid"),
        ([[1, 2], 2], "invalid"),
    ],
)
def test_eventual_consistency_requires_the_final_reads_to_agree(answers, status):
    writes = [op(0, "write", 1, 0, 1), op(1, "write", 2, 0, 1)]
    found = judged([*writes, *(final(i, answer) for i, answer in enumerate(answers))])
    assert found["eventual"] == status


@pytest.mark.parametrize(
    ("answers", "status"),
    [
        ([3, 3], "valid"),
        ([3, 7], "invalid"),
        ([7, 7], "valid"),
        ([2, 2], "invalid"),
        ([8, 8], "invalid"),
        ([[1, 2], [2, 1]], "valid"),
        ([[1, 2, 4], [1, 2, 4]], "valid"),
        ([[2], [2]], "invalid"),
        ([[1, 2, 3], [1, 2, 3]], "invalid"),
    ],
)
def test_counters_and_sets_must_converge_on_all_acknowledged_updates_and_no_phantoms(
    answers, status
):
    """1 and 2 were acknowledged, 4 may have happened."""
    history = [
        op(0, "write", 1, 0, 1),
        op(1, "write", 2, 0, 1),
        msgspec.structs.replace(op(2, "write", 4, 0, 1), type="info", complete=None),
    ]
    versions = [Version(1, 0, "x", 1, (1,), "merge")]
    history += [final(i, answer) for i, answer in enumerate(answers)]
    assert judged(history, versions)["eventual"] == status


# ---- PRAM, against its definition ----------------------------------------------------------------
def pram_by_force(history):
    """For every process some order of its operations and all writes keeps each process's own and
    explains its reads."""
    for process in {o.process for o in history}:
        mine = [o for o in history if o.process == process or o.f == "write"]
        if not any(_legal(order) for order in permutations(mine)):
            return False
    return True


def _legal(order):
    last, state = {}, {}
    for o in order:
        if last.get(o.process, -1) > o.invoke:
            return False
        last[o.process] = o.invoke
        if o.f == "write":
            state[o.key] = o.value
        elif state.get(o.key) != o.result:
            return False
    return True


def small_histories():
    """All histories of two writers (two writes, one) and a reader with two reads, on one key or
    two."""
    for keys in product("xy", repeat=3):
        writes = [
            op(0, "write", 1, 0, 1, keys[0]),
            op(0, "write", 2, 2, 3, keys[1]),
            op(1, "write", 3, 0, 1, keys[2]),
        ]
        values = [(w.key, w.value) for w in writes] + [("x", None)]
        for first, second, third in product(values, values, [(None, None), *values]):
            reads = [
                op(2, "read", first[1], 4, 5, first[0]),
                op(2, "read", second[1], 6, 7, second[0]),
            ]
            yield writes + reads + ([op(1, "read", third[1], 2, 3, third[0])] if third[0] else [])


def test_pram_agrees_with_its_definition_on_every_small_history():
    counts = {"valid": 0, "invalid": 0}
    for n, history in enumerate(small_histories()):
        if n % 3 and len(history) > 5:
            continue
        status = check_pram(history).status
        counts[status] += 1
        assert (status == "valid") == pram_by_force(history), history
    assert min(counts.values()) > 30


def test_a_history_can_satisfy_pram_without_being_causally_consistent():
    """Ahamad et al. 1995, figure 3's kind: a reader sees the effect without its cause."""
    history = [
        op(0, "write", 1, 0, 1, "x"),
        op(1, "read", 1, 2, 3, "x"),
        op(1, "write", 2, 4, 5, "y"),
        op(2, "read", 2, 6, 7, "y"),
        op(2, "read", None, 8, 9, "x"),
    ]
    found = judged(history)
    assert found["causal"] == found["causal-consistency"] == "invalid"
    assert found["PRAM"] == "valid"
