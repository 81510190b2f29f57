"""The faults that `capray run --config` simulates, adapted to the roles in a cluster.

Besides the faults of the leader, rows isolate a minority or crash a role such as a Kafka
controller. Follower failures are tried on each kind of follower, such as a synchronous and an
asynchronous standby. A power failure of all nodes gets a row only if the files switch off a disk
sync of MySQL or PostgreSQL. A service outside the cluster, such as the Kubernetes API, survives the
loss of any site.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from capray.addons.configs.advice import LONGEST_DETECTION_US, advice_of
from capray.addons.configs.cluster import as_deployed
from capray.addons.configs.table_of_faults.worst_cases import (
    FaultCase,
    is_sharded,
    minority_cases,
    replicas_by_datacenter,
    site_cases,
    sites_of,
)
from capray.policies import load
from capray.policies.profiles import profile_of
from capray.replica import SECOND
from capray.replica.sites import DATACENTER
from capray.replica.tcp import RTO_MAX_US
from capray.scenario.fault_kinds import kind_named
from capray.scenario.scenario import DEFAULT_AFTER_US, Scenario
from capray.simulation.trial import simulate

START_US = 10 * SECOND
PAUSE_US = 10 * SECOND
# A glitch outlasts the timeouts of 5 s that fixes propose, but not the usual defaults of 10 s or
# more. It ends just before TCP's fifth retransmission at 6.2 s, because the next is at 12.6 s.
GLITCH_US = 6 * SECOND
TIMEOUT_MARGIN = 0.15  # Partitions are tried at least this fraction below and above each timeout.
ROLLING = "the nodes restart one after another"
MINORITY = "a minority"
LEADER_ALONE = "leader|rest"
LAST_WRITE_US = 20_000  # This leaves time for a commit on a LAN.
USUAL_LENGTH_US = 90 * SECOND
AFTER_DETECTION_US = 30 * SECOND
MAX_LENGTH_US = LONGEST_DETECTION_US + AFTER_DETECTION_US


class UsualFault(NamedTuple):
    """One row of the table, before its trials have run.

    Attributes:
        name: A description such as "the leader crashes".
        fault: The fault's fields in a scenario.
        is_short: Whether the fault has a duration of its own, which is not that of the long faults.
        requests: The requests that the scenario schedules in addition to its workload.
        variants: The fields that replace those of `fault` for each role that the fault can strike.
            The tuple is empty if all such nodes are alike.
        fields: Further fields of the scenario, such as its duration.
        other_lengths_us: The shorter lengths with which a long partition is tried too.
        shortened_from: In such a shorter partition, the name of the long one.
        site: The kind of site that the fault strikes, such as "zone", or "".
        cases: The placements that are tried in addition to `variants`.
        case: The one of the `cases` that `fault` describes, if any.
        elected: The settings that move an elected role to a node that the fault strikes.
    """

    name: str
    fault: dict[str, Any]
    is_short: bool = False
    requests: tuple[dict[str, Any], ...] = ()
    variants: tuple[dict[str, Any], ...] = ()
    fields: Mapping[str, Any] = {}
    other_lengths_us: tuple[int, ...] = ()
    shortened_from: str = ""
    site: str = ""
    cases: tuple[FaultCase, ...] = ()
    case: FaultCase | None = None
    elected: Mapping[str, int] = {}

    @property
    def family(self) -> str:
        """The name that all lengths of the same fault share."""
        return self.shortened_from or self.name

    @property
    def label(self) -> str:
        """The heading of the fault's row."""
        return (
            "Rolling restart" if self.is_rolling_restart else self.name[0].upper() + self.name[1:]
        )

    @property
    def is_planned(self) -> bool:
        """Whether the fault consists of clean stops."""
        return kind_named(self.fault.get("kind", "")).is_planned

    @property
    def is_rolling_restart(self) -> bool:
        """Whether the fault stops one node after another."""
        return kind_named(self.fault.get("kind", "")).is_procedure

    def for_each_role(self) -> list[UsualFault]:
        """Return this fault once for each role and each placement that it can strike."""
        roles = [self._replace(fault=self.fault | own, case=None) for own in self.variants]
        return [*roles, *map(self.in_case, self.cases)] or [self]

    def in_case(self, case: FaultCase) -> UsualFault:
        """Return this crash or partition with the nodes of a case."""
        own = {"shape": _isolate(case.nodes)} if "shape" in self.fault else _crash(case.nodes)
        return self._replace(fault=self.fault | own, case=case)

    def for_each_length(self) -> list[UsualFault]:
        """Return this fault, followed by the same fault with each of its other lengths."""
        shorter = [
            self._replace(
                name=f"{self.name} for {length_us / SECOND:g} s",
                fault=self.fault | {"for_us": length_us},
                is_short=True,
                other_lengths_us=(),
                shortened_from=self.name,
            )
            for length_us in self.other_lengths_us
        ]
        return [self, *shorter]


def fault_length_us(scenario: Scenario) -> int:
    """Return how long crashes and partitions last, in microseconds.

    They last 30 s longer than the cluster needs to detect a failure if that sum is between 90 s and
    600 s. Otherwise they last 90 s.
    """
    detection_us = advice_of(scenario.policy).detection_us(scenario.policy_settings)
    needed_us = detection_us + AFTER_DETECTION_US
    return needed_us if USUAL_LENGTH_US < needed_us <= MAX_LENGTH_US else USUAL_LENGTH_US


def critical_lengths_us(scenario: Scenario) -> tuple[int, ...]:
    """Return the lengths of a partition that heals while the database is reacting to it.

    Just before a timeout, TCP has backed off furthest while no failover has ended the outage. Just
    after it, a leader may have begun to step down although no other node has taken over.
    """
    reactions = profile_of(scenario.policy).reactions(scenario.policy_settings)
    lengths_us = {_partly_resumed_us(scenario, first.configured_us) for first in reactions[:1]}
    for reaction in reactions:
        timeout_us = reaction.configured_us
        margin_us = round(timeout_us * TIMEOUT_MARGIN)
        middle_us = (timeout_us + reaction.latest_us) // 2
        after_us = max(middle_us, timeout_us + margin_us)
        lengths_us |= {timeout_us - margin_us, timeout_us, after_us}
    whole_us = {-(-us // SECOND) * SECOND for us in lengths_us}
    return tuple(sorted(us for us in whole_us if 0 < us < fault_length_us(scenario)))


def _partly_resumed_us(scenario: Scenario, timeout_us: int) -> int:
    """Return a partition's length after which only some connections resume before a timeout.

    The connections lose their first segments at different times, mostly within a second or two. A
    partition that heals amid their last retransmissions can thus cause a failover beside a leader
    that has regained its followers.
    """
    elapsed_us = 0
    wait_us = scenario.link_used.rto_us
    while elapsed_us + wait_us < min(timeout_us, MAX_LENGTH_US):
        elapsed_us += wait_us
        wait_us = min(2 * wait_us, RTO_MAX_US)
    return elapsed_us + SECOND


def usual_faults(scenario: Scenario, external_nodes: Collection[int] = ()) -> list[UsualFault]:
    """Return the usual faults that can happen to a cluster, which `scenario` gives without faults.

    For example, a cluster that keeps a single copy of the data has no follower that could crash.
    `external_nodes` stand for a service outside the cluster, and never crash.
    """
    advice, holders = advice_of(scenario.policy), scenario.placement("k0")
    settings, leader = scenario.policy_settings, leader_word(scenario)
    roles = {name: getattr(settings, name) for name in advice.roles}
    first = f"the {leader}" if leader else f"a {advice.follower}"
    target: int | str = "leader" if leader else holders[0]
    faults = {f"{first} crashes": _crash([target])}
    variants: dict[str, list[dict[str, Any]]] = {}
    if not leader:  # The data centres can differ in their numbers of replicas.
        local_replicas = replicas_by_datacenter(scenario, holders)
        variants[f"{first} crashes"] = [_crash(nodes[:1]) for nodes in local_replicas]
    cases: dict[str, tuple[FaultCase, ...]] = {}
    followers = _distinct_followers(scenario, holders) if leader and len(holders) > 1 else []
    if followers:
        crashes = [_crash([node]) for node in followers]
        faults[f"a {advice.follower} crashes"] = (
            crashes[0] if len(crashes) > 1 or is_sharded(scenario) else _crash(["follower"])
        )
        variants[f"a {advice.follower} crashes"] = crashes
    if scenario.nodes > 1:
        faults[f"{first} is isolated"] = {"shape": f"{target}|rest"}
        groups = [holders, *filter(None, [*roles.values(), sorted(external_nodes)])]
        variants |= (partitions := _minority_partitions(scenario, groups, followers))
        faults |= {name: own[0] for name, own in partitions.items()}
        for with_leader in (True, False) if leader else (True,):
            if found := tuple(minority_cases(scenario, groups[1:], with_leader)):
                name = f"{_name_minority(leader, with_leader)} is isolated"
                cases[name] = found
                faults[name] = {"shape": _isolate(found[0].nodes)}
    for name, nodes in roles.items():
        if own := [node for node in nodes if node not in external_nodes]:
            faults[f"{advice.roles[name]} crashes"] = _crash(own[-1:])
    pause = {"kind": "pause", "nodes": [target], "for_us": PAUSE_US}
    short = {f"{first} pauses for {PAUSE_US // SECOND} s": pause}
    if scenario.nodes > 1:
        glitch = {"shape": f"{target}|rest", "for_us": GLITCH_US}
        short[f"{first} is isolated for {GLITCH_US // SECOND} s"] = glitch
    cluster = [node for node in range(scenario.nodes) if node not in external_nodes]
    if len(cluster) > 1 and advice.describe_disabled_syncs(settings):
        power_failure = _crash(cluster) | {"for_us": PAUSE_US}
        short[f"all nodes lose power for {PAUSE_US // SECOND} s"] = power_failure
    timing = {"at_us": START_US, "for_us": fault_length_us(scenario)}
    lengths_us = critical_lengths_us(scenario)
    rows = [
        UsualFault(
            name,
            timing | fault,
            name in short,
            _last_write(scenario, holders[0], fault),
            tuple(variants.get(name, ()))
            if name in cases or len(variants.get(name, ())) > 1
            else (),
            other_lengths_us=lengths_us if "shape" in fault and name not in short else (),
            cases=cases.get(name, ()),
        )
        for name, fault in (faults | short).items()
    ]
    return sorted([*rows, *site_faults(scenario, external_nodes)], key=lambda row: row.is_short)


def site_faults(scenario: Scenario, external_nodes: Collection[int] = ()) -> Iterator[UsualFault]:
    """Yield a crash and a partition for each kind of site, with every site among their cases."""
    timing = {"at_us": START_US, "for_us": fault_length_us(scenario)}
    last_write = _last_write(scenario, scenario.placement("k0")[0], _crash([]))
    for kind, sites in sites_of(scenario, external_nodes).items():
        word = "data center" if kind == DATACENTER else kind  # `--json` has released this spelling.
        cases = tuple(site_cases(scenario, sites))
        # Real servers run a single case.
        largest = max(cases, key=lambda case: len(case.nodes))
        crash = UsualFault(f"a {word} is lost", timing, requests=last_write, site=word, cases=cases)
        yield crash.in_case(largest)
        if len(sites) == 2 and not external_nodes:  # Isolating either site is the same partition.
            largest = FaultCase(sites[0], max(case.keys for case in cases))
            cases = (largest, *(case for case in cases if case.settings))
        # Other rows already isolate single nodes with the shorter lengths.
        lengths_us = critical_lengths_us(scenario) if max(map(len, sites)) > 1 else ()
        yield UsualFault(
            f"a {word} is isolated",
            timing | {"shape": _isolate(largest.nodes)},
            other_lengths_us=lengths_us,
            site=word,
            cases=cases,
            case=largest,
        )


def planned_faults(
    scenario: Scenario, external_nodes: Collection[int], settings: Mapping[str, Any]
) -> list[UsualFault]:
    """Return the faults that stop the leader cleanly and, with several nodes, restart all in turn.

    `settings` say how the deployment stops a server, such as the grace period between SIGTERM and
    SIGKILL. By default, a trial would last long enough for each stop to use that whole period, which
    is often half an hour. Each fault therefore gives its trial a short duration, which is extended
    until the cluster has settled.
    """
    leader, length_us = leader_word(scenario), fault_length_us(scenario)
    first = f"the {leader}" if leader else f"a {advice_of(scenario.policy).follower}"
    cluster = [node for node in range(scenario.nodes) if node not in external_nodes]

    def planned(name: str, busy_us: int, **fault: Any) -> UsualFault:
        least = {"duration_us": START_US + busy_us + DEFAULT_AFTER_US, "until_settled": True}
        fields = {} if scenario.duration_us else least
        fault = as_deployed(fault, scenario.nodes, external_nodes, settings)
        return UsualFault(name, {"at_us": START_US, **fault}, not fault["for_us"], fields=fields)

    stop = planned(
        f"{first} is stopped cleanly",
        length_us + scenario.stop_start_us,
        kind="stop",
        nodes=["leader" if leader else scenario.placement("k0")[0]],
        for_us=length_us,
    )
    steps_us = len(cluster) * scenario.stop_start_us
    rolling = planned(ROLLING, steps_us, kind="rolling-restart", nodes=cluster, for_us=0)
    return [stop, rolling] if len(cluster) > 1 else [stop]


def leader_word(scenario: Scenario) -> str:
    """Return what a cluster calls the node that accepts writes, or "" if any node does."""
    return profile_of(scenario.policy).leader if load(scenario.policy).has_leader else ""


def _crash(nodes: Iterable[int | str]) -> dict[str, Any]:
    return {"kind": "crash-host", "nodes": list(nodes)}


def _last_write(scenario: Scenario, node: int, fault: dict[str, Any]) -> tuple[dict[str, Any], ...]:
    """Return a write just before a crash, or nothing for another fault or a log.

    A server that syncs only now and then may have synced every random write by chance, and the row
    would then show no loss.
    """
    is_log = load(scenario.policy).keeps_logs(scenario.policy_settings)
    if is_log or not kind_named(fault.get("kind", "")).loses_unsynced_writes:
        return ()
    at_us = START_US - LAST_WRITE_US
    return ({"at_us": at_us, "node": node, "f": "write", "key": "k0", "value": -1},)


def _distinct_followers(scenario: Scenario, holders: Sequence[int]) -> list[int]:
    """Return the last follower in `holders` for each role, such as that of synchronous standby."""
    advice, settings = advice_of(scenario.policy), scenario.policy_settings
    roles = {
        node: (
            *(node in (getattr(settings, name) or ()) for name in advice.roles),
            advice.follower_role(settings, node),
        )
        for node in holders
    }
    if len(set(roles.values())) == 1:
        return [holders[-1]]
    leader = _first_leader(scenario)
    return sorted({role: node for node, role in roles.items() if node != leader}.values())


def _minority_partitions(
    scenario: Scenario, groups: Sequence[Sequence[int]], distinct: Sequence[int]
) -> dict[str, list[dict[str, Any]]]:
    """Return the partitions that isolate a minority. `groups` lists the nodes of each role.

    A minority of all nodes can be a majority of one role, such as two of three Kafka brokers in a
    cluster of six. A node therefore joins the first isolated node only if they remain a minority of
    each role of the joining node. The result is empty for fewer than three nodes. A minority without
    the leader is tried with each of the `distinct` followers.
    """
    word, follower, holders = leader_word(scenario), advice_of(scenario.policy).follower, groups[0]
    if word and len(distinct) < 2 and all(len(group) == scenario.nodes for group in groups):
        with_leader = ["leader-minority"] if (scenario.nodes - 1) // 2 > 1 else []
        without = ["majority"]
    else:
        leader = _first_leader(scenario) if word else holders[0]
        minority = _grow_minority(leader, groups, scenario.nodes, avoid=leader)
        with_leader = [_isolate(minority)] if len(minority) > 1 else []
        firsts = distinct if len(distinct) > 1 else [n for n in holders if n != leader][-1:]
        grown = (_isolate(_grow_minority(n, groups, scenario.nodes, leader)) for n in firsts)
        without = list(dict.fromkeys(grown)) if word else []
    with_name = _name_minority(word, with_leader=True)
    is_single = not with_leader and "," not in "".join(without)
    without_name = f"a {follower}" if is_single else _name_minority(word, with_leader=False)
    named = [(with_name, with_leader), (without_name, without)]
    # With two nodes, isolating the follower is the same partition as isolating the leader.
    return {
        f"{name} is isolated": [{"shape": shape} for shape in shapes]
        for name, shapes in named
        if shapes and scenario.nodes > 2
    }


def _name_minority(leader: str, with_leader: bool) -> str:
    return f"{MINORITY} {'with' if with_leader else 'without'} the {leader}" if leader else MINORITY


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
    brief = msgspec.structs.replace(scenario, duration_us=SECOND, quiet_us=0)
    roles = simulate(brief, seed=0).roles or []
    return next((node for _, node, role in roles if role == "leader"), 0)
