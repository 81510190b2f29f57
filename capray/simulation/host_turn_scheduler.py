"""Schedule the node actors' turns for a batch of trials on the `actors` engine.

A "host" here is one node actor. A trial waits only for its own nodes, and its next window is
planned as soon as they have reported. In one turn, a host receives all the work that has
accumulated for it since its last turn. Batching matters because a turn costs as much as several
windows, since the actor's process starts with cold CPU caches. This module produces and consumes
bytes, and does not import Ray.

Trials that differ only in their partition's duration form a family. Only the longest of them, the
leader, starts at once. Each of the others follows when the leader has reached the time at which the
follower's partition heals, and runs up to that time in one window (`WindowedTrial.order_prefix`).
"""

from __future__ import annotations

import pickle
from bisect import bisect_left
from typing import Final

import msgspec

from capray.scenario.scenario import Scenario
from capray.simulation.shorten_partition import heal_time_us
from capray.simulation.windowed import Deed, NodeHost, Order, WindowedTrial, encode

Opening = tuple[int, int, Scenario, int]  # (slot, node, scenario, seed)
Over = tuple[WindowedTrial, list[bytes]]  # A finished trial and its nodes' encoded records.

# A host's orders are the nodes to create (pickled, because a scenario can contain the user's
# classes), the windows to run, and the nodes whose trial has ended. Its answer has the reports on
# the windows and the records of the finished nodes.
_orders: Final = msgspec.msgpack.Decoder(tuple[bytes, msgspec.Raw, list[tuple[int, int]]]).decode
_answer: Final = msgspec.msgpack.Decoder(
    tuple[list[tuple[int, int, int, list[Deed]]], list[tuple[int, int, bytes]]]
).decode
REWEIGH_TURNS: Final = 128  # The trials' weights are recomputed after this many turns.
# All followers start when their leader has stored this many arrivals, which take about 10 MB.
MOST_ARRIVALS = 30_000


def run_turn(host: NodeHost, orders: bytes) -> bytes:
    """Run one turn in a node actor: create new nodes, finish old ones, and run the windows."""
    opens, windows, closes = _orders(orders)
    if opens:
        host.open_each(pickle.loads(opens))
    left = [(slot, node, host.finish(slot, node)) for slot, node in closes]
    return encode((msgspec.Raw(host.round(windows)), left))


def _weigh(trial: WindowedTrial) -> float:
    """Return the cube of the number of windows that `trial` has left at its pace so far."""
    left = (trial.rounds + 1) * max(0, trial.until - trial.limit) / (trial.limit + 1) + 1
    return left * left * left


class TrialBatch:
    """The trials that one network actor is running, with the pending work for each node actor."""

    def __init__(self, hosts: int, nodes_per_host: int) -> None:
        self.nodes_per_host = nodes_per_host
        self.trials: dict[int, WindowedTrial] = {}
        # The pending work of each host.
        self.opens: list[list[Opening]] = [[] for _ in range(hosts)]
        self.windows: list[list[Order]] = [[] for _ in range(hosts)]
        self.closes: list[list[tuple[int, int]]] = [[] for _ in range(hosts)]
        self.by_node = [windows for windows in self.windows for _ in range(nodes_per_host)]
        self.left: dict[int, dict[int, bytes]] = {}  # Records of finished nodes, by trial and node.
        self.busy: list[int] = []  # The hosts that are working, in the order of their answers.
        self.turns = 0
        # The trials that wait for each leader, with the shortest partition last.
        self.followers: dict[int, list[WindowedTrial]] = {}
        self.weights: dict[int, float] = {}  # The result of `_weigh` for each trial.
        # For each host, the summed weights of its first `counted` windows.
        self.urgency = [0.0] * hosts
        self.counted = [0] * hosts

    def begin(self, key: int, scenario: Scenario, seed: int, plain: bool = False) -> None:
        """Start or restart a trial under `key`, and plan its first window."""
        trial = self._open(key, scenario, seed, plain)
        if not trial.order(self.by_node):
            self._stop(trial)

    def begin_family(self, family: list[tuple[int, Scenario, int]]) -> None:
        """Start trials (key, scenario, seed) that have the same seed and the same `prefix_key`."""
        if len(family) == 1:
            self.begin(*family[0])
            return
        longest_first = sorted(family, key=lambda job: -heal_time_us(job[1]))
        leader, *followers = [self._open(key, one, seed) for key, one, seed in longest_first]
        leader.arrived, self.followers[leader.slot] = [], followers
        if not leader.order(self.by_node):
            self._stop(leader)

    def _open(self, key: int, scenario: Scenario, seed: int, plain: bool = False) -> WindowedTrial:
        """Create a trial's network, and ask the node actors to create its nodes."""
        trial = self.trials[key] = WindowedTrial(scenario, seed, key, plain)
        for node in range(scenario.hosts):
            self.opens[node // self.nodes_per_host].append((key, node, scenario, seed))
        return trial

    def _start_followers(self, leader: WindowedTrial) -> None:
        """Start the followers whose prefix `leader` has finished, or all if it cannot go on."""
        followers, arrived = self.followers[leader.slot], leader.arrived or []
        starts_all = leader.over or len(arrived) > MOST_ARRIVALS
        while followers and (starts_all or heal_time_us(followers[-1].scenario) <= leader.limit):
            follower = followers.pop()
            until = min(heal_time_us(follower.scenario), leader.limit)
            follower.rounds = leader.rounds  # `_weigh` needs the pace so far.
            follower.order_prefix(arrived[: bisect_left(arrived, (until,))], until, self.by_node)
        if not followers:
            del self.followers[leader.slot]
            leader.arrived = None

    def _stop(self, trial: WindowedTrial) -> None:
        """Ask the node actors for the records of a trial that has ended.

        If a window that had already run had the wrong arrivals, restart the trial with fixed
        windows instead.
        """
        if trial.slot in self.followers:
            self._start_followers(trial)
        if trial.overrun:
            self.begin(trial.slot, trial.scenario, trial.seed, plain=True)
            return
        self.left[trial.slot] = {}
        for node in range(trial.scenario.hosts):
            self.closes[node // self.nodes_per_host].append((trial.slot, node))

    def next_turn(self) -> tuple[int, bytes]:
        """Choose the idle host whose work is most urgent, and return the host and its orders.

        The host is -1 if no idle host has work. The trials with the most windows left decide how
        many turns the whole batch needs, so their hosts go first and other trials share those turns.
        For the built-in sweep this takes a third fewer turns than serving the hosts in rotation.
        """
        if not self.turns % REWEIGH_TURNS:
            for key in list(self.followers):
                self._start_followers(self.trials[key])
            self.weights = {key: _weigh(trial) for key, trial in self.trials.items()}
        weights, urgency, counted = self.weights, self.urgency, self.counted
        best, highest = -1, -1.0
        for host, windows in enumerate(self.windows):
            if host in self.busy or not (windows or self.opens[host] or self.closes[host]):
                continue
            total = urgency[host]
            for order in windows[counted[host] :]:
                total += weights.get(order[0], 1.0)
            urgency[host], counted[host] = total, len(windows)
            if total > highest:
                best, highest = host, total
        if best < 0:
            return -1, b""
        opens, windows, closes = self.opens[best], self.windows[best], self.closes[best]
        orders = encode((pickle.dumps(opens) if opens else b"", windows, closes))
        opens.clear()
        windows.clear()
        closes.clear()
        urgency[best], counted[best] = 0.0, 0
        self.busy.append(best)
        self.turns += 1
        return best, orders

    def absorb(self, answered: bytes) -> list[Over]:
        """Process the answer of the first busy host, and return the trials that are now
        complete.
        """
        del self.busy[0]
        trials, by_node = self.trials, self.by_node
        reports, parts = _answer(answered)
        for key, node, wake, deeds in reports:
            trial = trials[key]
            if trial.hear(node, wake, deeds) and not trial.order(by_node):
                self._stop(trial)
        over: list[Over] = []
        for key, node, part in parts:
            left = self.left[key]
            left[node] = part
            if len(left) == trials[key].scenario.hosts:
                del self.left[key]
                over.append((trials.pop(key), [left[number] for number in sorted(left)]))
        return over
