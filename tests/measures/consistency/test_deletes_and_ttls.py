"""Deletes and writes with a TTL are checked as thoroughly as plain writes."""

import pytest
from support.expiring_cassandra import EXPECTED_READS, purge_scenario, successful_reads

from capray.addons.play.animation.anomalies import find_trial_anomalies
from capray.addons.play.animation.verdict import verdict_of
from capray.commands.terminal.run_output.story_outcome_text import summarize_verdict
from capray.measures.checkers.check import check
from capray.measures.findings import findings_of
from capray.measures.inputs.trial_data import trial_data_of
from capray.measures.measure import measure
from capray.policies.cassandra.missed_writes import describe_needed_repair
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

SETTINGS = {
    "cassandra": {"gc_grace": "20s", "hinted_handoff": False, "read_consistency": "ALL"},
    "redis": {"down_after": "2s", "failover_timeout": "4s"},
    "mongodb": {"w": 1, "election_timeout": "3s", "heartbeat_interval": "1s"},
    "mysql": {"promote_after": "3s", "errant_transactions": "discard"},
    "etcd": {},
}
ISOLATED_DELETE = "2s write x = 1 at A; 3s partition A|B,C; 4s delete x at A"


def scenario_of(policy, steps):
    story = {"story": "A test", "policy": policy, "nodes": 3, "settings": SETTINGS[policy]}
    return story_from_dict(story | {"steps": steps.replace("; ", "\n")}).scenario()


def verdict(record):
    anomalies = find_trial_anomalies(record)
    return summarize_verdict(record, anomalies, verdict_of(record, anomalies, "ABC"), "ABC")


@pytest.mark.parametrize(
    ("policy", "steps", "lost"),
    [
        ("redis", f"{ISOLATED_DELETE}; 15s heal", 1),
        ("redis", f"{ISOLATED_DELETE}; 15s read x at B", 1),  # The split brain never ends.
        ("redis", f"{ISOLATED_DELETE}; 15s write x = 2 at B; 16s heal", 0),
        ("redis", f"{ISOLATED_DELETE}; 15s write x = 1 at B; 16s heal", 0),
        ("redis", f"{ISOLATED_DELETE}; 15s delete x at B; 16s heal", 0),
        ("redis", "3s partition A|B,C; 4s delete x at A; 15s heal", 0),  # It removed nothing.
        ("etcd", "3s write x = 1 at A; 4s delete x at A; 5s write x = 1 at B", 0),
        ("cassandra", f"{ISOLATED_DELETE}; 30s heal", 1),
        ("cassandra", f"{ISOLATED_DELETE}; 8s heal; 15s read x at A; 40s read x at A", 0),
        ("cassandra", "1s write x = 1 at A; 2s pause C; 4s delete x at A; 40s read y at A", None),
    ],
)
def test_a_delete_is_lost_only_if_its_value_is_back(policy, steps, lost):
    record = simulate(scenario_of(policy, steps), 0)
    assert measure(record)["lost_writes"] == lost
    assert ("1 acknowledged write was lost" in verdict(record)) == bool(lost)
    assert ("not checked" in verdict(record)) == (lost is None)


@pytest.mark.parametrize(
    "steps",
    [
        "1s skew A by 1s; 2s write x = 1 at A; 2500ms {} at B; 4s read x at C",
        "1s partition A|B,C; 2s {} at A; 3s write x = 1 at B; 6s heal; 12s read x at A",
    ],
)
def test_a_delete_loses_under_last_write_wins_as_a_write_does(steps):
    written, deleted = (
        simulate(scenario_of("cassandra", steps.format(step)), 0)
        for step in ("write x = 2", "delete x")
    )
    assert measure(deleted)["discarded_writes"] == 1
    for column in ("lost_writes", "never_visible_writes", "discarded_writes", "conflicts"):
        assert measure(deleted)[column] == measure(written)[column]
    assert verdict(deleted) == verdict(written)


@pytest.mark.extended
@pytest.mark.parametrize("policy", ["cassandra", "redis", "mongodb", "mysql"])
def test_the_lost_deletes_are_those_whose_keys_clients_can_still_read(policy):
    steps = [f"{2000 + i}ms write r{i} = {i} at A" for i in range(12)] + ["5s partition A|B,C"]
    steps += [f"{3100 + 400 * i}ms delete r{i} at A" for i in range(12)] + ["35s heal"]
    steps += [f"80s read r{i} at B" for i in range(12)]
    steps.sort(key=lambda step: int(step.split()[0].replace("ms", "").replace("s", "000")))
    record = simulate(scenario_of(policy, "; ".join(steps)), 1)
    deleted = {op.key for op in record.history if (op.f, op.type) == ("delete", "ok")}
    back = deleted & {op.key for op in record.history if op.f == "read" and op.result is not None}
    assert set() < back < deleted
    assert {record.history[i].key for i in trial_data_of(record).lost} == back


@pytest.mark.parametrize(("heal", "warns"), [("8s heal", False), ("30s heal", True)])
def test_the_advice_warns_of_a_repair_only_after_gc_grace(heal, warns):
    scenario = scenario_of("cassandra", f"{ISOLATED_DELETE}; {heal}")
    note = describe_needed_repair(scenario.policy_settings, simulate(scenario, 0))
    assert "1 acknowledged write did not reach" in note
    assert ("spreads the deleted rows" in note) == warns


def test_cassandra_purges_an_expired_value_gc_grace_after_its_write():
    assert successful_reads(simulate(purge_scenario(is_real=False), 0)) == EXPECTED_READS


def loaded(policy, faults=(), **load):
    clients = [{"name": "a", "beside": 0}, {"name": "b", "beside": 1}]
    scenario = {"policy": policy, "nodes": 3, "clients": clients, "faults": list(faults)}
    return from_dict(scenario | {"workload": {"rate": 6, "keys": 8, **load}, "duration": "12s"})


CUT = {"shape": "0|1,2", "at": "3s", "for": "6s"}


@pytest.mark.repeats
@pytest.mark.parametrize("policy", ["redis", "cassandra", "etcd"])
def test_a_ttl_that_outlasts_the_trial_changes_no_result(policy):
    crash = {"kind": "crash-host", "nodes": [0, 1, 2], "at": "5s", "for": "1s"}
    plain = measure(simulate(loaded(policy, [crash]), 0))
    record = simulate(loaded(policy, [crash], ttl="1h"), 0)
    row = measure(record)
    assert {column for column in plain if row[column] != plain[column]} <= {"bytes_per_op"}
    assert findings_of(row) == findings_of(plain)
    assert check(record.history).status == plain["linearizable"]


@pytest.mark.repeats
@pytest.mark.parametrize("policy", ["cassandra", "redis", "etcd"])
@pytest.mark.parametrize("ttl", ["1900ms", "300ms", "1h"])
def test_a_healthy_cluster_with_ttls_and_deletes_has_no_anomaly(policy, ttl):
    row = measure(simulate(loaded(policy, ttl=ttl, delete_share=0.2), 0))
    assert not findings_of(row).anomalies
    assert bool(findings_of(row).unchecked) == (ttl != "1h")


def test_a_story_checks_the_keys_that_do_not_expire_and_names_the_others():
    expiring = "1s ann writes y = 1 for 2s"
    healthy = simulate(scenario_of("redis", f"{expiring}; 5s read x at A"), 0)
    assert "but y was not checked" in verdict(healthy)
    lossy = simulate(scenario_of("redis", f"{expiring}; {ISOLATED_DELETE}; 15s heal"), 0)
    assert "1 acknowledged write was lost" in verdict(lossy)
