"""Compute the metrics of the transactions study as they were computed for the real server.

Each part of the study has one function in `PARTS`, and measurements.toml describes the metrics. Times
are in seconds unless the name says otherwise. None means that the event did not happen in the
trial.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Sequence
from itertools import pairwise, product

from capray.addons.validation.measured_outages import is_unended, read_outage, unended_column
from capray.addons.validation.transactions.configurations import FAILS_AT_US, SILENT_AT_US
from capray.common.plain_data import Row
from capray.measures.applications.bank import attempt_columns, ledger_columns
from capray.measures.inputs.transaction_ledger import (
    final_ledger,
    find_lost_transactions,
    has_written,
    ledger_at,
    transaction_attempts,
)
from capray.measures.reading_types import Reading
from capray.record.record import Operation, Record
from capray.replica import SECOND as S
from capray.scenario.scenario import Scenario
from capray.sweep.study_framework.trial_readings import as_reading, read_trial

NEAR = 16  # States that are more commits apart than this are not checked for a long fork.


def _percent(some: int, of: int) -> float | None:
    return 100 * some / of if of else None


def _refused(tries: Sequence[Operation], code: str) -> int:
    return sum((attempt.error or "").startswith(code) for attempt in tries)


def _done(tries: Sequence[Operation]) -> list[Operation]:
    return [attempt for attempt in tries if attempt.type == "ok" and has_written(attempt)]


def measure_bank(record: Record, tries: list[Operation]) -> Row:
    """Compute the outcomes, anomalies and lock waits of clients that transfer money."""
    done, contention, ledger = _done(tries), attempt_columns(tries), ledger_columns(record, tries)
    unseen = 0  # The number of writes that replaced a version which their transaction had not read.
    for attempt in done:
        read = {step[1]: step[3] for step in attempt.result if step[0] == "r"}
        unseen += sum(step[0] == "w" and read.get(step[1]) != step[4] for step in attempt.result)
    now, most_below = dict[str, int](), 0
    for version in record.versions or ():
        now[version.key] = version.value
        most_below = max(most_below, sum(value < 0 for value in now.values()))
    return {
        "done": _percent(len(done), len(tries)),
        "refused": _percent(_refused(tries, "40001"), len(tries)),
        "poor": _percent(sum(attempt.type == "ok" for attempt in tries) - len(done), len(tries)),
        "deadlocks": 1000 * contention["deadlocks"] / len(tries),
        "lost_updates": 1000 * unseen / len(done),
        "money": ledger["money_created"] - ledger["money_lost"],
        "below_zero": most_below,
        "lowest": min(version.value for version in record.versions or ()),
        "waited_ms": contention["waited_for_locks_us"] / 1000 / len(tries),
        "longest_wait": contention["waited_for_locks_max_us"] / S,
    }


def measure_on_call(record: Record, tries: list[Operation]) -> Row:
    """Compute the rates of write skew and of serialization failures in the on-call workload."""
    rounds = len(tries) // 2
    return {
        "nobody": _percent(ledger_columns(record, tries)["nobody_on_call"], rounds),
        "refused": _percent(_refused(tries, "40001"), rounds),
    }


def measure_unresponsive_client(record: Record, tries: list[Operation]) -> Row:
    """Compute how long an unresponsive client's row locks block two other clients."""
    [holder] = [attempt for attempt in tries if attempt.session == 0]
    others = [attempt for attempt in tries if attempt.session in (1, 2)]
    free = [
        attempt.invoke + attempt.value["waited_us"] for attempt in others if has_written(attempt)
    ]
    ended = holder.value["ended_us"]
    return {
        "others_go_on": (min(free) - SILENT_AT_US) / S if free else None,
        "client_hears": (ended - SILENT_AT_US) / S if ended < record.end else None,
        "others_refused": _refused(others, "55P03"),
        "is_done": int(holder.value["id"] in final_ledger(record).transactions),
    }


def measure_commit_retries(record: Record, tries: list[Operation]) -> Row:
    """Compute how often retrying an unanswered COMMIT pays twice or hits a lock timeout."""
    unknown = {attempt.value["id"] for attempt in tries if attempt.type == "info"}
    again = [attempt for attempt in tries if attempt.value["first_try"] in unknown]
    return {
        "duplicate_transfers": _percent(
            ledger_columns(record, tries)["duplicate_transfers"], len(unknown)
        ),
        "retry_waits": _percent(_refused(again, "55P03"), len(unknown)),
    }


def measure_long_fork(record: Record, tries: list[Operation]) -> Row:
    """Compute the rates of long forks between primary and standby, and of stale standby reads."""
    checks = [
        attempt for attempt in tries if attempt.type == "ok" and attempt.value["do"] == "check"
    ]
    states: list[list[tuple[int, ...]]] = [
        sorted(
            {tuple(step[2] for step in attempt.result) for attempt in checks if attempt.node == n},
            key=sum,
        )
        for n in (0, 1)
    ]
    pairs = set[tuple[tuple[int, int], ...]]()
    for primary_state in states[0]:
        near = (bisect_left(states[1], sum(primary_state) + by, key=sum) for by in (-NEAR, NEAR))
        for standby_state in states[1][slice(*near)]:
            pairs.update(
                product(
                    _only_in(primary_state, standby_state), _only_in(standby_state, primary_state)
                )
            )
    done = sorted((attempt.complete or 0, attempt.result[0][1]) for attempt in _done(tries))
    acknowledged, at, missed = Counter[str](), 0, []
    for attempt in (attempt for attempt in checks if attempt.node == 1):
        while at < len(done) and done[at][0] <= attempt.invoke:
            acknowledged[done[at][1]] += 1
            at += 1
        missed.append(any(step[2] < acknowledged[step[1]] for step in attempt.result))
    forks = 1000 * len({frozenset(pair) for pair in pairs}) / len(done)
    return {"forks": forks, "missed": _percent(sum(missed), len(missed))}


def _only_in(state: tuple[int, ...], other: tuple[int, ...]) -> list[tuple[int, int]]:
    """Return the commits that the first state has and `other` lacks, as (counter, value) pairs."""
    return [(i, n) for i, (a, b) in enumerate(zip(state, other)) for n in range(b + 1, a + 1)]


def measure_failover(record: Record, tries: list[Operation]) -> Row:
    """Compute the lost transfers and the write outage of a failover to the standby."""
    books, done = ledger_at(record, 1, record.end), _done(tries)
    gone = find_lost_transactions(tries, books.transactions)
    ledger = Counter[str]()
    for attempt in tries:
        if attempt.value["id"] in books.transactions:
            ledger[attempt.value["rows"][0]] -= attempt.value["amount"]
            ledger[attempt.value["rows"][1]] += attempt.value["amount"]
    old = [
        at for attempt in done if attempt.node == 0 and (at := attempt.complete or 0) > FAILS_AT_US
    ]
    new_side = sorted(attempt.complete or 0 for attempt in done if (attempt.session or 0) < 4)
    gap_s = max(b - a for a, b in pairwise(new_side)) / S
    attempts = [attempt for attempt in tries if (attempt.session or 0) < 4]
    is_open = is_unended(attempts, gap_s, max(attempt.invoke for attempt in attempts))
    return {
        "gone": len(gone),
        "gone_new_side": sum((attempt.session or 0) < 4 for attempt in gone),
        "old_last": (max(old) - FAILS_AT_US) / S if old else None,
        "half_gone": sum(now - books.first[row] != ledger[row] for row, now in books.now.items()),
        "unknown": sum(attempt.type == "info" for attempt in tries),
        "gap": gap_s,
        **unended_column({"gap": is_open}),
    }


PARTS: dict[str, Callable[[Record, list[Operation]], Row]] = {
    "bank": measure_bank,
    "on call": measure_on_call,
    "silence": measure_unresponsive_client,
    "COMMIT": measure_commit_retries,
    "fork": measure_long_fork,
    "failover": measure_failover,
}


def read_metric(row: Row, metric: str) -> Reading:
    """Return what a trial's row shows about one of the metrics of measurements.toml."""
    if metric == "gap":
        return read_outage(row, metric)
    if metric in ("gone", "gone_new_side"):
        return read_trial(row, metric, like="transfers_lost")
    return as_reading(row[metric])


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's row. The name of the scenario's first client selects the part of the study."""
    numbers = PARTS[scenario.clients[0].name](record, transaction_attempts(record.history))
    sizes = {"messages": record.counters["messages"], "operations": len(record.history)}
    return {"record": record.digest(), **numbers, **sizes}
