"""What ring and cut allow, counted on fingers: 5 nodes, replication factor 3, one key in each ring
range (as in real_servers.toml)."""

from fractions import Fraction
from itertools import combinations
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.contention import contended
from support.ring_placement import (
    ALL_REQUESTS,
    PARTITION_SIDES,
    PARTITION_WINDOW,
    RING,
    S,
    unanswered_request,
)

from capray.errors import InputError
from capray.measures.measure import measure
from capray.measures.service.availability_bound import (
    availability_bound_columns,
    blocked_links,
    has_enough_replicas,
    needed_replicas,
    reachable_nodes,
)
from capray.record.record import FaultWindow, Operation
from capray.simulation.trial import simulate


def share(
    nodes: int, placement: dict[str, tuple[int, ...]], blocked: Any, needed: int | str
) -> dict[int, Fraction]:
    """The keys that each node can answer for."""
    sides = {node: reachable_nodes(node, nodes, set(blocked)) for node in range(nodes)}
    return {
        node: Fraction(
            sum(has_enough_replicas(held, sides[node], needed) for held in placement.values()),
            len(placement),
        )
        for node in sides
    }


@pytest.mark.parametrize(
    ("level", "minority", "majority"),
    [
        ("ONE", Fraction(4, 5), Fraction(1)),  # no replica of k2 (2, 3, 4) on the small side
        # the real Cassandra's shares for writes: .39 and .60
        ("QUORUM", Fraction(2, 5), Fraction(3, 5)),
        ("ALL", Fraction(0), Fraction(1, 5)),  # only k2 is whole anywhere
        ("ANY", Fraction(1), Fraction(1)),
        ("TWO", Fraction(2, 5), Fraction(3, 5)),
        (3, Fraction(0), Fraction(1, 5)),
        (0, Fraction(1), Fraction(1)),
    ],
)
def test_availability_bound_under_a_partition_depends_on_the_consistency_level(
    level: int | str, minority: Fraction, majority: Fraction
) -> None:
    found = share(5, RING, blocked_links(PARTITION_SIDES), level)
    assert found == {0: minority, 1: minority, 2: majority, 3: majority, 4: majority}


def test_bound_columns_give_the_mean_over_requests_and_the_worst_node() -> None:
    row = availability_bound_columns(ALL_REQUESTS, RING, 5, [PARTITION_WINDOW], "ONE", "QUORUM")
    assert row == {
        "allowed_availability_read": 0.92,
        "allowed_worst_node_read": 0.8,
        "allowed_availability_write": 0.52,
        "allowed_worst_node_write": 0.4,
    }
    # node 0 cannot reach k2's replicas: asked for more often, it weighs more
    often = [*ALL_REQUESTS, *[unanswered_request(0, "k2")] * 5]
    assert (
        availability_bound_columns(often, RING, 5, [PARTITION_WINDOW], "ONE", "ONE")[
            "allowed_worst_node_read"
        ]
        == 0.4
    )
    crash = FaultWindow(kind="crash-host", at=0, until=1, nodes=(0,))
    flapping = FaultWindow(
        kind="partition",
        at=S,
        until=9 * S,
        shape="flapping",
        groups=PARTITION_SIDES,
        blocked=blocked_links(PARTITION_SIDES),
    )
    for faults in ([], [crash], [flapping]):
        assert set(
            availability_bound_columns(ALL_REQUESTS, RING, 5, faults, "ONE", "ONE").values()
        ) == {None}


@pytest.mark.parametrize(
    ("request_", "found"),
    [
        (unanswered_request(0, "k2"), 0.0),
        (unanswered_request(0, "k2", at=8 * S), 1.0),  # its deadline is the heal
        (unanswered_request(0, "k2", at=8 * S - 1), 0.0),
        (unanswered_request(0, "k2", at=S - 1), None),  # asked before the cut: not during it
        (unanswered_request(0, "k2", final=True), None),
        (unanswered_request(3, "k2"), 1.0),
    ],
)
def test_request_still_pending_when_the_partition_heals_may_succeed(
    request_: Operation, found: float | None
) -> None:
    assert (
        availability_bound_columns([request_], RING, 5, [PARTITION_WINDOW], "ONE", "ONE")[
            "allowed_availability_read"
        ]
        == found
    )


def test_asymmetric_partition_makes_a_replica_unreachable_in_either_direction() -> None:
    assert (
        share(2, {"x": (1,)}, ((0, 1),), 1) == {0: 0, 1: 1} == share(2, {"x": (1,)}, ((1, 0),), 1)
    )


def test_single_server_is_available_only_on_its_own_side() -> None:
    assert share(3, {"x": (0,), "y": (0,)}, blocked_links(((0,), (1, 2))), 1) == {0: 1, 1: 0, 2: 0}


@pytest.mark.repeats
@pytest.mark.parametrize("level", ["ONE", "QUORUM", "ALL"])
@pytest.mark.parametrize("shape", ["majority", "bridge", "0|1,2|3,4"])
def test_simulated_availability_never_exceeds_the_bound(level: str, shape: str) -> None:
    settings = {"replication_factor": 3, "read_consistency": level, "write_consistency": level}
    scenario = contended(
        {
            "policy": "cassandra",
            "nodes": 5,
            "settings": settings | {"token_seed": 0},  # This ring keeps a key from the minority.
            "duration": "9s",
            "workload": {"rate": 8.0},
            "faults": [{"shape": shape, "at": "2s", "for": "6s"}],
        }
    )
    record = simulate(scenario, 7)
    row, bound = (
        measure(record),
        availability_bound_columns(
            record.history, record.placement, 5, record.faults, level, level
        ),
    )
    for kind in ("read", "write"):
        most = bound[f"allowed_availability_{kind}"]
        assert most is not None and row[f"availability_during_{kind}"] <= most
    # the bridge reaches a replica of every key
    assert (bound["allowed_availability_write"] or 0) < 1 or (shape, level) == ("bridge", "ONE")


@pytest.mark.parametrize(
    ("level", "of_three", "of_five"),
    [
        ("ANY", 0, 0),
        ("ONE", 1, 1),
        ("LOCAL_QUORUM", 2, 3),
        ("QUORUM", 2, 3),
        ("ALL", 3, 5),
        ("SERIAL", 2, 3),
    ],
)
def test_consistency_level_determines_the_number_of_required_replicas(
    level: str, of_three: int, of_five: int
) -> None:
    assert (needed_replicas(level, 3), needed_replicas(level, 5)) == (of_three, of_five)
    with pytest.raises(
        InputError, match="consistency level: 'MOST' is not accepted; it takes one of ANY, ONE"
    ):
        needed_replicas("MOST", 3)


@given(
    st.sets(st.tuples(st.integers(0, 3), st.integers(0, 3))),
    st.integers(0, 4),
    st.lists(st.sets(st.integers(0, 3), min_size=1), min_size=1, max_size=4),
)
def test_bound_matches_brute_force_over_all_replica_subsets(
    blocked: set[tuple[int, int]], needed: int, holders: list[set[int]]
) -> None:
    placement = {f"k{i}": tuple(sorted(nodes)) for i, nodes in enumerate(holders)}
    found = share(4, placement, blocked, needed)
    for node in range(4):
        fine = [
            key
            for key, held in placement.items()
            if any(
                all(r == node or not {(node, r), (r, node)} & blocked for r in chosen)
                for chosen in combinations(held, needed)
            )
        ]
        assert found[node] == Fraction(len(fine), len(placement))
