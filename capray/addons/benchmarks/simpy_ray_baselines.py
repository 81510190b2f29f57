"""Hand-written implementations of two protocols, as baselines for capray's speed.

The quorum register of capray.policies.abd is written once and run in four ways:

- Idiomatic SimPy uses a Store per inbox, and a process per node and per message.
- SimPy with callbacks uses one Timeout and one closure per message.
- The leanest SimPy version uses callbacks without closures.
- The naive Ray design makes every node an actor, and sends every message through a network actor
  with one Ray call per hop, in real time.

The two-phase commit of the policy `write-all` is implemented in the leanest SimPy style.

The rounds, quorums, log records, latencies and open-loop Poisson clients match the capray workload
that is measured. The baselines have no faults, connections, timeouts, recovery or trial records.
Each SimPy baseline samples from one seeded generator instead of capray's separate random streams.
"""

import random
import time
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Any, Final

from capray.scenario.scenario import Scenario, from_dict

FLOOR_US: Final = 200.0  # The minimum and the mean extra latency of the link preset `lan`.
TAIL_US: Final = 75.0
SYNC_US: Final = 800.0  # The median and the sigma of the lognormal disk preset `ssd`.
SYNC_SIGMA: Final = 0.3
KEYS: Final = 5
RATE = 400.0  # Operations per second per node.
Figure = dict[str, Any]
Message = tuple[
    str, int, int, int, tuple[int, int], int
]  # The kind, the sender, the operation's number, the key, the tag and the value.
NOTHING = ((0, 0), 0)  # The tag and the value of a key that was never written.


class Register:
    """A node of the baselines' quorum register.

    An operation first queries a majority for the newest value. It then stores that value, or the
    newly written value, on a majority.
    """

    def __init__(self, node: int, nodes: int, send: Callable[[int, Message], None]) -> None:
        """Create a node. `send(peer, message)` must deliver a message to that peer's `receive`."""
        self.node, self.majority, self.send = node, nodes // 2 + 1, send
        self.peers = [peer for peer in range(nodes) if peer != node]
        self.data: dict[int, tuple[tuple[int, int], int]] = {}
        # By operation: whether it is a read, the key, the tag, the value, the number of responses,
        # and whether it is in the second round.
        self.open: dict[int, list[Any]] = {}
        self.done = 0

    def ask(self, number: int, key: int, read: bool) -> None:
        """Start the first round of a client's read or write."""
        self.open[number] = [read, key, *self.data.get(key, NOTHING), 1, False]
        for peer in self.peers:
            self.send(peer, ("ask", self.node, number, key, *NOTHING))

    def receive(self, message: Message) -> None:
        """Handle a request or a response from a peer."""
        kind, src, number, key, tag, value = message
        if kind == "ask":
            self.send(src, ("asked", self.node, number, key, *self.data.get(key, NOTHING)))
        elif kind == "store":
            if tag > self.data.get(key, NOTHING)[0]:
                self.data[key] = (tag, value)
            self.send(src, ("stored", self.node, number, key, tag, value))
        elif number in self.open and self.open[number][5] == (kind == "stored"):
            self.count(number, tag, value)

    def count(self, number: int, tag: tuple[int, int], value: int) -> None:
        """Count a response. With a majority, start the second round or finish the operation."""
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


# ---- SimPy baselines -----------------------------------------------------------------------------
class SimpyCluster:
    """The base of the SimPy baselines, with one timeout and one callback per event and no closures."""

    def __init__(self, nodes: int, rate: float, load_us: float, seed: int) -> None:
        """Create clients that send `rate` operations per second per node for `load_us`."""
        import simpy

        self.simpy, self.env, self.dice = simpy, simpy.Environment(), random.Random(seed)
        self.nodes, self.gap_us, self.load_us = nodes, 1e6 / rate, load_us
        self.messages = self.operations = 0
        for node in range(nodes):
            self.after(self.dice.expovariate(1 / self.gap_us), self.arrive, node)

    def after(self, delay_us: float, call: Callable[..., None], *arguments: Any) -> None:
        """Schedule `call(*arguments)` after `delay_us` of simulated time."""
        self.env.timeout(delay_us, (call, arguments)).callbacks.append(_call)

    def carry(self, call: Callable[..., None], *arguments: Any) -> None:
        """Send a message, which runs `call(*arguments)` after a random network latency."""
        self.messages += 1
        delay_us = FLOOR_US + self.dice.expovariate(1 / TAIL_US)
        self.env.timeout(delay_us, (call, arguments)).callbacks.append(_call)

    def arrive(self, node: int) -> None:
        """Start a client's operation at `node`, and schedule that client's next operation."""
        self.operations += 1
        self.ask(node, self.operations, self.dice.randrange(KEYS), self.dice.random() < 0.5)
        gap_us = self.dice.expovariate(1 / self.gap_us)
        if self.env.now + gap_us < self.load_us:
            self.after(gap_us, self.arrive, node)

    def ask(self, node: int, number: int, key: int, read: bool) -> None:
        """Start a client's read or write at `node`. Each baseline implements this method."""
        raise NotImplementedError

    def run(self) -> float:
        """Run the simulation and return the messages per second of CPU time."""
        began = time.process_time()
        self.env.run()
        return self.messages / (time.process_time() - began)


def _call(event: Any) -> None:
    call, arguments = event._value
    call(*arguments)


class SimpyCallbacksLeanest(SimpyCluster):
    """The quorum register in SimPy, with callbacks and without closures."""

    def __init__(self, nodes: int, rate: float, load_us: float, seed: int) -> None:
        super().__init__(nodes, rate, load_us, seed)
        self.registers = [Register(node, nodes, self.send) for node in range(nodes)]

    def ask(self, node: int, number: int, key: int, read: bool) -> None:
        self.registers[node].ask(number, key, read)

    def send(self, peer: int, message: Message) -> None:
        """Send a message to the replica on node `peer`."""
        self.carry(self.registers[peer].receive, message)


class SimpyCallbacks(SimpyCallbacksLeanest):
    """The quorum register in SimPy, with one closure per message."""

    def carry(self, call: Callable[..., None], *arguments: Any) -> None:
        self.messages += 1
        delay_us = FLOOR_US + self.dice.expovariate(1 / TAIL_US)
        self.env.timeout(delay_us).callbacks.append(lambda _: call(*arguments))


class SimpyStore(SimpyCallbacksLeanest):
    """The quorum register in idiomatic SimPy, with a Store per inbox and a process per message."""

    def __init__(self, nodes: int, rate: float, load_us: float, seed: int) -> None:
        super().__init__(nodes, rate, load_us, seed)
        self.inboxes = [self.simpy.Store(self.env) for _ in range(nodes)]
        for node in range(nodes):
            self.env.process(self.serve(node))

    def serve(self, node: int) -> Generator[Any, Any]:
        """Pass each message in a node's inbox to its register, as a SimPy process."""
        while True:
            self.registers[node].receive((yield self.inboxes[node].get()))

    def send(self, peer: int, message: Message) -> None:
        self.messages += 1
        self.env.process(self.deliver(peer, message))

    def deliver(self, peer: int, message: Message) -> Generator[Any, Any]:
        """Put a message into a peer's inbox after the network latency, as a SimPy process."""
        yield self.env.timeout(FLOOR_US + self.dice.expovariate(1 / TAIL_US))
        yield self.inboxes[peer].put(message)


class Write:
    """The coordinator's state of one write in the two-phase commit baseline."""

    __slots__ = ("key", "missing", "node", "value")

    def __init__(self, node: int, key: int, value: int) -> None:
        self.node, self.key, self.value = node, key, value
        self.missing = 0  # The outstanding votes, and later the outstanding acknowledgements.


class SimpyWriteAll(SimpyCluster):
    """Read-one/write-all with two-phase commit in SimPy.

    A write is prepared, voted on, committed and acknowledged, and each participant logs it twice.
    There is no group commit.
    """

    def __init__(self, nodes: int, rate: float, load_us: float, seed: int) -> None:
        super().__init__(nodes, rate, load_us, seed)
        self.rows: list[dict[int, int]] = [{} for _ in range(nodes)]
        self.locked: list[set[int]] = [set() for _ in range(nodes)]
        self.waiting: dict[int, deque[Write]] = {key: deque() for key in range(KEYS)}
        self.reads: list[list[int]] = [[] for _ in range(nodes)]
        self.busy: set[int] = set()  # The keys with a write in progress.
        self.done = 0

    def ask(self, node: int, number: int, key: int, read: bool) -> None:
        if read:
            self.read(node, key)
        else:
            self.queue(Write(node, key, number))

    def log(self, call: Callable[..., None], *arguments: Any) -> None:
        """Sync a log record to disk, and then run `call(*arguments)`."""
        self.after(SYNC_US * self.dice.lognormvariate(0, SYNC_SIGMA), call, *arguments)

    def read(self, node: int, key: int) -> None:
        """Serve a read from the node's own row, or queue the read while the row is locked."""
        if key in self.locked[node]:
            self.reads[node].append(key)
        else:
            self.done += 1

    def queue(self, write: Write) -> None:
        """Start a write, or queue it if another write of the same key is in progress."""
        if write.key in self.busy:
            self.waiting[write.key].append(write)
            return
        self.busy.add(write.key)
        self.locked[write.node].add(write.key)
        self.to_others(self.prepare, write)

    def to_others(self, call: Callable[..., None], write: Write) -> None:
        """Send `call` to all other nodes, and expect one response from each."""
        write.missing = self.nodes - 1
        for peer in range(self.nodes):
            if peer != write.node:
                self.carry(call, peer, write)

    def prepare(self, node: int, write: Write) -> None:
        """Lock the row at a participant, log its vote and send the vote to the coordinator."""
        self.locked[node].add(write.key)
        self.log(self.carry, self.vote, write)

    def vote(self, write: Write) -> None:
        """Count a vote at the coordinator, and log the decision after the last vote."""
        write.missing -= 1
        if not write.missing:
            self.log(self.decide, write)

    def decide(self, write: Write) -> None:
        """Commit the write at the coordinator, and send the decision to all participants."""
        self.apply(write.node, write)
        self.to_others(self.commit, write)

    def commit(self, node: int, write: Write) -> None:
        """Apply the write at a participant, log the commit and acknowledge it."""
        self.apply(node, write)
        self.log(self.carry, self.confirm, write)

    def apply(self, node: int, write: Write) -> None:
        """Make the write visible at `node`, unlock the row and retry the waiting reads."""
        self.rows[node][write.key] = write.value
        self.locked[node].discard(write.key)
        waiting, self.reads[node] = self.reads[node], []
        for key in waiting:
            self.read(node, key)

    def confirm(self, write: Write) -> None:
        """Count an acknowledgement. After the last one, finish the write and start the key's next."""
        write.missing -= 1
        if not write.missing:
            self.done += 1
            self.busy.discard(write.key)
            if self.waiting[write.key]:
                self.queue(self.waiting[write.key].popleft())


# ---- The naive Ray baseline ----------------------------------------------------------------------
class NaiveNode(Register):
    """A quorum register node that runs as a Ray actor in the naive baseline."""

    def __init__(self, node: int, nodes: int) -> None:
        super().__init__(node, nodes, lambda *_: None)

    def join(self, network: Any) -> None:
        """Send all further messages through the actor `network`."""
        self.send = network.carry.remote

    def finished(self) -> int:
        """Return the number of finished operations."""
        return self.done


class NaiveNetwork:
    """The network actor of the naive baseline, with one Ray call in and one call out per message."""

    def __init__(self, nodes: list[Any]) -> None:
        self.nodes = nodes
        self.messages = 0

    def carry(self, peer: int, message: Message) -> None:
        """Forward a message to the actor of node `peer`."""
        self.messages += 1
        self.nodes[peer].receive.remote(message)

    def carried(self) -> int:
        """Return the number of forwarded messages."""
        return self.messages


def naive_rate(nodes: int = 5, operations: int = 120) -> float:
    """Measure the messages per second of the naive Ray baseline.

    All operations start at once, which is the best case because the baseline never waits for
    arrivals.
    """
    import ray

    free = ray.remote(NaiveNode).options(num_cpus=0)
    actors = [free.remote(node, nodes) for node in range(nodes)]
    network = ray.remote(NaiveNetwork).options(num_cpus=0).remote(actors)
    ray.get([actor.join.remote(network) for actor in actors])

    def ask(first: int, last: int) -> None:
        """Start the operations from `first` up to `last`, and wait until they finish."""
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


# ---- capray's workload and the format of results -------------------------------------------------
def quorum_scenario(nodes: int = 5, load: str = "1s", rate: float = RATE) -> Scenario:
    """Build the quorum register scenario that matches the baselines, without faults or disk
    latency.
    """
    return from_dict(
        {
            "policy": "capray.policies.abd.replica:AbdInMemory",
            "nodes": nodes,
            "disk": "memory",
            "duration": load,
            "quiet": "0s",
            "workload": {"rate": rate, "keys": 5, "deadline": "100ms"},
        }
    )


def make_bench_result(
    name: str, value: float, unit: str, baseline: str = "", baseline_value: float | None = None
) -> Figure:
    """Build one result of `capray bench`, with its ratio to the baseline if there is one."""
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
    """Yield a benchmark result for each point of a curve, with the first point as the baseline.

    `{}` in `name` stands for the point's x value, and `{}` in `than` for the first point's x value.
    """
    first: tuple[str, float] | None = None
    for x, value in points:
        first = first or (than.format(x), value)
        yield make_bench_result(name.format(x), value, unit, *first)
