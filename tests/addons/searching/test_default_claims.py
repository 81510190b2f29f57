"""What a store is held to follows from its settings, and from the faults of a schedule."""

import pytest

from capray.addons.guarantees.promised import list_missing_promises
from capray.addons.searching.default_claims import Promises
from capray.addons.searching.evaluate import run, run_and_check_claim
from capray.addons.searching.generate import parse_scenario_quietly
from capray.policies import POLICIES, load
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import story_from_dict

FAULTS = {
    "partition": {"shape": "isolate", "at": "1s", "for": "1s"},
    "crash": {"kind": "crash-process", "nodes": [1], "at": "1s", "for": "1s"},
    "crash-all-hosts": {"kind": "crash-host", "nodes": [1], "at": "30s", "for": "1s"},
}
# policy and settings | a fault | claims that are made, and with ! those that are not
CASES = """
kafka | crash | linearizable no-lost-writes responsive responsive-with-majority
kafka default_replication_factor=1 | crash | !responsive-with-majority
cloudnativepg | partition | converges
omnipaxos | crash | responsive converges
kafka acks=1 | crash | !linearizable !no-lost-acknowledged-writes
kafka unclean_leader_election_enable=true | partition | !linearizable !no-lost-acknowledged-writes
kafka enable_idempotence=false | partition | !linearizable no-lost-acknowledged-writes
postgres | crash | linearizable no-lost-writes
postgres synchronous_commit=off | crash | !linearizable !no-lost-writes
postgres synchronous_commit=off | partition | linearizable
patroni | partition | !no-lost-acknowledged-writes !converges
patroni synchronous_mode=true use_pg_rewind=true | crash-all-hosts | no-lost-acknowledged-writes converges
patroni synchronous_mode=true | partition | !no-lost-acknowledged-writes
patroni synchronous_mode=true synchronous_commit=local | crash-all-hosts | !no-lost-acknowledged-writes
cassandra write_consistency=LOCAL_QUORUM read_consistency=TWO | partition | linearizable
cassandra write_consistency=ALL | partition | regular !linearizable
cassandra write_consistency=TWO | partition | eventual !regular
cassandra write_consistency=TWO read_consistency=TWO replication_factor=5 | partition | eventual
cassandra write_consistency=QUORUM read_consistency=QUORUM | crash-all-hosts | !linearizable
cassandra write_consistency=ALL read_consistency=QUORUM | crash-all-hosts | linearizable
cassandra write_consistency=TWO read_consistency=TWO commitlog_sync=batch | crash-all-hosts | linearizable
cassandra write_consistency=SERIAL read_consistency=SERIAL | partition | converges
cassandra write_consistency=SERIAL read_consistency=SERIAL | crash | !converges
cassandra hinted_handoff=false | partition | no-lost-writes !eventual !converges
dynamo anti_entropy_interval=0 | partition | no-lost-writes !converges
mongodb | crash | no-lost-acknowledged-writes !linearizable
mongodb version=4 | crash | !no-lost-acknowledged-writes
mongodb read_concern=linearizable | partition | linearizable
mysql replication=semisync | crash-all-hosts | linearizable converges responsive
mysql replication=semisync promote_after=5s | partition | !no-lost-acknowledged-writes
mysql replication=group | partition | no-lost-acknowledged-writes !linearizable responsive converges
mysql replication=group group_replication_consistency=BEFORE | crash-all-hosts | linearizable
mysql replication=group group_replication_consistency=BEFORE routing=local | partition | linearizable
mysql replication=group group_replication_consistency=BEFORE routing=local | crash | !linearizable
"""


@pytest.mark.parametrize("case", CASES.strip().splitlines())
def test_the_default_properties_depend_on_the_settings_and_faults(case: str) -> None:
    (policy, *pairs), (fault,), claims = map(str.split, case.split("|"))
    settings = dict(pair.split("=") for pair in pairs)
    scenario = parse_scenario_quietly(
        {"policy": policy, "settings": settings, "faults": [FAULTS[fault]]}
    )
    made = Promises(load(policy), settings).of(scenario)
    assert [
        one if one in made else f"!{one}" for one in (it.lstrip("!") for it in claims)
    ] == claims


def patroni_says(steps: str, rewinds: bool) -> tuple[str, str]:
    """Two servers that write apart: what `converges` says if it is named, and if it is promised."""
    times = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "3s"}
    settings = {**times, "use_pg_rewind": rewinds, "standbys": [1], "etcd": [2, 3, 4]}
    steps += """
        1.5s  partition A-B for 60s
        10s   write x = 1 at A
        11s   crash-process A for 60s
        50s   write y = 2 at B
        100s  read x at A"""
    story = story_from_dict({"policy": "patroni", "nodes": 5, "settings": settings, "steps": steps})
    asked = story.scenario(), 0, "converges"
    return run_and_check_claim(*asked), run_and_check_claim(
        *asked, Promises(load("patroni"), settings)
    )


def test_patroni_may_diverge_if_two_promotions_get_the_same_timeline_number() -> None:
    """rewind.py, _check_timeline_and_lsn: `local_timeline == primary_timeline` needs no rewind. After
    its restart A is promoted to timeline 2, and so is B, which has not heard of that."""
    named, promised = patroni_says("1s crash-process A for 1s", rewinds=True)
    assert "x is 1 on node 0, nothing on node 1" in named and not promised


@pytest.mark.extended
def test_any_other_patroni_divergence_is_a_violation_unless_it_needs_an_operator(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert patroni_says("", rewinds=True) == ("", "")
    assert not patroni_says("", rewinds=False)[1]
    monkeypatch.setattr(
        "capray.addons.searching.default_claims.work_for_an_operator", lambda trial: {}
    )
    named, promised = patroni_says("", rewinds=False)
    assert "replicas do not converge" in named and promised == named


def mysql_says(policy: str, steps: str) -> tuple[str, str]:
    """Return the complaints about lost writes if the claim is named, and if it is a default."""
    settings = {"replication": "group", "group_replication_member_expel_timeout": "0s"}
    story = story_from_dict({"policy": policy, "nodes": 3, "settings": settings, "steps": steps})
    asked = story.scenario(), 0, "no-lost-acknowledged-writes"
    promises = Promises(load("mysql"), settings)
    return run_and_check_claim(*asked), run_and_check_claim(*asked, promises)


def test_a_stopped_mysql_group_is_exempt_if_only_its_expelled_primary_lacks_a_write() -> None:
    steps = """
        1s   pause A for 12s
        10s  write x = 1 at B, expect ok
        11s  crash-process B for 1s
        11s  crash-process C for 1s
        30s  read x at A"""
    named, promised = mysql_says("mysql", steps)
    assert "is lost: x = 1" in named and not promised


def test_a_lost_mysql_write_is_a_violation_if_the_primary_has_a_majority() -> None:
    steps = """
        1s   partition A|B,C for 20s
        2s   write x = 1 at A, expect ok
        10s  write y = 1 at B, expect ok
        11s  crash-process A"""
    named, promised = mysql_says("broken.mysql:CommitsWithoutMajority", steps)
    assert "is lost: x = 1" in named and promised == named


def test_postgres_may_lose_the_writes_that_a_promoted_standby_committed_alone() -> None:
    failover = {"promotion": "automatic", "failover_timeout": "4s", "monitor_interval": "1s"}
    settings = {
        "standby": 1,
        "synchronous": True,
        "after_promotion": "alone",
        "rejoin": "rewind",
        **failover,
    }
    steps = """
        1s   pause A for 8s
        8s   partition A-B for 10s
        8s   write x = 1 at B
        48s  read x at A"""
    raw = {"policy": "postgres", "nodes": 2, "settings": settings, "steps": steps}
    asked = story_from_dict(raw).scenario(), 0, "no-lost-acknowledged-writes"
    assert "is lost" in run_and_check_claim(*asked)
    assert not run_and_check_claim(*asked, Promises(load("postgres"), settings))


def test_restarts_of_a_postgres_primary_excuse_no_lost_write() -> None:
    failover = {"promotion": "automatic", "failover_timeout": "20s"}
    settings = {"standby": 1, "synchronous": True, "after_promotion": "alone", **failover}
    faults = [{"kind": "crash-process", "nodes": [0], "at": at, "for": "1s"} for at in ("2s", "8s")]
    raw = {"policy": "postgres", "nodes": 2, "settings": settings, "faults": faults}
    ended = run(parse_scenario_quietly({**raw, "duration": "15s"}), 0)
    assert [node for _, node, role in ended.record.roles if role == "leader"] == [0, 0, 0]
    assert not Promises(load("postgres"), settings).excuses("no-lost-acknowledged-writes", ended)


def test_a_kafka_partition_may_stay_offline_only_while_its_last_in_sync_replica_is_down() -> None:
    def is_excused(steps: str) -> bool:
        settings = {"replica_lag_time_max": "2s", "controllers": [3], "brokers": [0, 1, 2]}
        steps = f"1s send x 1 at A\n{steps}\n25s crash-process A\n50s send x 2 at B"
        story = story_from_dict(
            {"policy": "kafka", "nodes": 4, "settings": settings, "steps": steps}
        )
        return Promises(load("kafka"), settings).excuses("recovers", run(story.scenario(), 0))

    assert is_excused("5s crash-process B for 25s\n5s crash-process C for 25s")
    assert not is_excused("")


@pytest.mark.parametrize("policy", POLICIES)
def test_a_summary_and_the_search_agree_on_who_promises_linearizability(policy):
    for faults in ([], [{"shape": "majority", "at": "1s"}], [{"kind": "crash-host", "at": "1s"}]):
        scenario = from_dict({"policy": policy, "nodes": 3, "faults": faults})
        claims = Promises(scenario.policy_class, {}).of(scenario)
        missing = list_missing_promises(scenario, scenario.policy_settings)
        assert ("linearizability" not in missing) == ("linearizable" in claims)
