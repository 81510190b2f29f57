"""A write is kept only if the cluster that serves at the end of the trial has it."""

from typing import Any

import msgspec
import pytest
from support.record_builders import S, applied, applied_everywhere, read, record, write

from capray.measures.measure import measure
from capray.record.record import Operation, Version
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate

# 1 is everywhere; node 0 goes on with 2 and 3 by itself, the others with 4
STORY = [
    write(1, 0, 0, 10),
    write(2, 0, 2 * S, 2 * S + 10),
    write(3, 0, 3 * S, 3 * S + 10),
    write(4, 1, 4 * S, 4 * S + 10),
]
BRANCH = [
    *applied_everywhere(5, 1, 1),
    applied(2 * S + 5, 0, 2, (1, 2), 1),
    applied(3 * S + 5, 0, 3, (1, 3), 2),
]
OTHERS = [applied(4 * S + 5, node, 4, (2, 2), 1) for node in (1, 2)]
FIRST_LED = (0, 0, "leader")


def last(result: Any, node: int) -> Operation:
    return msgspec.structs.replace(read(result, node, 15 * S), final=True)


@pytest.mark.parametrize(
    ("who_serves", "roles", "reads", "lost"),
    [
        ("a store without leaders: everybody", None, [last(4, 0)], 0),
        ("the second leader", [FIRST_LED, (5 * S, 0, "down"), (6 * S, 1, "leader")], [], 2),
        ("the newer of two leaders", [FIRST_LED, (6 * S, 1, "leader")], [], 2),
        (
            "the newer leader, although the deposed leader restarted later",
            [FIRST_LED, (2 * S, 0, "down"), (3 * S, 1, "leader"), (9 * S, 0, "leader")],
            [],
            2,
        ),
        (
            "the first leader, which was elected again",
            [FIRST_LED, (3 * S, 1, "leader"), (5 * S, 0, "follower"), (6 * S, 0, "leader")],
            [],
            1,
        ),
        (
            "nobody, after the second leader has written without the first leader's branch",
            [FIRST_LED, (3 * S, 1, "leader"), (5 * S, 0, "down"), (9 * S, 1, "follower")],
            [],
            2,
        ),
        ("nobody leads: what is up may be read again", [FIRST_LED, (5 * S, 0, "down")], [], 0),
        (
            "a leader, and a standby that shows its branch",
            [FIRST_LED, (5 * S, 0, "follower"), (6 * S, 1, "leader")],
            [last(3, 0), last(4, 1)],
            2,
        ),
        (
            "a leader, whom the branch's clients ask too",
            [FIRST_LED, (5 * S, 0, "follower"), (6 * S, 1, "leader")],
            [last(4, 0), last(4, 1)],
            2,
        ),
    ],
)
def test_write_missing_from_the_cluster_serving_at_the_end_is_lost(
    who_serves: str, roles: list[Any] | None, reads: list[Operation], lost: int
) -> None:
    trial = record([*STORY, *reads], BRANCH + OTHERS)
    row = measure(msgspec.structs.replace(trial, roles=roles))
    assert row["lost_writes"] == lost


def test_a_write_survives_in_a_snapshot_that_a_follower_applies_before_its_leader() -> None:
    """Node 2 leads at the end, and has never seen the write 2, which the write 3 replaced."""
    history = [write(1, 0, 0, 10), write(2, 0, S, S + 10), write(3, 0, 2 * S, None)]
    versions = [*applied_everywhere(5, 1, 1), applied(S + 5, 0, 2, 2, 1)]
    versions += [applied(3 * S, 2, 3, 3, 1), applied(4 * S, 0, 3, 3, 2)]
    roles = [FIRST_LED, (5 * S, 0, "follower"), (6 * S, 2, "leader")]
    trial = msgspec.structs.replace(record(history, versions), roles=roles)
    assert measure(trial)["lost_writes"] == 0


def test_an_abandoned_write_stays_lost_if_a_replica_applies_a_newer_write_on_top() -> None:
    versions = [*BRANCH, *OTHERS, applied(9 * S, 0, 4, (2, 2), 3)]
    roles = [FIRST_LED, (4 * S, 1, "leader"), (8 * S, 0, "follower")]
    trial = msgspec.structs.replace(record(STORY, versions), roles=roles)
    assert measure(trial)["lost_writes"] == 2


def test_writes_are_lost_if_the_leader_restarts_empty_although_followers_have_them() -> None:
    """It serves, and nobody asks the others."""
    empty = Version(9 * S, 0, "", None, ())
    trial = record(
        [write(1, 0, 0, 10), write(2, 1, S, S + 10)], [*applied_everywhere(5, 1, 1), empty]
    )
    roles = [(0, 0, "leader"), (9 * S, 0, "leader")]
    crashed = msgspec.structs.replace(
        trial,
        roles=roles,
        versions=[*applied_everywhere(5, 1, 1), *applied_everywhere(S + 5, 2, 2, 1), empty],
        faults=[{"kind": "crash-host", "at": 8 * S, "until": 9 * S, "nodes": (0,)}],
    )
    row = measure(msgspec.convert(msgspec.to_builtins(crashed), type(trial)))
    assert row["lost_writes"] == 2


def test_writes_acknowledged_by_an_isolated_patroni_primary_are_lost() -> None:
    """It stands in a branch that no client reaches any more."""
    cut = {"shape": "0|1,2", "at": "4s", "for": "50s"}
    trial = {"policy": "patroni", "nodes": 3, "duration": "60s", "faults": [cut]}
    row = measure(simulate(from_dict({**trial, "workload": {"rate": 4, "keys": 2}}), seed=3))
    confirmed = row["availability_during_minority_write"] * row["operations_during_minority_write"]
    assert 0 < row["lost_writes"] == row["lost_writes_during_minority"] <= confirmed
