"""Transactions: the sentences of PostgreSQL 15's manual, and what a real 15.18 did."""

import os
from typing import Any
from unittest.mock import MagicMock

import pytest
from support.contention import contended

from capray.errors import InputError
from capray.measures.inputs.transaction_ledger import final_ledger, ledger_at, transaction_attempts
from capray.measures.measure import measure
from capray.policies.common.transactions import messages as sql
from capray.policies.common.transactions.database import Database
from capray.policies.common.transactions.locks import Locks
from capray.policies.common.transactions.mvcc_table import Transaction
from capray.policies.common.transactions.serializable import Conflicts
from capray.policies.common.transactions.settings import TransactionSettings
from capray.ray_actors.engines.engine import EngineConfig, run
from capray.record.record import Record
from capray.replica import Stream
from capray.scenario.stories.story import story_from_dict
from capray.scenario.transaction_clients import weakest_isolation
from capray.simulation.trial import simulate

S = 1_000_000
FULL = bool(os.environ.get("CAPRAY_FULL"))
COMMITTED, REPEATABLE, SERIALIZABLE = "read-committed", "repeatable-read", "serializable"
TWO_PAY = "1s ann pays 80 from joint to a\n2s bob pays 80 from joint to b"
STANDBY = {"policy": "postgres", "nodes": 2}


def told(steps: str, how: dict[str, Any] | None = None, **setup: Any) -> Record:
    """A story on one server, whose people think for 2 s."""
    raw = {"policy": "rdbms", "nodes": 1, "duration": "30s", **setup, "steps": steps}
    return simulate(
        story_from_dict({**raw, "transactions": {"think": "2s", **(how or {})}}).scenario()
    )


def came(record: Record) -> list[str]:
    """Of each try its error, or else its outcome."""
    return [one.error or one.type for one in transaction_attempts(record.history)]


def loaded(seed: int, how: dict[str, Any], **setup: Any) -> Record:
    """Six clients at three accounts."""
    load = {"keys": 3, "rate": 15, "read_share": 0.2}
    usual = {"policy": "rdbms", "nodes": 2, "duration": "2s", "clients": [{"count": 6}]}
    return simulate(contended({**usual, "workload": load, "transactions": how, **setup}), seed)


# ---- isolation -----------------------------------------------------------------------------------
@pytest.mark.parametrize("policy", ["rdbms", "postgres", "patroni"])
@pytest.mark.parametrize(
    ("isolation", "style", "bob", "joint", "b"),
    [
        # 13.2.1: "the second updater proceeds with its operation using the updated version"
        (COMMITTED, "read_then_write", "ok", 20, 180),
        (COMMITTED, "in_place", "ok", -60, 180),
        # 13.2.1: "it is the updated version of the row that is locked and returned"
        (COMMITTED, "for_update", "ok", 20, None),
        # 13.2.2: "could not serialize access due to concurrent update"
        (REPEATABLE, "read_then_write", sql.CONCURRENT_UPDATE, 20, None),
        (REPEATABLE, "for_update", sql.CONCURRENT_UPDATE, 20, None),
    ],
)
def test_concurrent_transfers_from_an_account_depend_on_isolation_and_locking_style(
    policy: str, isolation: str, style: str, bob: str, joint: int, b: int | None
) -> None:
    setup = {"policy": policy, "settings": {"isolation": isolation}, "duration": "7s"}
    record = told(TWO_PAY, {"style": style}, **setup)
    now = final_ledger(record).now
    assert (came(record), now["joint"], now.get("b")) == (["ok", bob], joint, b)


def test_a_transfer_with_insufficient_funds_holds_its_row_locks_for_the_think_time() -> None:
    """As the real clients: those that were too poor took 10.8 ms, of which they thought 10."""
    steps = "1s ann pays 500 from joint to a\n2s bob pays 80 from joint to b"
    _, bob = transaction_attempts(told(steps, {"style": "for_update"}, duration="7s").history)
    assert bob.value["waited_us"] == pytest.approx(S, rel=0.05)


def test_a_blocked_transaction_proceeds_if_the_lock_holder_rolls_back() -> None:
    """13.2.2: "If the first updater rolls back, then its effects are negated and the repeatable
    read transaction can proceed"."""
    settings = {"isolation": REPEATABLE, "idle_in_transaction_session_timeout": "5s"}
    ann = [{"name": "ann", "settings": {"pause": "9s"}}]
    record = told(TWO_PAY, {"think": 0}, settings=settings, clients=ann)
    assert came(record) == [sql.IDLE, "ok"] and final_ledger(record).now == {"joint": 20, "b": 180}


@pytest.mark.parametrize(("isolation", "payee"), [(COMMITTED, 110), (REPEATABLE, 100)])
def test_the_isolation_level_decides_whether_a_later_statement_sees_a_concurrent_commit(
    isolation: str, payee: int
) -> None:
    """13.2.1: "two successive SELECT commands can see different data"; 13.2.2: they "see the same
    data". Ann's reads are 0.6 s apart, and Bob is quick."""
    link = {"regions": [[0, 300_000], [300_000, 0]]}
    people = [{"name": "ann", "beside": 1}, {"name": "bob", "beside": 0}]
    steps = "0s ann pays 200 from a to b\n1.8s bob pays 10 from c to b"
    setup = {"nodes": 2, "link": link, "clients": people, "settings": {"isolation": isolation}}
    ann = told(steps, {"think": 0}, **setup).history[0]
    assert [step[2] for step in ann.result] == [100, payee]


@pytest.mark.parametrize(
    ("isolation", "bob"), [(REPEATABLE, "ok"), (SERIALIZABLE, sql.DEPENDENCIES)]
)
@pytest.mark.parametrize(
    "pause", ["0s", "2s"]
)  # with it both have written before the first commits
def test_only_serializable_isolation_prevents_write_skew(
    isolation: str, bob: str, pause: str
) -> None:
    """13.2.3: "one transaction will commit and the other will be rolled back"."""
    steps = "1s ann leaves if bob stays\n2s bob leaves if ann stays"
    record = told(steps, {"pause": pause}, settings={"isolation": isolation})
    assert came(record) == ["ok", bob] and measure(record)["nobody_on_call"] == (bob == "ok")


@pytest.mark.parametrize(("plan", "bob"), [("index", "ok"), ("scan", sql.DEPENDENCIES)])
def test_a_sequential_scan_takes_a_predicate_lock_on_the_whole_table(plan: str, bob: str) -> None:
    """13.2.3: "A sequential scan will always necessitate a relation-level predicate lock"."""
    steps = "1s ann pays 1 from a to b\n2s bob pays 1 from c to d"
    assert came(told(steps, settings={"isolation": SERIALIZABLE, "plan": plan})) == ["ok", bob]


@pytest.mark.parametrize(
    ("rows", "settings", "refused"),
    [
        ("p and q", {}, False),
        ("p and q and r", {}, True),
        ("p and q and r", {"max_pred_locks_per_page": 3}, False),
        ("p and q", {"max_pred_locks_per_page": 1}, True),
        ("p and q and r300", {}, False),  # only two of the rows share a page
        ("r300 and r301 and r302", {}, False),  # the locked page is not the one that ann writes
    ],
)
def test_many_row_predicate_locks_on_a_page_are_promoted_to_a_page_lock(
    rows: str, settings: dict[str, int], refused: bool
) -> None:
    """predicate.c, CheckAndPromotePredicateLockRequest. The page lock makes the reader the first
    of a dangerous chain: the reader, then ann, then bob."""
    steps = f"1s ann leaves if bob stays\n1.5s bob pays 1 from bob to c\n2s cleo checks {rows}"
    bob = [{"name": "ann"}, {"name": "bob", "settings": {"think": 0}}]
    record = told(steps, clients=bob, settings={"isolation": SERIALIZABLE, **settings})
    assert came(record) == [sql.DEPENDENCIES if refused else "ok", "ok", "ok"]


def test_a_doomed_transaction_that_waited_for_a_row_reports_the_concurrent_update() -> None:
    """Both read both rows. Bob writes b and waits for a, so ann's commit dooms him and wakes him."""
    engine = Database(
        MagicMock(elapsed=0), TransactionSettings(isolation=SERIALIZABLE), MagicMock()
    )
    engine.log.log_commit = lambda commit: engine.show((1, 1), commit)
    statements = [(1, sql.SELECT, "ab"), (2, sql.SELECT, "ab"), (1, sql.SET, "a")]
    statements += [(2, sql.SET, "b"), (2, sql.SET, "a"), (1, sql.COMMIT, "")]
    for client in (1, 2):
        engine.handlers[sql.Open](client, sql.Open(f"s{client}"))
    for client, does, rows in statements:
        statement = sql.Statement(f"s{client}", client, does, dict.fromkeys(rows, 1))
        engine.handlers[sql.Statement](client, statement)
    last = {call.args[0]: call.args[2] for call in engine.owner.send_named.call_args_list}
    assert (last[1].error, last[2].error) == ("", sql.CONCURRENT_UPDATE)


@pytest.mark.parametrize(
    ("server", "ann", "bob", "outcome", "weakest"),
    [
        (COMMITTED, SERIALIZABLE, SERIALIZABLE, sql.DEPENDENCIES, SERIALIZABLE),
        (COMMITTED, None, SERIALIZABLE, "ok", COMMITTED),
        (SERIALIZABLE, COMMITTED, None, "ok", COMMITTED),
    ],
)
def test_serializable_protects_only_against_other_serializable_transactions(
    server: str, ann: str | None, bob: str | None, outcome: str, weakest: str
) -> None:
    """13.4.1: consistency checks hold only if all writes and reads use serializable."""
    levels = {"ann": ann, "bob": bob}
    clients = [{"name": name, "settings": {"isolation": own}} for name, own in levels.items()]
    steps = "1s ann leaves if bob stays\n1.5s bob leaves if ann stays"
    setup = {"clients": clients, "settings": {"isolation": server}}
    assert came(told(steps, **setup)) == ["ok", outcome]
    story = story_from_dict({"policy": "rdbms", "nodes": 1, "steps": steps, **setup})
    assert weakest_isolation(story.scenario()) == weakest


@pytest.mark.parametrize(("snapshot", "refused"), [(0, False), (2, True)])
def test_a_read_only_transaction_causes_an_abort_only_if_its_snapshot_has_the_last_commit(
    snapshot: int, refused: bool
) -> None:
    """Ports and Grittner 2012, 4.1: "if T1 is read-only, T3 must have committed before T1 took its
    snapshot"."""
    conflicts = Conflicts(scans=False)
    reader, middle, last = Transaction(1, snapshot), Transaction(2, 0), Transaction(3, 0)
    for one in (reader, middle, last):
        conflicts.begin(one)
    assert conflicts.may_read(middle, "x") and conflicts.may_write(last, "x")
    last.writes["x"], last.prepared, last.committed = [0, 1], 1, 2
    conflicts.end(last)
    assert conflicts.may_read(reader, "y")
    reader.prepared = reader.committed = 3
    conflicts.end(reader)
    assert conflicts.may_write(middle, "y") != refused


@pytest.mark.repeats
@pytest.mark.parametrize("seed", range(40 if FULL else 2))
@pytest.mark.parametrize(
    ("isolation", "work", "holds"),
    [
        (COMMITTED, "transfers", COMMITTED),
        (REPEATABLE, "on_call", "snapshot-isolation"),
        (SERIALIZABLE, "on_call", "strict-serializable"),
        (SERIALIZABLE, "transfers", "strict-serializable"),
    ],
)
def test_the_isolation_checker_reports_the_configured_isolation_level(
    isolation: str, work: str, holds: str, seed: int
) -> None:
    """What clients saw, and what the store has, agree."""
    row = measure(loaded(seed, {"work": work}, settings={"isolation": isolation}))
    assert row["isolation"] == holds and bool(row["harmful"]) == bool(row["anomalies"])


# ---- locks ---------------------------------------------------------------------------------------
def test_a_deadlock_aborts_the_first_transaction_to_reach_deadlock_timeout() -> None:
    """20.12: the check is made once, after deadlock_timeout. Each has a first row after 0.6 s."""
    steps = "0s ann pays 1 from a to b\n0.1s bob pays 1 from b to a"
    link = {"floor": "100ms"}
    record = told(steps, {"style": "for_update", "think": 0}, link=link)
    assert came(record) == [sql.DEADLOCK, "ok"] and record.history[0].value["waited_us"] == S
    in_order = told(steps, {"style": "for_update", "think": 0, "in_order": True}, link=link)
    assert came(in_order) == ["ok", "ok"]


def test_lock_timeout_applies_separately_to_each_lock_acquisition() -> None:
    """20.11.1: "The time limit applies separately to each lock acquisition attempt"."""
    steps = "1s ann pays 1 from a to b\n2s bob pays 1 from a to c\n2.5s cleo pays 1 from a to d"
    record = told(steps, {"style": "for_update", "think": "20s"}, settings={"lock_timeout": "5s"})
    waits = [round(one.value["waited_us"] / S, 1) for one in record.history[1:]]
    assert came(record)[1:] == [sql.LOCK_TIMEOUT] * 2 and waits == [5, 9.5]


@pytest.mark.extended
def test_a_lock_queue_of_300_transactions_does_not_overflow_the_stack() -> None:
    how = {"style": "for_update", "think": "1s"}
    asks = [{"at": "1s", "node": n, "f": "pay", "key": "a,b", "value": 1} for n in range(1, 301)]
    setup = {"settings": {"isolation": REPEATABLE}, "clients": [{"count": 300}], "requests": asks}
    record = loaded(0, how, nodes=1, workload={"rate": 0}, **setup)
    assert came(record).count(sql.CONCURRENT_UPDATE) == 299


def test_a_wait_cycle_through_a_tuple_lock_is_detected_as_a_deadlock() -> None:
    locks: Locks[str] = Locks(Stream(0, "test"))
    assert locks.take("ann", "a") and locks.take("bob", "b")
    assert not any([locks.take("cleo", "a"), locks.take("bob", "a"), locks.is_deadlocked("cleo")])
    assert not locks.take("ann", "b") and all(map(locks.is_deadlocked, ("ann", "bob", "cleo")))


# ---- what only a cut shows (more in tests/addons/validation/test_transactions_study.py) --------------------
@pytest.mark.parametrize(
    ("retry", "tries", "shop"),
    [
        ("never", [], 130),
        ("refused", [], 130),
        ("blindly", ["ok"], 160),
        ("with_key", [sql.DUPLICATE], 130),
    ],
)
def test_a_commit_that_times_out_may_still_take_effect(
    retry: str, tries: list[str], shop: int
) -> None:
    steps = "1s ann pays 30 from ann to shop\n1.2s unplug ann for 3s"
    how = {"think": 0, "retry": retry, "patient": False}
    setup = {"disk": {"shape": "constant", "value": "500ms"}, "workload": {"deadline": "3s"}}
    record = told(steps, how, **setup)
    assert record.history[0].type == "info" and came(record)[1:] == tries
    assert final_ledger(record).now["shop"] == shop


def test_a_crash_before_commit_rolls_the_transaction_back() -> None:
    record = told(
        "1s ann pays 30 from a to b\n2s crash-process A for 1s\n9s bob checks a", {"pause": "5s"}
    )
    assert record.history[0].type == "fail" and record.history[1].result == [["r", "a", 100, None]]


@pytest.mark.parametrize("policy", ["rdbms", "postgres"])
def test_a_committed_transaction_survives_a_host_crash(policy: str) -> None:
    steps = "1s ann pays 30 from a to b\n5s crash-host A for 1s\n9s bob checks a and b"
    record = told(steps, policy=policy)
    assert [step[2] for step in record.history[1].result] == [70, 130]
    assert measure(record)["transfers_lost"] == 0


def test_with_synchronous_commit_off_a_host_crash_loses_the_whole_transaction() -> None:
    """30.4: "the most recent transactions may be lost if the database should crash"."""
    steps = "1s ann pays 30 from a to b\n1.1s crash-host A for 1s"
    record = told(steps, {"think": 0}, policy="postgres", settings={"synchronous_commit": "off"})
    assert measure(record)["transfers_lost"] == 1 and not final_ledger(record).now


# ---- standbys ------------------------------------------------------------------------------------
@pytest.mark.parametrize(
    ("isolation", "step", "error"),
    [
        (REPEATABLE, "checks a", "ok"),
        # 27.4.1: "Serializable transaction isolation level is not yet available in hot standby"
        (SERIALIZABLE, "checks a", sql.NOT_AT_A_STANDBY),
        (COMMITTED, "pays 1 from a to b", sql.READ_ONLY),
    ],
)
def test_a_standby_rejects_unsupported_transactions_with_the_expected_error(
    isolation: str, step: str, error: str
) -> None:
    settings = {"standby": 1, "isolation": isolation}
    assert came(told(f"1s ann {step} at B", **STANDBY, settings=settings)) == [error]


def test_a_commit_cancelled_while_waiting_for_the_standby_stays_committed_locally() -> None:
    """syncrep.c: "The transaction has already committed locally, but might not have been replicated
    to the standby"."""
    steps = "1s partition A|B\n2s ann pays 30 from a to b"
    settings = {"standby": 1, "synchronous": True}
    record = told(steps, {"think": 0, "cancel_after": "2s"}, **STANDBY, settings=settings)
    [ann] = record.history
    assert (ann.type, ann.error) == ("ok", sql.NOT_REPLICATED)
    assert [ledger_at(record, node, record.end).now for node in (0, 1)] == [{"a": 70, "b": 130}, {}]


@pytest.mark.repeats
@pytest.mark.parametrize("seed", range(20 if FULL else 1))
@pytest.mark.parametrize("synchronous", [False, True])
def test_an_async_failover_loses_only_whole_transfers_and_the_replicas_converge(
    synchronous: bool, seed: int
) -> None:
    settings = {"standby": 1, "promote_at": "2s", "rejoin": "rewind", "synchronous": synchronous}
    setup = {
        "policy": "postgres",
        "settings": {**settings, "idle_in_transaction_session_timeout": "100ms"},
        "clients": [{"beside": side} for side in (0, 1)],
        "faults": [{"shape": "0|1", "at": "1s", "for": "2s"}],
    }
    record = loaded(seed, {"style": "in_place", "patient": False}, duration="9s", **setup)
    row, books = measure(record), [ledger_at(record, node, record.end) for node in (0, 1)]
    assert (row["transfers_lost"] > 0) != synchronous and books[0] == books[1]
    assert row["money_created"] == row["money_lost"] == 0


def test_an_old_primary_discards_its_diverged_transactions_after_rejoining() -> None:
    steps = "1s partition A|B for 5s\n2s ann pays 30 from a to b at A\n20s ann checks a and b at A"
    record = told(
        steps,
        {"think": 0},
        **STANDBY,
        settings={"standby": 1, "promote_at": "3s", "rejoin": "rewind"},
    )
    assert came(record) == ["ok", "ok"] and [s[2] for s in record.history[1].result] == [100, 100]


def test_a_rebuilt_standby_serves_the_committed_rows() -> None:
    steps = "1s ann pays 30 from a to b\n5s wipe B\n20s bob checks a and b at B"
    record = told(steps, **STANDBY, settings={"standby": 1})
    assert [step[2] for step in record.history[1].result] == [70, 130]


# ---- the scenario --------------------------------------------------------------------------------
@pytest.mark.ray
def test_the_actors_engine_and_the_local_engine_give_the_same_digest() -> None:
    if not FULL:
        pytest.skip("starts Ray: CAPRAY_FULL=1")
    raw = {"policy": "postgres", "nodes": 2, "settings": {"standby": 1}, "duration": "3s"}
    cut = {"shape": "unplug", "nodes": [2], "at": "1s", "for": "1s"}
    how = {"retry": "with_key", "tcp_user_timeout": "100ms"}
    scenario = contended({**raw, "clients": [{"count": 3}], "transactions": how, "faults": [cut]})
    [(_, record, _)] = run([(0, scenario, 1)], EngineConfig(engine="actors"))
    assert isinstance(record, Record) and record.digest() == simulate(scenario, 1).digest()


@pytest.mark.parametrize(
    ("steps", "setup", "said"),
    [
        ("1s ann pays 1 from a to b", {"policy": "etcd"}, "supports transactions"),
        ("1s ann pays 1 from a to a", {}, "2 different rows"),
        ("1s ann pays 0 from a to b", {}, "an amount to pay"),
        ("1s ann pays all", {}, "NAME pays 80 from ACCOUNT to ACCOUNT"),
        ("1s ann checks a\n2s write a = 1 at A", {}, "a key that no transaction uses"),
        ("1s ann checks a", {"cut_mode": "drop"}, "tcp or hold"),
        ("1s ann checks a", {"transactions": {"style": "quick"}}, "in_place"),
        ("1s ann checks a", {"transactions": {"think": "-1s"}}, "think"),
        ("1s read x at A", {"transactions": {"think": 0}}, r"\[\[clients\]\] table as well"),
        (
            "",
            {"transactions": {"think": 0}, "clients": [{}], "workload": {"keys": 1}},
            "2 accounts",
        ),
    ],
)
def test_an_invalid_transaction_scenario_raises_an_input_error(
    steps: str, setup: dict[str, Any], said: str
) -> None:
    with pytest.raises(InputError, match=said):
        story_from_dict({"policy": "rdbms", "nodes": 1, "steps": steps, **setup})
