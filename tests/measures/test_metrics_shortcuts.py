"""What a row's measures leave out where it cannot be otherwise: every shortcut beside the long way,
on small random histories full of ties; on four times as many with CAPRAY_FULL=1."""

import os

import pytest
from support.history_metrics import measure_inconsistency, measure_staleness
from support.record_builders import record

from capray.measures.checkers.linearizability.check import linearizable_register
from capray.measures.checkers.weak.sessions import session_violations
from capray.measures.consistency import inconsistency, lost_writes
from capray.measures.consistency.staleness import gamma_us, lost_writes_provable, stale_reads
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_version_intervals import KeyVersions, build_key_versions
from capray.measures.measure import measure
from capray.record.record import FaultWindow, Operation, Version
from capray.replica.random_streams import Stream

TIMES = 4 if os.environ.get("CAPRAY_FULL") else 1


def history(seed: int) -> list[Operation]:
    """Two or three processes on two keys, with distinct values, few instants, now and then a wrong
    answer; each process asks after its last answer or at its very instant."""
    hat, ops = Stream(seed, "shortcuts"), []
    held = [{"a": None, "b": None} for _ in range(1 + hat.below(2))]
    free = [0] * (2 + hat.below(2))
    for value in range(1, 4 + hat.below(7)):
        process = hat.below(len(free))
        key, replica = "ab"[hat.below(2)], held[hat.below(len(held))]
        invoke = free[process] + hat.below(2)
        free[process] = complete = invoke + hat.below(2)
        write = hat.below(2) == 0
        if write:
            for other in held if hat.below(3) else [replica]:
                other[key] = value
        ops.append(
            Operation(
                process=process,
                f="write" if write else "read",
                key=key,
                value=value if write else None,
                result=None if write else replica[key],
                invoke=invoke,
                complete=complete,
                type="ok",
            )
        )
    return sorted(ops, key=lambda op: op.invoke)


@pytest.mark.extended
def test_linearizable_history_has_no_stale_reads_lost_writes_or_session_violations() -> None:
    valid = sound = 0
    for seed in range(1_500 * TIMES):
        ops = history(seed)
        if linearizable_register(ops).status != "valid":
            continue
        valid += 1
        assert stale_reads(ops) == [] and gamma_us(ops) == 0, seed
        assert lost_writes_provable(ops) in (0, None), seed
        if inconsistency.processes_are_sequential(ops):
            sound += 1
            assert not any((session_violations(ops) or {"": 1}).values()), seed
    assert valid > 250 and sound > 125


def test_timestamp_ties_allow_session_violations_in_a_linearizable_history() -> None:
    """So the shortcut must look at them."""
    assert any(
        linearizable_register(ops).status == "valid"
        and any((session_violations(ops) or {}).values())
        for ops in map(history, range(6_000))
    )


@pytest.mark.extended
def test_fast_path_gives_the_same_inconsistency_metrics_as_the_slow_path() -> None:
    calendar = FaultTimeline((), 3)
    for seed in range(500 * TIMES):
        ops = history(seed)
        row = measure_inconsistency(ops, calendar)
        long = {
            **measure_staleness(ops, calendar),
            "gamma_us": gamma_us(ops),
            **(session_violations(ops) or {}),
            "lost_writes_provable": lost_writes_provable(ops),
        }
        assert {name: row[name] for name in long} == long, seed


def test_fast_path_for_serial_writes_gives_the_same_conflict_count(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    short = conflicts = 0
    for seed in range(400 * TIMES):
        hat, found, at = Stream(seed, "applied"), KeyVersions((0, 1, 2)), []
        writes = [found.write(value, 0, hat.below(14)) for value in range(4)]
        for turn in range(10):
            write, at = writes[min(3, turn * (1 + hat.below(2)) // 3)], [*at, turn]
            found.hold(hat.below(3), turn, turn, write, (write,), [])
        found.siblings.clear()
        found.close()
        kept, times = set(writes), lost_writes.np.array(at)
        short += lost_writes.writes_are_serial(found)
        counted = lost_writes.count_conflicts(found, kept, times)
        with monkeypatch.context() as patch:
            patch.setattr(lost_writes, "writes_are_serial", lambda _: False)
            assert lost_writes.count_conflicts(found, kept, times) == counted, seed
        conflicts += counted > 0
    assert short > 25 and conflicts > 25


def told(hat: Stream) -> list[Version]:
    """What two replicas of one key tell: writes in place of what they hold, late, told again, kept
    beside another, dropped, or in place of what they do not hold."""
    versions, held = [], {0: (), 1: ()}
    for at in range(4 + hat.below(12)):
        node, value, case = hat.below(2), 1 + hat.below(6), hat.below(12)
        kind = "late" if case == 0 else "discard" if case == 1 else "apply"
        replaced = () if case == 2 else (1 + hat.below(6),) if case == 3 else held[node]
        versions.append(Version(at, node, "x", value, (value,), kind, replaced))
        if kind == "apply":
            held[node] = (value,)
    return versions


@pytest.mark.extended
def test_fast_path_for_version_tracking_matches_the_slow_path(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    short = 0
    for seed in range(150 * TIMES):
        hat = Stream(seed, "told")
        versions = told(hat)
        asked = [operation("write", value, value) for value in range(1, 6)]
        crash = FaultWindow(kind="crash-process", at=3, until=5, nodes=(0,))
        story = record(asked, versions, [crash] if hat.below(3) == 0 else [], nodes=2, end=20)
        with monkeypatch.context() as patch:
            patch.setattr(KeyVersions, "follow", lambda *_: False)
            long = measure(story), state(build_key_versions(story))
        assert (measure(story), state(build_key_versions(story))) == long, seed
        short += "discard" not in {version.kind for version in versions}
    assert short > 35


def operation(f: str, value: int, at: int) -> Operation:
    return Operation(
        process=value, f=f, key="x", value=value, result=None, invoke=at, complete=at + 9, type="ok"
    )


def state(keys: dict[str, KeyVersions] | None) -> list[object]:
    """All that is known of every key."""
    assert keys is not None
    return [
        (found.origins, found.siblings, found.rank, found.visible, found.kept(frozenset((0,))))
        + tuple(
            (node, found.held(node), on.newest, on.replaced, on.turns)
            for node, on in found.on.items()
        )
        for found in keys.values()
    ]
