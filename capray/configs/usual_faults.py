"""The faults that `capray run --config` simulates, adapted to the roles in a cluster."""

from __future__ import annotations

from collections.abc import Sequence
from math import prod
from typing import Any, NamedTuple

import msgspec

from capray.configs.products import PRODUCTS
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate

SECOND_US = 1_000_000
START_US = 10 * SECOND_US
PAUSE_US = 10 * SECOND_US
USUAL_LENGTH_US, MAX_LENGTH_US = 90 * SECOND_US, 600 * SECOND_US
AFTER_DETECTION_US = 30 * SECOND_US


class UsualFault(NamedTuple):
    """A fault with its description, such as "the leader crashes", and its fields in a scenario."""

    name: str
    fault: dict[str, Any]


def fault_length_us(scenario: Scenario) -> int:
    """Return how long crashes and partitions last, in microseconds.

    They last 30 s longer than the cluster needs to detect a failure if that sum is between 90 s and
    600 s. Otherwise they last 90 s.
    """
    fields = PRODUCTS[scenario.policy].detection
    detection_us: int = prod(getattr(scenario.policy_settings, name) for name in fields)
    needed_us = detection_us + AFTER_DETECTION_US
    return needed_us if USUAL_LENGTH_US < needed_us <= MAX_LENGTH_US else USUAL_LENGTH_US


def usual_faults(scenario: Scenario) -> list[UsualFault]:
    """Return the usual faults that can happen to a cluster, which `scenario` gives without faults.

    For example, a cluster that keeps a single copy of the data has no follower that could crash.
    """
    product, holders = PRODUCTS[scenario.policy], scenario.placement("k0")
    roles = {name: getattr(scenario.policy_settings, name) for name in product.roles}
    first = f"the {product.leader}" if product.leader else f"a {product.follower}"
    target: int | str = "leader" if product.leader else holders[0]
    faults: dict[str, dict[str, Any]] = {}
    faults[f"{first} crashes"] = {"kind": "crash-host", "nodes": [target]}
    if product.leader and len(holders) > 1:
        faults[f"a {product.follower} crashes"] = {"kind": "crash-host", "nodes": ["follower"]}
    if scenario.nodes > 1:
        faults[f"{first} is isolated"] = {"shape": f"{target}|rest"}
        faults |= _minority_partitions(scenario, [holders, *filter(None, roles.values())])
    pause = {"kind": "pause", "nodes": [target], "for_us": PAUSE_US}
    faults[f"{first} pauses for {PAUSE_US // SECOND_US} s"] = pause
    for name, nodes in roles.items():
        if nodes:
            faults[f"{product.roles[name]} crashes"] = {"kind": "crash-host", "nodes": [nodes[-1]]}
    timing = {"at_us": START_US, "for_us": fault_length_us(scenario)}
    return [UsualFault(name, timing | fault) for name, fault in faults.items()]


def _minority_partitions(
    scenario: Scenario, groups: Sequence[Sequence[int]]
) -> dict[str, dict[str, Any]]:
    """Return the partitions that isolate a minority. `groups` lists the nodes of each role.

    A minority of all nodes can be a majority of one role, such as two of three Kafka brokers in a
    cluster of six. A node therefore joins the first isolated node only if they remain a minority of
    each role of the joining node. The result is empty for fewer than three nodes.
    """
    product, holders = PRODUCTS[scenario.policy], groups[0]
    if product.leader and all(len(group) == scenario.nodes for group in groups):
        size = (scenario.nodes - 1) // 2
        shapes = ["leader-minority" if size > 1 else "", "majority"]
    else:
        leader = _first_leader(scenario) if product.leader else holders[0]
        followers = [node for node in holders if node != leader]
        with_leader = _grow_minority(leader, groups, scenario.nodes, avoid=leader)
        shapes = [_isolate(with_leader) if len(with_leader) > 1 else "", ""]
        if followers and product.leader:
            shapes[1] = _isolate(_grow_minority(followers[-1], groups, scenario.nodes, leader))
    with_name = f"a minority with the {product.leader}" if product.leader else "a minority"
    is_single = not shapes[0] and "," not in shapes[1]
    without_name = (
        f"a {product.follower}" if is_single else f"a minority without the {product.leader}"
    )
    named = {f"{with_name} is isolated": shapes[0], f"{without_name} is isolated": shapes[1]}
    # With two nodes, isolating the follower is the same partition as isolating the leader.
    return {name: {"shape": shape} for name, shape in named.items() if shape and scenario.nodes > 2}


def _grow_minority(
    first: int, groups: Sequence[Sequence[int]], nodes: int, avoid: int
) -> list[int]:
    """Return the node `first` and further nodes to isolate with it, which never include `avoid`.

    A node is added only if the isolated nodes remain a minority of the cluster and of each group to
    which that node belongs.
    """
    chosen = [first]
    for node in dict.fromkeys([*groups[0], *range(nodes)]):
        affected = [group for group in (*groups, range(nodes)) if node in group]
        fits = all(2 * len({*chosen, node} & set(group)) < len(group) for group in affected)
        if fits and node not in (avoid, first):
            chosen.append(node)
    return sorted(chosen)


def _isolate(nodes: Sequence[int]) -> str:
    return ",".join(map(str, nodes)) + "|rest"


def _first_leader(scenario: Scenario) -> int:
    """Simulate one second with seed 0, and return the first node that leads, or 0 if none does.

    The result is used for clusters whose nodes have distinct roles, in which the seed does not
    affect the first leader.
    """
    brief = msgspec.structs.replace(scenario, duration_us=SECOND_US, quiet_us=0)
    roles = simulate(brief, seed=0).roles or []
    return next((node for _, node, role in roles if role == "leader"), 0)
