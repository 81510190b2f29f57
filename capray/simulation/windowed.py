"""Run a trial in lookahead windows, so that its nodes can be separate Ray actors.

The lookahead L is the smallest latency of any link. If the earliest pending event is at time T,
nothing that a node does before T + L can reach another node before T + L. Each node can therefore
run that window of virtual time independently. One window has three steps:

1. In the network actor, `WindowedTrial.order` gives each node the messages that are due in the
   window.
2. In a node actor, `NodeHost.round` runs the node's events and returns its "deeds", which are the
   messages that it sent and its other network calls.
3. In the network actor, `WindowedTrial.hear` collects the deeds, and `WindowedTrial._judge` passes
   them to the simulated network in a deterministic order. The network queues each message for a
   later window, holds it or drops it. Message bodies stay encoded throughout.

A window ends before the network's next own event, such as a fault or a TCP timer. A node that is
the only active one continues into further windows until it sends something.

If the trial uses TCP and the smallest latency is far below the median, the window is extended by
looking at the latencies that the links will sample next (`Transport.horizon`). If a message then
arrives inside a window that has already run, the trial restarts with fixed windows and gives the
same result.

A trial that begins like another trial can run that common prefix in a single window, because the
other trial's arrivals predict its own (`WindowedTrial.order_prefix`). The network then processes
all the nodes' deeds as usual. If the resulting arrivals equal the prediction, every node has seen
exactly the messages of a normal run. Otherwise the trial restarts with fixed windows.

This module does not import Ray. `capray.engines.actors.channels` moves the bytes. The method is
conservative synchronisation (Chandy and Misra 1979; Nicol, "Parallel discrete-event simulation of
FCFS stochastic queueing networks", 1988).
"""

from __future__ import annotations

import traceback
from functools import lru_cache
from operator import itemgetter
from typing import Any, Final, Union

import msgspec
from mypy_extensions import mypyc_attr

from capray.errors import error_text
from capray.record.record import NodeRecord, Operation, Record
from capray.replica.messages import Message, Notice
from capray.replica.monotonic_clock import NEVER_US
from capray.scenario.scenario import Scenario
from capray.simulation.events import FAULT, TIMER, Entry, pop, push
from capray.simulation.net.network import Network
from capray.simulation.net.wide_messages import WIDE_TAG, pack_if_wide, unpack_wide_arrivals
from capray.simulation.net.wire_interface import ANNOUNCED, CLOSED, Wire
from capray.simulation.nodes.node import Node
from capray.simulation.trial import assemble_record, node_record

# Extending a window requires inspecting every link, so it is only done if the median latency
# exceeds the smallest latency by this factor.
AHEAD_PAYS: Final = 4
# A node reports this as its next wake-up time if its policy raised an exception. The body of its
# only deed is then the error text.
FAILED: Final = -1

# One network call of a node: (time, node, counter, dst, kind, size, body). A message to several
# nodes is one deed. For a role announcement, the body is the role's name.
Deed = tuple[int, int, int, int | tuple[int, ...], int, int, msgspec.Raw]
# One window for one node: (slot, node, until, alone_until, arrivals). The slot identifies the
# trial. Arrivals are queue entries. A fault event is shaped like a `Delivery`, with its name and
# arguments encoded in the body.
Order = tuple[int, int, int, int, list[Entry]]

encode: Final = msgspec.msgpack.Encoder().encode
_orders: Final = msgspec.msgpack.Decoder(list[tuple[int, int, int, int, msgspec.Raw]]).decode
decode_reports = msgspec.msgpack.Decoder(list[tuple[int, int, int, list[Deed]]]).decode
_text = msgspec.msgpack.Decoder(str)
_words = msgspec.msgpack.Decoder(tuple[Any, ...]).decode
_node_record = msgspec.msgpack.Decoder(NodeRecord)
_when = itemgetter(0, 1)


def arrivals_decoder(scenario: Scenario) -> msgspec.msgpack.Decoder[list[Entry]]:
    """Return the decoder that turns a node's encoded arrivals into the policy's messages."""
    return _decoder_of(scenario.messages)


@lru_cache(maxsize=64)
def _decoder_of(messages: tuple[type[Message], ...]) -> msgspec.msgpack.Decoder[list[Entry]]:
    body = Union[(*messages, Notice, bytes)] if messages else Any
    return msgspec.msgpack.Decoder(list[tuple[int, int, int, int, int, body, int, int, int]])  # type: ignore[valid-type]


class HostedNode:
    """One node of one running trial inside a node actor, with its own event queue."""

    __slots__ = ("decode", "lookahead", "node", "queue", "wire")

    def __init__(self, scenario: Scenario, node: int, seed: int) -> None:
        self.wire = Wire()
        self.queue: list[Entry] = []
        self.node = Node(scenario, node, seed, self.queue, self.wire)
        self.decode = arrivals_decoder(scenario).decode
        self.lookahead = scenario.lookahead_us

    def run(self, until: int, alone_until: int, arrivals: msgspec.Raw) -> int:
        """Queue the arrivals, run all events before `until`, and return the next event's time.

        As long as the node makes no network call, it continues up to `alone_until`.
        """
        queue, node = self.queue, self.node
        if len(arrivals) > 1:  # An empty list is encoded as one byte.
            try:
                entries: list[Entry] = self.decode(arrivals)
            except msgspec.ValidationError:
                entries = unpack_wide_arrivals(arrivals, self.decode, self.node.scenario.messages)
            for entry in entries:
                push(queue, entry[:5] + _words(entry[5]) if entry[2] == FAULT else entry)
        while queue:
            due: int = queue[0][0]
            if due >= until:
                if due >= alone_until or self.wire.deeds:
                    return due
                until = min(alone_until, due + self.lookahead)
            event = pop(queue)
            if event[2] == TIMER:
                node.meet_timer(due, event)
            else:
                node.handle(event)
        return NEVER_US


@mypyc_attr(allow_interpreted_subclasses=True)  # Ray subclasses this for its actors.
class NodeHost:
    """The state of one node actor, which hosts its nodes for all trials that are running."""

    def __init__(self) -> None:
        self.hosted: dict[tuple[int, int], HostedNode] = {}
        self.failed: dict[tuple[int, int], Exception] = {}  # The errors of `open_each`.

    def open(self, trials: list[tuple[int, int, Scenario, int]]) -> None:
        """Create a node for each (slot, node, scenario, seed), replacing any node in that slot."""
        for slot, node, scenario, seed in trials:
            self.hosted[slot, node] = HostedNode(scenario, node, seed)

    def open_each(self, trials: list[tuple[int, int, Scenario, int]]) -> None:
        """Create the nodes like `open`, but report a constructor's error in the node's first window."""
        for opening in trials:
            try:
                self.open([opening])
            except Exception as error:  # noqa: BLE001  # A policy's error ends only its own trial.
                self.failed[opening[:2]] = error

    def round(self, orders: bytes | msgspec.Raw) -> bytes:
        """Run one window on each of the hosted nodes that `orders` lists, and return their reports.

        `orders` is a list of `Order`, and the result is a list of (slot, node, next wake-up time,
        deeds). Both are encoded as MessagePack.
        """
        hosted = self.hosted
        reports: list[Entry] = []
        for slot, node, until, alone_until, arrivals in _orders(orders):
            if self.failed and (slot, node) in self.failed:
                reports.append(_failure_report(slot, node, self.failed[slot, node]))
                continue
            hosted_node = hosted[slot, node]
            try:
                wake = hosted_node.run(until, alone_until, arrivals)
            except Exception as error:  # noqa: BLE001  # A policy's error ends only its own trial.
                reports.append(_failure_report(slot, node, error))
                continue
            wire = hosted_node.wire
            reports.append((slot, node, wake, wire.deeds))
            wire.deeds = []
        try:
            return encode(reports)
        except Exception:  # noqa: BLE001  # Encode the reports singly to find the bad one.
            return encode([_make_encodable(report) for report in reports])

    def finish(self, slot: int, node: int) -> bytes:
        """Remove a node whose trial has ended, and return its encoded part of the record."""
        if self.failed.pop((slot, node), None) is not None:
            return b""  # A failed trial has no record.
        finished = self.hosted.pop((slot, node)).node
        return encode(node_record(finished, finished.scenario.end_us))

    def leave(self, slot: int, node: int, end: int) -> bytes:
        """Return a node's encoded part of the record up to time `end`, and keep the node."""
        return encode(node_record(self.hosted[slot, node].node, end))

    def peek(self, slot: int, node: int, key: str) -> Any:
        """Return the current value of `key` on a hosted node."""
        return self.hosted[slot, node].node.peek(key)

    def call(
        self, slot: int, node: int, at: int, f: str, key: str, value: Any
    ) -> tuple[int, bytes]:
        """Submit an interactive request, and return its id and the node's encoded report."""
        hosted_node = self.hosted[slot, node]
        request = hosted_node.node.call(at, f, key, value)
        deeds, hosted_node.wire.deeds = hosted_node.wire.deeds, []
        return request, encode(
            [(slot, node, hosted_node.queue[0][0] if hosted_node.queue else NEVER_US, deeds)]
        )

    def finished(self, slot: int, node: int, request: int) -> Operation | None:
        """Return the operation of the latest interactive request, or None while it is pending."""
        client = self.hosted[slot, node].node.client
        return None if request in client.open else client.history[-1]


def _failure_report(slot: int, node: int, error: Exception) -> Entry:
    """Build the report for a node whose policy raised an exception."""
    return slot, node, FAILED, [(0, 0, 0, 0, ANNOUNCED, 0, error_text(error))]


def _make_encodable(report: Entry) -> Entry:
    """Return `report` in a form that MessagePack can encode, or else a report of the failure."""
    try:
        report = (*report[:3], [(*deed[:6], pack_if_wide(deed[6])) for deed in report[3]])
        encode(report)
    except Exception as error:  # noqa: BLE001  # The policy sent data that cannot be encoded.
        return _failure_report(report[0], report[1], error)
    return report


def _tag(body: msgspec.Raw) -> str:
    """Return the class name of an encoded message, which is stored in its first items."""
    items = msgspec.msgpack.decode(body)
    return str(items[1] if items[0] == WIDE_TAG else items[0])


def _encode_fault(entry: Entry) -> Entry:
    """Return a fault event in the shape of a message, in which it travels to a node actor."""
    return (*entry[:5], encode(entry[5:]), 0, 0, 0)


class WindowedTrial:
    """The network actor's part of one running trial: the network and the planning of windows."""

    __slots__ = (
        *("ahead", "awaited", "deeds", "failure", "limit", "lookahead", "network", "over"),
        *("overrun", "queue", "rounds", "scenario", "seed", "shuffled", "slot", "until", "wakes"),
        *("arrived", "predicted"),
    )

    def __init__(self, scenario: Scenario, seed: int, slot: int, plain: bool = False) -> None:
        """Set up the network. With `plain`, windows are never extended beyond the lookahead."""
        self.scenario = scenario
        self.seed = seed
        self.slot = slot
        self.queue: list[tuple[Any, ...]] = []
        self.network = Network(scenario, seed, self.queue)
        self.network.label = _tag
        self.wakes = [0] * scenario.hosts
        self.awaited = 0  # The number of nodes that have yet to report on this window.
        self.deeds: list[Deed] = []  # Reported, but not yet passed to the network.
        self.shuffled = False  # Whether `deeds` come from several nodes and need sorting.
        self.lookahead = scenario.lookahead_us
        self.until = scenario.end_us
        self.rounds = 0
        self.over = False  # Whether the trial has reached `until` or has failed.
        self.failure = ""
        self.limit = 0  # The end of the current window.
        usual = self.network.tables[0].draw(1 << 63) + scenario.link_used.floor_us
        self.ahead = not plain and self.network.tcp and usual > AHEAD_PAYS * self.lookahead
        if self.ahead:
            # `horizon` needs latencies to be sampled singly.
            self.network.drawn_ahead.drawer = None
        # Whether a finished window had the wrong arrivals, so that the trial must restart.
        self.overrun = False
        # All arrivals so far in the order of their times, or None if nothing needs them.
        self.arrived: list[Entry] | None = None
        # The arrivals that `order_prefix` gave to the nodes, until they have been checked.
        self.predicted: list[Entry] | None = None

    def plan(self) -> list[Order]:
        """Return an order for each node with work in the next window, or [] at the trial's end."""
        orders: list[Order] = []
        self.order([orders] * len(self.wakes))
        return orders

    def order(self, by_node: list[list[Order]]) -> bool:
        """Pass the nodes' reported network calls to the network, and plan the next window.

        Each node's order is appended to its list in `by_node`. Returns False if the trial has no
        further window. This is one of the hottest functions of the `actors` engine.
        """
        if self.predicted is not None:
            self._check_prefix()
        elif self.deeds:
            self._judge()
        queue, wakes, slot = self.queue, self.wakes, self.slot
        now = wake = min(wakes)
        if queue and queue[0][0] <= wake:
            now = queue[0][0] if queue[0][1] >= 0 else self._after_agenda(wake)
        if now > self.until or self.failure or self.overrun:
            self.over = True
            return False
        end, agenda = self.until + 1, self.network.agenda.due
        if agenda and agenda[-1] < end:
            end = agenda[-1]
        # A triggered fault begins one fixed lookahead after its event, so the window cannot be
        # extended while such a fault is waiting.
        ahead = self.ahead and not self.network.armed
        limit = now + self.lookahead
        if ahead or end < limit:
            limit = self._ahead(end) if ahead else end
        inboxes: dict[int, list[Entry]] = {}
        while queue and queue[0][0] < limit:
            entry = pop(queue)
            node: int = entry[1]
            if self.arrived is not None:
                self.arrived.append(entry)
            if entry[2] == FAULT:
                entry = _encode_fault(entry)
            if node in inboxes:
                inboxes[node].append(entry)
                continue
            inboxes[node] = [entry]
            if ahead and entry[0] < wakes[node]:
                limit = min(limit, self.network.horizon(node, entry[0]))
        if queue and queue[0][0] < end:
            end = queue[0][0]
        for node, wake in enumerate(wakes):
            if wake < end and node not in inboxes:
                if wake < limit:
                    inboxes[node] = []
                else:
                    end = wake
        alone_until = end if len(inboxes) == 1 and not self.ahead else limit
        for node, inbox in inboxes.items():
            by_node[node].append((slot, node, limit, alone_until, inbox))
        self.rounds += 1
        self.awaited = len(inboxes)
        self.limit = limit
        return True

    def order_prefix(self, arrivals: list[Entry], until: int, by_node: list[list[Order]]) -> None:
        """Plan a first window up to `until`, in which the nodes receive the predicted `arrivals`."""
        inboxes: list[list[Entry]] = [[] for _ in self.wakes]
        for entry in arrivals:
            inboxes[entry[1]].append(_encode_fault(entry) if entry[2] == FAULT else entry)
        for node, inbox in enumerate(inboxes):
            by_node[node].append((self.slot, node, until, until, inbox))
        self.predicted, self.limit, self.awaited = arrivals, until, len(inboxes)
        self.rounds += 1

    def _check_prefix(self) -> None:
        """Run the network through the window of `order_prefix`, and check the predicted arrivals."""
        self.arrived = []
        self._judge()
        while self.queue and self.queue[0][0] < self.limit and not self.failure:
            self._run_next_event()
        # An error does not count yet, because a wrong prediction may have caused it.
        self.overrun = bool(self.failure) or self.arrived != self.predicted
        self.arrived = self.predicted = None

    def _run_next_event(self) -> None:
        """Run the next event if it is the network's own, and otherwise note it as an arrival."""
        entry = pop(self.queue)
        if entry[1] < 0:
            self.network.happen(entry)
        elif self.arrived is not None:
            self.arrived.append(entry)

    def _after_agenda(self, wake: int) -> int:
        """Run the network's own events that precede all node events, and return the next time.

        `wake` is the time of the earliest event in any node's own queue.
        """
        queue = self.queue
        while queue and queue[0][0] <= wake:
            now: int = queue[0][0]
            if queue[0][1] >= 0 or now > self.until or self.failure or self.overrun:
                return now
            try:
                self.network.happen(pop(queue))
            # A user's fault class ends only its own trial.
            except Exception as error:  # noqa: BLE001
                self.failure = error_text(error)
        return wake

    def _ahead(self, limit: int) -> int:
        """Return the latest window end, up to `limit`, before which no new message can arrive."""
        horizon = self.network.horizon
        for wake, node in sorted(zip(self.wakes, range(len(self.wakes)))):
            if wake >= limit:
                break
            limit = min(limit, horizon(node, wake))
        return limit

    def absorb(self, reports: list[tuple[int, int, list[Deed]]]) -> None:
        """Store the nodes' reports on a window, and pass their network calls to the network.

        Each report is (node, next wake-up time, network calls).
        """
        for node, wake, deeds in reports:
            self.hear(node, wake, deeds)
        self._judge()

    def hear(self, node: int, wake: int, deeds: list[Deed]) -> bool:
        """Store one node's report on the window, and return whether all nodes have now reported."""
        self.wakes[node] = wake
        if wake == FAILED:
            self.failure = self.failure or _text.decode(deeds[0][6])
        elif not self.deeds:
            self.deeds = deeds
        elif deeds:
            self.deeds += deeds
            self.shuffled = True
        self.awaited = awaited = self.awaited - 1
        return not awaited

    def _judge(self) -> None:
        """Pass the nodes' network calls to the network, sorted by time, node and sending order."""
        network, queue, deeds, self.deeds = self.network, self.queue, self.deeds, []
        if self.shuffled:
            deeds.sort(key=_when)
            self.shuffled = False
        in_prefix, is_noted = self.predicted is not None, self.arrived is not None
        try:
            for t, node, counter, dst, kind, size, body in deeds:
                # Outside a prefix, only an event that an earlier deed scheduled can be due.
                while queue and queue[0][0] <= t and (queue[0][1] < 0 or in_prefix):
                    self._run_next_event()
                if kind < 0:
                    assert isinstance(dst, int)
                    self._judge_other(t, node, dst, kind, _text.decode(body))
                    continue
                # Copy a body that a partition or `arrived` may hold, so that it does not keep the
                # whole round's buffer alive.
                kept = body.copy() if network.cuts or network.dead or is_noted else body
                if isinstance(dst, int):
                    network.post(t, node, counter, dst, kept, kind, size)
                else:
                    network.carry(t, node, counter, dst, kept, kind, size)
        except Exception:  # noqa: BLE001  # For example, a policy sent to an unknown node.
            self.failure = self.failure or traceback.format_exc()
        if self.ahead and queue and queue[0][0] < self.limit:
            self.overrun = not self.failure

    def _judge_other(self, t: int, node: int, dst: int, kind: int, name: str) -> None:
        if kind == ANNOUNCED:
            self.network.announce(t, node, name)
        elif kind == CLOSED:
            self.network.close(t, node, dst, name)
        else:
            self.network.connect(t, node, dst, name)

    def record(self, parts: list[bytes], end: int | None = None) -> Record:
        """Build the trial's record from the nodes' encoded parts, up to `end` if it is given."""
        end = self.scenario.end_us if end is None else end
        node_records = [_node_record.decode(part) for part in parts]
        return assemble_record(self.scenario, self.seed, self.network, node_records, end)


def simulate_in_windows(scenario: Scenario, seed: int, plain: bool = False) -> Record:
    """Run a trial in windows like the `actors` engine, but in one process. Tests use this."""
    host, trial = NodeHost(), WindowedTrial(scenario, seed, 0, plain)
    host.open([(0, node, scenario, seed) for node in range(scenario.hosts)])
    while orders := trial.plan():
        trial.absorb([report[1:] for report in decode_reports(host.round(encode(orders)))])
        if trial.overrun:
            return simulate_in_windows(scenario, seed, plain=True)
    return trial.record([host.finish(0, node) for node in range(scenario.hosts)])
