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


def run_turn(host: NodeHost, orders: bytes) -> bytes:
    """A host's turn: what is new is taken on, what ended is handed in, then the windows are run."""
    opens, windows, closes = _orders(orders)
    if opens:
        host.open(pickle.loads(opens))
    left = [(slot, node, host.finish(slot, node)) for slot, node in closes]
    return encode((msgspec.Raw(host.round(windows)), left))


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
        self.last = -1  # the host whose turn it was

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
        """The next host that is free and has something to do, and its orders; -1: there is none."""
        hosts = len(self.windows)
        for step in range(1, hosts + 1):
            host = (self.last + step) % hosts
            opens, windows, closes = self.opens[host], self.windows[host], self.closes[host]
            if (windows or opens or closes) and host not in self.busy:
                orders = encode((pickle.dumps(opens) if opens else b"", windows, closes))
                opens.clear()
                windows.clear()
                closes.clear()
                self.busy.append(host)
                self.last = host
                return host, orders
        return -1, b""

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
