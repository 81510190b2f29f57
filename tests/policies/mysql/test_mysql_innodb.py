"""InnoDB's isolation levels, locks and timeouts (MySQL 8.4 manual, 17.7)."""

import csv
import gzip
from typing import Any

import pytest
from support.contention import contended
from support.mysql_sessions import run_schedule
from support.recordings import MYSQL

from capray import simulate
from capray.measures.measure import measure

LEVELS = {
    "RU": "READ-UNCOMMITTED",
    "RC": "READ-COMMITTED",
    "RR": "REPEATABLE-READ",
    "SER": "SERIALIZABLE",
}
# rule -> isolation level, steps, expected trace
RULES = {
    "dirty read": ("RU", "Bs3=7 Ar3 BR Ar3", "Bs3=7 Ar3>7 BR Ar3>30"),
    "each read sees the latest commit": ("RC", "Ar3 Bs3=7 Ar3 BC Ar3", "Ar3>30 Bs3=7 Ar3>30 BC Ar3>7"),
    "snapshot": ("RR", "Ar4 Bs3=7 BC Ar3", "Ar4>40 Bs3=7 BC Ar3>30"),
    "a write starts no snapshot": ("RR", "As4=1 Bs3=7 BC Ar3", "As4=1 Bs3=7 BC Ar3>7"),
    "locking reads bypass the snapshot": ("RR", "Ar3 Bs3=7 BC Ax3 Ar3", "Ar3>30 Bs3=7 BC Ax3>7 Ar3>30"),
    "updates bypass the snapshot": ("RR", "Ar3 Bs3=7 BC Ap3=5 Ar3", "Ar3>30 Bs3=7 BC Ap3=5 Ar3>12"),
    "lost update": ("RR", "Ar3 Bp3=7 BC Aw3=5 AC Br3", "Ar3>30 Bp3=7 BC Aw3=5 AC Br3>35"),
    "readers share a lock": ("SER", "Ar3 Br3 Ds3=7 AC BC", "Ar3>30 Br3>30 Ds3=7~ AC BC"),
    "a reader queues behind a writer": ("SER", "Ar3 Bs3=7 Dr3 AC BC", "Ar3>30 Bs3=7~ Dr3~>7 AC BC"),
    "an upgrade passes a waiter": ("SER", "Ar3 Bs3=7 As3=8 AC", "Ar3>30 Bs3=7~ As3=8 AC"),
    "the last of equals is the victim": ("RC", "Bs3=1 As4=1 Bs4=2 As3=2", "Bs3=1 As4=1 Bs4=2~ As3=2!1213"),
    "the lightest is the victim": ("RC", "Bs3=1 As4=1 As2=1 Bs4=2 As3=2", "Bs3=1 As4=1 As2=1 Bs4=2~!1213 As3=2"),
    "a cycle of three": ("RC", "Ax1 Bx2 Dx3 Ax2 Bx3 Dx1", "Ax1>10 Bx2>20 Dx3>30 Ax2~ Bx3~>30 Dx1!1213"),
    "a gap lock delays an insert": ("RR", "Ax6 Bi9=5 AC", "Ax6>none Bi9=5~ AC"),
    "no gap lock below repeatable read": ("RC", "Ax6 Bi9=5", "Ax6>none Bi9=5"),
    "a duplicate waits for the first insert": ("RC", "Ai6=1 Bi6=2 AC", "Ai6=1 Bi6=2~!1062 AC"),
    "KILL QUERY keeps earlier statements": ("RR", "As3=1 Bs4=2 Bs3=2 BK BC Ar4", "As3=1 Bs4=2 Bs3=2~!1317 BC Ar4>2"),
}  # fmt: skip


@pytest.mark.parametrize("rule", RULES)
def test_transaction_schedules_produce_the_trace_expected_by_each_innodb_rule(rule: str) -> None:
    level, steps, trace = RULES[rule]
    assert run_schedule(steps, transaction_isolation=LEVELS[level])[0] == trace


@pytest.mark.parametrize(("rolls_back", "row"), [(False, "4=6"), (True, "4=40")])
def test_a_lock_wait_timeout_undoes_only_the_statement_by_default(
    rolls_back: bool, row: str
) -> None:
    trace, final = run_schedule("Bx3 As4=6 As3=6 . AC", innodb_rollback_on_timeout=rolls_back)
    assert "As3=6~!1205" in trace
    assert final.endswith(f"3=30 {row}")


def test_a_deadlock_lasts_until_the_timeout_without_detection() -> None:
    trace, _ = run_schedule("Ax3 Bx4 Ax4 Bx3 .", innodb_deadlock_detect=False)
    assert trace == "Ax3>30 Bx4>40 Ax4~!1205 Bx3~!1205"


def test_simulated_schedules_match_those_measured_on_real_mysql() -> None:
    with gzip.open(MYSQL / "schedules.csv.gz", "rt", encoding="utf-8") as file:
        runs = {
            (row["steps"], row["settings"], row["trace"], row["final"])
            for row in csv.DictReader(file)
        }
    assert runs
    for steps, written, trace, final in runs:
        given = dict(pair.split("=") for pair in written.split())
        settings = {
            "transaction_isolation": LEVELS[given["isolation"]],
            "innodb_lock_wait_timeout": given.get("innodb_lock_wait_timeout", "50") + "s",
            "innodb_rollback_on_timeout": "innodb_rollback_on_timeout" in given,
        }
        if "innodb_lock_wait_timeout" in given:  # these runs waited for the error before COMMIT
            steps = steps.replace(" BC", " . BC")
        assert run_schedule(steps, **settings) == (trace, final), written


def transfers(**fields: Any) -> dict[str, Any]:
    raw = {
        "policy": "mysql",
        "nodes": 1,
        "duration": "1s",
        "quiet": "2s",
        "clients": [{"count": 4}],
    }
    raw |= {"workload": {"rate": 30, "keys": 3, "read_share": 0}, "transactions": {"most": 9}}
    return measure(simulate(contended(raw | fields), 1))


def test_repeatable_read_loses_updates_and_serializable_has_deadlocks_instead() -> None:
    assert transfers()["anomalies_lost_update"] > 0
    strict = transfers(settings={"transaction_isolation": "SERIALIZABLE"})
    assert strict["money_created"] == strict["money_lost"] == 0 < strict["deadlocks"]


def test_a_client_rolls_back_after_a_statement_was_cancelled() -> None:
    row = transfers(transactions={"style": "in_place", "pause": "30ms", "cancel_after": "5ms"})
    assert row["money_created"] == row["money_lost"] == 0
    assert 0 < row["availability"] < 1


@pytest.mark.parametrize("replication", ["semisync", "group"])
def test_transactions_are_replicated(replication: str) -> None:
    settings = {"replication": replication, "transaction_isolation": "SERIALIZABLE"}
    raw = {"policy": "mysql", "nodes": 3, "duration": "1s", "settings": settings}
    record = simulate(contended(raw | {"transactions": {"most": 9}, "clients": [{"count": 2}]}), 0)
    rows = [[(one.key, one.value) for one in record.versions if one.node == n] for n in range(3)]
    assert rows[0] == rows[1] == rows[2] != []
