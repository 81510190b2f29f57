"""Kafka 4.1 as its documentation and sources have it: who acknowledges a write, who is in sync, who
leads, what is cut off. Times are microseconds."""

import os
import random
from itertools import pairwise
from typing import Any

import pytest
from support.contention import contended

from capray.measures.inputs.phases import is_ok
from capray.policies.kafka.connections import Connections, backoff
from capray.policies.kafka.kraft.elections import Rules, build_partition_change
from capray.policies.kafka.kraft.metadata import NOBODY, Epochs, Partition
from capray.policies.kafka.log import FENCED_PRODUCER, OUT_OF_ORDER, Batch, Log
from capray.policies.kafka.messages import Answer, AskVersions
from capray.policies.kafka.replica import Kafka
from capray.policies.kafka.settings import KafkaSettings
from capray.record.record import Record
from capray.replica import Stream
from capray.replica.testing import FakeLink, withstands
from capray.simulation.trial import simulate

S = 1_000_000
FULL = bool(os.environ.get("CAPRAY_FULL"))
SCHEDULES = 200 if FULL else 4


def cluster(nodes: int = 3, **settings: Any) -> FakeLink:
    """A cluster with a partition `x` that broker 0 leads, and one record in it; 1 has the active
    controller."""
    if "controllers" not in settings:
        settings = {"active_controller": 1, **settings}
    link = FakeLink(Kafka, nodes, KafkaSettings(**settings))
    assert link.wait(link.request(0, "append", "x", "first")).outcome == "ok"
    link.run(3 * S)
    return link


def replica(link: FakeLink, node: int) -> Any:
    return link.replica(node).broker.partitions["x"]


def leads_at(link: FakeLink, node: int) -> int:
    """When a node was first told to lead."""
    return next(at for at, who, role in link.role_changes if (who, role) == (node, "leader"))


# ---- writes and reads ----------------------------------------------------------------------------
def test_with_acks_all_a_write_waits_for_all_in_sync_replicas() -> None:
    """DelayedProduce: it is answered once the high watermark has passed it."""
    link = cluster()
    link.cut([[0, 1], [2]])
    write = link.request(0, "append", "x", "second")
    link.run_for(5 * S)
    assert write not in link.replies and link.values("x")[1] == ["first", "second"]
    assert link.wait(write).at > 8 * S  # the controller has taken 2 out of the set
    assert replica(link, 0).isr == {0, 1}


@pytest.mark.parametrize(("acks", "result"), [(1, 1), (0, None)])
def test_without_acks_all_an_isolated_leader_accepts_writes_that_are_later_truncated(
    acks: Any, result: int | None
) -> None:
    """It learns from the metadata log alone that it does not lead any more; then it cuts its log where
    the leader epochs part (AbstractFetcherThread.truncateOnFetchResponse)."""
    link = cluster(acks=acks)
    link.run_for(S)
    link.cut([[0], [1, 2]])
    link.run_for(20 * S)
    lost = link.request(0, "append", "x", "lost")
    assert link.wait(lost).outcome == "ok" and link.replies[lost].result == result
    assert link.wait(link.request(1, "append", "x", "kept")).outcome == "ok"
    link.run_for(S)
    assert link.values("x") == [["first", "lost"], ["first", "kept"], ["first", "kept"]]
    link.heal()
    link.run_for(20 * S)
    assert link.values("x") == [["first", "kept"]] * 3
    dropped = [v for v in link.versions if v.kind == "discard"]
    assert [(v.node, v.value, v.order) for v in dropped] == [(0, "lost", (1, 0))]


def test_an_unconnected_follower_retries_about_every_ten_seconds() -> None:
    """BrokerBlockingSender.sendRequest: networkClient.close(sourceBroker.idString), after which nobody
    remembers how often a dial has failed. Seen at 32 fetching threads of a real 4.1.1: each patience was
    8.1 to 11.9 s, and a second's pause came before the next dial."""
    dials: list[float] = []

    class Watched(Kafka):
        def connect_named(self, peer: int, name: str) -> None:
            if (self.node, peer) == (2, 0) and name.startswith("fetch"):
                dials.append(self.now / S)
            super().connect_named(peer, name)

    link = FakeLink(Watched, 4, KafkaSettings(controllers=(3,)))
    assert link.wait(link.request(0, "append", "x", "first")).outcome == "ok"
    link.cut_one_way(0, 2)
    link.cut_one_way(2, 0)
    dials.clear()
    link.run_for(150 * S)
    pauses = [after - before - 1 for before, after in pairwise(dials)]
    # one that wakes just in time may sleep as long again
    assert len(pauses) >= 4 and all(8 <= each < 12.1 or 16 <= each < 24.1 for each in pauses), (
        pauses
    )


@pytest.mark.extended
def test_with_timer_slack_a_producer_keeps_retrying_the_isolated_leader() -> None:
    """Linux, select.c, select_estimate_accuracy: a thousandth. So the broker's REQUEST_TIMED_OUT comes
    before the client has closed the connection, each time: seen at 16 of 16 real producers."""
    own = {"timer_slack": True}
    cut = {"kind": "partition", "shape": "0|1,2,3,4,5", "at": "10s", "for": "70s"}
    ensemble = {"controllers": [3, 4, 5], "min_insync_replicas": 2, **own}
    load = {"keys": 1, "rate": 0, "arrivals": "blocking", "deadline": "100s"}
    app = {"name": "app", "read_share": 0.0, "rate": 5.0, "settings": own}
    setup = {
        "policy": "kafka",
        "nodes": 6,
        "settings": ensemble,
        "workload": load,
        "clients": [app],
    }
    scenario = contended({**setup, "faults": [cut], "duration": "100s"})
    for seed in range(4 if FULL else 2):
        record = simulate(scenario, seed)
        during = [op for op in record.history if is_ok(op) and 15 * S < (op.complete or 0) < 80 * S]
        assert not during


def test_consumers_see_records_only_up_to_the_high_watermark() -> None:
    """Partition.fetchRecords reads up to the high watermark."""
    link = cluster(acks=1)
    assert link.wait(link.request(1, "poll", "x")).result == [[0, "first"]]
    link.cut([[0, 1], [2]])
    assert link.wait(link.request(0, "append", "x", "second")).outcome == "ok"
    assert link.wait(link.request(1, "poll", "x")).result == []
    link.run_for(11 * S)
    assert link.wait(link.request(1, "poll", "x")).result == [[1, "second"]]
    assert link.wait(link.request(1, "poll", "x", 0)).result == [[0, "first"], [1, "second"]]


def test_below_min_insync_replicas_no_write_is_appended_or_acknowledged() -> None:
    """min.insync.replicas: NOT_ENOUGH_REPLICAS; and Partition.maybeIncrementLeaderHW does nothing
    under it."""
    link = cluster(min_insync_replicas=3)
    link.cut([[0, 1], [2]])
    link.run_for(12 * S)
    high = replica(link, 0).high_watermark
    write = link.request(0, "append", "x", "second")
    link.run_for(20 * S)
    assert write not in link.replies and link.values("x")[0] == ["first"]
    assert replica(link, 0).high_watermark == high == 1
    link.heal()
    assert link.wait(write).result == 1


# ---- who lives, who leads ------------------------------------------------------------------------
def test_an_isolated_leader_is_replaced_after_the_broker_session_timeout() -> None:
    """BrokerHeartbeatTracker: 9 s without a heartbeat; the controller looks each eighth of that."""
    for phase in range(4):
        link = cluster()
        link.run_for(phase * 500_000)
        cut = link.now
        link.cut([[0], [1, 2]])
        link.run_for(12 * S)
        assert 7 * S <= leads_at(link, 1) - cut <= 10.2 * S


def test_unreachable_brokers_are_fenced_sequentially() -> None:
    """maybeFenceOneStaleBroker"""
    link = cluster(5, active_controller=3)
    link.cut([[0, 1], [2, 3, 4]])
    seen = []
    for _ in range(150):
        link.run_for(S // 10)
        fenced = [b.node for b in link.replica(3).image.brokers.values() if b.fenced]
        if fenced not in seen:
            seen.append(fenced)
    assert seen == [[], [0], [0, 1]]


def test_broker_sessions_restart_if_the_active_controller_also_fails_over() -> None:
    """ClusterControlManager.activate; the other controllers need two to four seconds first."""
    link = cluster(active_controller=0)
    link.run(5 * S)
    link.cut([[0], [1, 2]])
    link.run_for(14 * S)
    assert 10.5 * S <= leads_at(link, 1) - 5 * S <= 13.5 * S


ALL, NONE = Rules(2, False, True), Rules(2, False, False)
UNCLEAN = Rules(1, True, True)
HEALTHY = Partition("x", (0, 1, 2), (0, 1, 2), 0)
ALONE = Partition("x", (0, 1, 2), (0,), 0, 0, 2)


@pytest.mark.parametrize(
    ("old", "isr", "rules", "alive", "isr_then", "leader", "elr"),
    [
        pytest.param(HEALTHY, (1, 2), ALL, {1, 2}, (1, 2), 1, (), id="the first in sync"),
        pytest.param(HEALTHY, (0, 2), ALL, {0, 2}, (0, 2), 0, (), id="who leads stays"),
        pytest.param(HEALTHY, (0,), ALL, {0}, (0,), 0, (1, 2), id="who left is eligible"),
        pytest.param(ALONE, (), ALL, {1, 2}, (), NOBODY, (0,), id="nobody has all"),
        pytest.param(ALONE, (), UNCLEAN, {2}, (2,), 2, (), id="unclean: who lives"),
        pytest.param(ALONE, (), NONE, {1}, (0,), NOBODY, (), id="the set is never empty"),
        pytest.param(
            Partition("x", (0, 1, 2), (0,), 0, 0, 2, (1, 2)),
            *((), ALL, {1}, (1,), 1, (0, 2)),
            id="an eligible one leads alone",
        ),
        pytest.param(
            Partition("x", (0, 1, 2), (), NOBODY, 1, 3, (), 0),
            *((), ALL, {0, 1}, (0,), 0, ()),
            id="who led last is back",
        ),
    ],
)
def test_the_controller_elects_a_leader_by_the_isr_and_elr_rules(
    old: Partition, isr: Any, rules: Rules, alive: set[int], isr_then: Any, leader: int, elr: Any
) -> None:
    """PartitionChangeBuilder.electAnyLeader, canElectLastKnownLeader, maybePopulateTargetElr."""
    new = build_partition_change(old, isr, rules, alive.__contains__) or old
    assert (new.isr, new.leader, new.elr) == (isr_then, leader, elr)
    assert new.leader_epoch - old.leader_epoch == (leader != old.leader)


def test_leadership_returns_to_the_preferred_replica_at_the_imbalance_check() -> None:
    """leader.imbalance.check.interval.seconds"""
    link = cluster(leader_imbalance_check_interval_us=60 * S)
    link.cut([[0], [1, 2]])
    link.run_for(15 * S)
    link.heal()
    link.run_for(20 * S)
    assert [replica(link, node).leads for node in range(3)] == [False, True, False]
    link.run_for(40 * S)
    assert [replica(link, node).leads for node in range(3)] == [True, False, False]


def test_a_restarted_broker_re_registers_catches_up_and_rejoins_the_isr() -> None:
    """ClusterControlManager.registerBroker: refused while its predecessor's session lives, then taken
    out of the sets before it is unfenced."""
    link = cluster()
    epoch = link.replica(1).image.brokers[1].epoch
    link.crash(1)
    link.restart(1)
    link.run_for(7 * S)
    assert link.replica(1).broker.life.epoch == NOBODY  # DUPLICATE_BROKER_REGISTRATION
    link.run_for(20 * S)
    assert link.replica(1).broker.life.epoch > epoch
    assert "lagging" in [role for _, node, role in link.role_changes if node == 1]
    assert replica(link, 0).isr == {0, 1, 2} and link.values("x") == [["first"]] * 3


# ---- who is in sync ------------------------------------------------------------------------------
def test_the_leader_drops_an_unfenced_follower_from_the_isr_after_replica_lag_time_max() -> None:
    """Partition.maybeShrinkIsr: behind for replica.lag.time.max.ms, looked at each half of it."""
    link = cluster(6, controllers=(3, 4, 5), acks=1)
    link.run_for(S)
    link.cut_one_way(0, 1)
    link.cut_one_way(1, 0)
    cut = link.now
    link.request(0, "append", "x", "second")
    while 1 in replica(link, 0).isr:
        link.run_for(S)
    assert 29 * S <= link.now - cut <= 46 * S
    assert replica(link, 0).isr == {0, 2} and replica(link, 0).leads


def test_a_follower_joins_the_isr_only_at_the_high_watermark_with_a_valid_broker_epoch() -> None:
    """Partition.canAddReplicaToIsr, isReplicaIsrEligible: not fenced, and the process that is
    registered."""
    link = cluster()
    leader = replica(link, 0)
    leader.isr = {0, 2}
    follower = leader.followers[1]
    for epoch, end, joins in ((99, 1, False), (1, 0, False), (1, 1, True)):
        position = link.replica(1).broker.fetchers[0]._position(replica(link, 1))
        leader.fetched_by(1, type(position)("x", end, 0, 0), epoch)
        assert (leader.wished == {0, 1, 2}) is joins, follower


# ---- logs ----------------------------------------------------------------------------------------
def batch(sequence: int, count: int = 1, epoch: int = 0) -> Batch:
    return Batch(0, 0, 7, epoch, sequence, tuple(range(count)))


def test_producer_sequence_numbers_detect_duplicate_and_out_of_order_batches() -> None:
    """ProducerAppendInfo.checkSequence, ProducerStateEntry: the last five batches."""
    log = Log()
    assert log.check(batch(40)) == ("", -1)  # of an unknown producer any will do
    for number in range(0, 14, 2):
        sent = batch(number, 2)
        log.append(Batch(log.end, 0, 7, 0, number, sent.values))
    assert log.check(batch(12, 2)) == ("", 12) and log.check(batch(4, 2)) == ("", 4)
    assert log.check(batch(2, 2)) == (OUT_OF_ORDER, -1)  # older than those: not known to be there
    assert log.check(batch(14)) == ("", -1) and log.check(batch(15)) == (OUT_OF_ORDER, -1)
    assert log.check(batch(0, epoch=1)) == ("", -1)
    assert log.check(batch(3, epoch=1)) == (OUT_OF_ORDER, -1)
    assert log.check(batch(0, epoch=-1)) == (FENCED_PRODUCER, -1)


def test_truncation_by_leader_epoch_ends_at_the_common_log_prefix() -> None:
    """divergingEpoch: whatever two leaders have written, a follower that goes back as it is told ends
    with the part that both have."""
    draw = random.Random(1)
    for _ in range(300):
        common = sorted(draw.choices(range(4), k=draw.randrange(5)))
        # an epoch has one leader: what parts, parts by epochs
        mine = common + sorted(draw.choices((4, 6), k=draw.randrange(4)))
        its = common + sorted(draw.choices((5, 7), k=draw.randrange(4)))
        leader, follower = epochs(mine), epochs(its)
        end = len(its)
        while (parts := leader.parts(follower.last, end, len(mine))) is not None:
            back = min(parts[1], follower.end_of(parts[0], end)[1])
            assert back < end
            end = back
            follower.cut(end)
        assert its[:end] == mine[:end] and end >= len(common)


def epochs(log: list[int]) -> Epochs:
    found = Epochs()
    for offset, epoch in enumerate(log):
        found.note(epoch, offset)
    return found


def test_a_lone_controller_elects_itself_immediately_and_stays_leader() -> None:
    """KafkaRaftClient.initialize, LeaderState.timeUntilCheckQuorumExpires"""
    link = FakeLink(Kafka, 1, KafkaSettings(start_us=0, start_jitter_us=0))
    quorum = link.replica(0).quorum
    link.run(20 * S)
    assert (quorum.state, quorum.epoch) == ("leader", 1)
    link.crash(0)
    link.restart(0)
    link.run_for(S)
    quorum = link.replica(0).quorum
    assert (quorum.state, quorum.epoch) == ("leader", 2)


def test_a_resigned_controller_is_re_elected_when_the_other_controller_restarts() -> None:
    """QuorumState.transitionToUnattached: from Resigned in the next epoch. In its own the other one,
    whose log is shorter, would wait for it for ever."""
    link = cluster(2, broker_session_timeout_us=2 * S, start_us=0, start_jitter_us=0)
    link.crash(0)
    link.run_for(10 * S)
    link.restart(0)
    link.run_for(15 * S)
    assert [link.replica(node).quorum.leader for node in (0, 1)] == [1, 1]


@pytest.mark.parametrize("name", ["replica_lag_time_max_us", "replica_socket_timeout_us"])
def test_replica_fetch_wait_max_must_not_exceed_the_lag_time_or_the_socket_timeout(
    name: str,
) -> None:
    """KafkaConfig.validateValues"""
    short = KafkaSettings(replica_fetch_wait_max_us=2 * S, **{name: S})
    assert [f"setting {name[:-3]}: '1s' is not accepted" in one for one in short.problems(3)] == [
        True
    ]
    assert not KafkaSettings(replica_fetch_wait_max_us=S, **{name: S}).problems(3)


def test_a_late_response_to_a_crashed_process_is_ignored_after_the_restart() -> None:
    """An answer goes by the socket of its question, and that died with the process."""

    def asking(now: int, heard: list[Any]) -> tuple[Connections, Answer]:
        owner = Kafka(0, 3, KafkaSettings(), Stream(0, "replica", 0))
        owner.now = now
        thread = Connections(owner, "producer", lambda: None, 30 * S)
        thread.ask(1, heard.append, AskVersions)
        return thread, Answer("producer", owner.effects[0][2].number, "")

    heard: list[Any] = []
    _, late = asking(1 * S, [])
    successor, own = asking(9 * S, heard)
    successor.answered(1, late)
    assert not heard
    successor.answered(1, own)
    assert heard == [own]


def keeps_what_it_acknowledged(record: Record) -> None:
    """Whether each log has, in the end, all that clients were told is in it."""
    polls = [op for op in record.history if op.final and op.type == "ok"]
    logs = {op.key: {value for _, value in op.result} for op in polls}
    appends = [op for op in record.history if op.f == "append" and op.type == "ok"]
    gone = [f"{op.key} {op.value}" for op in appends if op.value not in logs.get(op.key, ())]
    assert not gone, f"lost: {', '.join(gone)}"


@pytest.mark.extended
def test_acks_all_keeps_acknowledged_writes_and_recovers_under_random_faults() -> None:
    """With acks=all and a minimum of two; hosts that lose power lose what their disks did not have. A
    start takes up to 6.5 s here, and a silent connection 30 s."""
    more = {"settings": {"min_insync_replicas": 2}, "quiet_us": 60_000_000, "duration_us": 20 * S}
    network = ("partition", "pause", "slow", "skew", "link")
    withstands("kafka", [keeps_what_it_acknowledged], faults=network, schedules=SCHEDULES, **more)
    withstands("kafka", ["responsive"], schedules=SCHEDULES, **more)


# ---- backoff, and the state at the start ---------------------------------------------------------
def test_the_jitter_never_lifts_a_backoff_above_its_maximum() -> None:
    """ExponentialBackoff.backoff. No connection timeout in real logs exceeded 30 s, and many were
    exactly 30 s."""
    owner = Kafka(0, 3, KafkaSettings(), Stream(0, "test"))
    pauses = [backoff(owner, (10 * S, 30 * S), 2) for _ in range(100)]
    assert 24 * S <= min(pauses) < 25 * S and max(pauses) == 30 * S
    assert 35 < pauses.count(30 * S) < 65
    assert {backoff(owner, (2 * S, S), failures) for failures in range(9)} == {S}


@pytest.mark.parametrize("clients", [[], [{"count": 1, "beside": 0}]])
def test_clients_know_the_leaders_before_their_first_request(clients: list[Any]) -> None:
    """Without the controller, nobody could create the topic partition or name its leader."""
    crash = {"kind": "crash-host", "nodes": [1, 2], "at": "1us"}
    fields = {"nodes": 3, "settings": {"acks": 1}, "duration": "2s", "faults": [crash]}
    fields["clients"] = [{**client, "settings": {"acks": 1}} for client in clients]
    load = {"rate": 10, "keys": 1, "read_share": 0.0}
    record = simulate(contended({"policy": "kafka", "workload": load, **fields}), 0)
    appends = [op for op in record.history if op.f == "append" and op.node not in (1, 2)]
    assert appends and all(map(is_ok, appends))


@pytest.mark.extended
def test_a_refresh_that_is_due_at_a_disconnect_keeps_a_producer_with_its_isolated_leader() -> None:
    """NetworkClient.handleServerDisconnect counts that refresh as failed, so it backs off."""

    def outages_s(max_age: str) -> set[int]:
        settings = {"acks": 1, "metadata_max_age": max_age}
        client = {"beside": 1, "read_share": 0.0, "rate": 1.0, "settings": settings}
        fault = {"shape": "isolate", "nodes": [0], "at": "3s", "for": "60s"}
        load = {"keys": 1, "deadline": "65s", "arrivals": "blocking"}
        fields = {"nodes": 3, "duration": "70s", "faults": [fault], "clients": [client]}
        scenario = contended({"policy": "kafka", "workload": load, **fields})
        histories = (simulate(scenario, seed).history for seed in range(4))
        waits = ([op.complete - op.invoke for op in ops if is_ok(op)] for ops in histories)
        return {round(max(own) / S, -1) for own in waits}

    assert outages_s("5min") == {30} and 60 in outages_s("10s")


def test_a_running_client_asks_only_brokers_for_metadata() -> None:
    """A controller would refuse the connection, which counts as a failed refresh."""
    fields = {"nodes": 4, "settings": {"controllers": [3]}, "clients": [{}]}
    client = contended({"policy": "kafka", **fields}).resolved().replica_on(4, Stream(0, "test"))
    assert client.java.producer.nodes == (0, 1, 2, 3)
    client.workload_keys = 1
    client.on_start()
    assert client.java.producer.nodes == (0, 1, 2)
