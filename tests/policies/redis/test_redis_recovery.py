"""The phase of the Sentinels' pings, and the work that keeps a Redis trial running."""

from support.contention import contended
from support.redis_cluster import S

from capray.simulation.trial import Trial


def first_ping_us(seed, **fields):
    trial = Trial(contended({"policy": "redis", "nodes": 3, **fields}), seed)
    trial.advance(1)
    return trial.nodes[1].replica.sentinel.redis[0].last_ping


def test_the_seed_selects_the_ping_phase_unless_it_is_set_or_scripted():
    assert first_ping_us(1) != first_ping_us(2)
    assert first_ping_us(1, scripted=True) == first_ping_us(2, settings={"ping_phase": 0})


def test_work_is_pending_from_a_partition_until_the_old_primary_has_resynchronized():
    scenario = {"policy": "redis", "nodes": 3, "settings": {"down_after": "5s"}, "duration": "50s"}
    scenario["faults"] = [{"shape": "isolate-leader", "at": "3s", "for": "10s"}]
    trial = Trial(contended({**scenario, "workload": {"rate": 1}}), 1)
    is_pending = {}
    for second in (2, 6, 18, 50):
        trial.advance(second * S)
        is_pending[second] = any(node.replica.pending_work() for node in trial.nodes)
    assert is_pending == {2: False, 6: True, 18: True, 50: False}
