"""The network actor, through which every message between node actors passes.

A message from node A to node B takes this path:

    node actor A    Replica.send(B, message)    records the message and its virtual send time
         |
    network actor   Transport.send              samples the latency of the link from A to B
         |          Transport.drop_or_hold      stops the message if that link is partitioned
         |          WindowedTrial               otherwise forwards it when its arrival time comes
         v
    node actor B    Replica.on_message(A, message)

A partition blocks every link between nodes of different groups. The nodes are not notified. A
blocked datagram is lost, and a blocked TCP message waits for a retransmission after the heal:

    network = ray.remote(NetworkActor).remote()
    network.open.remote(scenario, seed=1)            # Start one node actor for each node.
    network.partition.remote("0,1|2,3,4", at=0)      # Separate nodes 0 and 1 from the others.
    network.advance.remote(until=5_000_000)          # Pass messages for five virtual seconds.
    network.heal.remote(at=5_000_000)

A sweep lists its partitions in each scenario's `faults` instead of calling `partition`. Both ways
lead to `Network.block_links`. `Network` and `Transport` are in `simulation/net/`, because the
engines without actors use the same code.
"""

from __future__ import annotations

import os
from collections import Counter, deque
from collections.abc import Sequence
from typing import Any, NamedTuple

import ray

from capray.errors import InputError
from capray.ray_actors.channels import (
    Channel,
    NodeActorDied,
    open_channel,
    probe_which_actors_are_alive,
    verify_node_actors,
)
from capray.ray_actors.cluster.placement import current_ray_node_id, node_actor_options
from capray.ray_actors.cluster.worker_bootstrap import loaded_source_digest
from capray.ray_actors.cluster.worker_code import require_source_digest
from capray.ray_actors.jobs.interactive_trial import InteractiveTrial
from capray.ray_actors.jobs.shared_prefix import group_jobs_by_shared_prefix
from capray.ray_actors.jobs.trial_jobs import (
    Job,
    JobTuple,
    Outcome,
    Then,
    apply_postprocess,
    as_jobs,
    reduce_gc_frequency,
)
from capray.ray_actors.links import (
    CHECK_LINKS_AFTER_S,
    MachineUnreachable,
    require_links_to_fleet,
)
from capray.ray_actors.node_actor import NodeActor
from capray.record.record import Record
from capray.scenario.faults import Fault
from capray.scenario.scenario import Scenario
from capray.simulation.arrival_recorder import Prediction
from capray.simulation.host_turn_scheduler import FinishedTrial, TrialBatch
from capray.simulation.net.network import Network
from capray.simulation.windowed import WindowedTrial, decode_reports, encode

# A trial that was in flight during this many deaths of actors is suspected of causing them.
SUSPECT_AFTER_DEATHS = 3


class TrialResult(NamedTuple):
    """The result of one trial that ran on actors.

    Attributes:
        key: The key of the trial's job.
        record: The trial's record as MessagePack, or b"" if the trial failed or was measured.
        error: The text of the error that ended the trial, or "".
        rounds: The number of steps in which the actors advanced the trial's virtual time.
        given_back: Whether the trial was abandoned, because node actors kept dying while it ran.
        machines: Ray's ids of the machines on which the trial's actors ran.
        predicted: Whether all messages arrived as recorded in an earlier run of the same trial.
            The actors use such a recording to synchronize less often.
        outcome: The value that the caller's callback computed from the record, such as the metrics.
    """

    key: int
    record: bytes
    error: str
    rounds: int
    given_back: bool = False
    machines: tuple[str, ...] = ()
    predicted: bool = False
    outcome: Outcome = None


class NetworkActor(InteractiveTrial):
    """The simulated network between a set of node actors. `ray.remote` makes it an actor.

    To drive one trial step by step, call `open`, then `advance`, `call`, `partition` or `heal`, and
    finally `close`. A sweep runs many trials at once with `run_jobs_until_one_finishes`.

    The network actor starts and owns the node actors, which serve trials of any cluster size. If a
    node actor dies, it is replaced and the running trials start again, with identical results. If
    the network actor dies, the driver replaces all the actors (`fleet_run.py`). An exception in a
    policy fails only its own trial.
    """

    def __init__(
        self,
        nodes_per_actor: int = 1,
        placement: str = "pack",
        title: str = "",
        ray_calls: bool = False,
        source_digest: str = "",
    ) -> None:
        """Create a network actor, which starts its node actors when a trial needs them.

        Args:
            nodes_per_actor: The number of simulated nodes that each node actor hosts.
            placement: `pack` keeps the node actors on this machine, and `spread` uses all machines.
            title: The pattern for the actors' names in Ray, in which `{}` stands for `node 3` or
                `network`. If the title is empty, the actors have no names.
            ray_calls: Whether to reach the node actors by Ray calls even if all are on this
                machine, where Unix sockets are the default.
            source_digest: The digest of the code of capray that all the actors must run. The
                default is that of the network actor's own code.
        """
        reduce_gc_frequency()
        self.nodes_per_actor = nodes_per_actor
        self.placement = placement
        self.title = title
        self.ray_calls = ray_calls
        self.source_digest = source_digest or loaded_source_digest()
        self.machine = current_ray_node_id()
        # Ray inspects and exports the class anew for each call of `ray.remote`, which is slow.
        self.node_actor_class: Any = ray.remote(NodeActor)
        self.node_actors: list[Any] = []
        self.starts: Counter[int] = Counter()  # How often each node actor was started.
        self.process_id_calls: dict[int, ray.ObjectRef[int]] = {}  # By the node actor's index.
        self.channel: Channel | None = None
        self.waiting: deque[Job] = deque()
        self.predictions: dict[int, Prediction] = {}  # The predicted arrivals by job key.
        self.batch = TrialBatch(0, nodes_per_actor)
        # For each trial, how often a node actor died while the trial was in flight.
        self.deaths: Counter[int] = Counter()
        self.trial: WindowedTrial | None = None  # The trial that `open` started.

    # ---- Partitioning the network and passing messages -------------------------------------------
    def partition(self, groups: str, at: int) -> int:
        """Partition the network at virtual time `at`, and return the index of the new fault.

        `groups` lists the sides, such as `0,1|2,3,4`, or names a partition topology.
        """
        return self.begin_fault(at, Fault(shape=groups))

    def heal(self, at: int) -> None:
        """End every network partition at virtual time `at`."""
        for index, interval in enumerate(self._network().fault_windows):
            if interval.kind == "partition":
                self.end_fault(at, index)

    def advance(self, until: int) -> None:
        """Run the trial that `open` started through the virtual time `until`, in microseconds."""
        trial = self._require_open_trial()
        trial.until = until
        while orders := trial.node_orders_for_next_window():
            # Each node receives the messages that arrive in the next window of virtual time.
            calls = [
                self._actor_hosting_node(order[1]).run_windows.remote(encode([order]))
                for order in orders
            ]
            # The nodes report what they sent, and the network delays, holds or drops each message.
            reports = map(decode_reports, ray.get(calls))
            trial.apply_node_reports([row[1:] for report in reports for row in report])

    # ---- Starting node actors --------------------------------------------------------------------
    def ensure_node_actors(self, nodes: int) -> int:
        """Start enough node actors for a cluster of `nodes` nodes, and return their number."""
        wanted = -(-nodes // self.nodes_per_actor)
        if len(self.node_actors) < wanted:
            self._requeue_trials_and_close_channel()
            self.node_actors += [
                self._start_node_actor(index) for index in range(len(self.node_actors), wanted)
            ]
        return len(self.node_actors)

    def wait_for_more_node_actors(self, nodes: int, known: int) -> int:
        """Start the node actors for `nodes` nodes, and wait until more than `known` have started.

        Returns how many node actors have started. Raises MachineUnreachable if this actor cannot
        connect to a machine of its fleet.
        """
        if not self.node_actors:
            require_links_to_fleet()
        self.ensure_node_actors(nodes)
        calls = list(self.process_id_calls.values())
        while len(ray.wait(calls, num_returns=known + 1, timeout=CHECK_LINKS_AFTER_S)[0]) <= known:
            require_links_to_fleet()
        return len(ray.wait(calls, num_returns=len(calls), timeout=0)[0])

    def _requeue_trials_and_close_channel(self) -> None:
        """Close the channel to the node actors, and queue the trials in flight to start again."""
        trials = self.batch.trials.values()
        self.batch = TrialBatch(0, self.nodes_per_actor)
        self.waiting.extendleft(Job(trial.slot, trial.scenario, trial.seed) for trial in trials)
        if self.channel is not None:
            self.channel.close()
            self.channel = None

    def _start_node_actor(self, index: int) -> Any:
        first = index * self.nodes_per_actor
        last = first + self.nodes_per_actor - 1
        name = f"node {first}" if first == last else f"nodes {first} to {last}"
        self.starts[index] += 1
        if self.starts[index] > 1:  # Ray releases a dead actor's name only after a delay.
            name += f" ({self.starts[index]})"
        name = self.title.replace("{}", name)
        options: dict[str, Any] = {"name": name} if self.title else {}
        options |= node_actor_options(self.placement, index)
        actor = self.node_actor_class.options(num_cpus=0, **options).remote(name)
        # The id is requested now, because an actor that serves a socket accepts no other call.
        self.process_id_calls[index] = actor.process_id.remote()
        return actor

    def _verify_code(self) -> None:
        """Raise InputError if this actor or a node actor runs other code than the driver."""
        require_source_digest(self.source_digest)
        verify_node_actors(self.node_actors, self.source_digest)

    def __repr__(self) -> str:
        return self.title.replace("{}", "network") or "network"

    def process_id(self) -> int:
        """Return the id of this actor's operating system process."""
        return os.getpid()

    def node_actor_process_ids(self) -> list[int]:
        """Return the process ids of the node actors, so that tests can kill them."""
        return list(ray.get(list(self.process_id_calls.values())))

    def state(self) -> dict[str, int]:
        """Return the number of node actors (`hosts`) and of replaced node actors (`replaced`)."""
        return {
            "hosts": len(self.node_actors),
            "replaced": self.starts.total() - len(self.node_actors),
        }

    # ---- Running the trials of a sweep -----------------------------------------------------------
    def run_jobs_until_one_finishes(
        self,
        jobs: Sequence[JobTuple],
        in_flight: int,
        predictions: dict[int, Prediction] | None = None,
        then: Then | None = None,
    ) -> list[TrialResult]:
        """Queue `jobs`, run trials until at least one finishes, and return the finished trials.

        At most `in_flight` trials run at once. Unfinished trials continue in the next call. The
        result is empty only if no trial is left. `predictions` maps a job's key to the message
        arrivals from an earlier run of the same trial, with which the actors need to synchronize
        less often. If the callback `then` is given, each result holds `then(scenario, record)`
        instead of the trial's record.
        """
        self.waiting.extend(as_jobs(jobs))
        self.predictions |= predictions or {}
        ended: list[TrialResult] = []
        while not ended and (self.waiting or self.batch.trials):
            try:
                ended = self._run_trials_or_replace_dead_actors(in_flight, then)
            except MachineUnreachable:
                # The driver's next call is already queued, and must not continue a broken turn.
                self._requeue_trials_and_close_channel()
                raise
        return ended

    def _run_trials_or_replace_dead_actors(
        self, in_flight: int, then: Then | None
    ) -> list[TrialResult]:
        try:
            self._begin_waiting_trials(in_flight)
            if self.channel is None:
                self._verify_code()
                self.channel = open_channel(self.node_actors, self.ray_calls)
            finished = run_until_trial_ends(self.batch, self.channel)
            return [self._build_finished_trial_result(*trial, then) for trial in finished]
        except NodeActorDied:
            require_links_to_fleet()  # A new actor behind a lost link would be no better.
            return self._replace_dead_actors()

    def _begin_waiting_trials(self, in_flight: int) -> None:
        """Start waiting trials until `in_flight` trials are running.

        A trial that needs more node actors waits until the running trials have finished.
        """
        if not self.batch.trials:
            actors = self.ensure_node_actors(max(scenario.hosts for _, scenario, _ in self.waiting))
            self.batch = TrialBatch(actors, self.nodes_per_actor)
        batch = self.batch
        waiting = self.waiting
        starting: list[Job] = []
        while waiting and len(batch.trials) + len(starting) < in_flight:
            if waiting[0].scenario.hosts > len(batch.orders_by_node):
                break
            job = waiting.popleft()
            if job.key in self.predictions:
                batch.begin_trial_with_predicted_arrivals(*job, self.predictions[job.key])
            else:
                starting.append(job)
        for family in group_jobs_by_shared_prefix(starting, len(starting)):
            batch.begin_trials_with_shared_prefix(family)

    def _build_finished_trial_result(
        self, trial: WindowedTrial, parts: list[bytes], then: Then | None
    ) -> TrialResult:
        del self.deaths[trial.slot]
        self.predictions.pop(trial.slot, None)
        record = b""
        outcome = None
        if not trial.failure and then is None:
            record = encode(trial.build_record(parts))
        elif not trial.failure:
            outcome = apply_postprocess(trial.scenario, trial.build_record(parts), then)
        assert self.channel is not None
        used_actors = -(-trial.scenario.hosts // self.nodes_per_actor)
        machines = tuple({self.machine, *self.channel.machines[:used_actors]})
        return TrialResult(
            key=trial.slot,
            record=record,
            error=trial.failure,
            rounds=trial.window_count,
            machines=machines,
            predicted=trial.was_predicted,
            outcome=outcome,
        )

    def _replace_dead_actors(self) -> list[TrialResult]:
        """Replace the dead node actors, and queue the interrupted trials to start again.

        A trial during which actors have died repeatedly may be what kills them. Such trials are
        returned instead of queued, so that the Ray driver can run each of them in isolation.
        """
        self.deaths.update(self.batch.trials.keys())
        suspects = [key for key in self.batch.trials if self.deaths[key] >= SUSPECT_AFTER_DEATHS]
        for key in suspects:
            del self.deaths[key], self.batch.trials[key]
            self.predictions.pop(key, None)
        self._requeue_trials_and_close_channel()
        for index, alive in enumerate(probe_which_actors_are_alive(self.node_actors)):
            if not alive:
                ray.kill(self.node_actors[index])
                self.node_actors[index] = self._start_node_actor(index)
        return [TrialResult(key, b"", "", 0, given_back=True) for key in suspects]

    # ---- Opening and inspecting an interactive trial ---------------------------------------------
    def open(self, scenario: Scenario, seed: int) -> None:
        """Start one trial that the caller drives step by step."""
        self.ensure_node_actors(scenario.hosts)
        # A node actor that serves a socket takes no Ray calls, which the methods below need.
        self._requeue_trials_and_close_channel()
        self._verify_code()
        # A trial cannot restart after the caller has seen its answers, so its windows are fixed.
        self.trial = WindowedTrial(scenario, seed, 0, plain=True)
        nodes = range(scenario.hosts)
        ray.get(
            [
                self._actor_hosting_node(node).open.remote([(0, node, scenario, seed)])
                for node in nodes
            ]
        )

    def _require_open_trial(self) -> WindowedTrial:
        if self.trial is None:
            raise InputError("No trial is open. Call open(scenario, seed) first.")
        return self.trial

    def _network(self) -> Network:
        return self._require_open_trial().network

    def _actor_hosting_node(self, node: int) -> Any:
        """Return the node actor that hosts `node`."""
        self._require_open_trial()
        return self.node_actors[node // self.nodes_per_actor]

    def call(self, node: int, at: int, f: str, key: str, value: Any) -> int:
        """Submit a request from the client of `node` at virtual time `at`, and return its id."""
        request, report = ray.get(
            self._actor_hosting_node(node).call.remote(0, node, at, f, key, value)
        )
        self._require_open_trial().apply_node_reports([row[1:] for row in decode_reports(report)])
        return int(request)

    def get_operation_if_completed(self, node: int, request: int) -> Any:
        """Return the completed operation for a node's latest request, or None if it is pending."""
        return ray.get(
            self._actor_hosting_node(node).get_operation_if_completed.remote(0, node, request)
        )

    def peek(self, node: int, key: str) -> Any:
        """Return the value that `node` stores for `key`, or None if the node is down."""
        return ray.get(self._actor_hosting_node(node).peek.remote(0, node, key))

    def build_record(self, end: int) -> Record:
        """Return the history and other events of the running trial up to the virtual time `end`.

        The trial, which `open` started, can continue afterwards.
        """
        nodes = range(self._require_open_trial().scenario.hosts)
        parts = ray.get(
            [
                self._actor_hosting_node(node).encode_node_record_so_far.remote(0, node, end)
                for node in nodes
            ]
        )
        return self._require_open_trial().build_record(parts, end)

    def close(self) -> bytes:
        """End the trial that `open` started, and return its record as MessagePack."""
        record = self.build_record(self._require_open_trial().end_us)
        self.trial = None
        return encode(record)


def run_until_trial_ends(batch: TrialBatch, channel: Channel) -> list[FinishedTrial]:
    """Exchange messages with the node actors until a trial ends, and return the finished trials.

    This loop is not a method, because Ray wraps every method of an actor class for tracing.
    """
    finished: list[FinishedTrial] = []
    while True:
        # The actors get new turns before finished trials are returned, so that they keep working
        # while the records are assembled.
        while len(batch.busy_actors) < channel.most_busy:
            actor, turn = batch.choose_next_actor_turn()
            if actor < 0:
                break
            channel.send_turn(actor, turn)
        if finished:
            return finished
        finished = batch.apply_actor_answer(channel.receive_answer(batch.busy_actors[0]))
