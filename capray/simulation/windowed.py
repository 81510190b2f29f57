"""The same loop in conservative windows: what the network hands to nodes and what they answer, with
message bodies as opaque bytes.

Decides: how far all nodes may run at once.
Let L be the lookahead, and T the time of the earliest pending event. Nothing that a node does in
[T, T + L) reaches another node before T + L. So every node gets, in one call, all its messages due
before T + L, and runs alone. A window ends before the next entry of the network's agenda (a fault, a
dial, a time-out); what the window itself brings about is carried out in its turn. A node that is alone
in a window, and does nothing that others could notice, goes on into the next, as long as it is alone.
May not know: Ray (capray.engines.actors.channels carries the bytes).
Where the least latency is far below the usual one, a window's lookahead is what its nodes' links
will draw next (transport.py, `horizon`). Should a message arrive within a window already run all
the same, the trial is begun again with plain windows, to the same bytes.
Source: conservative synchronisation with lookahead (Chandy and Misra 1979; Nicol, "Parallel
discrete-event simulation of FCFS stochastic queueing networks", 1988).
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

# looking ahead costs a look at each link: it is done where the usual latency is so many times the
# least
AHEAD_PAYS: Final = 4
# a node's next wake where its policy raised; the error's text is the body of its only deed
FAILED: Final = -1

# What a node did in a window: (time, node, counter, dst, kind, size, body); a message to several is
# one deed; a role's name is the body.
Deed = tuple[int, int, int, int | tuple[int, ...], int, int, msgspec.Raw]
# What a node is to do: (slot, node, until, alone until, arrivals). An arrival is the queue's entry; that
# of a fault has the shape of a `Delivery`, with its words as MessagePack for a body.
Order = tuple[int, int, int, int, list[Entry]]

encode: Final = msgspec.msgpack.Encoder().encode
_orders: Final = msgspec.msgpack.Decoder(list[tuple[int, int, int, int, msgspec.Raw]]).decode
decode_reports = msgspec.msgpack.Decoder(list[tuple[int, int, int, list[Deed]]]).decode
_text = msgspec.msgpack.Decoder(str)
_words = msgspec.msgpack.Decoder(tuple[Any, ...]).decode
_node_record = msgspec.msgpack.Decoder(NodeRecord)
_when = itemgetter(0, 1)


def arrivals_decoder(scenario: Scenario) -> msgspec.msgpack.Decoder[list[Entry]]:
    """What turns the bytes of arrivals back into the policy's messages."""
    return _decoder_of(scenario.messages)


@lru_cache(maxsize=64)
def _decoder_of(messages: tuple[type[Message], ...]) -> msgspec.msgpack.Decoder[list[Entry]]:
    body = Union[(*messages, Notice, bytes)] if messages else Any
    return msgspec.msgpack.Decoder(list[tuple[int, int, int, int, int, body, int, int, int]])  # type: ignore[valid-type]


class HostedNode:
    """One node of one trial in flight, with a queue of its own."""

    __slots__ = ("decode", "lookahead", "node", "queue", "wire")

    def __init__(self, scenario: Scenario, node: int, seed: int) -> None:
        self.wire = Wire()
        self.queue: list[Entry] = []
        self.node = Node(scenario, node, seed, self.queue, self.wire)
        self.decode = arrivals_decoder(scenario).decode
        self.lookahead = scenario.lookahead_us

    def run(self, until: int, alone_until: int, arrivals: msgspec.Raw) -> int:
        """Take what arrives and run every event before `until`; up to `alone_until`, further windows
        while nothing leaves the node. Returns when it next wakes by itself."""
        queue, node = self.queue, self.node
        if len(arrivals) > 1:  # else it is an empty list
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


@mypyc_attr(allow_interpreted_subclasses=True)  # a node actor is one, made by Ray
class NodeHost:
    """All the hosted nodes of one node actor: one for each trial in flight (several where an actor
    hosts several nodes)."""

    def __init__(self) -> None:
        self.hosted: dict[tuple[int, int], HostedNode] = {}

    def open(self, trials: list[tuple[int, int, Scenario, int]]) -> None:
        """Take on (slot, node, scenario, seed); a slot that is open already begins anew."""
        for slot, node, scenario, seed in trials:
            self.hosted[slot, node] = HostedNode(scenario, node, seed)

    def round(self, orders: bytes | msgspec.Raw) -> bytes:
        """One window of each of many trials: [Order] -> [(slot, node, next wake, deeds)], both as
        MessagePack."""
        hosted = self.hosted
        reports: list[Entry] = []
        for slot, node, until, alone_until, arrivals in _orders(orders):
            one = hosted[slot, node]
            try:
                wake = one.run(until, alone_until, arrivals)
            except Exception as error:  # noqa: BLE001  a policy's own: it ends this trial, not the others
                reports.append(_failed(slot, node, error))
                continue
            wire = one.wire
            reports.append((slot, node, wake, wire.deeds))
            wire.deeds = []
        try:
            return encode(reports)
        except Exception:  # noqa: BLE001  whose it is shows one by one
            return encode([_if_it_travels(report) for report in reports])

    def finish(self, slot: int, node: int) -> bytes:
        """What a node leaves at the end of its trial; its place is free again."""
        one = self.hosted.pop((slot, node)).node
        return encode(node_record(one, one.scenario.end_us))

    def leave(self, slot: int, node: int, end: int) -> bytes:
        """What a node has left up to `end`; it goes on."""
        return encode(node_record(self.hosted[slot, node].node, end))

    def peek(self, slot: int, node: int, key: str) -> Any:
        """What a replica holds for `key` right now."""
        return self.hosted[slot, node].node.peek(key)

    def call(
        self, slot: int, node: int, at: int, f: str, key: str, value: Any
    ) -> tuple[int, bytes]:
        """A client asks by hand.  Returns the request's id and the node's report, as `round` does."""
        one = self.hosted[slot, node]
        request = one.node.call(at, f, key, value)
        deeds, one.wire.deeds = one.wire.deeds, []
        return request, encode([(slot, node, one.queue[0][0] if one.queue else NEVER_US, deeds)])

    def finished(self, slot: int, node: int, request: int) -> Operation | None:
        """The operation of the newest request asked by hand, once it is over."""
        client = self.hosted[slot, node].node.client
        return None if request in client.open else client.history[-1]


def _failed(slot: int, node: int, error: Exception) -> Entry:
    """The report of a node whose policy raised."""
    return slot, node, FAILED, [(0, 0, 0, 0, ANNOUNCED, 0, error_text(error))]


def _if_it_travels(report: Entry) -> Entry:
    """Return `report` in a form that MessagePack can encode, or else a report of the failure."""
    try:
        report = (*report[:3], [(*deed[:6], pack_if_wide(deed[6])) for deed in report[3]])
        encode(report)
    except Exception as error:  # noqa: BLE001  a policy's own
        return _failed(report[0], report[1], error)
    return report


def _tag(body: msgspec.Raw) -> str:
    """The message's class, which is the first item of its bytes."""
    items = msgspec.msgpack.decode(body)
    return str(items[1] if items[0] == WIDE_TAG else items[0])


class WindowedTrial:
    """The network's side of one trial in flight."""

    __slots__ = (
        *("ahead", "awaited", "deeds", "failure", "limit", "lookahead", "network", "over"),
        *("overrun", "queue", "rounds", "scenario", "seed", "shuffled", "slot", "until", "wakes"),
    )

    def __init__(self, scenario: Scenario, seed: int, slot: int, plain: bool = False) -> None:
        """`plain`: every window is one constant lookahead long."""
        self.scenario = scenario
        self.seed = seed
        self.slot = slot
        self.queue: list[tuple[Any, ...]] = []
        self.network = Network(scenario, seed, self.queue)
        self.network.label = _tag
        self.wakes = [0] * scenario.hosts
        self.awaited = 0  # reports of the newest window that are still to come
        self.deeds: list[Deed] = []  # heard of, and not yet judged
        self.shuffled = False  # whether those are of several nodes
        self.lookahead = scenario.lookahead_us
        self.until = scenario.end_us
        self.rounds = 0
        self.over = False  # time has come to `until`, or the trial failed
        self.failure = ""
        self.limit = 0  # where the newest window ends
        usual = self.network.tables[0].draw(1 << 63) + scenario.link_used.floor_us
        self.ahead = not plain and self.network.tcp and usual > AHEAD_PAYS * self.lookahead
        if self.ahead:
            self.network.drawn_ahead.drawer = None  # the lanes' next draws are looked at
        self.overrun = False  # a message arrived within a window already run: begin again, plain

    def plan(self) -> list[Order]:
        """The next window: an order for each node that has something to do; none once time has come
        to `until`."""
        orders: list[Order] = []
        self.order([orders] * len(self.wakes))
        return orders

    def order(self, by_node: list[list[Order]]) -> bool:
        """Judge what was heard of, and add the next window's orders to each node's list. False where
        there is no next one (one of the hottest functions of engine `actors`)."""
        if self.deeds:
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
        # a trigger's effect is due one plain lookahead later
        ahead = self.ahead and not self.network.armed
        limit = now + self.lookahead
        if ahead or end < limit:
            limit = self._ahead(end) if ahead else end
        inboxes: dict[int, list[Entry]] = {}
        while queue and queue[0][0] < limit:
            entry = pop(queue)
            node: int = entry[1]
            if entry[2] == FAULT:
                entry = (*entry[:5], encode(entry[5:]), 0, 0, 0)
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

    def _after_agenda(self, wake: int) -> int:
        """Carry out the network's own events that come before all of the nodes', the first of which
        wakes by itself at `wake`. Returns when the first event is due then."""
        queue = self.queue
        while queue and queue[0][0] <= wake:
            now: int = queue[0][0]
            if queue[0][1] >= 0 or now > self.until or self.failure or self.overrun:
                return now
            try:
                self.network.happen(pop(queue))
            except Exception as error:  # noqa: BLE001  a fault of the user's own ends its trial alone
                self.failure = error_text(error)
        return wake

    def _ahead(self, limit: int) -> int:
        """Shorten a window so that no node that wakes in it can reach another before its end."""
        horizon = self.network.horizon
        for wake, node in sorted(zip(self.wakes, range(len(self.wakes)))):
            if wake >= limit:
                break
            limit = min(limit, horizon(node, wake))
        return limit

    def absorb(self, reports: list[tuple[int, int, list[Deed]]]) -> None:
        """`hear` all reports of a window, each (node, next wake, deeds), and judge them."""
        for node, wake, deeds in reports:
            self.hear(node, wake, deeds)
        self._judge()

    def hear(self, node: int, wake: int, deeds: list[Deed]) -> bool:
        """Note what a node did in the window, and when it next wakes by itself. Returns whether all
        have been heard."""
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
        """Have the network judge the window's deeds, in the order (time, node, the node's own)."""
        network, queue, deeds, self.deeds = self.network, self.queue, self.deeds, []
        if self.shuffled:
            deeds.sort(key=_when)
            self.shuffled = False
        try:
            for t, node, counter, dst, kind, size, body in deeds:
                while queue and queue[0][1] < 0 and queue[0][0] <= t:
                    network.happen(pop(queue))  # what an earlier one of these has brought about
                if kind < 0:
                    assert isinstance(dst, int)
                    self._judge_other(t, node, dst, kind, _text.decode(body))
                    continue
                # a body may wait out a cut: then it must not keep the whole round's bytes alive
                kept = body.copy() if network.cuts or network.dead else body
                if isinstance(dst, int):
                    network.post(t, node, counter, dst, kept, kind, size)
                else:
                    network.carry(t, node, counter, dst, kept, kind, size)
        except Exception:  # noqa: BLE001  a policy that sends to nobody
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
        """The record, from what every node left (up to `end`; None: of the whole trial)."""
        end = self.scenario.end_us if end is None else end
        left = [_node_record.decode(part) for part in parts]
        return assemble_record(self.scenario, self.seed, self.network, left, end)


def simulate_in_windows(scenario: Scenario, seed: int, plain: bool = False) -> Record:
    """The windowed loop in one process, without Ray: what the engine `actors` does, for tests."""
    host, trial = NodeHost(), WindowedTrial(scenario, seed, 0, plain)
    host.open([(0, node, scenario, seed) for node in range(scenario.hosts)])
    while orders := trial.plan():
        trial.absorb([report[1:] for report in decode_reports(host.round(encode(orders)))])
        if trial.overrun:
            return simulate_in_windows(scenario, seed, plain=True)
    return trial.record([host.finish(0, node) for node in range(scenario.hosts)])
