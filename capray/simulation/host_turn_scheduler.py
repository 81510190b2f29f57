"""The trials in flight on engine `actors`, and what each host of nodes has to do for them.

Decides: whose turn it is, and what a host is told in its turn, as bytes.
May not know: Ray, how the bytes travel.

A trial waits for its own nodes only: once these have reported, its next window is planned. Hosts take
turns, and each is given all that has gathered for it since its last. A turn costs as much as several
windows, since its process finds the processor's caches cold.
"""

from __future__ import annotations

import pickle
from typing import Final

import msgspec

from capray.scenario.scenario import Scenario
from capray.simulation.windowed import Deed, NodeHost, Order, WindowedTrial, encode

Opening = tuple[int, int, Scenario, int]  # (slot, node, scenario, seed)
Over = tuple[WindowedTrial, list[bytes]]  # a trial, and what each of its nodes left

# A host's orders: the nodes that it takes on (pickled: a scenario may hold the user's classes), the
# windows that it runs, the nodes whose trial is over. Its answer: their reports, and what those left.
_orders: Final = msgspec.msgpack.Decoder(tuple[bytes, msgspec.Raw, list[tuple[int, int]]]).decode
_answer: Final = msgspec.msgpack.Decoder(
    tuple[list[tuple[int, int, int, list[Deed]]], list[tuple[int, int, bytes]]]
).decode
REWEIGH_TURNS: Final = 128  # The trials' weights are recomputed after this many turns.


def run_turn(host: NodeHost, orders: bytes) -> bytes:
    """A host's turn: what is new is taken on, what ended is handed in, then the windows are run."""
    opens, windows, closes = _orders(orders)
    if opens:
        host.open(pickle.loads(opens))
    left = [(slot, node, host.finish(slot, node)) for slot, node in closes]
    return encode((msgspec.Raw(host.round(windows)), left))


def _weigh(trial: WindowedTrial) -> float:
    """Return the cube of the number of windows that `trial` has left at its pace so far."""
    left = (trial.rounds + 1) * max(0, trial.until - trial.limit) / (trial.limit + 1) + 1
    return left * left * left


class TrialBatch:
    """Trials under way on so many hosts, by their jobs' keys."""

    def __init__(self, hosts: int, nodes_per_host: int) -> None:
        self.nodes_per_host = nodes_per_host
        self.trials: dict[int, WindowedTrial] = {}
        # what each host has to do
        self.opens: list[list[Opening]] = [[] for _ in range(hosts)]
        self.windows: list[list[Order]] = [[] for _ in range(hosts)]
        self.closes: list[list[tuple[int, int]]] = [[] for _ in range(hosts)]
        self.by_node = [windows for windows in self.windows for _ in range(nodes_per_host)]
        self.left: dict[int, dict[int, bytes]] = {}  # by trial that is over, and node
        self.busy: list[int] = []  # the hosts that have orders, first the one to answer next
        self.turns = 0
        self.weights: dict[int, float] = {}  # The result of `_weigh` for each trial.
        # For each host, the summed weights of its first `counted` windows.
        self.urgency = [0.0] * hosts
        self.counted = [0] * hosts

    def begin(self, key: int, scenario: Scenario, seed: int, plain: bool = False) -> None:
        """Take on a trial, or begin it again."""
        trial = self.trials[key] = WindowedTrial(scenario, seed, key, plain)
        for node in range(scenario.hosts):
            self.opens[node // self.nodes_per_host].append((key, node, scenario, seed))
        if not trial.order(self.by_node):
            self._stop(trial)

    def _stop(self, trial: WindowedTrial) -> None:
        """A trial has no next window."""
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
        """Take the answer of the first host that is busy. Returns the trials that are over with it."""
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
                over.append((trials.pop(key), [left[one] for one in sorted(left)]))
        return over
