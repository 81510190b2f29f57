"""Turn a scenario into the plan of a real trial, or refuse it before anything starts.

A scenario can ask for much that real servers cannot do here, such as clock skew or clients that
fail over between servers. `find_unsupported` names each such part, so that no part is silently
ignored.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from math import ceil
from typing import Any, cast

import msgspec

from capray.addons.real_servers import requirements
from capray.addons.real_servers.cost import require_memory
from capray.addons.real_servers.database import Database, LogDatabase
from capray.addons.real_servers.database_lookup import find_database
from capray.errors import InputError, show_us, warn_input
from capray.measures.measure import measure
from capray.replica.actions import FIRST_PROCESS, SWITCHOVER
from capray.replica.random_streams import Stream
from capray.replica.user_modules import MAIN
from capray.scenario.fault_kinds import World
from capray.scenario.faults import Fault
from capray.scenario.links import DISKS, LINKS, Link
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial, simulate

MAX_NODES = 50  # Each node is a Ray worker and at least one server process.
SUPPORTED_ACTIONS = frozenset(("cut", "crash", "pause", "worsen"))  # These are methods of `World`.
STEP_US = 1_000_000
LONGEST_MARGIN_US = 30_000_000


class TrialPlan(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that the sandbox needs to run one trial."""

    scenario: Scenario
    seed: int
    database: type[Database]
    paths: dict[str, str]  # The full path of each of the database's programs.
    version: str
    network: str  # `bridge` or `relay`.
    # The node that leads before the first fault in the simulation. It is None if the simulated
    # cluster never elects a leader, and the real trial then starts without waiting for a leader.
    first_leader: int | None
    extension_us: int = 0  # How much longer than in `scenario` the clients send requests.

    @property
    def extended_scenario(self) -> Scenario:
        """The scenario with the seed's settings, and with the length for which the servers run."""
        if not self.extension_us:
            return self.scenario.for_seed(self.seed)
        load_us = self.scenario.load_us + self.extension_us
        return msgspec.structs.replace(self.scenario, duration_us=load_us).for_seed(self.seed)

    def database_on(self, node: int) -> Database:
        """Create the object that stands for the servers and the client of `node`."""
        settings = self.scenario.for_seed(self.seed).policy_settings
        return self.database(node, self.scenario.nodes, settings, self.paths)


def plan_trial(
    scenario: Scenario, seed: int, databases: Sequence[str] = (), server_path: Sequence[str] = ()
) -> TrialPlan:
    """Check a resolved scenario and this machine, and return the plan. Raises InputError."""
    requirements.require_linux()
    database = require_supported(scenario, databases)
    require_memory(database, scenario.nodes)
    requirements.require_libraries(database)
    requirements.require_namespaces()
    first_node = partial(database, 0, scenario.nodes, scenario.policy_settings)
    paths, version = requirements.find_server(
        database, server_path, first_node, scenario.given_settings
    )
    if scenario.start_time_us is not None:
        warn_input(
            f"start_time ({show_us(scenario.start_time_us)}) applies only to simulated trials, "
            "because real servers take their own time to start"
        )
    return TrialPlan(
        scenario=scenario,
        seed=seed,
        database=database,
        paths=paths,
        version=version,
        network=requirements.choose_network(needs_relay(scenario)),
        first_leader=simulate_first_leader(scenario, seed),
    )


def require_supported(scenario: Scenario, databases: Sequence[str] = ()) -> type[Database]:
    """Return the scenario's database class, or raise InputError naming all unsupported parts."""
    database = find_database(scenario.policy, databases)
    if unsupported := list(dict.fromkeys(find_unsupported(scenario, database))):
        raise InputError(
            f"engine: real {database.name} servers cannot apply {', '.join(unsupported)}; "
            "change the scenario or use a simulated engine"
        )
    # Building the configuration raises InputError for a value that the server cannot express.
    paths = {program: f"/usr/bin/{program}" for program in (*database.programs, "jars")}
    for node in range(scenario.nodes):
        instance = database(node, scenario.nodes, scenario.policy_settings, paths)
        instance.files()
        instance.setup_commands()
        instance.commands()
    return database


def find_unsupported(scenario: Scenario, database: type[Database]) -> Iterator[str]:
    """Yield the name of each part of the scenario that real servers cannot apply."""
    for name in scenario.given_settings:
        if name not in database.supported_settings and not scenario.is_pinned_to_default(name):
            yield f"the setting {name.removesuffix('_us')}"
    own = (*database.operator_actions, *database.process_commands)
    supported = SUPPORTED_ACTIONS | {f"act {name}" for name in own}
    if database.client_port or database.accepts_clients is not Database.accepts_clients:
        supported |= {"stop"}
    for fault in scenario.faults:
        is_local = fault.kind.startswith(f"{MAIN}:")
        missing = set() if is_local else actions_of(fault, scenario) - supported
        if missing == {f"act {SWITCHOVER}"} and fault.settings.get("switchover_first"):
            yield "switchover_first"
        elif is_local or missing:
            yield f"the fault {fault.kind}"
        if fault.shard is not None:
            yield "a fault that names a shard"
        if fault.event:
            yield f"a fault that waits for the event {fault.event}"
    has_logs = issubclass(database, LogDatabase)
    if scenario.keeps_logs and not has_logs:
        yield "keys that are logs (the class must extend capray.addons.real_servers.LogDatabase)"
    if has_logs and not scenario.keeps_logs:
        yield "keys that are registers"
    for request in scenario.requests:
        if request.f not in ("read", "write", *(("append", "poll") if has_logs else ())):
            yield f"the request {request.f}"
        if request.level or request.to is not None:
            yield "a request with its own level or server"
    workload, link = scenario.workload, scenario.link_used
    is_requested = {
        "named clients (`clients = []` keeps one client on each node)": scenario.clients,
        "a policy that is defined in the main script": scenario.policy.startswith(f"{MAIN}:"),
        f"more than {MAX_NODES} nodes": scenario.nodes > MAX_NODES,
        "transactions": scenario.transactions,
        "members": scenario.members not in (0, scenario.nodes),
        "clock_offset": any(scenario.clock_offset_us),
        "clock_drift_ppm": any(scenario.clock_drift_ppm),
        "service": scenario.service_us,
        "torn_writes": scenario.torn_writes,
        "trace": scenario.trace_us,
        "disk (the servers' files are in memory)": scenario.storage
        not in (DISKS["ssd"], DISKS["memory"]),
        f"cut_mode {scenario.cut_mode}": scenario.cut_mode not in ("policy", "tcp"),
        "workload.client_placement outside": workload.client_placement != "beside",
        "workload.arrivals blocking": workload.arrivals == "blocking",
        "workload.delete_share": workload.delete_share,
        "workload.levels": workload.levels,
        "link.by_class": link.by_class,
        "link.rto": link.rto_us != Link().rto_us,
        "link.transport datagram": link.transport == "datagram",
    }
    yield from (name for name, value in is_requested.items() if value)


def needs_relay(scenario: Scenario) -> bool:
    """Return whether packets must be delayed or lost, which the kernel's bridge cannot do.

    The bridge stands in for the default link `lan`, whose round trip is only 0.55 ms.
    """
    link = msgspec.structs.replace(scenario.link_used, one_kernel=False, transport="policy")
    return link != LINKS["lan"] or any(
        "worsen" in actions_of(fault, scenario) for fault in scenario.faults
    )


def actions_of(fault: Fault, scenario: Scenario) -> set[str]:
    """Return the methods of `World` that a fault calls, found by a rehearsal without effects.

    A call of `act` also gives the name of its process or its action, as in `act switchover`.
    """
    rehearsal = _Rehearsal(fault, scenario.nodes, scenario.policy_class.process_names)
    fault.what.begin(cast(World, rehearsal))
    fault.what.end(cast(World, rehearsal))
    return rehearsal.actions


class _Rehearsal:
    """A `World` that only records the names of the methods that a fault calls."""

    def __init__(self, fault: Fault, nodes: int, processes: tuple[str, ...]) -> None:
        self.processes = processes
        self.fault, self.nodes, self.leader, self.now = fault, nodes, 0, fault.at_us
        self.struck = tuple(max(node, 0) for node in fault.numbers) or (0,)
        self.stream = Stream(0, "fault", 0)
        self.actions: set[str] = set()

    def act(self, *nodes: int, what: str, process: str = "", to: int = -1) -> None:
        self.actions.add(
            f"act {self.processes[0] if process == FIRST_PROCESS else process or what}"
        )

    def stop(self, *nodes: int, grace_us: int = 0, switchover_first: bool = False) -> None:
        self.actions |= {"stop", f"act {SWITCHOVER}"} if switchover_first else {"stop"}

    def run_procedure(self) -> None:
        step = self.fault.what.next_step(self.fault, self.leader, self.struck, self.now)
        step.fault.what.begin(cast(World, self))

    def __getattr__(self, name: str) -> Callable[..., Any]:
        return lambda *_, **__: self.actions.add(name)


def simulate_extension_us(scenario: Scenario, seed: int) -> int:
    """Return how much longer than the scenario's workload a real trial should be observed.

    That suffices for the simulated cluster to settle. It also leaves twice the simulated time to
    converge, up to a limit, so that slower real servers still get a measured value.
    """
    record = simulate(scenario, seed)
    convergence_us: int = measure(record)["convergence_us"] or 0
    heal_us = max((fault.until or 0 for fault in record.faults), default=0)
    needed_us = heal_us + convergence_us + min(convergence_us, LONGEST_MARGIN_US)
    return max(record.extension_us, ceil((needed_us - scenario.load_us) / STEP_US) * STEP_US)


def simulate_first_leader(scenario: Scenario, seed: int) -> int | None:
    """Return the node that leads when the first fault starts in the simulation with this seed.

    The real cluster gets the same leader where possible. A fault then hits the same nodes, so the
    same clients are on each side of a partition, and a story can name its leader.

    If no node leads at that time, the result is the first leader afterwards, or None if no leader
    is ever elected. The result is 0 for a policy without a leader.
    """
    if not scenario.policy_class.has_leader:
        return 0
    healthy = msgspec.structs.replace(scenario, faults=(), duration_us=scenario.load_us)
    trial = Trial(healthy, seed)
    trial.advance(min((fault.at_us for fault in scenario.faults), default=0))
    while not trial.network.has_had_leader and trial.now < healthy.end_us:
        trial.advance(trial.now + STEP_US)
    return trial.network.leader if trial.network.has_had_leader else None
