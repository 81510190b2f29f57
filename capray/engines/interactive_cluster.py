"""An interactive cluster for a notebook or a REPL: the engine of the trials, driven by hand, one
call at a time.

Decides: how a person's calls become requests, faults and steps of virtual time.
May not know: policies. Nothing happens by itself: there is no load, and virtual time moves only in
`write`, `read` and `advance`. Both engines leave the same record.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Self

import msgspec

from capray.engines.interactive_trial import InteractiveTrial
from capray.errors import InputError, duration_us, invalid_value, show_us
from capray.record.record import Operation, Record
from capray.scenario.faults import Fault
from capray.scenario.latency.distributions import AnyDistribution
from capray.scenario.links import Link
from capray.scenario.membership_changes import unsupported_change_problems
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.workload import LEADER, Workload
from capray.simulation.net.network import Network
from capray.simulation.trial import Trial

# about 200 days of virtual time: an interactive cluster does not end by itself
FOREVER_US = 1 << 44
CRASHES = ("crash-process", "crash-host")
STEP_US = 1_000  # time moves in such steps while an answer is awaited


class LocalInteractiveTrial(InteractiveTrial):
    """One trial driven by hand, in this process: the engine `local`."""

    def __init__(self, scenario: Scenario, seed: int) -> None:
        self.trial = Trial(scenario, seed)

    def _network(self) -> Network:
        return self.trial.network

    def advance(self, until: int) -> None:
        self.trial.advance(until)

    def call(self, node: int, at: int, f: str, key: str, value: Any) -> int:
        return self.trial.nodes[node].call(at, f, key, value)

    def finished(self, node: int, request: int) -> Operation | None:
        client = self.trial.nodes[node].client
        return None if request in client.open else client.history[-1]

    def peek(self, node: int, key: str) -> Any:
        """What a replica holds; None where its process is down."""
        return self.trial.nodes[node].peek(key)

    def record(self, end: int) -> Record:
        """All that happened up to `end`; the trial goes on."""
        return self.trial.record(end)

    def close(self) -> Any:
        """Nothing to end."""


class ActorInteractiveTrial:
    """The same on actors of its own: each call is the network actor's. `address`: of a running Ray
    cluster; None starts one here."""

    def __init__(self, scenario: Scenario, seed: int, address: str | None = None) -> None:
        import ray

        from capray.engines.actors.network_actor import NetworkActor
        from capray.engines.ray_cluster import start_ray

        start_ray(address)
        self.ray = ray
        self.network = ray.remote(NetworkActor).options(num_cpus=0).remote()
        ray.get(self.network.open.remote(scenario, seed))

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self.network, name)
        return lambda *given: self.ray.get(method.remote(*given))

    def close(self) -> None:
        """End the actors."""
        if self.ray.is_initialized():
            self.ray.kill(self.network)


class Cluster:
    """A replicated store to play with.

    >>> cluster = Cluster("cassandra", nodes=5, replication_factor=5, read_consistency="ONE")
    >>> cluster.write(0, "x", 1).type  # a client beside node 0: ok, fail, or info (nobody knows)
    'ok'
    >>> cluster.partition("0,1|2,3,4").write(4, "x", 2).type  # or a shape: isolate-leader, ring, ...
    'ok'
    >>> cluster.advance("1s").data("x")  # what each replica holds
    {0: 1, 1: 1, 2: 2, 3: 2, 4: 2}
    >>> cluster.read(0, "x").result  # stale
    1
    >>> cluster.heal().advance("30s").data("x")
    {0: 2, 1: 2, 2: 2, 3: 2, 4: 2}

    `policy` and its settings are those of `capray policies`; `link` and `disk` a preset's name, the
    thing itself, or a table as in a scenario; `deadline` how long a client waits for an answer; `cut_mode` what a cut does
    to messages; further scenario fields (`service_us`, `clock_offset_us`) go in `scenario`.
    `engine`: `local` (this process) or `actors` (each node a Ray actor; `address` of a running Ray
    cluster, or None to start one here). Raises InputError, one line, for anything that cannot be.
    """

    def __init__(
        self,
        policy: str = "zookeeper",
        nodes: int = 5,
        *,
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
            policy=policy,
            settings=settings,
            nodes=nodes,
            link=link,
            disk=disk,
            cut_mode=cut_mode,
            duration_us=FOREVER_US,
            workload=Workload(rate=0, keys=1, deadline_us=duration_us(deadline, "deadline")),
            **(scenario or {}),
        ).resolved()
        self.seed = seed
        self.now = 0
        if engine == "local":
            self.engine = LocalInteractiveTrial(self.scenario, seed)
        elif engine == "actors":
            self.engine = ActorInteractiveTrial(self.scenario, seed, address)  # type: ignore[assignment]
        else:
            raise invalid_value("engine", engine, "local or actors")
        self.active: dict[int, Fault] = {}  # faults that were begun by hand and not ended
        self.since: dict[int, int] = {}
        self.engine.advance(0)

    # ---- what a client does ----------------------------------------------------------------------
    def write(self, node: int, key: str, value: Any) -> Operation:
        """A client beside `node` writes. Time passes until it is answered, or its deadline is over:
        then the operation is `info`."""
        if value is None:
            raise invalid_value(
                "value", value, "anything but None, which means that a key has no value"
            )
        return self._ask(node, "write", key, value)

    def read(self, node: int, key: str) -> Operation:
        """A client beside `node` reads: `result` has the value (None: the key has none).
        Unanswered, it is `fail`."""
        return self._ask(node, "read", key, None)

    def delete(self, node: int, key: str, element: Any = None) -> Operation:
        """A client beside `node` deletes the key; of a set (crdt's or-set) it removes `element`.
        Raises InputError where the policy's clients cannot."""
        f = self.scenario.policy_class.deletes(self.scenario.policy_settings)
        if f not in ("delete", "remove"):
            raise invalid_value(
                "delete", key, f"no key: {self.scenario.policy}'s clients, as set, cannot delete"
            )
        if (f == "remove") != (element is not None):
            raise invalid_value(
                "element",
                element,
                "an element of the set" if f == "remove" else "None: the key is no set",
            )
        return self._ask(node, f, key, element)

    def _ask(self, node: int, f: str, key: str, value: Any) -> Operation:
        self._check(node)
        if not isinstance(key, str):
            raise invalid_value("key", key, "a string")
        self.now, operation = self.engine.ask(self.now, node, f, key, value, STEP_US)
        return operation

    # ---- time ------------------------------------------------------------------------------------
    def advance(self, duration: str | int) -> Cluster:
        """Let virtual time pass: `5s`, `200ms`, or microseconds."""
        self.now += duration_us(duration, "advance")
        self.engine.advance(self.now)
        return self

    # ---- what goes wrong -------------------------------------------------------------------------
    def begin(self, fault: Fault) -> int:
        """Any fault begins now (its `at_us` and `for_us` are ignored). Returns its number, for
        `end`."""
        scenario, changes = self.scenario, self.scenario.policy_class.member_changes
        fault = _lasting(fault).numbered(scenario.nodes, scenario.regions)
        for problem in [
            *fault.problems(scenario.nodes, scenario.regions),
            *unsupported_change_problems([fault], scenario.policy, changes),
        ]:
            raise InputError(problem)
        number = self.engine.begin_fault(self.now, fault)
        if LEADER in fault.numbers:  # whoever leads now
            fault = msgspec.structs.replace(fault, nodes=self.engine.struck(number))
        self.active[number], self.since[number] = fault, self.now
        self.engine.advance(self.now)
        return number

    def end(self, number: int) -> None:
        """A fault ends now."""
        if self.active.pop(number, None) is None:
            raise invalid_value(
                "fault",
                number,
                "the number of a fault under way: "
                + (", ".join(map(str, self.active)) or "there is none"),
            )
        self.engine.end_fault(self.now, number)
        self.engine.advance(self.now)

    def partition(self, groups: str) -> Cluster:
        """Cut the network: groups (`0,1|2,3,4`) or a shape's name.  Cuts add up until `heal`."""
        self.begin(Fault(shape=groups))
        return self

    def heal(self) -> Cluster:
        """End every cut."""
        for number in [
            number for number, fault in self.active.items() if fault.kind == "partition"
        ]:
            self.end(number)
        return self

    def crash(self, node: int, host: bool = False) -> Cluster:
        """The process on `node` dies (its peers notice at once), or with `host` the whole machine
        (they see only silence; unsynced data is lost)."""
        return self._strike(node, "crash-host" if host else "crash-process", "up", *CRASHES)

    def restart(self, node: int) -> Cluster:
        """Boot the crashed process or machine again, from its journal."""
        return self._end_of(node, "a crashed node", *CRASHES)

    def pause(self, node: int) -> Cluster:
        """Stop the process (as SIGSTOP, or a long garbage collection): it is silent, and nothing is
        lost."""
        return self._strike(node, "pause", "not paused", "pause")

    def resume(self, node: int) -> Cluster:
        """The paused process goes on."""
        return self._end_of(node, "a paused node", "pause")

    def _strike(self, node: int, kind: str, state: str, *kinds: str) -> Cluster:
        """A fault of this node's begins, unless one of these kinds is under way there."""
        if self._under_way(node, *kinds) is not None:
            raise invalid_value("node", node, f"a node that is {state}")
        self._check(node)
        self.begin(Fault(kind=kind, nodes=(node,)))
        return self

    def _under_way(self, node: int, *kinds: str) -> int | None:
        return next(
            (
                number
                for number, fault in self.active.items()
                if fault.kind in kinds and node in fault.nodes
            ),
            None,
        )

    def _end_of(self, node: int, accepts: str, *kinds: str) -> Cluster:
        number = self._under_way(node, *kinds)
        if number is None:
            raise invalid_value("node", node, accepts)
        self.end(number)
        return self

    def _check(self, node: int) -> None:
        if not isinstance(node, int) or not 0 <= node < self.scenario.nodes:
            raise invalid_value("node", node, f"a whole number from 0 to {self.scenario.nodes - 1}")

    # ---- what there is to see --------------------------------------------------------------------
    def data(self, key: str) -> dict[int, Any]:
        """What each replica holds for `key` right now; None where it holds nothing or its process
        is down."""
        return {node: self.engine.peek(node, key) for node in range(self.scenario.nodes)}

    @property
    def roles(self) -> dict[int, str]:
        """The newest role that each node announced (`leader`, `follower`, ...), for policies that
        have roles."""
        return dict(sorted(self.engine.roles().items()))

    @property
    def history(self) -> list[Operation]:
        """Every operation so far, by its invocation: what the checkers take."""
        return self.record().history

    def record(self) -> Record:
        """All that the cluster left up to now, as a trial's record: history, faults, versions,
        counters."""
        return self.engine.record(self.now)

    def close(self) -> None:
        """End the actors, where there are any."""
        self.engine.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        parts = [
            f"{self.scenario.policy}, {self.scenario.nodes} node{'s' if self.scenario.nodes > 1 else ''}, at {show_us(self.now)}"
        ]
        leaders = [str(node) for node, role in self.roles.items() if role == "leader"]
        if leaders:
            parts.append(f"leading: {', '.join(leaders)}")
        parts += [_describe(fault, self.since[number]) for number, fault in self.active.items()]
        outcomes = [operation.type for operation in self.history]
        parts.append(
            ", ".join(
                f"{outcomes.count(kind)} {kind}"
                for kind in ("ok", "fail", "info")
                if kind in outcomes
            )
            or "nothing asked yet"
        )
        return f"<Cluster {'; '.join(parts)}>"


def _lasting(fault: Fault) -> Fault:
    """The same fault from now on, until it is ended by hand."""
    now = {"on_role": "", "on": "", "nth": 1, "on_node": None}
    return msgspec.structs.replace(fault, at_us=0, for_us=0, **now)


def _describe(fault: Fault, since: int) -> str:
    what = {
        "partition": f"cut {fault.shape}",
        "crash-process": "down",
        "crash-host": "host down",
        "pause": "paused",
    }.get(fault.kind, fault.kind)
    where = (
        "" if fault.kind == "partition" else " " + (", ".join(map(str, fault.nodes)) or "leader")
    )
    return f"{what}{where} since {show_us(since)}"
