"""PostgreSQL, with and without a standby: the manual's sentences (version 15) over the fake link."""

import json
import os
from typing import Any

import pytest
from broken.postgres import AnswersBeforeTheStandby, ForgetsItsPromotion, ForgetsToTruncate
from support.postgres_cluster import S, cluster, log_lines, send_request
from support.recordings import REAL_SERVERS

from capray import Cluster
from capray.errors import InputError
from capray.measures.checkers.linearizability.check import linearizable_register
from capray.policies.common.sql_driver import READ_ONLY, UNREACHED
from capray.policies.postgres.replica import Postgres, PostgresSettings
from capray.policies.postgres.server import PRIMARY, STANDBY
from capray.replica.random_streams import Stream
from capray.replica.testing import FakeLink
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.scenario.workload import Workload
from capray.simulation.trial import simulate

FULL = bool(os.environ.get("CAPRAY_FULL"))


def test_without_a_standby_only_the_primarys_side_of_a_partition_stays_available() -> None:
    """tests/data/README.md: only the server's own side goes on."""
    link = cluster(standby=-1)
    assert send_request(link, 2, "write", value="a") == ("ok", None) and send_request(
        link, 1, "read"
    ) == ("ok", "a")
    link.cut([[0]])
    assert send_request(link, 0, "write", value="b") == ("ok", None)
    assert (
        send_request(link, 1, "read")[0] == "fail"
        and send_request(link, 2, "write", value="c")[0] == "info"
    )
    assert send_request(link, 2, "write", value="d")[0] == "fail"
    assert Postgres.placement("x", 3, link.settings) == (0,)


def test_a_synchronous_commit_is_acknowledged_after_the_standby_reports_its_flush() -> None:
    """27.2.8: "each commit of a write transaction will wait until confirmation is received that the
    commit has been written to the write-ahead log on disk of both the primary and standby server".
    """
    link = cluster(synchronous=True)
    link.run_for(1 * S)
    at = len(link.log)
    link.wait(link.request(2, "write", "x", "a"))
    assert link.log[at:] == [
        " 1000.000ms client -> 2 #1 write(x='a')",
        " 1000.250ms 2 -> 0 Update(id=1, key='x', value='a')",
        " 1000.600ms 0 -> 1 Wal(timeline=1, first=1, records=[(1, 'x', 'a')], forks=(), before=None)",
        " 1000.850ms 1 -> 0 Status(timeline=1, write=1, flush=0, apply=0, reply=False)",
        " 1000.950ms 1 -> 0 Status(timeline=1, write=1, flush=1, apply=0, reply=False)",
        " 1001.200ms 0 -> 2 Result(id=1, outcome='ok', value=None, error=None)",
        " 1001.200ms 2 -> client #1 ok",
    ]
    assert link.values("x") == ["a", "a", None]


@pytest.mark.parametrize(
    ("mode", "us"),
    [("off", 500), ("local", 600), ("remote_write", 1_100), ("on", 1_200)],
)
def test_commit_latency_depends_on_the_synchronous_commit_level(mode: str, us: int) -> None:
    """20.5.1, synchronous_commit; `remote_apply` takes as much longer as the standby's replay."""
    link = cluster(synchronous=True, synchronous_commit=mode)
    link.run_for(1 * S)
    assert link.wait(link.request(2, "write", "x", "a")).at - 1 * S == us


def test_an_asynchronous_standby_is_behind_and_its_reads_may_be_stale() -> None:
    """27.2.5: "there is a small delay between committing a transaction in the primary and the
    changes becoming visible in the standby"."""
    link = cluster(standby_reads=True)
    send_request(link, 0, "write", value="a")
    link.run_for(1 * S)
    link.cut([[1]])
    assert send_request(link, 2, "write", value="b") == ("ok", None)
    link.run_for(5 * S)
    assert send_request(link, 1, "read") == ("ok", "a")
    assert linearizable_register(link.history()).status == "invalid"
    link.heal()
    link.run_for(10 * S)
    assert send_request(link, 1, "read") == ("ok", "b")


def test_a_standby_may_show_a_commit_that_the_primary_does_not_show_yet() -> None:
    """27.2.8: the standby replays what it has received; the primary's session still waits."""
    link = cluster(synchronous=True, standby_reads=True)
    link.run_for(1 * S)
    link.cut_one_way(1, 0)
    write = link.request(0, "write", "x", "a")
    link.run_for(2_000)
    assert (
        write not in link.replies
        and send_request(link, 0, "read") == ("ok", None)
        and send_request(link, 1, "read") == ("ok", "a")
    )


def test_cancelling_a_blocked_synchronous_commit_leaves_the_write_committed_locally() -> None:
    """27.2.8: "each commit of a write transaction will wait"; syncrep.c, when the wait is
    cancelled: "The transaction has already committed locally, but might not have been replicated to
    the standby"."""
    link = cluster(synchronous=True)
    link.run_for(1 * S)
    link.cut([[1]])
    write = link.request(2, "write", "x", "a")
    link.run_for(900_000)
    assert write not in link.replies and send_request(link, 0, "read") == ("ok", None), (
        "it hangs, reads do not"
    )
    send_request(link, 2, "read", "y")
    link.run_for(200_000)
    assert link.replies[write].outcome == "info" and log_lines(link, "2 -> 0 Cancel")
    assert send_request(link, 0, "read") == ("ok", "a")
    link.heal()
    link.run_for(2 * S)
    assert link.values("x") == ["a", "a", None]


def test_a_query_timeout_cancels_only_that_query_and_not_others_in_the_pool() -> None:
    """Each of a pool's queries has a connection of its own, and a CancelRequest another (manual
    55.2.8). Measured on 15.18: 2 operations a second and node, the synchronous standby cut off for
    10 s: 53 of 56 writes of unknown outcome were committed, 52 of them by a cancelled wait."""
    link = cluster(synchronous=True)
    for key in "yx":
        # at once, so that the pool has two connections afterwards
        link.request(2, "write", key, "before")
    link.run_for(1 * S)
    link.cut([[1]])
    first = link.request(2, "write", "x", "a")
    link.run_for(S // 2)
    second = link.request(2, "write", "y", "b")
    link.run_for(600_000)
    assert link.replies[first].outcome == "info" and second not in link.replies
    assert send_request(link, 0, "read") == ("ok", "a"), "the wait was cancelled"
    link.heal()
    assert link.wait(second).outcome == "ok"


def test_a_commit_waiting_for_the_standby_holds_its_row_lock() -> None:
    """27.2.8.3: "transaction locks continue to be held until the transfer is confirmed"."""
    link = cluster(synchronous=True)
    link.run_for(1 * S)
    link.cut([[1]])
    link.request(0, "write", "x", "a")
    behind = link.request(2, "write", "x", "b")
    link.run_for(500_000)
    link.heal()
    assert link.wait(behind).outcome == "ok"
    assert [each.value for each in link.versions if each.node == 0] == ["a", "b"]


def test_a_synchronous_commit_keeps_waiting_after_its_client_crashes() -> None:
    """Seen on 15.18: psql killed, its backend still in wait_event SyncRep, the row locked, the old
    value read; recovery from a crash shows the new one."""
    link = cluster(synchronous=True, query_timeout_us=60 * S)
    send_request(link, 0, "write", value="old")
    link.cut([[1], [0, 2]])
    link.request(2, "write", "x", "orphan")
    link.run_for(S // 2)
    link.crash(2)
    after = link.request(0, "write", "x", "next")
    link.run_for(20 * S)
    assert after not in link.replies and send_request(link, 0, "read") == ("ok", "old")
    link.heal()
    link.run_for(5 * S)
    assert link.replies[after].outcome == "ok" and [
        v.value for v in link.versions if v.node == 0
    ] == ["old", "orphan", "next"]


@pytest.mark.parametrize("host", [False, True])
def test_a_commit_waiting_for_the_standby_becomes_visible_after_crash_recovery(
    host: bool,
) -> None:
    """27.2.8.4: after a restart "waiting transactions will be marked fully committed once the
    primary database recovers"."""
    link = cluster(synchronous=True)
    link.run_for(1 * S)
    link.cut([[1]])
    link.request(0, "write", "x", "a")
    link.run_for(10_000)
    link.crash(0, host=host)
    link.restart(0)
    assert send_request(link, 0, "read") == ("ok", "a")


def test_a_restarted_standby_resumes_streaming_from_its_last_lsn() -> None:
    """27.2.2: "the standby tries to connect to the primary server and start streaming WAL from the
    last valid record found in archive or pg_wal"; wal_retrieve_retry_interval 5 s."""
    link = cluster()
    for value in "abc":
        send_request(link, 0, "write", value=value)
    link.run_for(1 * S)
    link.crash(1)
    for value in "de":
        send_request(link, 2, "write", value=value)
    link.restart(1)
    link.run_for(20_000)
    assert log_lines(link, "1 -> 0 StartReplication(timeline=1, lsn=3)")
    assert log_lines(link, "Wal(timeline=1, first=4, records=[(1, 'x', 'd'), (1, 'x', 'e')]")
    assert link.values("x")[1] == "e"
    link.crash(0)
    link.restart(0)
    link.run_for(4 * S)
    assert not link.replica(0).server.streams
    link.run_for(2 * S)
    assert link.replica(0).server.streams, "it connects again after 5 s"


def test_a_partition_closes_replication_connections_after_the_wal_timeouts() -> None:
    """20.6: wal_sender_timeout and wal_receiver_timeout: "Terminate replication connections that
    are inactive for longer than this amount of time"; each asks for an answer once half of it is
    over."""
    link = cluster()
    link.run_for(24 * S)
    send_request(link, 0, "write", value="a")
    link.run_for(S)
    heard = link.now - S
    link.cut([[1]])
    link.run_for(58 * S)
    assert not log_lines(link, "closes"), "idle for less than a minute"
    link.run_for(2 * S)
    ends = {
        line.split()[1]: float(line.split("ms")[0]) * 1000
        for line in log_lines(link, "closes its connection")
    }
    assert set(ends) == {"0", "1"} and all(
        60 * S <= at - heard < 60 * S + S // 8 for at in ends.values()
    )
    link.heal()
    link.run_for(20 * S)
    assert link.replica(0).server.streams and link.replica(1).server.streams


def test_idle_replication_stays_open() -> None:
    """20.6: reports each 10 s and keepalives from half of wal_sender_timeout on keep an idle
    connection below both time-outs."""
    link = cluster()
    link.run_for(600 * S)
    assert not log_lines(link, "closes") and link.replica(1).server.streams


def test_by_default_no_standby_is_promoted_automatically() -> None:
    """27.3: "PostgreSQL does not provide the system software required to identify a failure on the
    primary and notify the standby"."""
    link = cluster()
    link.crash(0, host=True)
    link.run_for(600 * S)
    assert link.roles[1] == "follower"
    assert send_request(link, 1, "write", value="a")[0] in ("fail", "info")


def test_clients_find_the_new_primary_after_a_manual_promotion() -> None:
    """34.1.2, target_session_attrs=read-write: "session must accept read-write transactions by
    default"; 34.1.1.3: hosts are tried in the given order."""
    link = cluster(promote_at_us=10 * S)
    send_request(link, 2, "write", value="a")
    link.run(5 * S)
    link.crash(0, host=True)
    link.run(12 * S)
    assert link.roles[1] == "leader"
    while send_request(link, 2, "write", value=f"at {link.now}")[0] != "ok":
        assert link.now < 16 * S, link.transcript()
    assert send_request(link, 1, "write", value="b")[0] in ("ok", "info", "fail")
    assert link.versions[-1].order[0] == 2, "on a new timeline"


def test_pool_keepalive_evicts_a_dead_connection_after_two_minutes() -> None:
    """HikariCP's README: "keepaliveTime": 2 minutes, "validationTimeout": 5 s."""
    link = cluster(promotion="automatic")
    link.run_for(1 * S)
    link.cut([[0]])
    link.run_for(123 * S)
    assert send_request(link, 2, "write", value="too early") == ("fail", None)
    link = cluster(promotion="automatic")
    link.run_for(1 * S)
    link.cut([[0]])
    link.run_for(125 * S)
    assert send_request(link, 2, "write", value="a") == ("ok", None)


def split(link: FakeLink) -> None:
    """A cut so long that the standby is promoted: two primaries, each with a client, for a while."""
    send_request(link, 0, "write", value="before")
    link.run_for(1 * S)
    link.cut([[0], [1, 2]])
    for i in range(90):
        for node in (0, 2):
            link.request(node, "write", "x", f"{node} at {i}")
        link.run_for(500_000)
        for node in (0, 2):
            link.request(node, "read", "x")
        link.run_for(500_000)


def test_automatic_promotion_without_a_witness_causes_split_brain_and_lost_writes() -> None:
    """27.3: "If the primary server fails and the standby server becomes the new primary, and then
    the old primary restarts, you must have a mechanism for informing the old primary that it is no
    longer the primary"."""
    link = cluster(promotion="automatic", rejoin="rewind")
    split(link)
    promoted = [at // S for at, node, role in link.role_changes if (node, role) == (1, "leader")]
    assert len(promoted) == 1
    done = [(link.requests[id], id) for id, reply in link.replies.items() if reply.outcome == "ok"]
    old, new = (
        [id for (node, asked, at), id in done if node == side and asked.f == "write" and at > 2 * S]
        for side in (0, 2)
    )
    assert len(old) > 70 and len(new) > 10, "both took writes"
    link.heal()
    link.run_for(15 * S)
    assert link.roles[0] == "follower" and log_lines(link, "0 becomes follower")
    assert link.values("x")[0] == link.values("x")[1] == "2 at 89"
    dropped = {each.value for each in link.versions if each.kind == "discard"}
    assert {link.requests[id][1].value for id in old} <= dropped, "acknowledged, and lost"
    assert linearizable_register(link.history()).status == "invalid"
    assert send_request(link, 0, "write", value="after") in [
        ("ok", None),
        ("fail", None),
        ("info", None),
    ]


def test_failover_to_a_synchronous_standby_loses_no_acknowledged_write() -> None:
    """27.2.8.4: "The guarantee we offer is that the application will not receive explicit
    acknowledgment of the successful commit of a transaction until the WAL data is known to be
    safely received by all the synchronous standbys.\"
    """
    link = cluster(promotion="automatic", synchronous=True, after_promotion="alone")
    split(link)
    assert all(
        link.replies[id].outcome != "ok"
        for id, (node, asked, at) in link.requests.items()
        if node == 0 and asked.f == "write" and at > 2 * S
    )
    assert {
        link.replies[id].outcome
        for id, (node, asked, at) in link.requests.items()
        if node == 2 and at > 75 * S
    } == {"ok"}, "the new primary"
    link.heal()
    link.run_for(15 * S)
    kept = {entry[2] for entry in link.replica(1).server.log.entries}
    assert {
        link.requests[id][1].value for id, reply in link.replies.items() if reply.outcome == "ok"
    } - {None} <= kept


@pytest.mark.parametrize(("after_promotion", "outcome"), [("wait", "info"), ("alone", "ok")])
def test_a_promoted_server_blocks_commits_unless_configured_to_run_without_a_standby(
    after_promotion: str, outcome: str
) -> None:
    """27.2.8.4: "Such transaction commits may never be completed if any one of the synchronous
    standbys should crash." On 15.18 an INSERT hung at a server that pg_ctl had promoted."""
    link = cluster(
        rejoin="rewind", synchronous=True, promote_at_us=2 * S, after_promotion=after_promotion
    )
    link.run_for(S)
    link.cut([[0]])
    link.run_for(5 * S)
    assert any(send_request(link, 2, "read")[0] == "ok" for _ in range(9)), (
        "its driver finds the new one"
    )
    assert link.roles[1] == "leader" and send_request(link, 2, "write", value="a")[0] == outcome
    link.heal()
    link.run_for(30 * S)
    assert link.roles[0] == "follower" and send_request(link, 2, "write", value="b")[0] == "ok"


def test_without_a_rewind_split_brain_persists_after_the_partition_heals() -> None:
    """27.3: "to avoid situations where both systems think they are the primary, which will lead to
    confusion and ultimately data loss": nobody does it here."""
    link = cluster(promotion="automatic", rejoin="never")
    split(link)
    link.heal()
    link.run_for(100 * S)
    assert link.roles[0] == link.roles[1] == "leader"


def test_a_commit_replicated_before_the_partition_survives_the_old_primarys_rewind() -> None:
    """pg_rewind: what lies before the point of divergence stays; a commit record there is replayed
    like any other."""
    link = cluster(promotion="automatic", synchronous=True)
    link.run_for(1 * S)
    link.request(0, "write", "x", "in time")
    while link.replica(1).server.log.lsn == 0:
        link.run_for(10)
    link.cut([[0], [1, 2]])
    link.run_for(100 * S)
    link.heal()
    link.run_for(15 * S)
    assert link.values("x")[:2] == ["in time", "in time"]
    assert {
        each.node for each in link.versions if each.value == "in time" and each.kind == "apply"
    } == {0, 1}


@pytest.mark.parametrize("node", [0, 1])
def test_roles_and_timelines_survive_a_crash_of_either_server(node: int) -> None:
    """26.3.5: the timeline history says from which timeline a log branched off, and where;
    standby.signal says who is a standby."""
    link = cluster(promotion="automatic", rejoin="rewind")
    split(link)
    link.heal()
    link.run_for(15 * S)
    before = link.replica(0).server.log.entries
    link.crash(node, host=True)
    link.run_for(1 * S)
    link.restart(node)
    link.run_for(15 * S)
    assert (link.roles[0], link.roles[1]) == ("follower", "leader")
    assert link.replica(0).server.log.entries == link.replica(1).server.log.entries == before
    assert link.replica(0).server.log.timeline == 2
    for _ in range(5):
        send_request(link, 2, "write", value=f"again {link.now}")
    link.run_for(1 * S)
    assert link.values("x")[0] == link.values("x")[1] == link.requests[len(link.requests)][1].value


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("mutant", "story"),
    [
        (
            AnswersBeforeTheStandby,
            test_failover_to_a_synchronous_standby_loses_no_acknowledged_write,
        ),
        (
            ForgetsToTruncate,
            test_automatic_promotion_without_a_witness_causes_split_brain_and_lost_writes,
        ),
        (ForgetsItsPromotion, lambda: test_roles_and_timelines_survive_a_crash_of_either_server(1)),
    ],
)
def test_protocol_mutants_fail_the_scenario_tests(
    mutant: type[Postgres], story: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster, "__defaults__", (3, mutant))
    with pytest.raises((AssertionError, KeyError, IndexError, ValueError)):
        story()


def trouble(seed: int, settings: PostgresSettings, steps: int = 60) -> FakeLink:
    """Clients everywhere on two keys, cuts, crashes; at last all is well and every node reads every
    key until it is answered."""
    link, dice = FakeLink(Postgres, 3, settings, seed=seed), Stream(seed, "trouble")
    for step in range(steps):
        node, key, what = dice.below(3), "xy"[dice.below(2)], dice.below(100)
        if what < 80:
            link.request(
                node,
                "write" if what < 40 else "read",
                key,
                None if what >= 40 else step,
                session=step,
            )
        elif what < 86:
            link.cut([[node]])
        elif what < 93:
            link.heal()
        elif link.is_up(node):
            link.crash(node, host=bool(dice.below(2)))
        else:
            link.restart(node)
        link.run_for((10, 200, 700, 3_000, 400_000, 1_500_000)[dice.below(6)])
    link.heal()
    for node in range(3):
        if not link.is_up(node):
            link.restart(node)
    link.run_for(100 * S)
    for key in "xy":
        for node in range(3):
            link.request(node, "read", key, session=steps + 1)
            link.run_for(5 * S)
    return link


@pytest.mark.repeats
@pytest.mark.parametrize(
    "settings",
    [
        PostgresSettings(),
        PostgresSettings(standby=1),
        PostgresSettings(standby=1, synchronous=True),
    ],
)
def test_a_single_primary_is_linearizable_through_partitions_and_crashes(
    settings: PostgresSettings,
) -> None:
    for seed in range(60 if FULL else 20):
        link = trouble(seed, settings)
        verdict = linearizable_register(link.history())
        assert verdict.status == "valid", f"seed {seed}: {verdict.evidence}\n{link.transcript()}"
        assert len(link.replies) == len(link.requests)
        if settings.standby == 1:
            assert link.replica(0).server.log.entries == link.replica(1).server.log.entries, (
                f"seed {seed}"
            )
            assert all(link.values(key)[0] == link.values(key)[1] for key in "xy"), f"seed {seed}"


def test_single_server_availability_in_a_partition_matches_real_postgresql() -> None:
    """The recorded run of tests/data/README.md: availability in the cut by side and kind,
    unknown writes, recovery."""
    measured = json.loads((REAL_SERVERS / "index.json").read_text())["postgres_leader_cut_D10"][
        "median"
    ]
    cut = Fault(at_us=10 * S, for_us=10 * S, shape="0,1|2,3,4")
    history = simulate(
        Scenario(
            policy="capray.policies.postgres.replica:Postgres",
            nodes=5,
            faults=(cut,),
            settings={"standbys": []},
            workload=Workload(rate=20, keys=5),
        ).resolved(),
        1,
    ).history
    for side, name in (((0, 1), "min"), ((2, 3, 4), "maj")):
        for f in ("read", "write"):
            asked = [
                each
                for each in history
                if each.node in side and each.f == f and 10 * S <= each.invoke < 20 * S
            ]
            available = sum(each.type == "ok" for each in asked) / len(asked)
            assert abs(available - measured[f"av_dur_{name}_{f[0]}"]) <= 0.03
    assert sum(each.type == "info" for each in history) <= 3 + measured["info"], (
        "at most one for each pool that was cut off"
    )
    after = [each for each in history if each.invoke >= 20 * S and each.node is not None]
    assert all(each.type == "ok" for each in after), "measured: rec_last_bad 0"
    assert linearizable_register(history).status == "valid"


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"server": 3}, "server"),
        ({"standby": 0}, "standby"),
        ({"standby": 9}, "standby"),
        ({"standbys": [], "synchronous": True}, "standby"),
        ({"promote_at": "-1s"}, "promote_at"),
        ({"monitor_interval": "0s"}, "monitor_interval"),
    ],
)
def test_invalid_settings_are_rejected_with_the_name_of_the_setting(
    settings: dict[str, Any], field: str
) -> None:
    with pytest.raises(InputError, match=field):
        Cluster("postgres", 3, **settings)


def test_the_datagram_transport_is_rejected():
    from capray.errors import InputError
    from capray.scenario.scenario import from_dict

    with pytest.raises(InputError, match="link.transport: 'datagram'"):
        from_dict(
            {
                "policy": "postgres",
                "nodes": 3,
                "link": {"floor_us": 200, "transport": "datagram", "duplication": 0.1},
            }
        )


def test_concurrent_queries_that_first_reach_a_standby_all_find_the_primary() -> None:
    """34.1.1.3: "Each host will be tried in turn until a connection is successfully established";
    one query is not forgotten because another has gone on before it."""
    link = cluster(4, standby=1, promote_at_us=2 * S)
    link.run_for(4 * S)
    link.replica(0).server.state = "follower"
    link.replica(3).driver.idle = []  # each has to connect
    asked = [link.request(3, "read", key) for key in "xyz"]
    assert [link.wait(one).outcome for one in asked] == ["ok"] * 3


def test_the_driver_starts_at_the_last_working_host_and_moves_on_from_an_unreachable_host() -> None:
    """34.1.1.3: hosts are tried in their order; a host that says no costs a round trip each time, one
    that says nothing the whole time-out."""
    link = cluster(4, standby=1)
    driver = link.replica(3).driver
    driver.idle = []
    link.replica(0).server.state = STANDBY
    link.replica(1).server.state = PRIMARY
    assert link.wait(link.request(3, "read", "x")).outcome == "ok" and driver.server == 1
    link.replica(1).server.state = STANDBY
    link.replica(0).server.state = PRIMARY
    assert link.wait(link.request(3, "read", "x")).error == READ_ONLY
    assert link.wait(link.request(3, "read", "x")).outcome == "ok" and driver.server == 0
    link.replica(0).server.state = STANDBY
    driver.idle = []
    assert link.wait(link.request(3, "read", "x")).error == READ_ONLY and driver.server == 0
    link.crash(0, host=True)
    assert link.wait(link.request(3, "read", "x")).error == UNREACHED and driver.server == 1
    link.replica(1).server.state = PRIMARY
    assert link.wait(link.request(3, "read", "x")).outcome == "ok" and driver.server == 1
