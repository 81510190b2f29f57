"""The network actor, through which every message between node actors passes.

The network actor applies latency, packet loss and partitions (`simulation/net/transport.py`), and
lets the nodes advance one window of virtual time at a time (`simulation/windowed.py`). Message
bodies stay encoded, and are only read for their class name if a trace or a fault trigger needs it.
While some node actors run their turns, the network actor processes another node actor's answer.

The network actor starts and owns the node actors, which serve any number of trials of any cluster
size. If a node actor dies, the network actor replaces it and reruns the trials in flight from their
beginning, with identical results. A trial that was in flight during `SUSPECT` deaths goes back to
the driver instead. If the network actor dies, the driver starts a new fleet (`fleets.py`). If a
handler of a policy raises an exception, only that trial fails, and the other trials continue.
"""

from __future__ import annotations

import os
from collections import Counter, deque
from typing import Any, NamedTuple

import ray

from capray.engines.actors.channels import Carrier, HostsDied, open_channel, probe_actors
from capray.engines.actors.node_actor import NodeActor
from capray.engines.interactive_trial import InteractiveTrial
from capray.engines.ray_cluster import current_machine, node_actor_options
from capray.engines.shared_prefix import group_families
from capray.engines.trial_jobs import Job, relax_gc
from capray.errors import InputError
from capray.record.record import Record
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.simulation.host_turn_scheduler import Over, TrialBatch
from capray.simulation.net.network import Network
from capray.simulation.windowed import WindowedTrial, decode_reports, encode

# A trial that was in flight during this many deaths of actors is suspected of causing them.
SUSPECT = 3


class TrialResult(NamedTuple):
    """The end of one trial on a fleet: its record as MessagePack, or the text of its error.

    `given_back` means that the trial has no result, because node actors kept dying while it ran.
    `machines` holds Ray's ids of the machines on which the trial's actors ran.
    """

    key: int
    record: bytes
    error: str
    rounds: int
    given_back: bool = False
    machines: tuple[str, ...] = ()


def _fly(flight: TrialBatch, carrier: Carrier) -> list[Over]:
    """Give the node actors turns until at least one trial has finished, and return those trials.

    This loop is not a method, because Ray wraps every method of an actor class for tracing.
    """
    over: list[Over] = []
    while True:
        while len(flight.busy) < carrier.at_once:
            host, orders = flight.next_turn()
            if host < 0:
                break
            carrier.ask(host, orders)
        if over:
            return over
        over = flight.absorb(carrier.answer(flight.busy[0]))


class NetworkActor(InteractiveTrial):
    """The network of all the trials in flight on one fleet. `ray.remote` makes it an actor.

    Sweeps call `work`. To drive one trial step by step, call `open`, then `advance`, `call`,
    `partition` or `heal`, and finally `close`.
    """

    def __init__(
        self,
        nodes_per_actor: int = 1,
        placement: str = "pack",
        title: str = "",
        ray_calls: bool = False,
    ) -> None:
        """Create a network actor, which starts its node actors when a trial needs them.

        Args:
            nodes_per_actor: The number of simulated nodes that each node actor hosts.
            placement: `pack` keeps the node actors on this machine, and `spread` uses all machines.
            title: The pattern for the actors' names in Ray, in which `{}` stands for `node 3` or
                `network`. If the title is empty, the actors have no names.
            ray_calls: Whether to send turns as plain Ray calls even within one machine.
        """
        relax_gc()
        self.nodes_per_actor = nodes_per_actor
        self.placement = placement
        self.title = title
        self.ray_calls = ray_calls
        self.machine = current_machine()
        self.hosts: list[Any] = []
        self.starts: Counter[int] = Counter()  # How often each node actor was started.
        self.carrier: Carrier | None = None
        self.waiting: deque[Job] = deque()
        self.flight = TrialBatch(0, nodes_per_actor)
        # For each trial, how often a node actor died while the trial was in flight.
        self.deaths: Counter[int] = Counter()
        self.trial: WindowedTrial | None = None  # The trial that `open` started.

    # ---- node actors -----------------------------------------------------------------------------
    def prepare(self, nodes: int) -> int:
        """Start enough node actors for a cluster of `nodes` nodes, and return how many there
        are.
        """
        wanted = -(-nodes // self.nodes_per_actor)
        if len(self.hosts) < wanted:
            self._take_down()
            self.hosts += [self._start(host) for host in range(len(self.hosts), wanted)]
        return len(self.hosts)

    def _take_down(self) -> None:
        """Close the channel to the node actors, and queue the trials in flight to start again."""
        trials, self.flight = self.flight.trials.values(), TrialBatch(0, self.nodes_per_actor)
        self.waiting.extendleft((trial.slot, trial.scenario, trial.seed) for trial in trials)
        if self.carrier is not None:
            self.carrier.close()
            self.carrier = None

    def _start(self, host: int) -> Any:
        first = host * self.nodes_per_actor
        last = first + self.nodes_per_actor - 1
        name = f"node {first}" if first == last else f"nodes {first} to {last}"
        self.starts[host] += 1
        if self.starts[host] > 1:  # Ray releases a dead actor's name only after a delay.
            name += f" ({self.starts[host]})"
        name = self.title.replace("{}", name)
        options: dict[str, Any] = {"name": name} if self.title else {}
        options |= node_actor_options(self.placement, host)
        return ray.remote(NodeActor).options(num_cpus=0, **options).remote(name)

    def __repr__(self) -> str:
        return self.title.replace("{}", "network") or "network"

    def process_id(self) -> int:
        """Return the id of this actor's operating system process."""
        return os.getpid()

    def host_processes(self) -> list[int]:
        """Return the process ids of the node actors, so that tests can kill them."""
        self._take_down()
        return list(ray.get([host.process_id.remote() for host in self.hosts]))

    def state(self) -> dict[str, int]:
        """Return the number of node actors (`hosts`) and of replaced node actors (`replaced`)."""
        return {"hosts": len(self.hosts), "replaced": self.starts.total() - len(self.hosts)}

    # ---- many trials -----------------------------------------------------------------------------
    def work(self, jobs: list[Job], in_flight: int) -> list[TrialResult]:
        """Queue `jobs`, run trials until at least one finishes, and return the finished trials.

        At most `in_flight` trials run at once. Unfinished trials continue in the next call. The
        result is empty only if no trial is left.
        """
        self.waiting.extend(jobs)
        ended: list[TrialResult] = []
        while not ended and (self.waiting or self.flight.trials):
            try:
                self._take_on(in_flight)
                self.carrier = self.carrier or open_channel(self.hosts, self.ray_calls)
                ended = [self._end(*over) for over in _fly(self.flight, self.carrier)]
            except HostsDied:
                ended = self._mend()
        return ended

    def _take_on(self, in_flight: int) -> None:
        """Start waiting trials until `in_flight` trials are running.

        A trial that needs more node actors waits until the running trials have finished.
        """
        if not self.flight.trials:
            hosts = self.prepare(max(scenario.hosts for _, scenario, _ in self.waiting))
            self.flight = TrialBatch(hosts, self.nodes_per_actor)
        flight, waiting = self.flight, self.waiting
        starting: list[Job] = []
        while waiting and len(flight.trials) + len(starting) < in_flight:
            if waiting[0][1].hosts > len(flight.by_node):
                break
            starting.append(waiting.popleft())
        for family in group_families(starting, len(starting)):
            flight.begin_family(family)

    def _end(self, trial: WindowedTrial, left: list[bytes]) -> TrialResult:
        del self.deaths[trial.slot]
        record = b"" if trial.failure else encode(trial.record(left))
        assert self.carrier is not None
        used_hosts = -(-trial.scenario.hosts // self.nodes_per_actor)
        machines = tuple({self.machine, *self.carrier.machines[:used_hosts]})
        return TrialResult(trial.slot, record, trial.failure, trial.rounds, machines=machines)

    def _mend(self) -> list[TrialResult]:
        """Replace the dead node actors, and queue the trials in flight to start again.

        Returns the trials that were in flight during `SUSPECT` deaths. These trials go back to the
        driver, because one of them may be what kills the actors.
        """
        self.deaths.update(self.flight.trials.keys())
        suspects = [key for key in self.flight.trials if self.deaths[key] >= SUSPECT]
        for key in suspects:
            del self.deaths[key], self.flight.trials[key]
        self._take_down()
        for host, alive in enumerate(probe_actors(self.hosts)):
            if not alive:
                ray.kill(self.hosts[host])
                self.hosts[host] = self._start(host)
        return [TrialResult(key, b"", "", 0, given_back=True) for key in suspects]

    # ---- one trial by hand: the interactive cluster on actors ------------------------------------
    def open(self, scenario: Scenario, seed: int) -> None:
        """Start one trial that the caller drives step by step."""
        self.prepare(scenario.hosts)
        self._take_down()
        self.trial = WindowedTrial(scenario, seed, 0, plain=True)
        nodes = range(scenario.hosts)
        ray.get([self._host(node).open.remote([(0, node, scenario, seed)]) for node in nodes])

    def _opened(self) -> WindowedTrial:
        if self.trial is None:
            raise InputError("No trial is open. Call open(scenario, seed) first.")
        return self.trial

    def _network(self) -> Network:
        return self._opened().network

    def _host(self, node: int) -> Any:
        """Return the node actor that hosts `node`."""
        self._opened()
        return self.hosts[node // self.nodes_per_actor]

    def advance(self, until: int) -> None:
        """Run the open trial up to and including the virtual time `until`, in microseconds."""
        trial = self._opened()
        trial.until = until
        while orders := trial.plan():
            calls = [self._host(order[1]).round.remote(encode([order])) for order in orders]
            reports = map(decode_reports, ray.get(calls))
            trial.absorb([row[1:] for report in reports for row in report])

    def call(self, node: int, at: int, f: str, key: str, value: Any) -> int:
        """Submit a request from the client of `node` at virtual time `at`, and return its id."""
        request, report = ray.get(self._host(node).call.remote(0, node, at, f, key, value))
        self._opened().absorb([row[1:] for row in decode_reports(report)])
        return int(request)

    def finished(self, node: int, request: int) -> Any:
        """Return the operation of the newest request, or None while `request` is still open."""
        return ray.get(self._host(node).finished.remote(0, node, request))

    def peek(self, node: int, key: str) -> Any:
        """Return the value that the replica on `node` holds for `key`, or None if its process is
        down.
        """
        return ray.get(self._host(node).peek.remote(0, node, key))

    def partition(self, groups: str, at: int) -> int:
        """Partition the network at virtual time `at`, and return the index of the new fault.

        `groups` lists the sides, such as `0,1|2,3,4`, or names a partition topology.
        """
        return self.begin_fault(at, Fault(shape=groups))

    def heal(self, at: int) -> None:
        """End every network partition at virtual time `at`."""
        for index, window in enumerate(self._network().windows):
            if window.kind == "partition":
                self.end_fault(at, index)

    def record(self, end: int) -> Record:
        """Return the record of the open trial up to virtual time `end`. The trial stays open."""
        nodes = range(self._opened().scenario.hosts)
        left = ray.get([self._host(node).leave.remote(0, node, end) for node in nodes])
        return self._opened().record(left, end)

    def close(self) -> bytes:
        """End the open trial, and return its record as MessagePack."""
        record, self.trial = self.record(self._opened().scenario.end_us), None
        return encode(record)
