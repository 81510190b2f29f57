"""PostgreSQL's rules of timelines and replication on which no other test failed when they were
broken: what a walsender refuses, whose log is taken over, what pg_rewind keeps, when a standby asks
for an answer."""

from typing import Any

import pytest
from support.postgres_cluster import S, send_request

from capray.policies.common.sql_messages import Update
from capray.policies.postgres.receiver import STREAMS
from capray.policies.postgres.replica import PRIMARY, STANDBY, Postgres, PostgresSettings
from capray.policies.postgres.repmgr import Ping
from capray.policies.postgres.wal import (
    Entry,
    Keepalive,
    Log,
    StartReplication,
    Status,
    Wal,
    wal_connection_name,
)
from capray.replica import CLOSE, SEND, SEND_ON, SET_TIMER, VERSION
from capray.replica.random_streams import Stream
from capray.replica.replica import WHEN_SYNCED
from capray.replica.testing import FakeLink


def server(node: int, **settings: Any) -> Postgres:
    """One server by hand: node 0 is the primary, node 1 its standby."""
    replica = Postgres(node, 2, PostgresSettings(standby=1, **settings), Stream(0, "replica", node))
    replica.on_start()
    if node == 1:
        replica.on_connected(0, wal_connection_name(1))
    replica.effects.clear()
    return replica


def taken(replica: Postgres, kind: type) -> list[Any]:
    """What it has sent of this kind since it was last asked."""
    found = [
        effect[2]
        for effect in replica.effects
        if effect[0] in (SEND, SEND_ON) and isinstance(effect[2], kind)
    ]
    replica.effects.clear()
    return found


def log_of(*timelines: int) -> list[Entry]:
    return [(timeline, "x", f"{timeline}.{i}") for i, timeline in enumerate(timelines, 1)]


@pytest.mark.parametrize(
    ("timeline", "lsn", "sent"),
    [(2, 4, []), (2, 2, [3, 4]), (1, 2, [3, 4]), (1, 3, None), (2, 5, None), (3, 2, None)],
)
def test_a_walsender_streams_only_from_a_position_in_its_own_timeline_history(
    timeline: int, lsn: int, sent: list[int] | None
) -> None:
    """walsender.c, StartReplication: "requested starting point %X/%X on timeline %u is not in this
    server's history", "This server's history forked from timeline %u at %X/%X"; "requested starting
    point %X/%X is ahead of the WAL flush position of this server"."""
    primary = server(0)
    log = primary.server.log
    log.entries, log.timeline, log.forks = log_of(1, 1, 2, 2), 2, ((2, 2),)
    primary.server.flushed = 4
    primary.on_message(1, StartReplication(timeline, lsn))
    found = taken(primary, Wal)
    assert [list(range(wal.first, wal.first + len(wal.records))) for wal in found] == (
        [] if sent is None else [sent]
    )
    assert primary.server.streams == (sent is not None)


def test_a_standby_sends_no_wal() -> None:
    """The policy has one standby: cascading replication (27.2.7) is not there."""
    standby = server(1)
    standby.on_message(0, StartReplication(1, 0))
    assert not taken(standby, Wal)


def test_a_standby_ignores_wal_of_an_older_timeline_and_a_primary_ignores_all_wal() -> None:
    """27.2.4: recovery_target_timeline is latest, "to make the standby server follow the timeline
    change"; xlogrecovery.c: "new timeline %u is not a child of database system timeline %u"."""
    standby = server(1)
    standby.on_message(0, Wal(2, 1, log_of(1, 2), ((2, 1),)))
    assert standby.server.log.timeline == 2 and standby.server.log.lsn == 2
    standby.on_message(0, Wal(1, 3, log_of(1), ()))
    assert standby.server.log.lsn == 2
    standby.on_message(0, Wal(2, 3, log_of(2), ((2, 1),)))
    assert standby.server.log.lsn == 3
    primary = server(0)
    primary.on_message(1, Wal(2, 1, log_of(2), ((2, 0),)))
    assert primary.server.log.lsn == 0 and primary.server.state == PRIMARY


@pytest.mark.parametrize("first", [1, 3])
def test_a_standby_rejects_diverged_wal_with_the_same_timeline_id(
    first: int,
) -> None:
    """Two servers were promoted that knew nothing of each other. xlogreader.c: "record with
    incorrect prev-link": it hangs up, and what was still on its way to it is read by nobody."""
    standby, forks = server(1), ((2, 1),)
    standby.on_message(0, Wal(2, 1, log_of(1, 2), forks))
    standby.effects.clear()
    other: list[Entry] = [*log_of(1), (2, "x", "other"), (2, "x", "more"), (2, "x", "last")]
    before = other[first - 2] if first > 1 else None
    standby.on_message(0, Wal(2, first, other[first - 1 : 3], forks, before))
    assert (CLOSE, 0, wal_connection_name(1)) in standby.effects
    standby.on_message(0, Wal(2, 3, other[2:], forks))
    assert standby.server.log.entries == log_of(1, 2)


@pytest.mark.parametrize(("timeline", "kept"), [(1, 3), (2, 5), (3, 6)])
def test_a_rewind_keeps_the_common_prefix_of_both_logs(timeline: int, kept: int) -> None:
    """pg_rewind: up to where the source's timeline history forked off from the target's: by the
    forks after the target's own timeline."""
    log = Log()
    log.entries, log.timeline = [(1, f"k{i}", i) for i in range(1, 9)], timeline
    for lsn in range(1, 9):
        log.show(lsn)
    dropped = log.rewind(4, ((2, 3), (3, 5), (4, 6)), 8)
    assert log.lsn == kept and [(key, value, order) for key, value, order in dropped] == [
        (f"k{i}", i, (1, i)) for i in range(kept + 1, 9)
    ]
    assert sorted(log.rows) == [f"k{i}" for i in range(1, kept + 1)]


@pytest.mark.parametrize(("on_disk", "told"), [(True, VERSION), (False, WHEN_SYNCED)])
def test_a_commit_made_visible_by_shutdown_is_recorded_after_pending_disk_writes(
    on_disk: bool, told: int
) -> None:
    """Else the record has an older value of a row after the newer one, and keeps both."""
    primary = server(0, synchronous=True)
    primary.on_message(1, Update(1, "x", "waits for the standby"))
    if on_disk:
        primary.server.on_disk(1, 1)
    primary.effects.clear()
    primary.server.sessions.show_up_to(1)
    assert [effect[0] for effect in primary.effects] == [told]
    assert primary.peek("x") == "waits for the standby"


def test_a_rewind_reports_only_previously_visible_writes_as_discarded() -> None:
    """A record that the record of versions never heard of: logged, and waiting for the standby."""
    log = Log()
    log.entries = [(1, "x", "a"), (1, "x", "b"), (1, "y", "c")]
    log.show(1)
    assert log.rewind(2, ((2, 0),), 0) == [("x", "a", (1, 1))]


def test_a_demoted_primary_keeps_replicated_pending_commits_and_drops_the_rest() -> None:
    """27.2.8: what waits for its standby is committed already on the primary's own disk, and where
    the standby has it, in the history that both share."""
    primary = server(0, synchronous=True, rejoin="rewind")
    for number, key in enumerate("xy", 1):
        primary.on_message(0, Update(number, key, f"value of {key}"))
        primary.server.on_disk(1, number)
    assert sorted(primary.server.sessions.commits) == [1, 2]
    primary.effects.clear()
    primary.on_message(1, Ping(1, True, 2, ((2, 1),)))
    assert [effect[1:4] for effect in primary.effects if effect[0] == VERSION] == [
        ("x", "value of x", (1, 1))
    ]
    assert (
        primary.server.state == STANDBY
        and primary.server.log.lsn == 1
        and primary.peek("x") == "value of x"
    )


def test_a_promoted_server_remembers_after_a_restart_that_a_standby_has_joined() -> None:
    """27.3: after failover "the former primary" may be rebuilt as a standby: who has one waits for
    it again, also as a process of its own."""
    link = FakeLink(Postgres, 3, PostgresSettings(standby=1, promote_at_us=2 * S, rejoin="rewind"))
    link.run_for(S)
    send_request(link, 0, "write", value="a")
    link.run_for(30 * S)
    assert link.roles[1] == "primary" or link.roles[1] == "leader"
    assert not link.replica(1).server.alone and [
        record for record in link.journal(1) if record[0] == "joined"
    ]
    link.crash(1)
    link.restart(1)
    assert not link.replica(1).server.alone


def test_a_standby_pings_the_primary_after_half_of_wal_receiver_timeout() -> None:
    """walreceiver.c: "If we haven't heard anything from the server for more than
    wal_receiver_timeout / 2, ping the server."
    """
    standby = server(1)
    assert standby.server.receiver.state == STREAMS
    for silence, asks in ((10, False), (29, False), (30, True)):
        standby.now = silence * S
        standby.server.receiver.check_silence()
        assert [status.reply for status in taken(standby, Status)] == [asks]
    standby.on_message(0, Keepalive(False))
    standby.server.receiver.check_silence()
    assert [status.reply for status in taken(standby, Status)] == [False]


@pytest.mark.parametrize(
    ("node", "promotion", "forks", "looks"),
    [
        (0, "automatic", (), False),
        (1, "manual", (), False),
        (1, "automatic", (), True),
        (0, "manual", ((2, 0),), True),
    ],
)
def test_failover_monitoring_runs_only_on_an_automatic_standby_or_after_a_timeline_fork(
    node: int, promotion: Any, forks: Any, looks: bool
) -> None:
    """repmgrd monitors a standby's upstream where failover is automatic; without it nothing is
    asked, until a promotion has left two histories."""
    replica = Postgres(
        node,
        2,
        PostgresSettings(standby=1, promotion=promotion, rejoin="rewind"),
        Stream(0, "replica", node),
    )
    replica.server.log.forks = forks
    replica.on_start()
    timers = [effect[1] for effect in replica.effects if effect[0] == SET_TIMER]
    assert ((replica.threads.time_is_up, "standby" if node else "primary") in timers) == looks


@pytest.mark.parametrize("commit", ["off", "on"])
def test_a_rewound_server_still_matches_the_new_primarys_log_after_a_restart(commit: str) -> None:
    """pg_rewind: "The result is equivalent to replacing the target data directory with the source
    one". Its last records were still to be written when the branch was dropped."""
    settings = PostgresSettings(
        standby=2, promote_at_us=4 * S, rejoin="rewind", synchronous_commit=commit
    )
    link = FakeLink(Postgres, 3, settings)
    link.run_for(2 * S)
    send_request(link, 0, "write", value="shared")
    link.run_for(1 * S)
    link.cut([[0], [1, 2]])
    link.run_for(9 * S)
    for i in range(3):
        send_request(link, 0, "write", value=f"branch {i}")
    link.heal()
    link.run_for(20 * S)
    send_request(link, 2, "write", value="new")
    link.run_for(1 * S)
    link.crash(0)
    link.restart(0)
    send_request(link, 2, "write", value="newer")
    link.run_for(20 * S)
    assert link.values("x")[0] == link.values("x")[2] == "newer"
    assert link.replica(0).server.log.entries == link.replica(2).server.log.entries
