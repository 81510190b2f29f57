"""repmgr's election among several standbys: repmgrd-physical.c (do_election, notify_followers,
monitor_streaming_standby), by the clock and by rank."""

from typing import Any

import pytest
from support.postgres_cluster import S, send_request

from capray.errors import InputError
from capray.policies.postgres.replica import Postgres, PostgresSettings
from capray.replica.testing import FakeLink


def cluster(standbys: int = 3, **settings: Any) -> FakeLink:
    """A primary on node 0, its standbys on the next, 10 s old."""
    given = PostgresSettings(
        standbys=tuple(range(1, standbys + 1)),
        **{"promotion": "automatic", "rejoin": "never", **settings},
    )
    link = FakeLink(Postgres, standbys + 1, given)
    send_request(link, 0, "write", value="old")
    link.run(10 * S)
    return link


def promoted(link: FakeLink) -> list[int]:
    return [node for at, node, role in link.role_changes if role == "leader" and at > 10 * S]


@pytest.mark.parametrize(
    ("settings", "wins"),
    [
        ({}, 1),
        ({"priorities": (100, 100, 200, 100)}, 2),
        ({"priorities": (100, 0, 0, 1)}, 3),
        ({"priorities": (100, 0, 0, 0)}, None),
    ],
)
def test_at_equal_lsn_the_highest_priority_wins_and_then_the_lowest_node_id(
    settings: dict[str, Any], wins: int | None
) -> None:
    """do_election: "LSN is same - tiebreak on priority, then node_id"; "don't check 0-priority nodes"."""
    link = cluster(**settings)
    link.cut([[0]])
    link.run_for(150 * S)
    assert promoted(link) == ([] if wins is None else [wins])


def test_the_standby_with_the_highest_lsn_is_promoted_and_the_others_follow() -> None:
    """ "other node is ahead"; notify_follow_primary: each is a standby of the new primary's."""
    link = cluster(priorities=(100, 200, 100, 100))
    link.cut([[1], [0, 2, 3]], mode="drop")
    link.run_for(2 * S)
    assert send_request(link, 0, "write", value="new") == ("ok", None)
    link.crash(0)
    link.heal()
    link.run_for(100 * S)
    assert promoted(link) == [2]
    assert [link.replica(node).server.upstream for node in (1, 3)] == [2, 2]
    assert send_request(link, 1, "write", value="newer") == ("ok", None)
    link.run_for(S)
    assert link.values("x")[1:] == ["newer"] * 3


@pytest.mark.parametrize(("dead", "elects"), [((), True), ((3,), True), ((2, 3), False)])
def test_promotion_needs_more_than_half_of_the_standbys(
    dead: tuple[int, ...], elects: bool
) -> None:
    """ "unable to reach a qualified majority of nodes": visible_nodes <= shared_upstream_nodes / 2.0."""
    link = cluster()
    for node in dead:
        link.crash(node, host=True)
    link.cut([[0]])
    link.run_for(150 * S)
    assert promoted(link) == [1] * elects


def test_with_two_standbys_a_dead_standby_blocks_promotion_of_the_other() -> None:
    """The same rule, as it meets clusters of three: 1 <= 2 / 2."""
    link = cluster(standbys=2)
    link.crash(2, host=True)
    link.cut([[0]])
    link.run_for(300 * S)
    assert promoted(link) == []


@pytest.mark.parametrize(("third", "elects"), [("south", False), ("north", True)])
def test_no_standby_is_promoted_if_the_primarys_whole_location_is_unreachable(
    third: str, elects: bool
) -> None:
    """ "no nodes from the primary location visible - assuming network split"."""
    link = cluster(locations=("north", "south", "south", third))
    link.cut([[0]])
    link.run_for(150 * S)
    assert promoted(link) == [1] * elects


def test_a_standby_that_missed_the_election_finds_the_new_primary_later() -> None:
    """Degraded monitoring: "unable to connect to former primary - check if another node has been
    promoted"."""
    link = cluster()
    link.cut([[0], [3], [1, 2]])
    link.run_for(200 * S)
    assert promoted(link) == [1] and link.replica(3).server.upstream == 0
    link.heal()
    link.crash(0)
    link.run_for(100 * S)
    assert link.replica(3).server.upstream == 1


def test_priorities_must_have_an_entry_for_each_node() -> None:
    with pytest.raises(InputError, match="priorities"):
        cluster(priorities=(1, 2))
