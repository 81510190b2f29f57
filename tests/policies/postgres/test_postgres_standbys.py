"""Several standbys: synchronous_standby_names, who waits for whom, and who sees a commit first.
Manual 20.6.2, 27.2.8; syncrep.c of version 15. Measured on 15.20 where a test says so."""

from typing import Any

import pytest
from support.postgres_cluster import S, send_request

from capray.errors import InputError
from capray.policies.postgres.replica import Postgres, PostgresSettings
from capray.policies.postgres.standby_names import Names, parse
from capray.replica.random_streams import Stream
from capray.replica.testing import FakeLink
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate


def cluster(names: str, **settings: Any) -> FakeLink:
    """A primary on node 0, standbys on nodes 1 to 3, half a minute old; clients wait for ever."""
    given = PostgresSettings(
        standbys=(1, 2, 3),
        synchronous_standby_names=names,
        **{"query_timeout_us": 1000 * S, **settings},
    )
    link = FakeLink(Postgres, 4, given)
    send_request(link, 0, "write", value="old")
    link.run(30 * S)
    return link


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("", None),
        ("*", Names(False, 1, ())),
        ("1, 2", Names(False, 1, (1, 2))),
        ("2 (1, 2, 3)", Names(False, 2, (1, 2, 3))),
        ("FIRST 2 (3, 1)", Names(False, 2, (3, 1))),
        ('any 1 ("1", 2)', Names(True, 1, (1, 2))),
    ],
)
def test_synchronous_standby_names_is_parsed_with_postgresql_conf_syntax(
    text: str, names: Names | None
) -> None:
    """20.6.2: "[FIRST] num_sync ( standby_name [, ...] )", "ANY num_sync ( ... )", or a list."""
    assert parse(text) == names


@pytest.mark.parametrize("text", ["FIRST (1)", "ANY 0 (1)", "one", "1,", "ANY 1 ()", "ANY 1 (7)"])
def test_invalid_synchronous_standby_names_are_rejected(text: str) -> None:
    with pytest.raises(InputError, match="synchronous_standby_names"):
        cluster(text)


def brute_force(names: Names, positions: dict[int, int]) -> int:
    """The manual's words: the last position that so many of those who count have reached."""
    nodes = names.nodes or tuple(positions)
    there = [node for node in nodes if node in positions]
    who = there if names.quorum else there[: names.number]
    reached = [
        lsn for lsn in range(30) if sum(positions[node] >= lsn for node in who) >= names.number
    ]
    return max(reached, default=0)


def test_the_confirmed_lsn_for_first_and_any_matches_a_brute_force_model() -> None:
    dice = Stream(1, "names")
    for _ in range(2000):
        nodes = tuple(sorted(range(1, 6), key=lambda _: dice.word()))[: dice.below(6)]
        names = Names(bool(dice.below(2)), 1 + dice.below(3), nodes)
        positions = {node: dice.below(30) for node in range(1, 6) if dice.below(3)}
        assert names.confirmed(positions) == brute_force(names, positions)


@pytest.mark.parametrize(
    ("names", "cut", "answered"),
    [
        ("FIRST 1 (1, 2)", 1, False),
        ("FIRST 1 (1, 2)", 2, True),
        ("ANY 1 (1, 2)", 1, True),
        ("ANY 2 (1, 2, 3)", 1, True),
        ("FIRST 2 (1, 2, 3)", 1, False),
        ("FIRST 2 (1, 2, 3)", 3, True),
        ("2, 3", 1, True),
    ],
)
def test_synchronous_standby_names_decides_whether_an_isolated_standby_blocks_commits(
    names: str, cut: int, answered: bool
) -> None:
    """20.6.2: FIRST waits for those "whose names appear earlier in the list", ANY for "at least
    num_sync listed standbys"."""
    link = cluster(names)
    link.cut([[cut]])
    write = link.request(0, "write", "x", "new")
    link.run_for(5 * S)
    assert (write in link.replies) == answered


def test_an_unreachable_first_standby_blocks_commits_until_the_next_standby_takes_over() -> None:
    """It counts until wal_sender_timeout; then the next one is synchronous, and releases those who
    wait by its next message, up to wal_receiver_status_interval later, since nobody writes. 15.20:
    63.9 to 64.5 s after the cut, in three runs."""
    for phase in (0, 4 * S, 9 * S):
        link = cluster("FIRST 1 (1, 2)")
        link.run_for(phase)
        link.cut([[1]])
        began = link.now
        waited = link.wait(link.request(0, "write", "x", "new"), 90 * S).at - began
        assert 50 * S < waited <= 70 * S + 10_000


def test_an_asynchronous_standby_shows_a_waiting_commit_before_the_primary_does() -> None:
    """15.20, for as long as the commit waits; giving up the wait never undoes it."""
    link = cluster("FIRST 1 (1)", standby_reads=True)
    link.cut([[1]])
    write = link.request(0, "write", "x", "new")
    link.run_for(S)
    assert write not in link.replies
    assert (send_request(link, 0, "read")[1], send_request(link, 2, "read")[1]) == ("old", "new")


def test_emptying_synchronous_standby_names_releases_waiting_commits() -> None:
    """SyncRepUpdateSyncStandbysDefined: "If synchronous_standby_names has been reset to empty, it's
    futile for backends to continue waiting."; the client is told ok."""
    link = cluster("FIRST 1 (1)")
    link.cut([[1]])
    write = link.request(0, "write", "x", "new")
    link.run_for(S)
    link.replica(0).server.senders.require(None)
    send_request(link, 0, "read")  # its handler's end: what was recorded goes out
    assert link.replies[write].outcome == "ok"


def test_synchronous_commit_off_acknowledges_a_write_before_the_wal_flush() -> None:
    """20.5.1: "the maximum delay is three times wal_writer_delay", and what a crash takes was
    acknowledged."""
    for after, kept in ((100_000, "old"), (600_000, "new")):
        link = cluster("", synchronous_commit="off")
        assert link.wait(link.request(0, "write", "x", "new")).at == link.now
        link.run_for(after)
        link.crash(0)
        link.restart(0)
        assert send_request(link, 0, "read") == ("ok", kept)


def test_all_servers_follow_a_manually_promoted_standby() -> None:
    """27.2.4: recovery_target_timeline is latest, "to make the standby server follow the timeline
    change"; the old primary is rewound when it meets the new one."""
    link = FakeLink(
        Postgres, 3, PostgresSettings(standbys=(1, 2), promote_at_us=20 * S, rejoin="rewind")
    )
    send_request(link, 0, "write", value="old")
    link.run(10 * S)
    link.cut([[0], [1, 2]])
    link.run(25 * S)
    assert [link.roles[node] for node in range(3)] == ["leader", "leader", "follower"]
    while send_request(link, 1, "write", value="new")[0] != "ok":  # its clients find out by silence
        link.run_for(S)
    link.run_for(S)
    assert link.values("x") == ["old", "new", "new"]
    link.heal()
    link.run_for(70 * S)
    assert link.roles[0] == "follower" and link.values("x") == ["new"] * 3


def test_a_standby_resumes_streaming_after_a_late_reply_from_a_paused_primary() -> None:
    """The answer opens anew the connection that the standby had closed."""
    times = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "3s"}
    steps = "1s partition isolate-leader for 26s\n29s write x = 1 at B\n30s pause leader for 33s\n"
    settings = {**times, "use_pg_rewind": True, "synchronous_mode": True}
    told = {"policy": "patroni", "nodes": 3, "steps": steps + "93s read x at A"}
    record = simulate(story_from_dict({**told, "settings": settings}).scenario(), 3)
    assert {version.node for version in record.versions if version.value == 1} == {0, 1, 2}
