"""PostgreSQL under Patroni, a rule of its source a test: patroni 3.0.2 and 4.1.5, ha.py, dcs/etcd3.py,
postgresql/*.py. Times in the docstrings were measured with Patroni 3.0.2, PostgreSQL 15.20 and etcd
3.4.23 on three hosts; the whole comparison is in tests/addons/validation/test_real_patroni.py."""

from typing import Any

import pytest
from support.contention import contended

from capray import Cluster
from capray.errors import InputError
from capray.policies.patroni.etcd_client import calculate_timeouts
from capray.policies.patroni.replica import Patroni
from capray.scenario.faults import Fault
from capray.simulation.trial import Trial, simulate

S = 1_000_000


def cluster(**settings: Any) -> Cluster:
    """Three hosts, each with a PostgreSQL, a Patroni and an etcd, 25 s old; the first is primary."""
    cluster = Cluster("patroni", 3, **settings)
    assert cluster.write(0, "x", "before").type == "ok"
    return cluster.advance(25 * S - cluster.now)


def replica(cluster: Cluster, node: int) -> Patroni:
    """The node's own state."""
    found = cluster.engine.trial.nodes[node].replica  # type: ignore[attr-defined]
    assert isinstance(found, Patroni)
    return found


def until(cluster: Cluster, what: Any, limit_s: int = 120) -> float:
    """Let time pass until this holds; how long that took, seconds."""
    began = cluster.now
    while not what():
        assert cluster.now < began + limit_s * S, repr(cluster)
        cluster.advance("100ms")
    return (cluster.now - began) / S


def primaries(cluster: Cluster) -> list[int]:
    """Who takes writes now."""
    return [node for node in range(3) if replica(cluster, node).instance.state == "leader"]


def etcd_leader(cluster: Cluster) -> int:
    """Which etcd leads the others."""
    leads = [n for n in range(3) if replica(cluster, n).store.raft.state == "leader"]
    return leads[0]


def test_a_restarted_agent_does_not_reuse_etcd_request_ids() -> None:
    """etcd may answer a call after seconds, and by then on the connection of the next process."""
    it = cluster()
    before = replica(it, 1).agent.client.number
    it.crash(1).advance("1s").restart(1).advance("15s")
    assert replica(it, 1).agent.client.watch > before > 0


@pytest.mark.parametrize("node", [0, 2])
def test_stopping_a_server_closes_its_pooled_client_connections(node: int) -> None:
    """PostgreSQL 15 manual, 19.5: a shutdown ends every session. So the next query gets a new
    connection, and that finds the new primary."""
    it = cluster()
    assert it.write(node, "x", "on a connection that stays").type == "ok"
    idle = replica(it, node).driver.idle
    idle[:] = [(0, "")]  # as an application's pool has it
    it.pause(0).advance("40s").resume(0).advance("20s")
    assert primaries(it) in ([1], [2]) and not idle
    assert it.read(node, "x").result == "on a connection that stays"


@pytest.mark.extended
def test_a_watch_moves_to_the_next_running_etcd_member_after_a_crash() -> None:
    """KVCache._build_cache: when the watch ends the copy is not ready, and is made anew. Else a
    standby, which writes nothing, would never hear of another leader."""
    it = Cluster("patroni", 7, standbys=(1,), etcd=(2, 3, 4, 5, 6)).advance("5s")
    client = replica(it, 1).agent.client
    assert client.base == 2
    it.crash(3).crash(2).advance("100ms")
    assert (client.base, client.ready) == (4, True)
    it.crash(0).advance("60s")
    assert replica(it, 1).instance.state == "leader"


# ---- the primary is cut off ----------------------------------------------------------------------
def test_a_primary_without_etcd_demotes_itself_within_loop_wait_plus_retry_timeout() -> None:
    """_run_cycle, update_lock, _handle_dcs_error: "demoting self because DCS is not accessible and I
    was a leader": 0 to loop_wait, and retry_timeout (measured: 9.8 to 19.8 s)."""
    it = cluster().partition("0|1,2")
    assert 9 <= until(it, lambda: 0 not in primaries(it)) <= 20


@pytest.mark.repeats
@pytest.mark.parametrize(("leader_is_cut_off", "least", "most"), [(False, 22, 33), (True, 33, 37)])
def test_a_standby_is_promoted_after_the_lease_of_the_leader_key_expires(
    leader_is_cut_off: bool, least: int, most: int
) -> None:
    """ttl after the last renewal, up to 0.5 s until etcd looks, 2 s in which the silent member is
    asked (fetch_node_status, timeout=2); and where etcd's leader was cut off too, a new one gives
    each lease its whole time again, and an election time-out on top (lessor.go, Promote)."""
    seeds = (cluster(seed=seed) for seed in range(20))
    it = next(it for it in seeds if (etcd_leader(it) == 0) == leader_is_cut_off)
    it.partition("0|1,2")
    assert least <= until(it, lambda: primaries(it) and 0 not in primaries(it)) <= most


def test_a_fast_shutdown_waits_for_unreachable_standbys_until_wal_sender_timeout() -> None:
    """walsender.c, WalSndDone: "we wait for all the WAL to be replicated"; then it starts as a standby
    of nobody (demote('offline'), follow(None))."""
    it = cluster(start="100ms", start_jitter="0s").partition("0|1,2")
    last = max(each.heard for each in replica(it, 0).instance.senders.connected.values())
    until(it, lambda: replica(it, 0).instance.process == "stopping")
    until(it, lambda: replica(it, 0).instance.state == "follower")
    assert 60 * S <= it.now - last <= 61 * S
    assert replica(it, 0).instance.upstream == -1


@pytest.mark.repeats
@pytest.mark.parametrize(("rewinds", "in_the_end"), [(True, "after"), (False, "lost")])
def test_an_old_primary_discards_diverged_writes_only_with_pg_rewind(
    rewinds: bool, in_the_end: str
) -> None:
    """rewind.py: use_pg_rewind; without it the server asks every 5 s for a timeline that "forked off
    current database system timeline 1 before current recovery point"."""
    it = cluster(use_pg_rewind=rewinds).partition("0|1,2")
    assert it.write(0, "x", "lost").type == "ok", "asynchronous, and nobody has told it yet"
    until(it, lambda: primaries(it) and 0 not in primaries(it))
    it.advance("80s").heal().advance("60s")
    while it.write(1, "x", "after").type != "ok":
        it.advance("1s")
    assert it.advance("10s").data("x") == {0: in_the_end, 1: "after", 2: "after"}


@pytest.mark.repeats
@pytest.mark.parametrize(("version", "kept"), [("3.0.2", False), ("4.1.5", True)])
def test_an_old_primary_retakes_the_leader_key_after_a_partition_in_3_0_2_but_not_4_1_5(
    version: str, kept: bool
) -> None:
    """etcd3.py, _update_leader: 3.0.2 puts the leader key without a condition, 4.1.5 only where nobody
    else has it. An old primary whose server is up again before its own etcd has caught up still
    reads that it leads."""
    it = cluster(version=version, use_pg_rewind=True, start="100ms", start_jitter="0s").partition(
        "0|1,2"
    )
    until(it, lambda: replica(it, 0).instance.state == "follower")
    (new,) = primaries(it)
    while it.write(new, "y", "acknowledged").type != "ok":  # the first goes to the old primary
        pass
    it.heal().advance("30s")
    assert primaries(it) == ([new] if kept else [0])
    assert (it.data("y")[primaries(it)[0]] == "acknowledged") == kept


@pytest.mark.parametrize(("most", "promoted"), [(1_000, []), (1_000_000, [1])])
def test_a_standby_beyond_maximum_lag_on_failover_is_not_promoted(
    most: int, promoted: list[int]
) -> None:
    """is_lagging: maximum_lag_on_failover, against the position that the primary last wrote into the
    store; here etcd stands apart, and the two servers do not reach each other for a while."""
    it = Cluster("patroni", 5, standbys=(1,), etcd=(2, 3, 4), maximum_lag_on_failover=most)
    it.advance("25s").partition("0-1")
    for value in range(20):
        assert it.write(0, "x", value).type == "ok"
    it.advance("11s").crash(0, host=True).advance("60s")
    assert [node for node in (1,) if replica(it, node).instance.state == "leader"] == promoted


# ---- etcd ----------------------------------------------------------------------------------------
@pytest.mark.repeats
@pytest.mark.parametrize("failsafe", [False, True])
def test_without_an_etcd_quorum_the_primary_stays_writable_only_in_failsafe_mode(
    failsafe: bool,
) -> None:
    """_handle_dcs_error, check_failsafe_topology: "continue to run as a leader because failsafe mode
    is enabled and all members are accessible"."""
    it = Cluster("patroni", 6, standbys=(1, 2), etcd=(3, 4, 5), failsafe_mode=failsafe)
    it.advance("25s").crash(3).crash(4).advance("30s")
    assert (it.write(0, "x", 1).type == "ok") == failsafe
    it.restart(3).restart(4).advance("20s")
    assert it.write(0, "x", 2).type == "ok", "the key is its own still"


def apart(**settings: Any) -> Cluster:
    """Three servers, and an etcd on each of three machines of its own; 25 s old."""
    return Cluster("patroni", 6, standbys=(1, 2), etcd=(3, 4, 5), **settings).advance("25s")


@pytest.mark.repeats
@pytest.mark.parametrize(("dead_for", "goes_on"), [("10s", False), ("45s", True)])
def test_failsafe_mode_stops_requiring_a_dead_member_once_its_lease_expires(
    dead_for: str, goes_on: bool
) -> None:
    """etcd3.py, touch_member: the member's key goes with its lease; ha.py, _failsafe_config: "ret =
    {m.name: m.api_url for m in self.cluster.members}"."""
    it = apart(failsafe_mode=True).crash(2, host=True).advance(dead_for)
    it.crash(3).crash(4).advance("30s")
    assert (it.write(0, "x", 1).type == "ok") == goes_on


@pytest.mark.parametrize("failsafe", [False, True])
def test_failsafe_mode_prevents_failover_from_a_reachable_primary_that_lost_etcd(
    failsafe: bool,
) -> None:
    """ha.py, load_cluster_from_dcs: "If failsafe mode is enabled we want to inject the "real" leader to
    the cluster"."""
    it = apart(failsafe_mode=failsafe)
    for etcd in (3, 4, 5):
        it.partition(f"0-{etcd}")
    it.advance("60s")
    (leader,) = primaries(it)
    assert (leader == 0) == failsafe
    followers = {1, 2} - {leader}
    assert {replica(it, node).instance.upstream for node in followers} == {leader}


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("version", "wal_kept", "returns"),
    [("3.0.2", "10s", False), ("3.0.2", "0s", True), ("4.1.5", "10s", True)],
)
def test_a_member_down_longer_than_ttl_loses_its_replication_slot_in_3_0_2_but_not_4_1_5(
    version: str, wal_kept: str, returns: bool
) -> None:
    """dcs/__init__.py, get_replication_slots: one "for m in self.members"; 4.1.5 keeps it for
    member_slots_ttl, "Default value: 30min". A new one keeps what is there by then."""
    it = apart(version=version, wal_kept=wal_kept).crash(2).advance("20s")
    it.write(0, "x", "missed")
    it.advance("60s").restart(2).advance("40s")
    assert (it.data("x")[2] == "missed") == returns


def test_three_mutually_isolated_nodes_accept_no_write() -> None:
    """A manager that needs a quorum: nobody may write, and nobody is promoted."""
    it = cluster().partition("0|1|2").advance("95s")
    assert [it.write(node, "x", node).type for node in range(3)] == ["fail", "fail", "fail"]
    assert [it.write(node, "x", node).type for node in range(3)] == ["fail"] * 3


def test_a_request_rejected_by_all_hosts_does_not_move_a_client_away_from_the_primary() -> None:
    """A client that begins with the primary is served over slow links too, though asking all four hosts
    would take longer than it waits (found by `capray search patroni`)."""
    link = {"floor": "100ms", "latency": {"shape": "exponential", "mean": "5ms"}}
    crash = {"kind": "crash-process", "nodes": [0], "at": 0, "for": "100ms"}
    load = {"rate": 1, "keys": 1, "delete_share": 0.3}
    raw = {"nodes": 4, "duration": "1s", "quiet": "30s", "link": link, "faults": [crash]}
    record = simulate(contended({"policy": "patroni", "workload": load, **raw}), 0)
    assert {op.node: op.type for op in record.history if op.final} == dict.fromkeys(range(4), "ok")


def test_a_killed_postmaster_is_restarted_without_a_failover() -> None:
    """recover: whoever holds the key starts its server again, and promotes it (measured: 4.7 to 22.4 s
    without a write)."""
    it = Cluster("patroni", 3, kill_at="30s", use_pg_rewind=True)
    it.write(0, "x", "kept")
    it.advance(31 * S - it.now)
    assert primaries(it) == []
    assert until(it, lambda: primaries(it)) <= 23 and primaries(it) == [0]
    assert it.read(0, "x").result == "kept"


# ---- synchronous mode ----------------------------------------------------------------------------
def test_a_backward_clock_jump_does_not_lose_the_leader_key() -> None:
    """__main__.py, schedule_next_run: the nap is reckoned by time.time(), and slept by a clock that
    nobody sets. So the leader key is kept."""
    it = cluster()
    before = replica(it, 1).agent.client.cells["leader"]
    it.begin(Fault(kind="skew", nodes=(0,), offset_us=-6 * S))
    it.advance("90s")
    assert replica(it, 1).agent.client.cells["leader"] == before


@pytest.mark.parametrize(("commit", "kept"), [("off", "before"), ("on", "last")])
def test_killing_the_postmaster_loses_unflushed_asynchronous_commits(
    commit: str, kept: str
) -> None:
    """Manual 30.4: "An immediate-mode shutdown is equivalent to a server crash, and will therefore
    cause loss of any unflushed asynchronous commits"."""
    it = cluster(kill_at="30s", synchronous_commit=commit)
    it.advance(30 * S - 50_000 - it.now)
    assert it.write(0, "x", "last").type == "ok"
    assert until(it, lambda: not primaries(it)) < 1
    until(it, lambda: primaries(it) == [0])
    assert it.read(0, "x").result == kept
    it.advance("5s")
    assert replica(it, 1).peek("x") == kept


def test_in_synchronous_mode_an_isolated_primary_blocks_and_the_sync_standby_is_promoted() -> None:
    """ "a standby will only be promoted if it is certain that the standby contains all transactions
    that may have returned a successful commit status to client"."""
    it = cluster(synchronous_mode=True, use_pg_rewind=True)
    (synchronous,) = replica(it, 0).instance.names.nodes
    it.partition("0|1,2")
    assert it.write(0, "x", "unconfirmed").type == "info"
    until(it, lambda: primaries(it) and 0 not in primaries(it))
    assert primaries(it) == [synchronous]


def test_an_unreachable_synchronous_standby_is_replaced_when_its_lease_expires() -> None:
    """sync.py, current_state: "members.get(app_name)", "if member and member.is_running". Its
    connection would count for wal_sender_timeout, 60 s."""
    it = apart(synchronous_mode=True)
    (silent,) = replica(it, 0).instance.names.nodes
    it.partition(f"{silent}|0,3,4,5,{3 - silent}")
    took = until(it, lambda: replica(it, 0).instance.names.nodes == (3 - silent,))
    assert 10 <= took <= 42, (
        "the lease was renewed up to 20 s ago, and the next turn comes within 10"
    )
    assert it.write(0, "x", 1).type == "ok"


@pytest.mark.parametrize(("strict", "answers"), [(False, True), (True, False)])
def test_without_standbys_commits_block_only_with_synchronous_mode_strict(
    strict: bool, answers: bool
) -> None:
    """process_sync_replication: "No standbys available!", synchronous_standby_names = '*'; else the
    requirement is dropped at the next turn."""
    it = Cluster(
        "patroni",
        5,
        standbys=(1, 2),
        etcd=(0, 3, 4),
        synchronous_mode=True,
        synchronous_mode_strict=strict,
    )
    it.advance("25s").crash(1).crash(2).advance("12s")
    assert (it.write(0, "x", 1).type == "ok") == answers


# ---- the client of etcd, the settings ------------------------------------------------------------
@pytest.mark.parametrize(
    ("members", "left_s", "asked"),
    [
        (3, 10, (3, 3_333_333, 1)),
        (2, 10, (2, 2_500_000, 2)),
        (1, 10, (1, 3_333_333, 3)),
        (3, 2.8, (2, 1_400_000, 1)),
        (3, 0.9, (0, 0, 0)),
    ],
)
def test_the_retry_timeout_is_divided_among_the_etcd_members(
    members: int, left_s: float, asked: tuple[int, int, int]
) -> None:
    """etcd.py, _calculate_timeouts: "No retries for clusters with 3 or more nodes", and at least a
    second for each."""
    assert calculate_timeouts(members, int(left_s * S)) == asked


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"ttl": "0s"}, "ttl"),
        ({"retry_timeout": "0s"}, "retry_timeout"),
        ({"etcd": (7,)}, "etcd"),
        ({"synchronous_mode_strict": True}, "synchronous_mode_strict"),
        ({"promotion": "manual"}, "promotion"),
        ({"standby": 0}, "standby"),
    ],
)
def test_invalid_settings_are_rejected_with_the_name_of_the_setting(
    settings: dict[str, Any], field: str
) -> None:
    with pytest.raises(InputError, match=field):
        Cluster("patroni", 3, **settings)


# ---- the start of a trial, and the list of etcd members ------------------------------------------
def test_etcd_starts_with_a_leader_and_with_leases_of_random_age() -> None:
    leaders, ages = set(), []
    for seed in range(12):
        it = Cluster("patroni", 3, seed=seed).advance("50ms")
        leaders.add(etcd_leader(it))
        store = replica(it, etcd_leader(it)).store
        ages.append(30 * S - store.keys.lessor.leases[1].until_us)
        assert replica(it, 0).agent.client.renewed_at == -ages[-1]
    assert leaders == {0, 1, 2} and 0 <= min(ages) < 3 * S and 7 * S < max(ages) < 10 * S


def test_reloading_the_member_list_can_delay_a_demotion_beyond_retry_timeout() -> None:
    """api_execute calls _load_machines_cache after each failed round, whatever the deadline. Real
    primaries of Patroni 4.1.5 on five nodes often demoted themselves after 11.0 s."""

    def failing_cycle_s(listing_order: list[int]) -> float:
        it = Cluster("patroni", 5).advance("11s").partition("0,1|2,3,4")
        client = replica(it, 0).agent.client
        client.listing_order = listing_order
        until(it, lambda: replica(it, 0).instance.state != "leader")
        return (it.now - client.renewed_at) / S - 10

    assert failing_cycle_s([0, 1, 2, 3, 4]) <= 10.1
    assert failing_cycle_s([2, 0, 1, 3, 4]) == pytest.approx(11, abs=0.11)


@pytest.mark.repeats
@pytest.mark.parametrize("seed", range(12))
def test_the_first_standby_is_synchronous_soon_after_the_start_with_every_seed(seed: int) -> None:
    scenario = {"policy": "patroni", "nodes": 5, "settings": {"synchronous_mode": True}}
    trial = Trial(contended({**scenario, "workload": {"rate": 5}}), seed)
    trial.advance(3_000_000)  # Patroni waits 2 s if the chosen standby lacks a commit.
    assert trial.nodes[0].replica.agent.client.value("sync") == [0, 1]
