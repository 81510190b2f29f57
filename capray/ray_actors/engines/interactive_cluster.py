"""`capray.Cluster`, an interactive cluster for a notebook or a REPL.

The class turns method calls into the requests, faults and time steps of one trial. The trial has no
background workload, and virtual time passes only in `write`, `read`, `delete` and `advance`. The
engines `local` and `actors` produce the same record.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import wraps
from typing import Any, Self

import msgspec

from capray.errors import InputError, duration_us, invalid_value, show_us, spell_options_as
from capray.ray_actors.jobs.interactive_trial import InteractiveTrial
from capray.record.record import FaultWindow, Operation, Record
from capray.scenario.fault_kinds import KindsWith
from capray.scenario.faults import Fault
from capray.scenario.latency.distributions import AnyDistribution
from capray.scenario.links import Link
from capray.scenario.named_groups import groups_to_shape, join_groups, names_within
from capray.scenario.scenario import Scenario, fault_from_dict, from_dict
from capray.scenario.workload import FOLLOWER, LEADER, LEADER_ZONE, Workload
from capray.scenario.zones import missing_zone_problems
from capray.simulation.net.network import Network
from capray.simulation.trial import Trial

# About 200 days of virtual time, because an interactive cluster must not end by itself.
FOREVER_US = 1 << 44
CRASHES = tuple(KindsWith("ends_process"))
STEP_US = 1_000  # Virtual time advances in steps of this size while a client waits.


class LocalInteractiveTrial(InteractiveTrial):
    """An interactive trial that runs in this process, for the engine `local`."""

    def __init__(self, scenario: Scenario, seed: int) -> None:
        self.trial = Trial(scenario, seed)

    def _network(self) -> Network:
        return self.trial.network

    def advance(self, until: int) -> None:
        self.trial.advance(until)

    def call(self, node: int, at: int, f: str, key: str, value: Any) -> int:
        return self.trial.nodes[node].call(at, f, key, value)

    def get_operation_if_completed(self, node: int, request: int) -> Operation | None:
        client = self.trial.nodes[node].client
        return None if request in client.open else client.history[-1]

    def peek(self, node: int, key: str) -> Any:
        """Return the value that the replica on `node` holds for `key`, or None if its process is
        down.
        """
        return self.trial.nodes[node].peek(key)

    def build_record(self, end: int) -> Record:
        """Return the trial's record up to virtual time `end`. The trial stays open."""
        return self.trial.build_record(end)

    def close(self) -> Any:
        """Do nothing, because a local trial has no actors to stop."""


class ActorInteractiveTrial:
    """An interactive trial on Ray actors, which forwards every call to its own network actor.

    `address` names a running Ray cluster. If it is None, `start_ray` decides.
    """

    def __init__(self, scenario: Scenario, seed: int, address: str | None = None) -> None:
        import ray

        from capray.ray_actors.cluster.connection_owner import CONNECTION
        from capray.ray_actors.cluster.pickle_by_value import discard_pickles
        from capray.ray_actors.cluster.placement import actor_placement_options
        from capray.ray_actors.cluster.ray_cluster import start_ray
        from capray.ray_actors.cluster.worker_code import (
            verify_head_of_client,
            with_current_workers,
        )
        from capray.ray_actors.jobs.tasks import find_verified_machine
        from capray.ray_actors.network_actor import NetworkActor

        discard_pickles()
        start_ray(address)
        verify_head_of_client()
        self.ray = ray
        options = with_current_workers(actor_placement_options(find_verified_machine(scenario)))
        self.network = ray.remote(NetworkActor).options(num_cpus=0, **options).remote()
        ray.get(self.network.open.remote(scenario, seed))
        self.connection = CONNECTION
        CONNECTION.interactive_trials.add(self)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self.network, name)
        return lambda *args: self.ray.get(method.remote(*args))

    def close(self) -> None:
        """Stop the network actor and its node actors."""
        if self in self.connection.interactive_trials and self.ray.is_initialized():
            self.ray.kill(self.network)
        self.connection.interactive_trials.discard(self)


def _refusing_size_as_first_argument[**P](init: Callable[P, None]) -> Callable[P, None]:
    """Wrap `Cluster.__init__` so that it rejects a number as its first argument.

    For a call such as `Cluster(5, policy="etcd")`, the InputError shows the correct call, which
    Python's own TypeError would not.
    """

    @wraps(init)
    def checked(*args: P.args, **kwargs: P.kwargs) -> None:
        if len(args) > 1 and isinstance(size := args[1], int):
            call = f'Cluster("cassandra", nodes={size})'
            raise invalid_value("policy", size, f"a database as the first argument, as in {call}")
        init(*args, **kwargs)

    return checked


class Cluster:
    """A simulated database cluster that you drive step by step, in virtual time.

    Every node of the cluster has its own client. An operation's `type` is `ok`, `fail`, or `info`
    if its outcome is unknown.

    Args:
        policy: The model of a replication protocol, as your own class or as one of the names that
            `capray policies` lists.
        nodes: The number of nodes, which are numbered from 0.
        zones: The number of availability zones, or the size of each zone, as in `Scenario`.
        link: The network links: a preset's name, a `Link`, or a table as in a scenario file.
        disk: The disks' latency: a preset's name, a distribution, or a table as in a scenario file.
        seed: The seed of all random choices.
        engine: `local` runs in this process, and `actors` runs each node as a Ray actor.
        deadline: A client's timeout, such as `"1s"` or a number of microseconds.
        cut_mode: What a network partition does to messages. By default the policy decides.
        address: The address of a running Ray cluster for `actors`. None joins the cluster in
            `RAY_ADDRESS`, or else starts Ray on this machine.
        scenario: Further scenario fields: `members`, `service_us`, `clock_offset_us`,
            `clock_drift_ppm` and `trace_us`.
        **settings: The policy's settings.

    Raises:
        InputError: An argument of the constructor or of any method is not accepted.

    >>> cluster = Cluster("cassandra", nodes=5, replication_factor=5, read_consistency="ONE")
    >>> cluster.write(0, "x", 1).type  # The client beside node 0 writes.
    'ok'
    >>> cluster.partition("0,1|2,3,4").write(4, "x", 2).type
    'ok'
    >>> cluster.advance("1s").data("x")  # The two sides now hold different values.
    {0: 1, 1: 1, 2: 2, 3: 2, 4: 2}
    >>> cluster.read(0, "x").result  # This is a stale read.
    1
    >>> cluster.heal().advance("30s").data("x")
    {0: 2, 1: 2, 2: 2, 3: 2, 4: 2}
    """

    @spell_options_as({"--engine": "engine", "--address": "address"})
    @_refusing_size_as_first_argument
    def __init__(
        self,
        policy: str | type = "zookeeper",
        nodes: int = 5,
        *,
        zones: int | tuple[int, ...] = 0,
        link: str | Link | dict[str, Any] = "lan",
        disk: str | AnyDistribution | dict[str, Any] = "ssd",
        seed: int = 0,
        engine: str = "local",
        deadline: str | int = "1s",
        cut_mode: str = "policy",
        address: str | None = None,
        scenario: dict[str, Any] | None = None,
        **settings: Any,
    ) -> None:
        free = ("members", "service_us", "clock_offset_us", "clock_drift_ppm", "trace_us")
        for name in scenario or {}:
            if name not in free:
                raise invalid_value("scenario", name, "the further fields " + ", ".join(free))
        if isinstance(link, dict):
            link = from_dict({"link": link, "nodes": nodes}).link_used
        if isinstance(disk, dict):
            disk = from_dict({"disk": disk}).storage
        self.scenario = Scenario(
            policy=policy,  # type: ignore[arg-type]  # `resolved` replaces a class with its name.
            settings=settings,
            nodes=nodes,
            zones=zones,
            link=link,
            disk=disk,
            cut_mode=cut_mode,
            duration_us=FOREVER_US,
            workload=Workload(rate=0, keys=1, deadline_us=duration_us(deadline, "deadline")),
            **{"scripted": True, **(scenario or {})},
        ).resolved()
        self.seed = seed
        self.now = 0
        if engine == "local":
            self.engine = LocalInteractiveTrial(self.scenario, seed)
        elif engine == "actors":
            self.engine = ActorInteractiveTrial(self.scenario, seed, address)  # type: ignore[assignment]
        else:
            raise invalid_value("engine", engine, "local or actors")
        self.active: dict[int, Fault] = {}  # The faults that have begun and not ended, by number.
        self.since: dict[int, int] = {}
        self.engine.advance(0)

    # ---- what a client does ----------------------------------------------------------------------
    def write(self, node: int, key: str, value: Any) -> Operation:
        """Write a value, and advance virtual time until the write is answered or times out.

        Args:
            node: The node whose client writes.
            key: The key to write.
            value: Any value except None.

        Returns:
            The finished operation. The operation's `type` is `info` after a timeout, because the
            write may still take effect.
        """
        if value is None:
            raise invalid_value(
                "value", value, "anything but None, which means that a key has no value"
            )
        return self._run_request(node, "write", key, value)

    def read(self, node: int, key: str) -> Operation:
        """Read a key, and advance virtual time until the read is answered or times out.

        Args:
            node: The node whose client reads.
            key: The key to read.

        Returns:
            The finished operation, whose `result` is the value, or None if the key has no value.
            The operation's `type` is `fail` after a timeout.
        """
        return self._run_request(node, "read", key, None)

    def delete(self, node: int, key: str, element: Any = None) -> Operation:
        """Delete a key, or remove an element from a set such as the or-set of the `crdt` policy.

        Args:
            node: The node whose client deletes.
            key: The key to delete, or the key of the set.
            element: The element to remove. The element must be None if the key is not a set.

        Returns:
            The finished operation.

        Raises:
            InputError: The policy's clients cannot delete.
        """
        f = self.scenario.policy_class.deletes(self.scenario.policy_settings)
        if f not in ("delete", "remove"):
            raise invalid_value(
                "delete",
                key,
                f"no key, because {self.scenario.policy} cannot delete with these settings",
            )
        if (f == "remove") != (element is not None):
            raise invalid_value(
                "element",
                element,
                "an element of the set" if f == "remove" else "None, because the key is not a set",
            )
        return self._run_request(node, f, key, element)

    def _run_request(self, node: int, f: str, key: str, value: Any) -> Operation:
        self._validate_node(node)
        if not isinstance(key, str):
            raise invalid_value("key", key, "a string")
        self.now, operation = self.engine.submit_request_and_wait(
            self.now, node, f, key, value, STEP_US
        )
        return operation

    # ---- time ------------------------------------------------------------------------------------
    def advance(self, duration: str | int) -> Cluster:
        """Advance virtual time.

        Args:
            duration: A duration such as `"5s"` or `"200ms"`, or a number of microseconds.

        Returns:
            This cluster, so that calls can be chained.
        """
        self.now += duration_us(duration, "advance")
        self.engine.advance(self.now)
        return self

    # ---- what goes wrong -------------------------------------------------------------------------
    def begin(self, fault: Fault | dict[str, Any]) -> int:
        """Start a fault of any kind now. The fault lasts until `Cluster.end` is called.

        Args:
            fault: The fault to start, as in a scenario file, such as `{"kind": "pause", "nodes":
                [0]}`. The fault's own start time, duration and triggering event are ignored.

        Returns:
            A number that identifies the fault. Pass the number to `Cluster.end` to end the fault.
        """
        scenario = self.scenario
        if not isinstance(fault, Fault):
            fault = fault_from_dict(fault)
        for problem in () if scenario.has_zones else missing_zone_problems(fault):
            raise InputError(problem)
        fault = _fault_without_timing(fault).numbered(scenario.nodes, scenario.regions)
        for problem in fault.problems(
            scenario.nodes, scenario.regions
        ) or fault.what.policy_problems(fault, scenario.policy_class, scenario.policy):
            raise InputError(problem)
        number = self.engine.begin_fault(self.now, fault)
        if {LEADER, FOLLOWER, LEADER_ZONE} & set(
            fault.numbers
        ):  # Record which node has the role now.
            fault = msgspec.structs.replace(
                fault, nodes=self.engine.nodes_affected_by_fault(number)
            )
        self.active[number], self.since[number] = fault, self.now
        self.engine.advance(self.now)
        return number

    def end(self, number: int) -> None:
        """End a fault now.

        Args:
            number: The number that `begin` returned.

        Raises:
            InputError: No active fault has the given number.
        """
        if self.active.pop(number, None) is None:
            raise invalid_value(
                "fault",
                number,
                "the number of an active fault: "
                + (", ".join(map(str, self.active)) or "there is none"),
            )
        self.engine.end_fault(self.now, number)
        self.engine.advance(self.now)

    def partition(
        self, groups: str | Mapping[str, Iterable[int | str]] | Sequence[Iterable[int | str]]
    ) -> Cluster:
        """Partition the network. Earlier partitions stay in effect until `Cluster.heal` is called.

        Args:
            groups: The sides, such as `{"eu": [0, 1], "us": [2, 3]}`, `[[0, 1], [2, 3]]` or
                `"0,1|2,3"`, or a topology such as `"isolate-leader"`. Any other nodes form one more
                side.

        Returns:
            This cluster, so that calls can be chained.
        """
        self.begin(Fault(shape=groups if isinstance(groups, str) else groups_to_shape(groups)))
        return self

    def heal(self, *groups: str) -> Cluster:
        """End every network partition, or join some of a partition's named groups.

        Args:
            *groups: The names of two or more groups, which become one group. After `heal("eu",
                "us")`, that group is called `eu+us`, and either name still denotes it.

        Returns:
            This cluster, so that calls can be chained.

        Raises:
            InputError: No active partition separates the groups.
        """
        partitions = [number for number, fault in self.active.items() if fault.kind == "partition"]
        if not groups:
            for number in partitions:
                self.end(number)
            return self
        windows = {number: self.engine.fault_window(number) for number in partitions}
        joins = {number: _find_groups(window, groups) for number, window in windows.items()}
        separating = [number for number in partitions if len(joins[number]) > 1]
        if not separating:
            raise invalid_value("groups", list(groups), _describe_joinable(windows.values()))
        for number in separating:
            window = windows[number]
            # The smaller partition begins first, so that no message crosses its links in between.
            if len(joins[number]) < len(window.groups):
                shape = join_groups(window.groups, window.group_names or (), joins[number])
                self.begin(msgspec.structs.replace(self.active[number], shape=shape))
            self.end(number)
        return self

    def crash(self, node: int, host: bool = False) -> Cluster:
        """Crash a node's process or its whole host.

        Args:
            node: The node to crash.
            host: If `host` is false, only the process dies, and its peers notice at once. If `host`
                is true, the host dies, so its peers see only silence and data that was not synced
                to disk is lost.

        Returns:
            This cluster, so that calls can be chained.
        """
        return self._begin_node_fault(
            node, "crash-host" if host else "crash-process", "up", *CRASHES
        )

    def restart(self, node: int) -> Cluster:
        """Restart a crashed or stopped node from the data on its disk.

        Args:
            node: A node that `crash` has stopped.

        Returns:
            This cluster, so that calls can be chained.
        """
        return self._end_node_fault(node, "a crashed node", *CRASHES)

    def pause(self, node: int) -> Cluster:
        """Pause a node's process, as SIGSTOP or a long garbage collection would. No data is lost.

        Args:
            node: The node to pause.

        Returns:
            This cluster, so that calls can be chained.
        """
        return self._begin_node_fault(node, "pause", "not paused", "pause")

    def resume(self, node: int) -> Cluster:
        """Resume a paused node.

        Args:
            node: A node that `pause` has stopped.

        Returns:
            This cluster, so that calls can be chained.
        """
        return self._end_node_fault(node, "a paused node", "pause")

    def _begin_node_fault(self, node: int, kind: str, state: str, *kinds: str) -> Cluster:
        """Start a fault of the given `kind` on `node`, and return this cluster.

        Raises InputError if the node already has an active fault of one of the `kinds`. The error
        says that the node must be in the given `state`, such as "up".
        """
        if self._find_node_fault(node, *kinds) is not None:
            raise invalid_value("node", node, f"a node that is {state}")
        self._validate_node(node)
        self.begin(Fault(kind=kind, nodes=(node,)))
        return self

    def _find_node_fault(self, node: int, *kinds: str) -> int | None:
        return next(
            (
                number
                for number, fault in self.active.items()
                if fault.kind in kinds and node in fault.nodes
            ),
            None,
        )

    def _end_node_fault(self, node: int, accepts: str, *kinds: str) -> Cluster:
        number = self._find_node_fault(node, *kinds)
        if number is None:
            raise invalid_value("node", node, accepts)
        self.end(number)
        return self

    def _validate_node(self, node: int) -> None:
        if not isinstance(node, int) or not 0 <= node < self.scenario.nodes:
            raise invalid_value("node", node, f"a whole number from 0 to {self.scenario.nodes - 1}")

    # ---- what there is to see --------------------------------------------------------------------
    def data(self, key: str) -> dict[int, Any]:
        """Look at every replica's value for a key, without sending a request.

        Args:
            key: The key to look at.

        Returns:
            A dictionary from each node to its value for the key. The value is None if the replica
            has no value or its process is down.
        """
        return {node: self.engine.peek(node, key) for node in range(self.scenario.nodes)}

    @property
    def roles(self) -> dict[int, str]:
        """The latest role that each node has announced, such as `leader`, if the policy has
        roles.
        """
        return dict(sorted(self.engine.roles().items()))

    @property
    def history(self) -> list[Operation]:
        """All client operations so far, in order of invocation, as input for `capray.check`."""
        return self.record().history

    def record(self) -> Record:
        """Return the trial's `Record` so far, with the client operations, the faults, the effect of
        each write on each replica, and counters such as the number of messages.
        """
        return self.engine.build_record(self.now)

    def close(self) -> None:
        """Stop the cluster's Ray actors, if it has any. Leaving a `with` block also stops them."""
        self.engine.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        size = f"{self.scenario.nodes} node{'s' if self.scenario.nodes > 1 else ''}"
        parts = [f"{self.scenario.policy}, {size}, at {show_us(self.now)}"]
        leaders = [str(node) for node, role in self.roles.items() if role == "leader"]
        if leaders:
            parts.append(f"leader: {', '.join(leaders)}")
        parts += [
            _describe_fault(fault, self.since[number]) for number, fault in self.active.items()
        ]
        outcomes = [operation.type for operation in self.history]
        parts.append(
            ", ".join(
                f"{outcomes.count(kind)} {kind}"
                for kind in ("ok", "fail", "info")
                if kind in outcomes
            )
            or "no operations yet"
        )
        return f"<Cluster {'; '.join(parts)}>"


def _find_groups(partition: FaultWindow, names: Sequence[str]) -> set[int]:
    """Return the indexes in `partition.groups` of the groups that have the given `names`.

    The set is empty if any of the names is unknown.
    """
    positions = {
        name: position
        for position, group_name in enumerate(partition.group_names or ())
        for name in names_within(group_name)
    }
    if not all(isinstance(name, str) and name in positions for name in names):
        return set()
    return {positions[name] for name in names}


def _describe_joinable(partitions: Iterable[FaultWindow]) -> str:
    """Return a phrase for an error message that lists the groups that `Cluster.heal` can join."""
    choices = [", ".join(filter(None, it.group_names)) for it in partitions if it.group_names]
    if not choices:
        return "no names, because no active partition has named groups"
    return f"two or more of the groups {' or of '.join(choices)}"


def _fault_without_timing(fault: Fault) -> Fault:
    """Return `fault` without its start time, duration and trigger."""
    now = {"on_role": "", "on": "", "nth": 1, "on_node": None}
    return msgspec.structs.replace(fault, at_us=0, for_us=0, **now)


def _describe_fault(fault: Fault, since: int) -> str:
    nodes = ", ".join(map(str, fault.nodes)) or "leader"
    words = fault.what.wording.of(fault.kind, fault.process or "server")
    where = fault.shape if fault.kind == "partition" else nodes
    return f"{words.begun.format(who=where)} since {show_us(since)}"
