"""Transactions: each anomaly by its name, every order tried, Elle's verdicts, a real PostgreSQL."""

import io
import json
import lzma
import os
import random
from itertools import pairwise
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from support.contention import contended
from support.recordings import TRANSACTIONS
from support.transaction_histories import (
    KINDS,
    MODES,
    blind_write_history,
    history,
    satisfies_by_brute_force,
)

import capray
from capray.commands.check import check
from capray.measures.checkers.transactions import ALL_LEVELS, LEVELS, isolation
from capray.measures.checkers.transactions.cycles import components
from capray.measures.checkers.transactions.version_order_search import VersionOrderSearch
from capray.record.history_files import read_history, write_history
from capray.record.record import Operation

FULL = bool(os.environ.get("CAPRAY_FULL"))


def script(*lines: str) -> list[Operation]:
    """`r x 1, w y 2`: all at once, but for one that begins with `then`; `fail` and `info` are
    outcomes. `a` appends, and `[1;2]` is a list."""
    ops, now = [], 0
    for process, line in enumerate(lines):
        first, _, rest = line.partition(": ")
        words = first.split() if rest else []
        now += 10 * ("then" in words)
        kind: Any = next((word for word in words if word in ("fail", "info")), "ok")
        steps = [step.split() for step in (rest or first).split(", ")]
        value = [
            [verb.replace("a", "append"), key, *(json.loads(one.replace(";", ",")) for one in more)]
            for verb, key, *more in steps
        ]
        times: dict[str, Any] = {"invoke": now, "complete": None if kind == "info" else now + 5}
        who = 0 if "same" in words else process
        ops.append(
            Operation(process=who, f="txn", key=None, value=value, result=None, type=kind, **times)
        )
    return ops


STRICT, SESSION, SERIAL, SNAPSHOT, COMMITTED, UNCOMMITTED = LEVELS
CASES = [
    ("", STRICT, ["a x 1", "r x [1], a x 2", "r x [1;2]"]),
    ("", STRICT, ["info: a x 1", "then: r x []", "then: r x [1]"]),
    ("", STRICT, ["fail: a x 1", "then: a x 1", "then: r x [1]"]),
    ("", STRICT, ["a 1 1", "then: r 2 []"]),
    ("stale read", SESSION, ["a x 1", "then: r x []"]),
    ("stale read", SESSION, ["w x 1", "then: w x 2", "then: r x 1"]),
    ("stale read", SERIAL, ["w x 1", "then same: r x null"]),
    ("time travel", SESSION, ["a x 1", "then: a x 2", "then: r x [2;1]"]),
    ("write skew", SNAPSHOT, ["r x [], a y 1", "r y [], a x 1"]),
    ("write skew", SNAPSHOT, ["r x 1, r y 1, w y 0", "r x 1, r y 1, w x 0"]),
    ("long fork", COMMITTED, ["w x 1", "w y 1", "r x 1, r y null", "r x null, r y 1"]),
    ("read skew", COMMITTED, ["a x 1, a y 1", "r x [], r y [1]"]),
    ("read skew", COMMITTED, ["r x [], a y 8", "a y 7, a x 9", "r y [7;8], r x [9]"]),
    ("stale read", SESSION, ["r x 3, r y 3, w z 4", "then: r z 3"]),
    ("lost update", COMMITTED, ["r x 100, w x 20", "r x 100, w x 20"]),
    ("lost update", COMMITTED, ["w x 20 1 null", "r x 100 null, w x 20 2 1"]),
    ("read skew", COMMITTED, ["r x [], a x 1, a y 1", "r y [], a x 2"]),
    ("lost update", COMMITTED, ["r x [], a x 1", "a x 2", "r x [2;1]"]),
    ("lost update", COMMITTED, ["w x 20 1 null", "w x 30 2 null"]),
    ("non-repeatable read", COMMITTED, ["a x 1", "r x [], r x [1]"]),
    ("missed own write", COMMITTED, ["w x 1, r x null"]),
    ("aborted read", UNCOMMITTED, ["fail: a x 1", "r x [1]"]),
    ("aborted read", UNCOMMITTED, ["fail: w x 1", "r x 1"]),
    ("intermediate read", UNCOMMITTED, ["w x 1, w x 2", "r x 1"]),
    ("intermediate read", UNCOMMITTED, ["a x 1, a x 2", "r x [1]"]),
    ("dirty update", UNCOMMITTED, ["fail: w x 5 1 null", "w x 6 2 1"]),
    ("future read", UNCOMMITTED, ["r x [1], a x 1"]),
    ("two orders", UNCOMMITTED, ["a x 1", "a x 2", "r x [1]", "r x [2]"]),
    ("two orders", UNCOMMITTED, ["a x 1, a x 2, a x 3", "r x [2;1;3]"]),
    ("circular reads", UNCOMMITTED, ["w x 1, r y 1", "w y 1, r x 1"]),
    ("dirty write", "none", ["a x 1, a y 1", "a x 2, a y 2", "r x [1;2]", "r y [2;1]"]),
    ("duplicate write", "none", ["a x 1", "r x [1;1]"]),
    ("garbage read", "none", ["w x 1", "then: r x 7"]),
]


def said(tmp_path: Path, ops: list[Operation] | str, **options: Any) -> tuple[int, str]:
    if isinstance(ops, str):
        path = tmp_path / "h.edn"
        path.write_text(ops)
    else:
        path = (
            tmp_path / "h.jsonl"
        )  # Unlike Jepsen's format, this one leaves the initial value open.
        write_history(path, ops)
    out = io.StringIO()
    return check([path], out=out, err=out, **options), out.getvalue()


@pytest.mark.parametrize(("name", "strongest", "lines"), CASES)
def test_each_isolation_anomaly_is_detected_and_named(
    tmp_path: Path, name: str, strongest: str, lines: list[str]
) -> None:
    found = isolation(script(*lines))
    evidence = found.levels[0].evidence
    assert (found.strongest, evidence.anomaly if evidence else "") == (strongest, name)
    status, out = said(tmp_path, script(*lines), figure=str(tmp_path / "f.svg"), proof=True)
    assert status == bool(name) and name in out.partition("\n")[0]
    assert not name or "T1" in (tmp_path / "f.svg").read_text()


@pytest.mark.parametrize("kind", KINDS)
def test_isolation_verdicts_match_brute_force_over_all_orders(kind: str) -> None:
    held = dict.fromkeys(ALL_LEVELS[:5], 0)
    for seed in range(count := 6000 if FULL else 150):
        ops = history(seed, kind, MODES[seed % len(MODES)], 3 + seed // 6 % 4)
        found = isolation(ops, guess=False, session_snapshot=True)
        for level in held:
            verdict = found.verdict(level)
            assert verdict.status == (
                "valid" if satisfies_by_brute_force(ops, level) else "invalid"
            ), (seed, level)
            held[level] += verdict.status == "valid"
            circle = verdict.evidence.circle if verdict.evidence else []
            assert all(one.after == other.before for one, other in pairwise(circle + circle[:1]))
        assert found.verdict(COMMITTED).status == "valid" or MODES[seed % len(MODES)] == "lying"
    assert count / 3 < held[STRICT] < held[SNAPSHOT] < count


def test_version_order_search_is_correct_after_backtracking(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    taken, take_back = [], VersionOrderSearch._take_back
    monkeypatch.setattr(
        VersionOrderSearch, "_take_back", lambda *given: taken.append(take_back(*given))
    )
    checked = 0
    for seed in range(20_000 if FULL else 150):
        taken.clear()
        found = isolation(ops := blind_write_history(seed), guess=False)
        for level in (SERIAL, SNAPSHOT) if taken else ():
            assert (found.verdict(level).status == "valid") == satisfies_by_brute_force(
                ops, level
            ), (seed, level)
            checked += 1
    assert checked
    for seed in (972, 1149, 1394):  # a guess that is turned rests on earlier ones
        ops = blind_write_history(seed, 6, 4)
        assert (
            satisfies_by_brute_force(ops, SERIAL)
            and isolation(ops, guess=False).strongest == STRICT
        )


@pytest.mark.parametrize("kind", ["lists", "registers", "versions"])
@pytest.mark.parametrize(
    ("mode", "level"),
    [("serializable", SERIAL), ("old snapshot", SNAPSHOT), ("committed", COMMITTED)],
)
def test_isolation_level_of_a_600_transaction_history_is_decided(
    kind: str, mode: str, level: str
) -> None:
    found = isolation(history(5, kind, mode, 600, clients=8, keys=12), guess=False)
    assert found.verdict(level).status == "valid" and "at least" not in found.strongest
    assert mode == "serializable" or found.strongest == level


def test_ambiguous_repeated_values_give_unknown_instead_of_a_guess() -> None:
    ops = script(*(f"then: r x {i % 2}, w x {1 - i % 2}" for i in range(60)))
    assert isolation(ops, 0).strongest == STRICT
    ops[40].value[0][2] = 1
    found = isolation(ops, 0)
    assert [verdict.status for verdict in found.levels[:2]] == ["invalid", "unknown"]
    assert found.verdict(COMMITTED).status == "valid"


def test_exhausted_search_budget_reports_only_a_lower_bound_on_isolation(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(
        "capray.measures.checkers.transactions.check_isolation_levels._STEPS_A_TRANSACTION", 0
    )
    ops = script("w x 1", "w x 2", "r x 1", "r x 2")
    assert isolation(ops, budget=1).strongest == "at least read-committed"


def test_long_dependency_cycle_is_found_and_shown_truncated(tmp_path: Path) -> None:
    ops = script(*(f"r {i} [], a {(i + 1) % 300} 1" for i in range(300)))
    status, out = said(tmp_path, ops, figure=str(tmp_path / "f.svg"))
    assert status == 1 and "The first 8 of 300 transactions are shown" in out
    assert "and 292 more" in (tmp_path / "f.svg").read_text()


def test_strongly_connected_components_match_mutual_reachability() -> None:
    for seed in range(30):
        dice = random.Random(seed)
        after = [dice.sample(range(20), dice.randrange(3)) for _ in range(20)]
        step = np.array([[to in (at, *after[at]) for to in range(20)] for at in range(20)])
        reach = np.linalg.matrix_power(step, 20)
        parts = {tuple(np.flatnonzero(row)) for row in reach & reach.T if row.sum() > 1}
        assert {tuple(sorted(one)) for one in components(after)} == parts


# ---- as a user has it ----------------------------------------------------------------------------
ON_CALL = script("r ann 1, r bob 1, w ann 0", "r ann 1, r bob 1, w bob 0")


def test_check_command_accepts_each_isolation_level_by_name(tmp_path: Path) -> None:
    assert [said(tmp_path, ON_CALL, consistency=level)[0] for level in LEVELS] == [1, 1, 1, 0, 0, 0]
    out = said(tmp_path, ON_CALL, consistency="ladder")[1]
    assert "Strongest level that holds: strong-session-snapshot-isolation" in out
    assert "reads ann: 1; reads bob: 1; writes ann = 0   did not see T2's write to bob" in out
    row = json.loads(said(tmp_path, ON_CALL, json=True)[1])
    assert row["evidence"]["circle"] == [[0, 1, "rw", "bob"], [1, 0, "rw", "ann"]]
    assert capray.check(ON_CALL, "serializable").status == "invalid"
    assert "garbage read" in said(tmp_path, ON_CALL, initial='{"ann": 1, "bob": 2}')[1]


def test_preloaded_values_in_jepsens_format_get_a_hint(tmp_path: Path) -> None:
    write_history(tmp_path / "on-call.edn", ON_CALL)
    text = (tmp_path / "on-call.edn").read_text()
    assert "every key starts as null" in said(tmp_path, text)[1]
    assert "write skew" in said(tmp_path, text, initial="1")[1]


def test_session_order_is_independent_of_serializability(tmp_path: Path) -> None:
    level = "strong-session-snapshot-isolation"
    assert said(tmp_path, ON_CALL, consistency=level)[0] == 0
    assert capray.check(script("w x 1", "then same: r x null"), level).status == "invalid"


def test_a_value_that_no_transaction_wrote_gets_a_hint(tmp_path: Path) -> None:
    out = said(tmp_path, script("w x 12", 'r x "12"'))[1]
    assert 'reads x: "12"' in out and "12 was written, but '12' was read" in out
    out = said(tmp_path, script("w x 12", "then: r x 5"), consistency=SERIAL)[1]
    assert "valid if the initial value of every key were 5" in out


def test_repeated_values_do_not_hide_a_reordered_session() -> None:
    ops = script(*(f"same: w x {i % 2}, r y null" for i in range(40)), *["same: r x 0"] * 20)
    for op in ops:
        op.complete = op.invoke
    assert isolation(ops).verdict(SESSION).status != "valid"


def test_plain_reads_and_writes_are_checked_as_single_operation_transactions() -> None:
    ops = capray.simulate(contended({"policy": "abd", "nodes": 3, "duration": "2s"})).history
    assert capray.check(ops, STRICT).status == "valid"


@pytest.mark.parametrize(
    "text",
    [
        "{:type :ok :value [[:r :x nil] [:w :y 1]]}\n{:type :ok :value [[:r :y nil] [:w :x 1]]}\n",
        'who,start,end,txn\nann,1,4,"[[""r"",1,[]],[""append"",2,1]]"\n'
        + 'bob,2,5,"[[""r"",2,[]],[""append"",1,1]]"\n',
    ],
)
@pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
def test_write_skew_is_detected_in_history_files_that_omit_optional_fields(
    tmp_path: Path, text: str
) -> None:
    (tmp_path / "h").write_text(text)
    assert isolation(read_history(tmp_path / "h")).anomalies == {"write skew": 1}


@pytest.mark.parametrize(
    ("lines", "options", "says"),
    [
        (["a x 1", "then: a x 1"], {}, "h.jsonl:2: 1 is appended to x a second time"),
        (["a x 1, w x 2"], {}, "h.jsonl:1: step: ['w', 'x', 2] is not accepted"),
        (["r x 1, incr x 2"], {}, "it takes [r key value], [w key value] or"),
        (["w x 1"], {"consistency": "causal"}, "read-uncommitted or ladder for transactions"),
        (["w x 1"], {"consistency": "repeatable-read"}, "snapshot-isolation (PostgreSQL's"),
    ],
)
def test_uncheckable_input_gives_a_one_line_error_and_exit_code_2(
    tmp_path: Path, lines: list[str], options: dict[str, str], says: str
) -> None:
    status, out = said(tmp_path, script(*lines), **options)
    assert status == 2 and says in out and out.count("\n") == 1


# ---- beside others -------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("name", "strongest", "anomaly"),
    [
        ("read_committed", COMMITTED, "lost update"),
        ("repeatable_read", SNAPSHOT, "write skew"),
        ("long-fork", COMMITTED, "long fork"),
        ("serializable", STRICT, ""),
    ],
)
def test_recorded_postgresql_histories_get_the_expected_isolation_level(
    name: str, strongest: str, anomaly: str
) -> None:
    found = isolation(read_history(TRANSACTIONS / f"{name}-postgres-15.18.jsonl.gz"))
    assert found.strongest == strongest and anomaly in (found.anomalies or [""])


def test_isolation_verdicts_match_elle_except_for_known_differences(tmp_path: Path) -> None:
    """Elle was asked for five levels: not for sessions. In two histories it misses that two
    transactions appended to one list, each without seeing the other, since nobody read that list
    afterwards. In a third two reads of one length tell two orders, and which counts is chance."""
    with lzma.open(TRANSACTIONS / "elle-verdicts.jsonl.xz") as lines:
        rows, differ = [json.loads(line) for line in lines], []
    for row in rows if FULL else rows[::18]:
        (tmp_path / "h.edn").write_text(row["edn"])
        ours = isolation(read_history(tmp_path / "h.edn")).strongest
        if ours.replace("strong-session-", "") != (row["holds"] or "none"):
            differ.append((row["file"][:4], ours))
    assert differ == ([("0085", COMMITTED), ("0125", COMMITTED), ("0148", "none")] if FULL else [])
