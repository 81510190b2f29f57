"""libpq with several hosts: manual 34.1.1.3 and 34.1.2 of PostgreSQL 15, over the policies that it is
for."""

from typing import Any

import pytest
from support.contention import contended

from capray.policies.clients.libpq import NOT_DONE, Libpq
from capray.policies.common.sql_driver import READ_ONLY, REFUSED
from capray.record.record import Operation
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

S = 1_000_000


def writes(policy: str, fault: dict[str, Any], client: dict[str, Any], **settings: Any) -> Any:
    """A client that writes twice a second for 50 s; its operations, by when they were asked."""
    story = {
        "policy": policy,
        "nodes": 3,
        "settings": settings,
        "duration": "50s",
        "workload": {"rate": 2, "read_share": 0.0, "arrivals": "even"},
        "clients": [client],
        "faults": [fault],
    }
    history = simulate(contended(story), 1).history
    return sorted((op for op in history if not op.final), key=lambda op: op.invoke)


def longest_gap(history: list[Operation]) -> float:
    """The longest time without an answered write, seconds."""
    done = [op.complete for op in history if op.type == "ok" and op.complete is not None]
    return max(b - a for a, b in zip([0, *done], [*done, 50 * S], strict=True)) / S


def test_read_only_and_connection_refused_errors_count_as_definite_failures() -> None:
    assert {READ_ONLY, REFUSED} <= set(NOT_DONE)


@pytest.mark.parametrize(("patient", "least", "most"), [(False, 5, 9), (True, 30, 50)])
def test_client_needs_a_timeout_to_find_the_promoted_standby(
    patient: bool, least: int, most: int
) -> None:
    """Hosts "are tried in the given order" (34.1.1.3), each for connect_timeout; who waits for ever on
    a silent connection finds nobody."""
    dead = {"kind": "crash-host", "nodes": [0], "at": "10s", "for": "39s"}
    client = {"settings": {"patient": patient}}
    history = writes("postgres", dead, client, standby=1, promote_at="14s")
    assert least <= longest_gap(history) <= most


def test_client_partitioned_with_the_old_primary_keeps_writing_there() -> None:
    cut = {"shape": "0|1,2", "at": "10s", "for": "39s"}
    history = writes("postgres", cut, {"beside": 0}, standby=1, promote_at="14s")
    during = [op for op in history if op.invoke < 49 * S]
    assert {op.node for op in during} == {0} and longest_gap(during) < 2


def test_target_session_attrs_any_connects_to_a_standby_that_rejects_writes() -> None:
    """target_session_attrs=any."""
    cut = {"shape": "0|1,2", "at": "10s", "for": "39s"}
    client = {"knows": [1], "settings": {"target_session_attrs": "any"}}
    history = writes("postgres", cut, client, standby=1)
    assert {op.type for op in history} == {"fail"}


def answers(steps: str, **ann: Any) -> dict[str, Any]:
    """When each request of a story under PostgreSQL was answered, seconds; null: never."""
    clients = [{"name": "ann", "settings": {"locks": "row", **ann}}, {"name": "bob"}]
    setup = {"policy": "postgres", "nodes": 3, "clients": clients, "duration": "30s"}
    story = story_from_dict({**setup, "workload": {"deadline": "20s"}, "steps": steps})
    history = simulate(story.scenario(), 0).history
    asked = [op for op in history if op.f not in ("read", "lost")]
    return {f"{op.f} {op.session}": op.complete and round(op.complete / S, 1) for op in asked}


def test_select_for_update_blocks_other_writers_until_the_transaction_ends() -> None:
    """Manual 13.3.2: other transactions "that attempt UPDATE, DELETE, SELECT FOR UPDATE ... of these
    rows will be blocked until the current transaction ends"."""
    found = answers("1s ann locks x\n2s ann writes x = 1\n3s bob writes x = 2\n9s ann unlocks x")
    assert found == {"acquire 0": 1.0, "write 0": 2.0, "write 1": 9.0, "release 0": 9.0}


def test_row_lock_of_an_unreachable_client_is_held_until_the_server_restarts() -> None:
    """The server asks a silent client after two hours first (tcp_keepalives_idle)."""
    steps = "1s ann locks x\n2s unplug ann\n3s bob writes x = 2\n9s {}bob writes x = 3"
    assert answers(steps.format(""))["write 1"] is None
    assert answers(steps.format("crash A\n9.5s restart A\n12s "))["write 1"] == 12.0


@pytest.mark.parametrize(
    ("settings", "least", "most"), [({}, 39, 50), ({"socket_timeout": "3s"}, 13, 14)]
)
def test_jdbc_needs_a_socket_timeout_to_leave_an_unresponsive_primary(settings, least, most):
    """pgjdbc: socketTimeout is none, connectTimeout 10 s."""
    dead = {"kind": "crash-host", "nodes": [0], "at": "10s", "for": "39s"}
    client = {"library": "jdbc", "settings": settings}
    history = writes("postgres", dead, client, standby=1, promote_at="14s")
    assert least <= longest_gap(history) <= most


@pytest.mark.parametrize(("recheck", "waits"), [("0s", 13), ("10s", 3)])
def test_jdbc_skips_a_failed_host_until_the_host_recheck_interval_passes(recheck, waits):
    """GlobalHostStatusTracker: its connection to B ends, and dead A is not dialled so soon."""
    story = {
        "policy": "postgres",
        "nodes": 3,
        "settings": {"standby": 1, "promote_at": "2s"},
        "workload": {"deadline": "20s"},
        "clients": [{"name": "ann", "library": "jdbc", "settings": {"host_recheck": recheck}}],
        "steps": "1s crash-host A\n3s ann reads x\n14s crash-process B for 1s\n17s ann writes x = 1",
        "duration": "30s",
    }
    read, write = simulate(story_from_dict(story).scenario(), 0).history
    assert (read.complete // S, write.complete // S) == (13, 14 + waits)


def test_libpq_does_not_reconnect_by_itself_after_every_host_has_refused(monkeypatch) -> None:
    attempts = []
    dial = Libpq._dial
    monkeypatch.setattr(
        Libpq, "_dial", lambda self, host: (attempts.append(host), dial(self, host))
    )
    story = {
        "policy": "postgres",
        "nodes": 2,
        "duration": "20s",
        "clients": [{"name": "eve"}],
        "steps": "1s crash-process A\n1s crash-process B\n3s eve writes x = 1",
    }
    [write] = simulate(story_from_dict(story).scenario()).history
    assert (write.type, attempts) == ("fail", [0, 1])
