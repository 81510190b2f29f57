"""The windowed loop with the network and every node as Ray actors.

Decides: which actor hosts what, how many trials ride together, what is run again when a node actor
dies.
May not know: what a message says.
- Actors are started once and serve any number of trials, of any cluster size.
- While some node actors run their windows, the network judges what another has sent.
- The network actor owns the node actors. A dead one is replaced, and the trials in flight are run
  again from their beginning, to the same digest. With the network actor its whole fleet goes, and the
  driver starts another (capray.engines.actors.fleets).
- A trial that fails by itself (a policy raises) ends with the text of its error; the others go on.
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
from capray.engines.trial_jobs import Job, relax_gc
from capray.errors import InputError
from capray.record.record import Record
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.simulation.host_turn_scheduler import Over, TrialBatch
from capray.simulation.net.network import Network
from capray.simulation.windowed import WindowedTrial, decode_reports, encode

# a trial that was in flight at so many deaths of a node actor may be what kills them: it is given
# back
SUSPECT = 3


class TrialResult(NamedTuple):
    """A trial that is over: its record as MessagePack, or the text of its error; or it is given
    back, since node actors died under it."""

    key: int
    record: bytes
    error: str
    rounds: int
    given_back: bool = False
    machines: tuple[str, ...] = ()


def _fly(flight: TrialBatch, carrier: Carrier) -> list[Over]:
    """Have the node actors take turns until trials are over. Not a method: every call of an actor
    class's own passes Ray's tracing."""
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
    """Carries every message between node actors; judges cuts, latencies and connections of all
    trials in flight. A plain class, made an actor by `ray.remote`. Interactive use: `open`,
    `advance`, `call`, `partition`, `heal`, `close`."""

    def __init__(
        self,
        nodes_per_actor: int = 1,
        placement: str = "pack",
        title: str = "",
        ray_calls: bool = False,
    ) -> None:
        """`placement`: node actors on this actor's machine (`pack`) or over all (`spread`).
        `title`: what they are called in Ray's dashboard, {} for the node; empty: they have no
        names."""
        relax_gc()
        self.nodes_per_actor = nodes_per_actor
        self.placement = placement
        self.title = title
        self.ray_calls = ray_calls
        self.machine = current_machine()
        self.hosts: list[Any] = []
        self.starts: Counter[int] = Counter()  # of each of them
        self.carrier: Carrier | None = None
        self.waiting: deque[Job] = deque()
        self.flight = TrialBatch(0, nodes_per_actor)
        # by key: how often a node actor died while the trial was in flight
        self.deaths: Counter[int] = Counter()
        self.trial: WindowedTrial | None = None  # the one that is driven by hand

    # ---- node actors -----------------------------------------------------------------------------
    def prepare(self, nodes: int) -> int:
        """Start the node actors that clusters of `nodes` nodes need.  Returns how many there are."""
        wanted = -(-nodes // self.nodes_per_actor)
        if len(self.hosts) < wanted:
            self._take_down()
            self.hosts += [self._start(host) for host in range(len(self.hosts), wanted)]
        return len(self.hosts)

    def _take_down(self) -> None:
        """Have the node actors answer plain calls. Trials in flight wait to begin again."""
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
        if self.starts[host] > 1:  # Ray frees a dead actor's name late
            name += f" ({self.starts[host]})"
        name = self.title.replace("{}", name)
        options: dict[str, Any] = {"name": name} if self.title else {}
        options |= node_actor_options(self.placement, host)
        return ray.remote(NodeActor).options(num_cpus=0, **options).remote(name)

    def __repr__(self) -> str:
        return self.title.replace("{}", "network") or "network"

    def process_id(self) -> int:
        """The process that this actor is."""
        return os.getpid()

    def host_processes(self) -> list[int]:
        """Process ids of the node actors (tests kill them)."""
        self._take_down()
        return list(ray.get([host.process_id.remote() for host in self.hosts]))

    def state(self) -> dict[str, int]:
        """Counts: hosts, replaced hosts."""
        return {"hosts": len(self.hosts), "replaced": self.starts.total() - len(self.hosts)}

    # ---- many trials -----------------------------------------------------------------------------
    def work(self, jobs: list[Job], in_flight: int) -> list[TrialResult]:
        """Take on jobs; run them, at most `in_flight` trials at once, until at least one has
        ended: those that have. The others stay in flight for the next call; the answer is empty
        once there are none."""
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
        """Begin trials that wait, up to so many in flight. Where more node actors are needed, they
        come once none is."""
        if not self.flight.trials:
            hosts = self.prepare(max(scenario.hosts for _, scenario, _ in self.waiting))
            self.flight = TrialBatch(hosts, self.nodes_per_actor)
        flight, waiting = self.flight, self.waiting
        while waiting and len(flight.trials) < in_flight:
            if waiting[0][1].hosts > len(flight.by_node):
                break
            flight.begin(*waiting.popleft())

    def _end(self, trial: WindowedTrial, left: list[bytes]) -> TrialResult:
        del self.deaths[trial.slot]
        record = b"" if trial.failure else encode(trial.record(left))
        assert self.carrier is not None
        used_hosts = -(-trial.scenario.hosts // self.nodes_per_actor)
        machines = tuple({self.machine, *self.carrier.machines[:used_hosts]})
        return TrialResult(trial.slot, record, trial.failure, trial.rounds, machines=machines)

    def _mend(self) -> list[TrialResult]:
        """A node actor is dead: start it anew, and begin again every trial in flight (the others'
        last turn is lost with it), but for those that have seen so many deaths that one of them
        may be the cause: they are given back."""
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
        """Begin one trial that is advanced by hand."""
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
        """The actor that hosts a node."""
        self._opened()
        return self.hosts[node // self.nodes_per_actor]

    def advance(self, until: int) -> None:
        """Run everything up to and including `until` (virtual microseconds)."""
        trial = self._opened()
        trial.until = until
        while orders := trial.plan():
            calls = [self._host(order[1]).round.remote(encode([order])) for order in orders]
            reports = map(decode_reports, ray.get(calls))
            trial.absorb([row[1:] for report in reports for row in report])

    def call(self, node: int, at: int, f: str, key: str, value: Any) -> int:
        """A client of `node` asks at `at`.  Returns the request's id."""
        request, report = ray.get(self._host(node).call.remote(0, node, at, f, key, value))
        self._opened().absorb([row[1:] for row in decode_reports(report)])
        return int(request)

    def finished(self, node: int, request: int) -> Any:
        """The operation of the newest request, once it is over."""
        return ray.get(self._host(node).finished.remote(0, node, request))

    def peek(self, node: int, key: str) -> Any:
        """What a replica holds; None where its process is down."""
        return ray.get(self._host(node).peek.remote(0, node, key))

    def partition(self, groups: str, at: int) -> int:
        """Cut the network into groups (`0,1|2,3,4`, or a shape's name) at virtual time `at`.
        Returns the fault's index."""
        return self.begin_fault(at, Fault(shape=groups))

    def heal(self, at: int) -> None:
        """End every cut at virtual time `at`."""
        for index, window in enumerate(self._network().windows):
            if window.kind == "partition":
                self.end_fault(at, index)

    def record(self, end: int) -> Record:
        """All that happened up to `end`; the trial goes on."""
        nodes = range(self._opened().scenario.hosts)
        left = ray.get([self._host(node).leave.remote(0, node, end) for node in nodes])
        return self._opened().record(left, end)

    def close(self) -> bytes:
        """End the trial by hand; returns its record as MessagePack."""
        record, self.trial = self.record(self._opened().scenario.end_us), None
        return encode(record)
