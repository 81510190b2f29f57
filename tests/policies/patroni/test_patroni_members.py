"""Patroni's members come, go, and return with an empty disk: patroni 3.0.2, ha.py, a rule a test."""

from typing import Any

import pytest
from support.postgres_membership import ONE_GB, S, is_up_to_date, membership_events

from capray.measures.measure import measure
from capray.record.record import Record
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate


def trial(*steps: str, nodes: int = 4, seconds: int = 45, **settings: Any) -> Record:
    """Clients at every node write; A is the primary."""
    load = {"rate": 2, "keys": 3, "read_share": 0.0}
    plain = {"duration": f"{seconds}s", "quiet": "1s", "workload": load, "settings": settings}
    story = story_from_dict({"policy": "patroni", "nodes": nodes, "steps": list(steps), **plain})
    return simulate(story.scenario(), 1)


def leaders(record: Record) -> list[int]:
    return [node for _, node, role in record.roles or () if role == "leader"]


def test_a_new_member_bootstraps_from_the_primary_automatically() -> None:
    """bootstrap: "trying to bootstrap from leader"."""
    record = trial("10s add D", **ONE_GB)
    [(node, at)] = membership_events(record, "caught up")
    assert node == 3 and 20 <= at <= 24 and is_up_to_date(record, 3)
    row = measure(record)
    assert row["moved_bytes"] > 1_000_000_000 and row["failures_tolerated"] == 1


@pytest.mark.extended
def test_a_new_member_can_be_promoted_after_catching_up() -> None:
    record = trial(
        "10s add D",
        "30s crash-process B",
        "31s crash-process C",
        "32s crash-process A",
        standbys=[1, 2, 3],
        etcd=[4, 5, 6],
        nodes=7,
        seconds=70,
    )
    assert leaders(record) == [0, 3]


def test_a_wiped_standby_is_rebuilt_while_its_etcd_member_stays_down() -> None:
    """ "has already been bootstrapped": two of three are left of etcd, and one more stops it."""
    record = trial("10s wipe B", "40s crash-process C", nodes=3, seconds=70, **ONE_GB)
    assert [node for node, _ in membership_events(record, "caught up")] == [1]
    last = max(op.complete or 0 for op in record.history if op.f == "write" and op.type == "ok")
    assert 50 * S <= last <= 62 * S and measure(record)["lost_writes"] == 0


def test_a_wiped_primary_releases_the_leader_key_for_an_immediate_failover() -> None:
    """_run_cycle: "released leader key voluntarily as data dir empty and currently leader"."""
    record = trial("10s wipe A for 1s", nodes=3)
    assert leaders(record)[0] == 0 and leaders(record)[1] in (1, 2)
    took = next(at for at, node, role in record.roles or () if role == "leader" and node)
    assert took < 20 * S, "its lease lasts until 30 s"


@pytest.mark.repeats
@pytest.mark.parametrize("leaves", ["A", "B"])
def test_removing_a_member_loses_no_write_and_fails_over_only_for_the_primary(leaves: str) -> None:
    """shutdown: the leader key is free as soon as the old primary is down, and nothing is lost."""
    record = trial(f"20s remove {leaves}", nodes=3, synchronous_mode=False)
    assert (len(leaders(record)) == 2) == (leaves == "A")
    assert measure(record)["lost_writes"] == 0


def test_replacing_a_member_stops_the_old_node_and_catches_up_the_new_node() -> None:
    record = trial("20s replace B by D", **ONE_GB)
    assert [node for node, _ in membership_events(record, "caught up")] == [3] and is_up_to_date(
        record, 3
    )
    assert ("stopped: taken away") in [one.why for one in record.members if one.what == "exits"]
