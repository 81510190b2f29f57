"""The rules of ZooKeeper's read-only mode, whose sources read_only_mode.py names."""

from typing import Any

import pytest
from support.contention import contended
from support.zookeeper_cluster import SECOND, ensemble, make_proposals

import capray
from capray.addons.databases.zookeeper.guarantees import Guarantees
from capray.addons.databases.zookeeper.real_server import ZooKeeper as RealZooKeeper
from capray.addons.searching.default_claims import Promises
from capray.policies.zookeeper.client_sessions import CONNECTED, NOT_SERVING
from capray.policies.zookeeper.read_only_mode import NOT_READ_ONLY, FastForwardDatabase
from capray.policies.zookeeper.replica import ZooKeeper
from capray.policies.zookeeper.settings import ZooKeeperSettings
from capray.policies.zookeeper.zab_messages import LOOKING, Snap, make_zxid
from capray.replica.testing import FakeLink
from capray.scenario.scenario import from_dict

MS = 1000
LEADER = 2
ON = {"read_only_mode": True}


def ask(link: FakeLink, node: int, value: Any = None) -> Any:
    """Read the key `x`, or write `value` to it, and return the result or the error."""
    reply = link.wait(link.request(node, "read" if value is None else "write", "x", value))
    return reply.error or reply.result


def small_ensemble(**settings: Any) -> FakeLink:
    """Return three servers with short ticks that have committed x = 1."""
    link = ensemble(**{"tick_time_us": 200 * MS, **ON, **settings})
    assert ask(link, 0, 1) is None
    link.run_for(10 * MS)
    return link


def run_until_looking(link: FakeLink, node: int, is_looking: bool = True) -> None:
    limit_us = link.now + 60 * SECOND
    while (link.replica(node).state == LOOKING) != is_looking:
        assert link.now < limit_us
        link.run_for(10 * MS)


def isolate(link: FakeLink, node: int) -> None:
    """Partition a server from the others, and wait until its client has reconnected."""
    link.cut([[node]])
    link.run_for(5 * SECOND)


def with_uncommitted_write(**settings: Any) -> FakeLink:
    """Return an ensemble whose isolated former leader has logged x = 2 alone."""
    link = small_ensemble(**settings)
    link.cut([[LEADER]])
    link.request(LEADER, "write", "x", 2)
    link.run_for(5 * SECOND)
    return link


@pytest.mark.parametrize(("tick_ms", "delay_ms"), [(200, 2000), (3000, 3000)])
def test_the_mode_begins_after_one_tick_and_at_least_two_seconds(
    tick_ms: int, delay_ms: int
) -> None:
    link = small_ensemble(tick_time_us=tick_ms * MS)
    link.cut([[0]])
    run_until_looking(link, 0)
    link.run_for((delay_ms - 20) * MS)
    assert not link.replica(0).clients.is_read_only
    link.run_for(30 * MS)
    assert link.replica(0).clients.is_read_only


def test_a_quick_election_never_starts_the_mode() -> None:
    link = small_ensemble()
    link.crash(LEADER)
    link.run_for(4 * SECOND)
    assert [ask(link, node, 2) for node in (0, 1)] == [None, None]


@pytest.mark.parametrize("voters", [0, 2], ids=["follower", "observer"])
def test_an_isolated_server_serves_stale_reads_and_rejects_writes(voters: int) -> None:
    link = small_ensemble(voters=voters)
    node = 2 if voters else 0
    isolate(link, node)
    assert ask(link, 1, 2) is None
    assert ask(link, node) == 1
    assert ask(link, node, 3) == NOT_READ_ONLY
    assert not link.replica(node).has_caught_up()
    assert "only answers reads" in str(link.replica(node).describe_activity())


def test_without_the_setting_an_isolated_server_serves_nobody() -> None:
    link = small_ensemble(read_only_mode=False)
    isolate(link, 0)
    assert ask(link, 0) == NOT_SERVING


def test_sync_is_rejected_too() -> None:
    link = small_ensemble(read_mode="sync")
    isolate(link, 0)
    assert ask(link, 0) == NOT_READ_ONLY
    assert "serves no read" in next(link.replica(0).settings.input_notes())


def test_the_end_of_the_election_closes_the_connections() -> None:
    link = small_ensemble()
    isolate(link, 0)
    assert ask(link, 1, 2) is None
    link.heal()
    run_until_looking(link, 0, is_looking=False)
    assert ask(link, 0) == NOT_SERVING
    link.run_for(SECOND)
    assert ask(link, 0) == 2
    assert ask(link, 0, 3) is None


def test_local_sessions_write_without_being_in_the_log() -> None:
    link = small_ensemble()
    link.run_for(20 * SECOND)  # This is longer than the session timeout.
    assert ask(link, 0, 2) is None
    assert [txn.value for txn in link.replica(LEADER).db.log] == [1, 2]


def test_the_first_handshake_only_ends_the_session_of_the_previous_role() -> None:
    link = small_ensemble(client_retry_min_us=300 * MS)
    link.cut([[0]])
    run_until_looking(link, 0)
    session = link.replica(0).clients.sessions[0]
    link.run_for(2200 * MS)  # The client tries after 2.1 s and 2.4 s.
    assert (session.id, session.last_zxid) == (0, 0)
    link.run_for(300 * MS)
    assert session.state == CONNECTED


@pytest.mark.parametrize("restarts", [False, True])
def test_reads_show_an_uncommitted_write_until_it_is_rolled_back(restarts: bool) -> None:
    link = with_uncommitted_write()
    if restarts:
        link.crash(LEADER)
        link.restart(LEADER)
        link.run_for(4 * SECOND)
    assert [ask(link, node) for node in range(3)] == [1, 1, 2]
    link.wait(link.request(0, "write", "y", 3))
    link.heal()
    link.run_for(10 * SECOND)
    assert ask(link, LEADER) == 1


def test_a_restarted_server_shows_its_log_at_once_so_that_a_rollback_is_recorded() -> None:
    link = with_uncommitted_write()
    link.crash(LEADER)
    link.restart(LEADER)
    assert link.values("x") == [1, 1, 2]


def test_a_restart_for_a_new_configuration_ends_the_mode() -> None:
    link = small_ensemble()
    isolate(link, 0)
    link.replica(0).look()  # This is what Members.restart does.
    assert ask(link, 0) == NOT_SERVING


def test_a_client_that_saw_a_rolled_back_write_waits_for_the_next_write() -> None:
    link = with_uncommitted_write()
    assert ask(link, LEADER) == 2
    link.heal()
    link.run_for(10 * SECOND)
    assert link.replica(LEADER).serving
    assert ask(link, LEADER) == NOT_SERVING
    assert Guarantees().is_known_violation("responsive", link.trial)
    assert not Guarantees().is_known_violation("converges", link.trial)
    assert ask(link, 0, 3) is None
    link.run_for(SECOND)
    assert ask(link, LEADER) == 3
    assert not Guarantees().is_known_violation("responsive", link.trial)


def snapshot(*zxid: int, **tree: tuple[int, int]) -> Snap:
    items = tuple((key, make_zxid(*at), "{}.{}".format(*at)) for key, at in tree.items())
    return Snap(2, make_zxid(*zxid), items, (), ())


# Each case has what follows a fast-forward over 1.2 and 1.3, the reports, and the final value.
ENDINGS = {
    "commit": (lambda db: db.commit_up_to(3), [], "1.3"),
    "second fast-forward": (lambda db: db.fast_forward(), [], "1.3"),
    "truncation": (lambda db: db.truncate(make_zxid(1, 2)), ["-1.3"], "1.2"),
    "older snapshot": (lambda db: db.replace(snapshot(1, 2, k=(1, 2))), ["-1.3"], "1.2"),
    "snapshot without them": (
        lambda db: db.replace(snapshot(2, 1, k=(1, 1))),
        ["-1.3", "-1.2"],
        "1.1",
    ),
    "snapshot with a newer write": (
        lambda db: db.replace(snapshot(2, 1, k=(2, 1))),
        ["2.1 over 1.3"],
        "2.1",
    ),
}


@pytest.mark.parametrize("name", ENDINGS)
def test_the_record_gets_each_write_once_and_each_rollback(name: str) -> None:
    reports: list[str] = []
    db = FastForwardDatabase(
        500,
        lambda key, value, order, older: reports.append(" over ".join([value, *older])),
        lambda key, value, order: reports.append(f"-{value}"),
        on_disk=False,
    )
    db.log = make_proposals((1, 1), (1, 2), (1, 3))
    db.commit()
    db.fast_forward()
    ending, expected, value = ENDINGS[name]
    ending(db)
    assert reports == ["1.1", "1.2 over 1.1", "1.3 over 1.2", *expected]
    assert (db.entry("k") or ())[1:] == (value,)


@pytest.mark.extended
def test_a_search_adds_no_remote_clients_and_finds_no_violation() -> None:
    assert capray.search("zookeeper", settings=ON, schedules=60) == []


def test_remote_clients_are_refused() -> None:
    with pytest.raises(
        capray.InputError, match=r"read_only_mode.*only false with remote.*`clients = \[\]`"
    ):
        from_dict({"policy": "zookeeper", "settings": ON, "clients": [{"count": 1}]})


@pytest.mark.parametrize(("read_mode", "is_weaker"), [("local", True), ("sync", False)])
@pytest.mark.filterwarnings("ignore:.*serves no read")
def test_a_search_still_claims_the_acknowledged_writes(read_mode: str, is_weaker: bool) -> None:
    settings = {**ON, "read_mode": read_mode}
    faults = [{"shape": "isolate-leader", "at": "1s", "for": "1s"}]
    scenario = contended({"policy": "zookeeper", "settings": settings, "faults": faults})
    claims = set(Promises(ZooKeeper, settings).of(scenario))
    weak, strong = {"eventual", "no-lost-acknowledged-writes"}, {"sequential", "no-lost-writes"}
    assert claims & (weak | strong) == (weak if is_weaker else strong)


@pytest.mark.parametrize("is_on", [False, True])
def test_real_servers_get_the_property_and_local_sessions(is_on: bool) -> None:
    settings = ZooKeeperSettings(read_only_mode=is_on)
    driver = RealZooKeeper(0, 3, settings, {"java": "java", "jars": "lib"})
    [command] = driver.commands()
    assert ("-Dreadonlymode.enabled=true" in command[:-2]) == is_on
    assert ("localSessionsEnabled=true" in driver.files()["zoo.cfg"]) == is_on
