"""MongoDB's replica sets and drivers: each rule of their sources that decides an answer."""

import pytest
from support.contention import contended

from capray.commands.support.trials.narrate_story import narrate_story
from capray.errors import InputError
from capray.measures.measure import measure
from capray.policies.mongodb.messages import FIRST, NOT_PRIMARY, AskVote, Greeting
from capray.policies.mongodb.replica import MongoDB
from capray.replica.testing import FakeLink
from capray.scenario.parse_settings import settings_of
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

S = 1_000_000


def running(nodes=3, seed=0, sync_us=0, **settings):
    """A set whose node 0 leads, and has written x = 1."""
    chosen = settings_of(MongoDB, settings)
    link = FakeLink(MongoDB, nodes, chosen, latency_us=1_000, sync_us=sync_us, seed=seed)
    assert write(link, 0, 1).outcome == "ok"
    link.run_for(S // 10)
    return link


def write(link, node, value, key="x"):
    return link.wait(link.request(node, "write", key, value), 90 * S)


def read(link, node):
    return link.wait(link.request(node, "read", "x"))


def until(link, holds, most_s=60):
    """Seconds until something is so."""
    began = link.now
    while not holds():
        link.run_for(S // 20)
        assert link.now - began < most_s * S, "it never came"
    return (link.now - began) / S


def primaries(link):
    up = [node for node in range(link.nodes) if link.is_up(node)]
    return [node for node in up if link.replica(node).is_writable]


def elected(link):
    return any(link.replica(node).state == "primary" for node in (1, 2))


def told(steps, seed=0, **fields):
    """The named requests of a story, and its record."""
    story = story_from_dict({"policy": "mongodb", "nodes": 3, "steps": steps, **fields})
    record = simulate(story.scenario(), seed)
    return sorted(record.history, key=lambda op: op.invoke), record


def took_s(op):
    return (op.complete - op.invoke) / S


# ---- who leads -----------------------------------------------------------------------------------
@pytest.mark.parametrize("seed", range(4))
def test_a_crashed_primary_is_replaced_only_after_the_election_timeout(seed):
    link = running(seed=seed)
    link.crash(0)
    assert 9.8 < until(link, lambda: primaries(link)) < 11.6


def test_failover_from_an_isolated_primary_takes_10_to_12_or_20_to_23_seconds():
    """The winner waits for the heartbeat under way, or for a whole new one."""
    waits = []
    for seed in range(16):
        link = running(seed=seed)
        link.cut("0|1,2")
        waits.append(until(link, lambda link=link: set(primaries(link)) - {0}))
    assert all(9.8 < wait < 12.1 or 19.8 < wait < 23 for wait in waits)
    assert min(waits) < 12 and max(waits) > 19


def test_without_catch_up_a_new_primary_accepts_writes_immediately():
    link = running(election_timeout="3s", catch_up_timeout="0s")
    link.cut("0|1,2")
    assert until(link, lambda: set(primaries(link)) - {0}) < 3.6
    patient = running(election_timeout="3s")
    patient.cut("0|1,2")
    assert until(patient, lambda: elected(patient)) < 3.6 and primaries(patient) == []


@pytest.mark.parametrize(("limit", "kept"), [("none", 2), ("0s", 1)])
def test_a_new_primary_catches_up_from_a_more_advanced_secondary(limit, kept):
    """Three of five vote for who lacks a write; the fourth has it."""
    fixed = {"priorities": "1,0,1,0,0", "chaining_allowed": False}
    link = running(nodes=5, w=2, catch_up_timeout=limit, **fixed)
    link.cut("0,1|2,3,4")
    assert write(link, 0, 2).outcome == "ok"
    link.crash(0, host=True)
    link.heal()
    until(link, lambda: primaries(link))
    assert link.values("x")[2] == kept


def test_a_primary_without_a_majority_steps_down_by_itself():
    link = running()
    link.cut("0|1,2")
    assert 9.8 < until(link, lambda: 0 not in primaries(link)) <= 10.05


def test_a_reachable_secondary_doubles_the_step_down_time_of_a_minority_primary():
    """It reports all whom it has heard of within the time-out; a real 8.3.7 led for 19.8 s."""
    link = running(nodes=5, w=1)
    link.cut("0,1|2,3,4")
    began = link.now
    while 0 in primaries(link):
        link.request(0, "write", "x", link.now)
        link.run_for(S // 4)
    assert 17.5 < (link.now - began) / S < 20.3


def test_an_isolated_secondary_does_not_raise_the_term():
    """The dry run, and no candidacy without a majority in sight."""
    link = running()
    link.cut("2|0,1")
    link.run_for(40 * S)
    link.heal()
    link.run_for(20 * S)
    assert [link.replica(node).term for node in range(3)] == [1, 1, 1] and primaries(link) == [0]


def test_a_vote_is_denied_for_a_stale_oplog_a_stale_term_or_a_term_already_voted_in():
    link = running(arbiters="2")
    voter, arbiter = link.replica(1), link.replica(2)
    last = voter.oplog.last

    def grants(member, term, position, dry_run=False):
        return member.election.grants(1, AskVote("", 0, term, position, dry_run))

    assert grants(voter, 1, last, dry_run=True), "though it hears a primary"
    assert not grants(voter, 1, FIRST, dry_run=True) and not grants(voter, 0, last)
    assert not grants(arbiter, 1, last, dry_run=True)
    voter.election.voted_in = 2
    assert not grants(voter, 2, last) and grants(voter, 3, last)


def test_a_vote_survives_a_power_failure():
    link = running(sync_us=2_000, priorities="1,1,0")
    link.crash(0)
    until(link, lambda: primaries(link))
    link.crash(2, host=True)
    link.restart(2)
    assert link.replica(2).election.voted_in == 2


def test_a_restarted_member_with_higher_priority_takes_over_as_primary():
    for priorities, leads in (("3,1", 0), ("1", None)):
        link = running(priorities=priorities)
        link.crash(0)
        until(link, lambda link=link: primaries(link))
        link.restart(0)
        link.run_for(9 * S)
        assert primaries(link) != [0]
        link.run_for(4 * S)
        assert (primaries(link) == [0]) is (leads == 0)


def test_a_planned_step_down_takes_milliseconds():
    link = running(step_down_at="1s")
    link.run(S + 20_000)
    assert primaries(link) == [1]


@pytest.mark.parametrize(("dead", "successor"), [(1, 3), (3, 1)])
def test_a_planned_step_down_skips_a_secondary_that_is_down(dead, successor):
    link = running(nodes=5, priorities="9,5,1,4,1", step_down_at="4s")
    link.crash(dead)
    link.run(4 * S + 20_000)
    assert primaries(link) == [successor]


def test_a_primary_rejects_writes_while_a_planned_step_down_waits_for_a_successor():
    steps = (
        "1s crash-process B\n1s crash-process C\n2s write y = 1 at A\n5s ann writes y = 2 at A\n"
    )
    steps += "6s write y = 3 at A\n14s ann writes y = 4 at A"
    settings = {"w": 1, "step_down_at": "3s", "election_timeout": "40s"}
    ops, _ = told(steps, settings=settings, workload={"deadline": "20s"})
    assert [op.type for op in ops] == ["ok", "fail", "ok", "ok"] and ops[1].error == NOT_PRIMARY
    assert ops[2].complete == 13 * S, "the driver sees no primary until the attempt ends"


@pytest.mark.parametrize(("gap_s", "least_s", "most_s"), [(19, 5.9, 8.1), (3, 4.8, 5.1)])
def test_a_primary_steps_down_after_both_secondaries_time_out(gap_s, least_s, most_s):
    """If the first secondary is long overdue, the primary waits for the second one's timeout."""
    link = running(w=1, election_timeout="8s")
    link.crash(2)
    link.run_for(gap_s * S)
    link.crash(1)
    assert least_s < until(link, lambda: not primaries(link)) < most_s


def test_a_four_member_set_elects_no_primary_after_two_crashes():
    link = running(nodes=4)
    link.crash(0)
    link.crash(1)
    link.run_for(40 * S)
    assert primaries(link) == []


def test_a_primary_with_a_hung_disk_stays_primary_and_acknowledges_no_write():
    hangs = [{"kind": "slow", "nodes": [0], "factor": 100_000, "at": "2s"}]
    ops, record = told("3s write x = 1 at B\n40s read x at B", faults=hangs, disk="fsync-2ms")
    assert ops[0].type == "info" and [role for *_, role in record.roles].count("leader") == 1


# ---- write concerns ------------------------------------------------------------------------------
@pytest.mark.parametrize(
    ("nodes", "settings", "default", "most"),
    [
        (3, {}, "majority", 2),
        (3, {"version": 4}, 1, 2),
        (3, {"arbiters": "2"}, 1, 2),
        (4, {"arbiters": "3"}, 1, 3),
        (5, {"arbiters": "4"}, "majority", 3),
        (9, {}, "majority", 4),  # seven vote
    ],
)
def test_default_write_concern_and_write_majority_depend_on_the_configuration(
    nodes, settings, default, most
):
    chosen = settings_of(MongoDB, settings)
    assert (chosen.default_w(nodes), chosen.write_majority(nodes)) == (default, most)


def test_w_1_writes_of_an_isolated_primary_are_saved_to_a_rollback_file():
    link = running(w=1, j=True)
    link.cut("0|1,2")
    assert write(link, 0, 2).outcome == write(link, 0, 7, "y").outcome == "ok"
    assert link.wait(link.request(0, "delete", "y")).outcome == "ok"
    link.run_for(25 * S)
    link.heal()
    link.run_for(15 * S)
    assert link.values("x") == [1, 1, 1]
    link.crash(0)
    link.restart(0)
    assert link.replica(0).oplog.rollback_file == [("x", 2)], "deletions are not kept"


def test_a_member_exits_if_its_rollback_exceeds_the_rollback_time_limit():
    link = running(w=1, rollback_time_limit="3s")
    link.cut("0|1,2")
    link.run_for(5 * S)
    write(link, 0, 2)
    link.run_for(20 * S)
    link.heal()
    assert until(link, lambda: not link.is_up(0)) < 15


def test_with_an_arbiter_and_a_crashed_secondary_a_majority_write_hangs():
    link = running(arbiters="2", w="majority")
    link.crash(1)
    asked = link.request(0, "write", "x", 2)
    link.run_for(60 * S)
    assert asked not in link.replies and primaries(link) == [0]


def test_a_wtimeout_error_does_not_undo_the_write():
    link = running(w=3, wtimeout="1s")
    link.crash(2)
    answer = write(link, 0, 2)
    assert (answer.outcome, answer.error) == ("info", "WriteConcernFailed: wtimeout")
    assert link.values("x") == [2, 2, None]


@pytest.mark.parametrize("settings", [{"w": 4}, {"w": 3, "arbiters": "1"}])
def test_an_unsatisfiable_write_concern_returns_an_error_but_the_write_is_applied(settings):
    ops, _ = told("1s ann writes y = 6\n2s ann reads y", settings=settings)
    assert (ops[0].type, ops[0].error, ops[1].result) == ("info", "UnsatisfiableWriteConcern", 6)


@pytest.mark.parametrize(("settings", "kept"), [({"w": 1}, 1), ({"w": 1, "j": True}, 2), ({}, 2)])
def test_only_a_journalled_write_survives_a_power_failure(settings, kept):
    link = running(nodes=1, sync_us=2_000, **settings)
    link.run_for(S)
    assert write(link, 0, 2).outcome == "ok"
    link.crash(0, host=True)
    link.restart(0)
    assert read(link, 0).result == kept


def test_a_w_0_write_reports_success_even_if_no_member_receives_the_write():
    link = running(w=0)
    link.cut("0|1,2")
    assert write(link, 1, 2).outcome == "ok" and link.values("x") == [1, 1, 1]


@pytest.mark.parametrize(("version", "shown"), [(7, 2), (8, 1)])
def test_since_version_8_a_majority_write_is_acknowledged_before_secondaries_apply(version, shown):
    link = running(version=version, apply_time="50ms")
    write(link, 0, 2)
    assert link.values("x") == [2, shown, shown]


def test_a_primary_commits_no_entry_of_an_earlier_term_by_counting():
    link = running(w=1)
    primary = link.replica(0)
    committed = primary.committed
    link.cut("0|1,2")
    write(link, 0, 2)
    link.run_for(S)
    primary.term = 2  # as if elected again, and its no-op were not written yet
    primary.peers[1].tell(primary.progress())
    primary.progressed()
    assert primary.committed == committed < primary.oplog.durable


def test_after_a_failover_majority_writes_wait_for_heartbeats_for_about_30_s():
    """The secondary's cursor waits 10 and 7 s, and its report 30 s, as a real 8.3.7 showed."""
    link = running(catch_up_timeout="0s")
    link.cut("0|1,2")
    began = link.now
    until(link, lambda: set(primaries(link)) - {0})
    new = max(primaries(link))
    ends = [(write(link, new, value).at - began) / S for value in range(2, 16)]
    assert 16.8 < ends[0] < 19.1 and ends[2] - ends[1] > 1.9 and ends[-1] - ends[-2] < 0.1


def test_a_secondary_replicates_from_another_secondary_unless_chaining_is_off():
    for allowed, value in ((True, 2), (False, 1)):
        link = running(chaining_allowed=allowed, priorities="1,0")
        link.cut_one_way(0, 2)
        write(link, 0, 2)
        link.run_for(25 * S)
        assert link.values("x") == [2, 2, value]


# ---- read concerns -------------------------------------------------------------------------------
@pytest.mark.parametrize(
    ("concern", "value"), [("local", 2), ("available", 2), ("majority", 1), ("snapshot", 1)]
)
def test_read_concern_decides_whether_an_isolated_primary_returns_uncommitted_writes(
    concern, value
):
    link = running(w=1, read_concern=concern)
    link.cut("0|1,2")
    write(link, 0, 2)
    assert read(link, 0).result == value


def test_a_linearizable_read_hangs_until_the_primary_steps_down():
    link = running(read_concern="linearizable", retry_reads=False)
    link.cut("0|1,2")
    began, answer = link.now, read(link, 0)
    assert answer.outcome == "fail" and 9.8 * S < answer.at - began < 10.1 * S


def test_a_majority_read_can_be_stale():
    link = running(read_concern="majority", read_preference="primaryPreferred")
    link.cut("0|1,2")
    link.run_for(40 * S)
    assert write(link, 1, 2).outcome == "ok" and read(link, 0).result == 1


@pytest.mark.parametrize(("causal", "value"), [(False, 1), (True, 2)])
def test_a_causal_session_waits_for_its_own_write(causal, value):
    link = running(apply_time="50ms", read_preference="secondary", causal_consistency=causal)
    write(link, 0, 2)
    assert read(link, 0).result == value


@pytest.mark.parametrize(
    ("concern", "outcome"), [("linearizable", "fail"), ("available", "fail"), ("snapshot", "ok")]
)
def test_a_causal_session_rejects_unsupported_read_concerns_after_its_first_read(concern, outcome):
    session = {"causal_consistency": True, "read_concern": concern}
    steps = "1s write y = 8 at A\n2s bob reads y\n3s bob reads y"
    ops, _ = told(steps, clients=[{"name": "bob", "settings": session}])
    assert (ops[1].result, ops[2].type) == (8, outcome)
    assert (ops[2].error or "").startswith("InvalidOptions") is (outcome == "fail")


@pytest.mark.parametrize(("concern", "seen"), [("local", [2, 1]), ("majority", [1, 1])])
def test_a_partition_breaks_monotonic_reads_of_a_causal_session_without_majority_reads(
    concern, seen
):
    """Jepsen, MongoDB 3.6.4."""
    steps = "1s write x = 1 at A\n2s partition A|B,C\n3s write x = 2 at A\n4s ann reads x\n40s ann reads x"
    session = {"causal_consistency": True, "read_concern": concern}
    ops, _ = told(steps, clients=[{"name": "ann", "settings": session}])
    assert [op.result for op in ops[2:]] == seen


@pytest.mark.parametrize(("staleness", "values"), [("0s", {1, 2}), ("90s", {2})])
def test_max_staleness_excludes_a_lagging_secondary_from_reads(staleness, values):
    settings = {"read_preference": "secondary", "max_staleness": staleness}
    reads = "".join(f"{130 + at}s ann reads x\n" for at in range(8))
    steps = f"1s ann writes x = 1\n2s partition C|A,B\n3s ann writes x = 2\n{reads}"
    ops, _ = told(steps, clients=[{"name": "ann", "settings": settings}])
    assert {op.result for op in ops[2:]} == values


# ---- drivers -------------------------------------------------------------------------------------
PATIENT = {"workload": {"deadline": "60s"}, "duration": "70s"}


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("settings", "least", "most"),
    [
        ({}, 19, 30),
        ({"connect_timeout": "30s"}, 29, 40),
        ({"connect_timeout": "5s", "heartbeat_frequency": "2s"}, 9, 23),
    ],
)
def test_a_request_to_an_unreachable_primary_waits_for_the_driver_monitor(settings, least, most):
    steps = "1s ann writes x = 1\n10s unplug A\n11s ann writes x = 2"
    ops, _ = told(steps, clients=[{"name": "ann", "settings": settings}], **PATIENT)
    assert ops[1].type == "ok" and least <= took_s(ops[1]) <= most


def test_a_socket_timeout_alone_sends_the_retry_to_the_same_member():
    settings = {"socket_timeout": "3s", "connect_timeout": "30s"}
    steps = "1s ann writes x = 1\n10s unplug A\n10.1s ann writes x = 2"
    ops, _ = told(steps, clients=[{"name": "ann", "settings": settings}], **PATIENT)
    assert ops[1].type == "info" and ops[1].node == 0


def test_a_retryable_write_is_applied_exactly_once_across_a_failover():
    """The answer is lost with the primary, and the secondaries have the entry."""
    link = running()
    asked = link.request(1, "increment", "x", 10)
    link.run_for(4_500)
    assert link.values("x") == [11, 11, 11] and asked not in link.replies
    link.crash(0)
    assert link.wait(asked).result == 11 and link.values("x") == [None, 11, 11]


def test_without_retryable_writes_a_step_down_leaves_the_write_outcome_unknown():
    link = running(retry_writes=False)
    link.cut("0|1,2")
    answer = write(link, 0, 2)
    assert (answer.outcome, answer.error) == ("info", "PrimarySteppedDown")


def test_a_write_fails_definitely_after_waiting_30_s_for_a_primary():
    link = running()
    link.crash(0)
    link.crash(1)
    link.run_for(S)
    began, answer = link.now, write(link, 2, 2)
    assert (answer.outcome, answer.at - began) == ("fail", 30 * S)


def test_a_driver_that_reaches_two_primaries_uses_the_newer_primary():
    """The old one of five leads on beside its companion."""
    steps = "5s partition A,B|C,D,E\n" + "".join(
        f"{at}s write y = {at} at A\n" for at in range(6, 15)
    )
    fields = {"nodes": 5, "settings": {"w": 1, "catch_up_timeout": "0s"}}
    ops, record = told(steps + "18s ann writes x = 1\n19s expect A leads", **fields)
    assert ops[-1].type == "ok" and ops[-1].node > 1
    assert [role for _, node, role in record.roles if node == 0] == ["leader"]


def test_a_driver_ignores_a_primary_from_an_earlier_term():
    topology = running().replica(2).driver.topology
    for node, term in ((1, 2), (0, 1)):
        topology.hear(topology.monitors[node], Greeting("", 0, "primary", term, 0, 0))
    assert topology.choose("primary") == 1


def test_a_client_connected_directly_to_a_secondary_can_read_but_not_write():
    ops, _ = told("1s ann writes x = 1\n2s ann reads x at B\n3s ann writes x = 2 at B")
    assert (ops[1].result, ops[1].node) == (1, 1)
    assert (ops[2].type, ops[2].error) == ("fail", NOT_PRIMARY)


def test_only_the_first_of_two_conditional_inserts_succeeds():
    ops, _ = told("1s ann writes x = 1 if nothing\n2s bob writes x = 2 if nothing")
    assert [op.type for op in ops] == ["ok", "fail"]


# ---- as a whole ----------------------------------------------------------------------------------
def test_remote_clients_fail_over_identically_with_and_without_lookahead_windows():
    scenario = contended(
        {
            "policy": "mongodb",
            "nodes": 3,
            "settings": {"w": 1},
            "workload": {"rate": 3, "client_placement": "outside"},
            "faults": [{"shape": "isolate-leader", "at": "2s", "for": "25s"}],
            "duration": "30s",
        }
    )
    record = simulate(scenario, 1)
    row = measure(record)
    assert record.digest() == simulate_in_windows(scenario, 1).digest()
    late = [op for op in record.history if op.node == 0 and 24 * S < op.invoke < 26 * S]
    assert row["lost_writes"] and late and all(op.type == "ok" for op in late)


@pytest.mark.parametrize(
    ("settings", "says"),
    [
        (
            {
                "max_staleness": "120s",
                "heartbeat_frequency": "111s",
                "read_preference": "secondary",
            },
            r"max_staleness: .* at least 121s \(heartbeat_frequency plus 10s\)",
        ),
        ({"arbiters": "3"}, r"setting arbiters: \[3\] is not accepted"),
        ({"priorities": "0"}, "data-bearing voter needs a priority above 0"),
        ({"max_staleness": "10s", "read_preference": "nearest"}, "max_staleness: '10s'"),
        ({"read_concern": "linearizable", "read_preference": "nearest"}, "only the primary"),
    ],
)
def test_settings_that_mongodb_would_reject_raise_an_input_error(settings, says):
    with pytest.raises(InputError, match=says):
        from_dict({"policy": "mongodb", "nodes": 3, "settings": settings})


def test_the_scenario_narration_reports_a_step_down_and_the_rolled_back_write():
    steps = "2s partition A|B,C for 25s\n3s write colour = red at A\n45s read colour at A"
    story = story_from_dict({"policy": "mongodb", "nodes": 3, "settings": {"w": 1}, "steps": steps})
    record = simulate(story.scenario(), 0)
    times = {line.said: line.at_us for line in narrate_story(story, record, measure(record)).lines}
    assert 10 * S < times["A steps down"] <= 12 * S
    assert times["A rolls back the write of red to colour"] > 27 * S


# ---- chained replication -------------------------------------------------------------------------
@pytest.mark.parametrize(("sources", "least", "most"), [([], 12, 20.1), ([0, 3, 0, 0, 3], 9, 10.1)])
def test_a_primary_steps_down_sooner_if_its_secondary_replicates_from_the_other_side(
    sources, least, most
):
    """Real MongoDB 8.3.7 stepped down after 17.8 to 19.7 s without a chain, and after 10.0 s with
    this one."""
    link = running(5, sync_sources=sources)
    link.run_for(5 * S)
    write(link, 0, 2)
    link.run_for(S // 10)
    assert link.values("x") == [2] * 5
    link.cut([[0, 1], [2, 3, 4]])
    assert least <= until(link, lambda: 0 not in primaries(link)) <= most


@pytest.mark.parametrize(
    "settings",
    [
        {"sync_sources": [0, 0]},
        {"sync_sources": [0, 2, 1]},
        {"sync_sources": [0, 1, 0]},
        {"sync_sources": [1, 0, 0]},
        {"sync_sources": [0, 0, 3]},
        {"sync_sources": [0, 2, 0], "arbiters": [2]},
        {"sync_sources": [0, 0, 1], "chaining_allowed": False},
    ],
)
def test_sync_sources_must_lead_to_the_primary(settings):
    with pytest.raises(InputError, match="sync_sources"):
        from_dict({"policy": "mongodb", "nodes": 3, "settings": settings})
