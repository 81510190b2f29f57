"""Redis with Sentinel: sentences of its documentation (7.0) over the fake link, the measured runs
and Jepsen's arithmetic in the engine."""

from typing import Any

import pytest
from support.redis_cluster import S, changes_to_role, cluster, leaders, log_lines, send_request

from capray.errors import InputError
from capray.measures.checkers.linearizability.check import linearizable_register
from capray.policies.redis.failover import Failover, voted_leader
from capray.policies.redis.messages import NOBODY, Entry, Feed
from capray.policies.redis.node_connections import REPLICATION, connection_name
from capray.policies.redis.replica import Redis
from capray.policies.redis.replication import Server
from capray.policies.redis.replication_ids import shared_offset
from capray.policies.redis.sentinel import Sentinel
from capray.policies.redis.settings import RedisSettings
from capray.replica.random_streams import Stream
from capray.replica.testing import FakeLink


# ---- replication ---------------------------------------------------------------------------------
def test_a_write_is_acknowledged_without_waiting_for_any_replica() -> None:
    """Replication: "Redis uses by default asynchronous replication"; "the master does not wait
    every time for a command to be processed by the replicas"."""
    link = cluster(3)
    link.run_for(10_000)
    at = len(link.log)
    link.request(1, "write", "x", "a")
    link.run_for(1_000)
    seen = [
        line.split(maxsplit=1)[1]
        for line in link.log[at:]
        if any(word in line for word in ("client", "Update", "Result", "Feed"))
    ]
    assert seen == [
        "client -> 1 #1 write(x='a')",
        "1 -> 0 Update(id=1, key='x', value='a')",
        "0 -> 1 Feed(entries=[Entry(branch=1, offset=1, primary=0, key='x', value='a')])",
        "0 -> 1 Result(id=1, outcome='ok', value=None, error=None)",
        "1 -> client #1 ok",
        "0 -> 2 Feed(entries=[Entry(branch=1, offset=1, primary=0, key='x', value='a')])",
    ]
    assert link.values("x") == ["a", "a", "a"]
    cut = link.request(0, "write", "x", "b")
    link.cut([[0]])
    assert link.wait(cut).outcome == "ok" and link.values("x") == ["b", "a", "a"]


def test_every_client_reads_and_writes_at_the_primary_that_its_own_sentinel_names() -> None:
    """Sentinel client spec, step 2: "SENTINEL get-master-addr-by-name"."""
    link = cluster()
    assert [send_request(link, node, "write", value=node + 1)[0] for node in range(5)] == ["ok"] * 5
    assert [send_request(link, node, "read")[1] for node in range(5)] == [5] * 5
    assert all(" -> 0 " in line for line in log_lines(link, "Update("))


def test_a_replica_rejects_writes() -> None:
    """Replication: "Since Redis 2.6, replicas support a read-only mode that is enabled by default"."""
    link = cluster()
    link.replica(2).sentinel.master = 3  # a Sentinel that is wrong
    reply = link.wait(link.request(2, "write", "x", "a"))
    assert reply.outcome == "fail" and "READONLY" in (reply.error or "")


def test_a_briefly_disconnected_replica_resynchronises_partially() -> None:
    """Replication: "When the link between the master and the replica breaks ... the replica
    reconnects and attempts to proceed with a partial resynchronization"."""
    link = cluster(3)
    send_request(link, 0, "write", value="a")
    link.run_for(1 * S)
    link.crash(2)
    link.restart(2)  # a restarted one knows nothing
    link.run_for(10 * S)
    assert log_lines(link, "0 -> 2 FullSync") and link.values("x") == ["a", "a", "a"]
    link.replica(2).server.on_reset()
    send_request(link, 0, "write", value="b")
    link.run_for(2 * S)
    assert log_lines(link, "0 -> 2 Continue") and link.values("x") == ["b", "b", "b"]


def test_a_replica_behind_the_backlog_needs_a_full_resynchronisation() -> None:
    """Replication: "if there is not enough backlog in the master buffers ... then a full
    resynchronization happens"; redis.conf, repl-diskless-sync-delay: 5 s."""
    link = cluster(3, repl_backlog_size=300)
    link.run_for(1 * S)
    link.replica(2).server.on_reset()
    for value in range(5):
        send_request(link, 0, "write", value=value)
    link.run_for(4 * S)
    assert (
        log_lines(link, "2 -> 0 Psync")
        and not log_lines(link, "FullSync")
        and link.values("x")[2] is None
    )
    link.run_for(3 * S)
    assert log_lines(link, "0 -> 2 FullSync") and link.values("x") == [4, 4, 4]
    assert not [version for version in link.versions if version.kind == "discard"], (
        "it was only behind"
    )


def test_a_diskless_sync_delay_of_5_s_starts_the_full_sync_after_4_to_6_s() -> None:
    """replication.c 7.0, shouldStartChildReplication(): whole seconds, looked at once a second. 69
    of them in our own runs of Redis 7.0.15: 4.06 to 5.79 s, mean 4.97."""
    waits = []
    for seed in range(12):
        link = cluster(2, seed=seed, repl_backlog_size=100)
        link.run_for(1_100_000 + 75_000 * seed)
        link.replica(1).server.on_reset()
        for value in range(3):
            send_request(link, 0, "write", value=value)
        link.run_for(9 * S)
        asked, told = (
            float(next(line for line in link.log if what in line).partition("ms")[0])
            for what in ("1 -> 0 Psync", "0 -> 1 FullSync")
        )
        waits.append((told - asked) / 1000)
    assert 4 < min(waits) < 4.7 and 5.3 < max(waits) < 6, waits


@pytest.mark.extended
def test_unresponsive_replication_links_are_closed_after_repl_timeout() -> None:
    """redis.conf, repl-timeout: "Master timeout from the point of view of replicas (data, pings)";
    "Replica timeout from the point of view of masters (REPLCONF ACK pings)"."""
    link = cluster(3, down_after_us=1000 * S)
    link.cut([[2]])
    link.run_for(58 * S)
    assert 2 in link.replica(0).server.replicas
    link.run_for(12 * S)
    assert 2 not in link.replica(0).server.replicas and link.replica(2).server.link_down_at > 0
    link.heal()
    link.run_for(70 * S)
    assert 2 in link.replica(0).server.replicas


def test_an_idle_primary_pings_its_replicas_every_ten_seconds() -> None:
    """redis.conf, repl-ping-replica-period: "Master send PINGs to its replicas in a predefined
    interval ... The default value is 10 seconds.\"
    """
    link = cluster(3)
    link.run_for(100 * S)
    assert len(log_lines(link, "0 -> 1 Feed(entries=[Entry(branch=1, ")) in (
        9,
        10,
    ) and link.replica(1).server.offset in (9, 10)


def test_an_isolated_primary_rejects_writes_after_min_replicas_max_lag() -> None:
    """Replication: "If there are at least N replicas, with a lag less than M seconds, then the
    write will be accepted"."""
    link = cluster(3, min_replicas_to_write=1, down_after_us=1000 * S)
    link.run_for(2 * S)
    link.cut([[0]])
    cut = link.now
    while send_request(link, 0, "write", value=link.now)[0] == "ok":
        link.run_for(100_000)
        assert link.now < cut + 13 * S
    assert link.now > cut + 9 * S
    reply = link.replies[len(link.requests)]
    assert reply.outcome == "fail" and "NOREPLICAS" in (reply.error or ""), "provably not done"
    assert send_request(link, 0, "read")[0] == "ok"
    link.heal()
    # what was sent at the beginning of the cut is next retransmitted 13 s after; then the primary
    # counts, once a second
    link.run_for(4 * S)
    assert send_request(link, 0, "write", value="again")[0] == "ok"


def brute_shared(one: list[tuple[int, int]], other: list[tuple[int, int]]) -> int:
    """How many leading (offset, id) pairs two histories share."""
    count = 0
    for a, b in zip(one, other):
        if a != b:
            break
        count += 1
    return count


def test_the_shared_replication_offset_matches_a_brute_force_comparison() -> None:
    dice = Stream(1, "shared")
    for _ in range(500):
        common, tails = 1 + dice.below(3), []
        starts = [1]
        for _ in range(common - 1):
            starts.append(starts[-1] + dice.below(4))
        last = starts[-1] + dice.below(4)
        for side in (1, 2):
            lineage = [(i, start) for i, start in enumerate(starts)]
            length = last
            for extra in range(dice.below(3)):
                lineage.append((100 * side + extra, length + 1))
                length += dice.below(4)
            length += dice.below(4)
            written = [
                (offset, [id for id, start in lineage if start <= offset][-1])
                for offset in range(1, length + 1)
            ]
            tails.append((tuple(lineage), length, written))
        (one, n, a), (other, m, b) = tails
        if len({start for _, start in one}) == len(one) and len(
            {start for _, start in other}
        ) == len(other):
            assert shared_offset(one, n, other, m) == brute_shared(a, b), (one, n, other, m)


# ---- Sentinel ------------------------------------------------------------------------------------
def split(link: FakeLink, seconds: int = 10, minority: tuple[int, ...] = (0, 1)) -> int:
    """A cut with clients on both sides; the instant at which it began."""
    link.run_for(10 * S)
    send_request(link, 0, "write", value="before")
    link.run_for(20_000)
    cut = link.now
    link.cut([list(minority)])
    for i in range(4 * seconds):
        for node in (0, 4):
            link.request(node, "write", "x", f"{node} at {i}", session=i)
        link.run_for(250_000)
    return cut


def acknowledged(link: FakeLink, node: int, after_us: int) -> set[str]:
    return {
        asked.value
        for id, (at_node, asked, at) in link.requests.items()
        if at_node == node
        and asked.f == "write"
        and at >= after_us
        and id in link.replies
        and link.replies[id].outcome == "ok"
    }


@pytest.mark.extended
def test_split_brain_the_majority_fails_over_and_the_deposed_primary_loses_its_writes() -> None:
    """Sentinel, example 2: "This data will be lost forever since when the partition will heal, the
    master will be reconfigured as a replica of the new master, discarding its data set"."""
    link = cluster()
    cut = split(link)
    [(new, at)] = changes_to_role(link, "leader", cut)
    assert new in (2, 3, 4) and 5 * S < at - cut < 7_500_000, (
        "down-after, then within a second or two"
    )
    assert leaders(link) == [0, new], "two primaries"
    assert [send_request(link, node, "read")[1] for node in (0, 4, 0)] == [
        "0 at 39",
        "4 at 39",
        "0 at 39",
    ]
    minority = acknowledged(link, 0, cut)
    assert len(minority) == 40 and len(acknowledged(link, 4, cut)) >= 10
    link.heal()
    heal = link.now
    link.run_for(35 * S)
    [(old, told)] = changes_to_role(link, "follower", heal)
    assert old == 0 and 10 * S <= told - heal <= 11_500_000, (
        "after 8 s of stability, at the INFO of 10 s"
    )
    assert leaders(link) == [new] and len(set(link.values("x"))) == 1
    lost = {
        version.value
        for version in link.versions
        if version.kind == "discard" and version.node == 0
    }
    assert lost == minority | {"4 at 0"}, "acknowledged, and lost; one came after heal, unanswered"
    assert linearizable_register(link.history()).status == "invalid"
    assert {link.replica(node).sentinel.master for node in range(5)} == {new}


@pytest.mark.extended
def test_no_failover_happens_if_the_primary_is_on_the_majority_side() -> None:
    """Sentinel: "aka no failover in the minority partition"."""
    link = cluster()
    link.run_for(10 * S)
    link.cut([[3, 4]])
    link.run_for(30 * S)
    assert (
        leaders(link) == [0]
        and send_request(link, 4, "write", "y", "a")[0] in ("fail", "info")
        and send_request(link, 4, "read")[0] == "fail"
    )
    assert send_request(link, 1, "write", value="b") == ("ok", None)
    link.heal()
    link.run_for(25 * S)
    assert (
        send_request(link, 4, "read") == ("ok", "b")
        and link.values("x") == ["b"] * 5
        and leaders(link) == [0]
    )


def test_the_quorum_detects_a_failure_but_only_a_majority_authorises_a_failover() -> None:
    """Sentinel, "Configuring Sentinel": "the quorum is only used to detect the failure. In order to
    actually perform a failover, one of the Sentinels need to be elected leader ... This only
    happens with the vote of the majority of the Sentinel processes"."""
    link = cluster(quorum=2)
    link.run_for(10 * S)
    link.cut([[3, 4]])
    link.run_for(8 * S)
    assert any(
        link.replica(node).sentinel.o_down and link.replica(node).sentinel.current_epoch > 0
        for node in (3, 4)
    ), "tried"
    link.run_for(20 * S)
    assert leaders(link) == [0] and not log_lines(link, "ReplicaOf")


def test_a_single_sentinels_sdown_does_not_make_the_primary_objectively_down() -> None:
    """Sentinel: the ODOWN condition "is reached when enough Sentinels (at least the number
    configured as the quorum parameter of the monitored master) have an SDOWN condition, and get
    feedback from other Sentinels"."""
    link = cluster()
    link.run_for(10 * S)
    link.cut_one_way(4, 0)
    link.run_for(20 * S)
    assert (
        link.replica(4).sentinel.redis[0].s_down
        and not link.replica(4).sentinel.o_down
        and leaders(link) == [0]
    )


def test_a_sentinel_votes_once_per_epoch_even_across_a_crash() -> None:
    """sentinel.c: "Vote for the sentinel with 'req_runid' or return the old vote if already voted
    for the specified 'req_epoch' or one greater"; and Sentinel: "Sentinel state is persisted in the
    sentinel configuration file"."""
    link = cluster()
    link.run_for(1 * S)
    sentinel = link.replica(2).sentinel
    assert (
        sentinel.vote(7, 4) == (4, 7)
        and sentinel.vote(7, 3) == (4, 7)
        and sentinel.vote(6, 3) == (4, 7)
    )
    link.run_for(1 * S)
    link.crash(2, host=True)
    link.restart(2)
    sentinel = link.replica(2).sentinel
    assert sentinel.vote(7, 3) == (4, 7) and sentinel.vote(8, 3) == (3, 8)


def test_the_elected_sentinel_matches_a_brute_force_vote_count() -> None:
    dice = Stream(2, "votes")
    for _ in range(2000):
        voters = 1 + dice.below(7)
        votes, own, quorum = (
            [dice.between(-1, 3) for _ in range(voters - 1)],
            dice.between(-1, 3),
            1 + dice.below(voters),
        )
        found = voted_leader(votes, own, voters, quorum)
        winners = [
            who
            for who in range(4)
            if [*votes, own].count(who) * 2 > voters and [*votes, own].count(who) >= quorum
        ]
        assert [found] == (winners or [NOBODY])


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("priorities", "ahead", "chosen"),
    [((100, 100, 100, 50, 100), 4, 3), ((), 4, 4), ((100, 0, 0, 0, 9), 2, 4), ((), 0, None)],
)
def test_a_replica_is_selected_by_priority_then_offset_then_run_id(
    priorities: tuple[int, ...], ahead: int, chosen: int | None
) -> None:
    """Sentinel, "Replica selection and priority": priority ("A lower priority will be preferred"),
    then "the replica that received more data from the master", then "the replica with the
    lexicographically smaller run ID"; sentinel.c: priority zero is discarded."""
    link = cluster(replica_priorities=priorities)
    link.run_for(10 * S)
    if ahead:
        for node in range(1, 5):
            if node != ahead:
                link.cut_one_way(0, node, "drop")
        news = Feed([Entry(1, link.replica(0).server.offset + 1, 0, "x", "a")])
        link.replica(0).send_named(ahead, connection_name(REPLICATION, ahead), news)
        link.run_for(10_000)
    link.cut([[0]])
    link.run_for(9 * S)
    if chosen is None:
        chosen = min(range(1, 5), key=lambda node: link.replica(node).runid)
    assert [node for node, at in changes_to_role(link, "leader", 10 * S)] == [chosen]


def test_priority_zero_everywhere_means_no_failover() -> None:
    """Sentinel: "A Redis instance can be configured with a special replica-priority of zero in
    order to be never selected by Sentinels as the new master.\"
    """
    link = cluster(replica_priorities=(0,) * 5)
    link.run_for(1 * S)
    link.cut([[0]])
    link.run_for(20 * S)
    assert leaders(link) == [0] and changes_to_role(link, "leader", 1 * S) == []


@pytest.mark.parametrize(("slots", "at_once"), [(1, 1), (3, 3)])
def test_replicas_are_reconfigured_in_batches_of_parallel_syncs(slots: int, at_once: int) -> None:
    """Sentinel: "parallel-syncs sets the number of replicas that can be reconfigured to use the new
    master after a failover at the same time"."""
    link = cluster(parallel_syncs=slots)
    link.run_for(10 * S)
    link.crash(0, host=True)
    link.run_for(7 * S)
    [(new, at)] = changes_to_role(link, "leader", 10 * S)
    seen_by_info = at + 1_150_000
    told = {
        line.split(" ReplicaOf")[0]
        for line in log_lines(link, "ReplicaOf(master=")
        if "-1" not in line and float(line.split("ms")[0]) * 1000 < seen_by_info + 50_000
    }
    assert len(told) in (0, at_once)
    link.run_for(8 * S)
    assert {link.replica(node).server.master for node in range(1, 5) if node != new} == {new}


def test_a_partitioned_replica_holds_its_parallel_syncs_slot_and_leaves_others_stale() -> None:
    """tests/data/README.md, Redis: parallel-syncs is 1, and the majority's other replica waits
    for the slot."""
    stale = []
    for seed in (0, 7):
        link = cluster(seed=seed)
        cut = split(link, 20)
        [(new, _)] = changes_to_role(link, "leader", cut)
        stale.append(sum(link.values("x")[node] == "before" for node in (2, 3, 4) if node != new))
    assert stale == [2, 1], "it was first in the table of one Sentinel, second in that of another"


@pytest.mark.extended
def test_a_failed_failover_is_retried_only_after_twice_the_failover_timeout() -> None:
    """sentinel.conf: "The time needed to re-start a failover after a previous failover was already
    tried against the same master by a given Sentinel, is two times the failover timeout"."""
    link = cluster(failover_timeout_us=20 * S, replica_priorities=(0,) * 5)
    link.cut([[0]])
    link.run_for(40 * S)
    epochs = max(link.replica(node).sentinel.current_epoch for node in range(1, 5))
    link.run_for(60 * S)
    assert epochs == 1 and max(
        link.replica(node).sentinel.current_epoch for node in range(1, 5)
    ) in (2, 3)


def test_a_restarted_sentinel_keeps_its_configuration() -> None:
    """Sentinel, "Sentinel persistent state": "the configuration is persisted on disk together with
    the configuration epoch. This means that it is safe to stop and restart Sentinel processes.\"
    """
    link = cluster()
    cut = split(link)
    [(new, _)] = changes_to_role(link, "leader", cut)
    for node in (2, 3, 4):
        if node != new:
            link.crash(node)
            link.restart(node)
            assert (
                link.replica(node).sentinel.master == new
                and link.replica(node).sentinel.config_epoch == 1
            )


@pytest.mark.extended
def test_redis_2_6_adds_a_random_delay_before_a_failover() -> None:
    """sentinel.c 2.6: a failover start delay of 5000 + U(0, 10000) ms."""
    seen = []
    for seed in range(3):
        link = cluster(seed=seed, failover_delay_us=5 * S, failover_delay_jitter_us=10 * S)
        link.run_for(10 * S)
        link.cut([[0, 1]])
        link.run_for(25 * S)
        seen += [at - 10 * S for _, at in changes_to_role(link, "leader", 10 * S)]
    assert (
        len(seen) == 3
        and all(10 * S < at < 22 * S for at in seen)
        and max(seen) - min(seen) > 1 * S
    )


def test_a_clock_jump_puts_a_sentinel_in_tilt_mode_and_delays_failover() -> None:
    """Sentinel, "TILT mode": "the Sentinel will continue to monitor everything, but: It stops
    acting at all"."""
    link = cluster()
    link.run_for(10 * S)
    for node in (2, 3, 4):
        link.skew(node, 60 * S)
    link.run_for(200_000)
    link.cut([[0, 1]])
    link.run_for(25 * S)
    assert leaders(link) == [0]
    link.run_for(15 * S)
    assert len(leaders(link)) == 2


def test_a_primary_restarted_without_persistence_empties_its_replicas() -> None:
    """Replication, "Safety of replication when master has persistence turned off": "Nodes B and C
    will replicate from node A, which is empty, so they'll effectively destroy their copy of the
    data"."""
    link = cluster(3)
    send_request(link, 1, "write", value="a")
    link.run_for(1 * S)
    link.crash(0)
    link.run_for(1 * S)
    link.restart(0)
    link.run_for(12 * S)
    assert link.values("x") == [None] * 3 and {
        version.node for version in link.versions if version.kind == "discard"
    } == {1, 2}
    safe = cluster(3, appendonly="always")
    send_request(safe, 1, "write", value="a")
    safe.run_for(1 * S)
    safe.crash(0, host=True)
    safe.run_for(1 * S)
    safe.restart(0)
    safe.run_for(12 * S)
    assert safe.values("x") == ["a"] * 3


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"primary": 5}, "primary"),
        ({"quorum": 0}, "quorum"),
        ({"quorum": 6}, "quorum"),
        ({"down_after_us": 0}, "down_after"),
        ({"parallel_syncs": 0}, "parallel_syncs"),
        ({"min_replicas_to_write": 5}, "min_replicas_to_write"),
        ({"replica_priorities": (1, 2)}, "replica_priorities"),
    ],
)
def test_invalid_settings_are_rejected_with_the_name_of_the_setting(
    settings: dict[str, Any], field: str
) -> None:
    with pytest.raises(InputError, match=field):
        cluster(**settings)


def test_a_single_node_cluster_serves_reads_and_writes() -> None:
    link = cluster(1, quorum=1)
    assert send_request(link, 0, "write", value="a") == ("ok", None) and send_request(
        link, 0, "read"
    ) == ("ok", "a")
    assert Redis.placement("x", 5, RedisSettings()) == (0, 1, 2, 3, 4)


# ---- broken on purpose ---------------------------------------------------------------------------
@pytest.mark.extended
def test_protocol_mutants_fail_the_scenario_tests(monkeypatch: pytest.MonkeyPatch) -> None:
    """A vote not written down; a leader without a majority; a branch kept; a configuration taken
    whatever its epoch; acting in TILT."""
    stories: list[tuple[type, str, Any, Any]] = [
        (
            Sentinel,
            "flush",
            lambda self: None,
            test_a_sentinel_votes_once_per_epoch_even_across_a_crash,
        ),
        (
            Failover,
            "_leader",
            lambda self: self.owner.node,
            test_the_quorum_detects_a_failure_but_only_a_majority_authorises_a_failover,
        ),
        (
            Server,
            "_discard",
            lambda self, keep: None,
            test_split_brain_the_majority_fails_over_and_the_deposed_primary_loses_its_writes,
        ),
        (
            Sentinel,
            "_no_down_for",
            lambda self, each, us: False,
            test_split_brain_the_majority_fails_over_and_the_deposed_primary_loses_its_writes,
        ),
        (
            Server,
            "_can_continue",
            lambda self, asked: True,
            test_split_brain_the_majority_fails_over_and_the_deposed_primary_loses_its_writes,
        ),
        (
            Server,
            "_count_good",
            lambda self: None,
            test_an_isolated_primary_rejects_writes_after_min_replicas_max_lag,
        ),
    ]
    for cls, name, broken, story in stories:
        with monkeypatch.context() as patched:
            patched.setattr(cls, name, broken)
            with pytest.raises((AssertionError, ValueError, IndexError, KeyError)):
                story()


# ---- trouble -------------------------------------------------------------------------------------
@pytest.mark.extended
@pytest.mark.parametrize(
    ("seed", "appendonly", "backlog"),
    [(0, "always", 1 << 20), (1, "no", 600), (2, "everysec", 600), (34, "always", 600)],
)
def test_replicas_converge_on_a_single_primary_after_random_faults(
    seed: int, appendonly: str, backlog: int
) -> None:
    link = cluster(
        seed=seed, failover_timeout_us=10 * S, appendonly=appendonly, repl_backlog_size=backlog
    )
    dice = Stream(seed, "trouble")
    for step in range(40):
        node, what = dice.below(5), dice.below(100)
        if what < 70:
            link.request(
                node,
                "write" if what < 40 else "read",
                "xy"[dice.below(2)],
                None if what >= 40 else step,
                session=step,
            )
        elif what < 78:
            link.cut([[node, (node + 1) % 5]])
        elif what < 88:
            link.heal()
        elif link.is_up(node):
            link.crash(node, host=bool(dice.below(2)))
        else:
            link.restart(node)
        link.run_for((10, 700, 400_000, 1_500_000, 4 * S)[dice.below(5)])
    link.heal()
    for node in range(5):
        if not link.is_up(node):
            link.restart(node)
    link.run_for(60 * S)
    assert (
        len(leaders(link)) == 1
        and len({link.replica(node).sentinel.master for node in range(5)}) == 1
    )
    assert len(link.replies) == len(link.requests)
    assert all(len(set(link.values(key))) == 1 for key in "xy"), link.values("x")
