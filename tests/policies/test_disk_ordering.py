"""Messages that must not overtake a disk sync, checked with the policies' invariants."""

from support.contention import contended

from capray.addons.searching.evaluate import run
from capray.addons.searching.invariant_monitor import invariants_of


def run_checked(invariant: str, seed: int, **fields):
    scenario = contended({"nodes": 3, "quiet": "0s", **fields})
    return run(scenario, seed, {invariant: invariants_of(scenario.policy_class)[invariant]})


def test_a_redis_ping_does_not_overtake_a_write_that_waits_for_the_disk() -> None:
    ended = run_checked(
        "same-state",
        seed=0,
        policy="redis",
        duration="3s",
        disk={"shape": "exponential", "mean": "100ms"},
        workload={"rate": 10, "keys": 2},
        settings={"appendonly": "always", "repl_ping_replica_period": "1s"},
    )
    assert not ended.noticed
    assert any(not entry.key for entry in ended.trial.nodes[1].replica.server.log)


def test_a_kafka_controller_leads_only_after_its_own_vote_is_on_disk() -> None:
    ended = run_checked(
        "elected-by-majority",
        seed=2,
        policy="kafka",
        duration="4s",
        disk={"shape": "exponential", "mean": "100ms"},
        workload={"rate": 1, "keys": 1},
        settings={"start": "100ms", "start_jitter": "0s"},
        faults=[{"kind": "crash-process", "nodes": [0, 1, 2], "at": "1s", "for": "100ms"}],
    )
    assert not ended.noticed
    assert any(node.replica.quorum.state == "leader" for node in ended.trial.nodes)
