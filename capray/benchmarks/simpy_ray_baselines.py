"""The baselines of capray's speed: the same protocols, written by hand.

A majority register (as capray.policies.abd), written once and carried four ways:

- in SimPy as its users write it: a Store for each inbox, a process for each node and each message;
- in SimPy with bare callbacks: one Timeout a message, with a closure for each;
- the same without closures, which is SimPy at its leanest;
- naive: every node a Ray actor, and every hop of a message a Ray call through a network actor, in
  real time.

And the two-phase commit of the main job's `write-all`, in SimPy at its leanest.

Rounds, majorities, log records, latencies and the open-loop Poisson clients are those of the
workload measured beside them. None of the baselines has faults, connections, time-outs, recovery,
records or repeatable streams.
"""

from __future__ import annotations

import random
import time
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Any, Final

from capray.scenario.scenario import Scenario, from_dict

FLOOR_US: Final = 200.0  # of a message; the link `lan`
TAIL_US: Final = 75.0
SYNC_US: Final = 800.0  # the disk `ssd`: a lognormal's median, and its sigma
SYNC_SIGMA: Final = 0.3
KEYS: Final = 5
RATE = 400.0  # operations a second and node
Figure = dict[str, Any]
Message = tuple[
    str, int, int, int, tuple[int, int], int
]  # what, from whom, number, key, tag, value
NOTHING = ((0, 0), 0)  # the tag and value of a key that was never written


class Register:
    """A node of a majority register: an operation asks all for their newest value, then has all
    store it, or the one written."""

    def __init__(self, node: int, nodes: int, send: Callable[[int, Message], None]) -> None:
        """`send(peer, message)` carries a message to a peer's `receive`."""
        self.node, self.majority, self.send = node, nodes // 2 + 1, send
        self.peers = [peer for peer in range(nodes) if peer != node]
        self.data: dict[int, tuple[tuple[int, int], int]] = {}
        self.open: dict[int, list[Any]] = {}  # read?, key, tag, value, answers, storing?
        self.done = 0

    def ask(self, number: int, key: int, read: bool) -> None:
        """A client's operation: the first round."""
        self.open[number] = [read, key, *self.data.get(key, NOTHING), 1, False]
        for peer in self.peers:
            self.send(peer, ("ask", self.node, number, key, *NOTHING))

    def receive(self, message: Message) -> None:
        """A peer's question or answer."""
        what, src, number, key, tag, value = message
        if what == "ask":
            self.send(src, ("asked", self.node, number, key, *self.data.get(key, NOTHING)))
        elif what == "store":
            if tag > self.data.get(key, NOTHING)[0]:
                self.data[key] = (tag, value)
            self.send(src, ("stored", self.node, number, key, tag, value))
        elif number in self.open and self.open[number][5] == (what == "stored"):
            self.count(number, tag, value)

    def count(self, number: int, tag: tuple[int, int], value: int) -> None:
        """An answer; with a majority's the second round begins, or the operation is over."""
        state = self.open[number]
        state[4] += 1
        if tag > state[2]:
            state[2], state[3] = tag, value
        if state[4] < self.majority:
            return
        if state[5]:
            del self.open[number]
            self.done += 1
            return
        read, key, tag, value, *_ = state
        if not read:
            tag, value = (tag[0] + 1, self.node), number
        self.data[key] = (tag, value)
        self.open[number] = [read, key, tag, value, 1, True]
        for peer in self.peers:
            self.send(peer, ("store", self.node, number, key, tag, value))


# ---- in SimPy ------------------------------------------------------------------------------------
class SimpyCluster:
    """Nodes and their clients in SimPy: one timeout and one callback an event, no closures."""

    def __init__(self, nodes: int, rate: float, load_us: float, seed: int) -> None:
        """`rate`: operations a second and node, for `load_us` microseconds."""
        import simpy

        self.simpy, self.env, self.dice = simpy, simpy.Environment(), random.Random(seed)
        self.nodes, self.gap_us, self.load_us = nodes, 1e6 / rate, load_us
        self.messages = self.operations = 0
        for node in range(nodes):
            self.after(self.dice.expovariate(1 / self.gap_us), self.arrive, node)

    def after(self, delay_us: float, call: Callable[..., None], *arguments: Any) -> None:
        """Call after a while."""
        self.env.timeout(delay_us, (call, arguments)).callbacks.append(_call)

    def carry(self, call: Callable[..., None], *arguments: Any) -> None:
        """A message: what it does where it arrives."""
        self.messages += 1
        delay_us = FLOOR_US + self.dice.expovariate(1 / TAIL_US)
        self.env.timeout(delay_us, (call, arguments)).callbacks.append(_call)

    def arrive(self, node: int) -> None:
        """A client asks, and its next request is on its way."""
        self.operations += 1
        self.ask(node, self.operations, self.dice.randrange(KEYS), self.dice.random() < 0.5)
        gap_us = self.dice.expovariate(1 / self.gap_us)
        if self.env.now + gap_us < self.load_us:
            self.after(gap_us, self.arrive, node)

    def ask(self, node: int, number: int, key: int, read: bool) -> None:
        """A client's operation at its node."""
        raise NotImplementedError

    def run(self) -> float:
        """Messages a second of processor time."""
        began = time.process_time()
        self.env.run()
        return self.messages / (time.process_time() - began)


def _call(event: Any) -> None:
    call, arguments = event._value
    call(*arguments)


class SimpyCallbacksLeanest(SimpyCluster):
    """The majority register at SimPy's leanest."""

    def __init__(self, nodes: int, rate: float, load_us: float, seed: int) -> None:
        super().__init__(nodes, rate, load_us, seed)
        self.registers = [Register(node, nodes, self.send) for node in range(nodes)]

    def ask(self, node: int, number: int, key: int, read: bool) -> None:
        self.registers[node].ask(number, key, read)

    def send(self, peer: int, message: Message) -> None:
        """Carry a message to a peer."""
        self.carry(self.registers[peer].receive, message)


class SimpyCallbacks(SimpyCallbacksLeanest):
    """The same with a closure for each message."""

    def carry(self, call: Callable[..., None], *arguments: Any) -> None:
        self.messages += 1
        delay_us = FLOOR_US + self.dice.expovariate(1 / TAIL_US)
        self.env.timeout(delay_us).callbacks.append(lambda _: call(*arguments))


class SimpyStore(SimpyCallbacksLeanest):
    """The same, idiomatic: Store and process."""

    def __init__(self, nodes: int, rate: float, load_us: float, seed: int) -> None:
        super().__init__(nodes, rate, load_us, seed)
        self.inboxes = [self.simpy.Store(self.env) for _ in range(nodes)]
        for node in range(nodes):
            self.env.process(self.serve(node))

    def serve(self, node: int) -> Generator[Any, Any, None]:
        """A node's process."""
        while True:
            self.registers[node].receive((yield self.inboxes[node].get()))

    def send(self, peer: int, message: Message) -> None:
        self.messages += 1
        self.env.process(self.deliver(peer, message))

    def deliver(self, peer: int, message: Message) -> Generator[Any, Any, None]:
        """A message's process."""
        yield self.env.timeout(FLOOR_US + self.dice.expovariate(1 / TAIL_US))
        yield self.inboxes[peer].put(message)


class Write:
    """A write at its coordinator."""

    __slots__ = ("key", "missing", "node", "value")

    def __init__(self, node: int, key: int, value: int) -> None:
        self.node, self.key, self.value = node, key, value
        self.missing = 0  # votes, later confirmations


class SimpyWriteAll(SimpyCluster):
    """Read one, write all by two-phase commit: prepare, vote, commit and confirm, each write logged
    on every node twice. Flushes are not shared."""

    def __init__(self, nodes: int, rate: float, load_us: float, seed: int) -> None:
        super().__init__(nodes, rate, load_us, seed)
        self.rows: list[dict[int, int]] = [{} for _ in range(nodes)]
        self.locked: list[set[int]] = [set() for _ in range(nodes)]
        self.waiting: dict[int, deque[Write]] = {key: deque() for key in range(KEYS)}
        self.reads: list[list[int]] = [[] for _ in range(nodes)]
        self.busy: set[int] = set()  # keys with a write under way
        self.done = 0

    def ask(self, node: int, number: int, key: int, read: bool) -> None:
        if read:
            self.read(node, key)
        else:
            self.queue(Write(node, key, number))

    def log(self, call: Callable[..., None], *arguments: Any) -> None:
        """A record is synced, then the rest happens."""
        self.after(SYNC_US * self.dice.lognormvariate(0, SYNC_SIGMA), call, *arguments)

    def read(self, node: int, key: int) -> None:
        """Answered from the node's own row, once no write of it is in doubt."""
        if key in self.locked[node]:
            self.reads[node].append(key)
        else:
            self.done += 1

    def queue(self, write: Write) -> None:
        """One write of a key at a time."""
        if write.key in self.busy:
            self.waiting[write.key].append(write)
            return
        self.busy.add(write.key)
        self.locked[write.node].add(write.key)
        self.to_others(self.prepare, write)

    def to_others(self, call: Callable[..., None], write: Write) -> None:
        """Ask all other nodes, each of which is to answer."""
        write.missing = self.nodes - 1
        for peer in range(self.nodes):
            if peer != write.node:
                self.carry(call, peer, write)

    def prepare(self, node: int, write: Write) -> None:
        """A participant locks the row, logs its vote and sends it."""
        self.locked[node].add(write.key)
        self.log(self.carry, self.vote, write)

    def vote(self, write: Write) -> None:
        """The coordinator has a vote; with the last one it logs the decision."""
        write.missing -= 1
        if not write.missing:
            self.log(self.decide, write)

    def decide(self, write: Write) -> None:
        """The write has happened: all are told."""
        self.apply(write.node, write)
        self.to_others(self.commit, write)

    def commit(self, node: int, write: Write) -> None:
        """A participant applies the write, logs that, and confirms it."""
        self.apply(node, write)
        self.log(self.carry, self.confirm, write)

    def apply(self, node: int, write: Write) -> None:
        """The write is visible here, and the reads that waited are answered."""
        self.rows[node][write.key] = write.value
        self.locked[node].discard(write.key)
        waiting, self.reads[node] = self.reads[node], []
        for key in waiting:
            self.read(node, key)

    def confirm(self, write: Write) -> None:
        """With the last confirmation the client is answered, and the key's next write begins."""
        write.missing -= 1
        if not write.missing:
            self.done += 1
            self.busy.discard(write.key)
            if self.waiting[write.key]:
                self.queue(self.waiting[write.key].popleft())


# ---- naive, on Ray -------------------------------------------------------------------------------
class NaiveNode(Register):
    """A node of the naive design: made a Ray actor."""

    def __init__(self, node: int, nodes: int) -> None:
        super().__init__(node, nodes, lambda *_: None)

    def join(self, network: Any) -> None:
        """Send through this network from now on."""
        self.send = network.carry.remote

    def finished(self) -> int:
        """How many operations are over."""
        return self.done


class NaiveNetwork:
    """The network actor of the naive design: one call in, one call out, for each message."""

    def __init__(self, nodes: list[Any]) -> None:
        self.nodes = nodes
        self.messages = 0

    def carry(self, peer: int, message: Message) -> None:
        """Hand a message on."""
        self.messages += 1
        self.nodes[peer].receive.remote(message)

    def carried(self) -> int:
        """How many messages there were."""
        return self.messages


def naive_rate(nodes: int = 5, operations: int = 120) -> float:
    """Messages a second of the naive design, all operations asked at once (its best case: no
    waiting for arrivals)."""
    import ray

    free = ray.remote(NaiveNode).options(num_cpus=0)
    actors = [free.remote(node, nodes) for node in range(nodes)]
    network = ray.remote(NaiveNetwork).options(num_cpus=0).remote(actors)
    ray.get([actor.join.remote(network) for actor in actors])

    def ask(first: int, last: int) -> None:
        """Ask these operations, and wait for them."""
        for number in range(first, last):
            actors[number % nodes].ask.remote(number, number % 5, number % 2 == 0)
        deadline = time.perf_counter() + 120
        while sum(ray.get([actor.finished.remote() for actor in actors])) < last:
            if time.perf_counter() > deadline:
                break
            time.sleep(0.01)

    warm = operations // 4
    ask(0, warm)
    before, began = ray.get(network.carried.remote()), time.perf_counter()
    ask(warm, warm + operations)
    spent = time.perf_counter() - began
    carried = ray.get(network.carried.remote()) - before
    for actor in [*actors, network]:
        ray.kill(actor)
    return float(carried / spent)


# ---- what is measured beside them ----------------------------------------------------------------
def quorum_scenario(nodes: int = 5, load: str = "1s", rate: float = RATE) -> Scenario:
    """The majority register in capray: no faults, disks of no cost, as in the baselines."""
    return from_dict(
        {
            "policy": "capray.policies.abd.replica:AbdInMemory",
            "nodes": nodes,
            "disk": "memory",
            "duration": load,
            "quiet": "0s",
            "workload": {"rate": rate, "deadline": "100ms"},
        }
    )


def make_bench_result(
    name: str, value: float, unit: str, baseline: str = "", baseline_value: float | None = None
) -> Figure:
    """One line of the bench."""
    return {
        "name": name,
        "value": round(value, 3),
        "unit": unit,
        "baseline": baseline or None,
        "baseline_value": None if baseline_value is None else round(baseline_value, 3),
        "ratio": round(value / baseline_value, 3) if baseline_value else None,
    }


def make_growth_results(
    name: str, unit: str, than: str, points: Iterable[tuple[Any, float]]
) -> Iterator[Figure]:
    """A line for each point of a curve, each beside the first; {} stands for the point in `name`,
    and for the first one in `than`."""
    first: tuple[str, float] | None = None
    for x, value in points:
        first = first or (than.format(x), value)
        yield make_bench_result(name.format(x), value, unit, *first)
