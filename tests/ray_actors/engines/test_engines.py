"""One loop, several engines, one result: whole trials and windowed trials leave the same bytes,
whatever goes wrong in them.

What is compared is the record's digest. The Ray engines' turn is in test_actors.py; here the
windowed loop runs in this process.
"""

import os
import subprocess
import sys
import warnings
from collections.abc import Iterator
from itertools import product

import msgspec
import pytest
from support.engine_scenarios import S, overlapping_faults

from capray.errors import InputError
from capray.policies import POLICIES, load
from capray.ray_actors.engines.engine import EngineConfig
from capray.replica.random_streams import Stream
from capray.scenario.faults import Fault
from capray.scenario.latency.distributions import Constant
from capray.scenario.links import DISKS, LINKS, Link, link_preset
from capray.scenario.partition_shapes import NAMED
from capray.scenario.scenario import Scenario
from capray.scenario.workload import Workload
from capray.simulation.trial import simulate
from capray.simulation.windowed import (
    NodeHost,
    WindowedTrial,
    decode_reports,
    encode,
    simulate_in_windows,
)

pytestmark = pytest.mark.slow

FULL = bool(os.environ.get("CAPRAY_FULL"))
KINDS = ("partition", "crash-process", "crash-host", "pause", "slow", "skew")


policies = pytest.mark.parametrize("policy", list(POLICIES))
AGREED: dict[tuple[str, int], str] = {}  # (the scenario's digest, the seed) -> the record's digest


def both(scenario: Scenario, seed: int) -> str:
    """The digest, after the two loops have agreed on it."""
    whole, windowed = simulate(scenario, seed), simulate_in_windows(scenario, seed)
    assert whole.digest() == windowed.digest(), (
        f"{scenario} with seed {seed}: {first_difference(whole, windowed)}"
    )
    AGREED[scenario.digest(), seed] = whole.digest()
    return whole.digest()


def digest_of(scenario: Scenario, seed: int) -> str:
    """The digest, from what the tests before have simulated, or anew."""
    return AGREED.get((scenario.digest(), seed)) or simulate(scenario, seed).digest()


def first_difference(a: object, b: object) -> str:
    for name in ("history", "versions", "faults", "counters", "placement"):
        one, other = getattr(a, name), getattr(b, name)
        if isinstance(one, list):
            for x, y in zip(one, other):
                if x != y:
                    return f"{name}: {x} / {y}"
        if one != other:
            return f"{name} differ: {one if isinstance(one, dict) else len(one)} / {other if isinstance(other, dict) else len(other)}"
    return "nothing that can be seen"


def placement(policy: str, wanted: str) -> str:
    """Where clients stand; Kafka's that are outside of a cut are named ones."""
    return "beside" if policy == "kafka" else wanted


def short(policy: str, nodes: int = 5, **other: object) -> Scenario:
    """Seven seconds of every fault; in large clusters as many requests as in one of three nodes."""
    fields = {
        "faults": overlapping_faults(nodes),
        "duration_us": 7 * S,
        "quiet_us": S,
        "workload": Workload(rate=min(10, 30 / nodes), keys=3),
        **other,
    }
    return Scenario(policy=policy, nodes=nodes, **fields).resolved()  # type: ignore[arg-type]


def combinations() -> Iterator[tuple[str, int, str, str, bool]]:
    """Policy, nodes, cut mode, link, and whether faults wait for a role.

    Each policy meets every value of each, with other policies' values beside it; with CAPRAY_FULL=1
    it meets all combinations."""
    sizes = (2, 3, 5, 9, 3, 2)  # for as many links; large clusters take longest
    for turn, policy in enumerate(POLICIES):
        modes = ("drop", "deliver", "hold", "tcp")[: 4 if load(policy).transport == "tcp" else 3]
        yield policy, 1, "policy", "lan", True
        if FULL:
            yield from product((policy,), sorted(set(sizes)), modes, LINKS, (True, False))
            continue
        for at, link in enumerate(LINKS):
            nodes, mode = sizes[(at + turn) % len(sizes)], modes[(at + turn // 2) % len(modes)]
            yield policy, nodes, mode, link, (at + turn) // 3 % 2 == 0


@pytest.mark.repeats
@pytest.mark.parametrize(("policy", "nodes", "cut_mode", "link", "waits"), [*combinations()])
def test_engines_agree_for_every_policy_under_all_faults_at_once(
    policy: str, nodes: int, cut_mode: str, link: str, waits: bool
) -> None:
    """Where nothing waits for a role, windows look ahead."""
    faults = tuple(fault for fault in overlapping_faults(nodes) if waits or not fault.on_role)
    both(short(policy, nodes, cut_mode=cut_mode, link=link, faults=faults), nodes)


# the others' protocols rest on TCP
@pytest.mark.parametrize("policy", ["abd", "cassandra"])
def test_engines_agree_with_lost_and_duplicated_datagrams(policy: str) -> None:
    lossy = Link(
        floor_us=200,
        latency=link_preset("lan").latency,
        loss=0.05,
        duplication=0.05,
        transport="datagram",
    )
    both(short(policy, link=lossy), 5)


def losing_segments(policy: str) -> Scenario:
    return short(policy, 3, link=Link(floor_us=200, latency=link_preset("lan").latency, loss=0.05))


@pytest.mark.repeats
@policies
def test_engines_agree_with_lost_tcp_segments(policy: str) -> None:
    both(losing_segments(policy), 5)


@pytest.mark.repeats
@policies
def test_engines_agree_with_outside_clients_busy_servers_and_clock_drift(policy: str) -> None:
    both(
        short(
            policy,
            3,
            workload=Workload(
                rate=15,
                client_placement=placement(policy, "outside"),
                key_distribution="zipfian",
                arrivals="even",
            ),
            service_us=1_000,
            clock_offset_us=(0, 30_000, -20_000),
            clock_drift_ppm=(0, 200, -900),
            disk="memory",
        ),
        11,
    )


@pytest.mark.parametrize("shape", ["one-way", "isolate"])
def test_engines_agree_when_tcp_user_timeout_closes_connections(shape: str) -> None:
    both(
        short(
            "cassandra",
            3,
            settings={"internode_tcp_user_timeout": "1s"},
            faults=(Fault(shape=shape, at_us=S, for_us=4 * S),),
        ),
        5,
    )


@pytest.mark.extended
def test_engines_agree_on_the_order_of_simultaneous_remote_and_self_sent_messages() -> None:
    """Where all latencies are one constant many messages arrive at once, and a proposer that is its
    own acceptor sends itself some at that instant."""
    serial = {"read_consistency": "SERIAL", "write_consistency": "SERIAL"}
    both(
        short(
            "cassandra",
            faults=(),
            settings=serial,
            link=Link(latency=Constant(1_000)),
            disk="memory",
            duration_us=3 * S,
            workload=Workload(rate=40, keys=3, arrivals="even"),
        ),
        1,
    )


def draw_scenario(number: int) -> Scenario:
    """A scenario out of a hat: any policy, size, link, disk, cut mode and up to six faults of any
    kind at any time."""
    hat = Stream(number, "hat")
    pick = lambda options: options[hat.below(len(options))]
    nodes = pick((1, 2, 3, 3, 4, 5, 5, 7))
    faults = []
    for _ in range(hat.below(7)):
        kind = pick(("partition",) * 4 + KINDS)
        some = tuple(sorted({hat.below(nodes) for _ in range(1 + hat.below(2))}))
        shape = pick(
            [name for name, one in NAMED.items() if one.least <= nodes and not one.by_zone]
        )
        if nodes > 2 and hat.below(4) == 0:
            shape = "0|1,2"
        faults.append(
            Fault(
                kind=kind,
                at_us=hat.below(5 * S),
                for_us=pick((0, hat.below(3 * S), hat.below(3 * S))),
                shape=shape,
                period_us=1 + hat.below(S),
                nodes=()
                if kind == "partition" or kind not in ("slow", "skew") and hat.below(3) == 0
                else some,
                factor=1 + hat.below(30),
                service_us=pick((0, 100, 3000)),
                offset_us=hat.below(200_000) - 100_000,
                on_role=pick(("", "", "", "leader")),
            )
        )
    transport = pick(("policy", "tcp", "datagram"))
    base = link_preset(pick(list(LINKS)))
    policy = pick(list(POLICIES))
    link = Link(
        floor_us=base.floor_us,
        latency=base.latency,
        by_class=base.by_class,
        regions=base.regions,
        transport=transport,
        loss=pick((0.0, 0.0, 0.02)),
        duplication=pick((0.0, 0.0, 0.02)) if policy in ("abd", "cassandra") else 0.0,
    )
    if transport == "datagram" and not load(policy).datagrams:
        link = msgspec.structs.replace(link, transport="tcp")
        transport = "tcp"
    speaks = load(policy).transport if transport == "policy" else transport
    modes = ("policy", "drop", "deliver", "hold") + (("tcp",) if speaks == "tcp" else ())
    return Scenario(
        policy=policy,
        nodes=nodes,
        link=link,
        disk=pick(list(DISKS)),
        faults=tuple(faults),
        cut_mode=pick(modes),
        duration_us=8 * S,
        quiet_us=S,
        service_us=pick((0, 0, 150)),
        workload=Workload(
            rate=6, keys=2, client_placement=placement(policy, pick(("beside", "outside")))
        ),
    ).resolved()


@pytest.mark.extended
@pytest.mark.parametrize("batch", range(6 if FULL else 3))
def test_engines_agree_on_random_fault_schedules(batch: int) -> None:
    for number in range(batch * 8, batch * 8 + 8):
        both(draw_scenario(number), number)


@pytest.mark.parametrize("cut_mode", ["drop", "tcp"])
def test_engines_produce_the_same_message_trace(cut_mode: str) -> None:
    scenario = short("abd", 3, trace_us=(S, 2 * S), cut_mode=cut_mode)
    whole, windowed = simulate(scenario, 1), simulate_in_windows(scenario, 1)
    assert whole.trace == windowed.trace and len(whole.trace) > 100


def test_digest_repeats_for_the_same_seed_and_differs_between_seeds() -> None:
    scenario = short(list(POLICIES)[-1], 3)
    assert both(scenario, 1) == both(scenario, 1) != both(scenario, 2)


def by_hand(scenario: Scenario, seed: int, ignores_quiet_marks: bool) -> tuple[int, str]:
    """How many windows a trial takes, and its record's digest; none where it must begin again."""
    host, trial = NodeHost(), WindowedTrial(scenario, seed, 0, ignores_quiet_marks)
    host.open([(0, node, scenario, seed) for node in range(scenario.nodes)])
    while orders := trial.node_orders_for_next_window():
        trial.apply_node_reports(
            [report[1:] for report in decode_reports(host.run_windows(encode(orders)))]
        )
        if trial.must_restart:
            return trial.window_count, ""
    return trial.window_count, trial.build_record(
        [host.finish(0, node) for node in range(scenario.nodes)]
    ).digest()


@pytest.mark.repeats
@pytest.mark.parametrize("link", ["ymmr", "lnkd-ssd"])
def test_windows_keep_the_record_on_links_without_a_minimum_latency(link: str) -> None:
    faults = (
        Fault(shape="leader-minority", at_us=S, for_us=3 * S),
        Fault(kind="crash-process", nodes=(1,), at_us=2 * S, for_us=S),
    )
    scenario = short("abd", link=link, faults=faults)
    assert by_hand(scenario, 1, ignores_quiet_marks=False)[1] == simulate(scenario, 1).digest()


def test_single_node_trial_needs_a_new_window_only_at_fault_boundaries() -> None:
    scenario = short("abd", 1, faults=(Fault(kind="pause", nodes=(0,), at_us=S, for_us=S),))
    # The windows end with the pause's start and end, the two steps of the check whether the
    # cluster has settled, and the trial's end.
    assert by_hand(scenario, 1, ignores_quiet_marks=False) == (5, simulate(scenario, 1).digest())


def test_lookahead_does_not_overshoot_a_fault_triggered_by_a_role_change() -> None:
    scenario = short(
        "zookeeper",
        3,
        link="ymmr",
        faults=(Fault(shape="isolate-leader", at_us=0, for_us=2 * S, on_role="leader"),),
    )
    assert all(by_hand(scenario, seed, ignores_quiet_marks=False)[1] for seed in range(4))


PROGRAM = """
import sys
import warnings
sys.path.insert(0, {tests!r})
from test_engines import of_many
print(of_many())
"""


def of_many() -> list[str]:
    return [digest_of(losing_segments(policy), 5) for policy in POLICIES] + [
        digest_of(draw_scenario(i), i) for i in range(4)
    ]


@pytest.mark.extended
def test_digests_do_not_depend_on_pythonhashseed() -> None:
    """In this process it is whatever it is, in the other another."""
    hash_seed = "0" if os.environ.get("PYTHONHASHSEED") == "4242" else "4242"
    environment = {
        **os.environ,
        "PYTHONHASHSEED": hash_seed,
        "PYTHONPATH": os.pathsep.join(sys.path),
    }
    program = PROGRAM.format(tests=os.path.dirname(__file__))
    printed = subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=True
    ).stdout
    assert printed.split("\n")[-2] == str(of_many())


@pytest.mark.parametrize(
    ("given", "idle"),
    [
        ({"engine": "local", "address": "auto"}, ["--address auto"]),
        (
            {"engine": "tasks", "fleets": 3, "placement": "spread"},
            ["--fleets 3", "--placement spread"],
        ),
        ({"engine": "tasks", "address": "auto"}, []),
        ({"engine": "local", "ray_calls": True, "dashboard": True}, ["--ray-calls", "--dashboard"]),
        ({"engine": "actors", "ray_calls": True, "fleets": 3, "nodes_per_actor": 2}, []),
    ],
)
def test_option_that_the_engine_ignores_gives_a_warning(given, idle) -> None:
    with warnings.catch_warnings(record=True) as said:
        warnings.simplefilter("always")
        EngineConfig(**given).validate()
    why = f" has no effect with the engine {given['engine']}."
    assert [str(one.message) for one in said] == [one + why for one in idle]


@pytest.mark.parametrize("engine", ["local", "tasks", "real"])
def test_in_flight_gets_a_note_on_an_engine_without_actors(engine):
    with pytest.warns(UserWarning, match="--in-flight 7 has no effect"):
        EngineConfig(engine=engine, in_flight=7).validate()


def test_the_removed_engine_mixed_is_refused_with_its_replacements():
    with pytest.raises(InputError, match="'mixed' is not accepted.*removed. Use tasks, or actors"):
        EngineConfig(engine="mixed").validate()
