"""Shapiro, Preguica, Baquero and Zawirski, "Conflict-free replicated data types" (SSS 2011);
Almeida, Shoker and Baquero, "Delta state replicated data types" (JPDC 2018; arXiv:1603.01529),
algorithm 2: the `crdt` policy.

Decides: what is written to disk, sent and acknowledged.
May not know: which peers are reachable.

    types.py              the types themselves: states, joins, deltas
    type_adapters.py      how this file uses them, and the messages
    increment_tracing.py  what the record wants to know of counters

- There is no failure detector, no quorum, no leader. Every node holds every key, answers at once
  from what it holds, and tells random peers now and then.
- A node answers, acknowledges and tells others only what it has synced. So it never gives a number
  twice, and what a client has read is not lost with its power.
- The state is durable. The buffer of deltas, and what peers acknowledged, are not (as in algorithm
  2).

What a register's `read` and `write` mean, by `type`:
- `lww-register` and `mv-register` are driven directly. A read of the latter that finds concurrent
  values answers their list.
- A counter's write adds the value (below 0 in a pn-counter: takes it away); its read answers the
  total. A write of no whole number, or of one that a grow-only counter cannot add, is answered
  `fail`.
- A set's write adds the element, `remove` removes one, and its read answers all elements in a list.

So for counters and sets the checkers of registers mean nothing: look at availability, lost_writes,
divergence and convergence. In the record, a version of a counter or a set is a `merge`.
"""

from __future__ import annotations

from collections import deque
from itertools import islice
from typing import Any

from capray.policies.common import vector_clock
from capray.policies.common.lww_cells import value_bytes
from capray.policies.crdt import types
from capray.policies.crdt.increment_tracing import Increments, Trace, merge_traces
from capray.policies.crdt.settings import CrdtSettings
from capray.policies.crdt.type_adapters import LATTICES, MESSAGES, Acknowledge
from capray.replica import Doing, Replica, Request, Stream

Items = dict[str, tuple[Any, Trace]]  # by key a state or a delta, and its trace


class Crdt(Replica):
    """One replica of every object."""

    name = "crdt"
    claims = (
        "AP: every node that is up always answers; strong eventual consistency: equal deliveries, "
        "equal states (SSS 2011)"
    )
    transport = "datagram"
    Settings = CrdtSettings
    MESSAGES = MESSAGES

    def __init__(self, node: int, nodes: int, settings: CrdtSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        self.lattice = LATTICES[settings.type]
        self.peers = [peer for peer in range(nodes) if peer != node]
        self.states: dict[str, Any] = {}
        self.increments = Increments()
        self.stamps: dict[str, int] = {}  # by key the newest that the record was told
        self.boot = 0
        self.deltas: deque[tuple[str, Any, Trace]] = deque()
        self.sequence = 1  # number of the next delta; the buffer holds those just before it
        self.acked = [0] * nodes

    @classmethod
    def needs(cls, nodes: int, settings: Any) -> tuple[int | str, int | str] | None:
        return 1, 1

    @classmethod
    def deletes(cls, settings: Any) -> str:
        return {"or-set": "remove", "pn-counter": "subtract"}.get(settings.type, "")

    def peek(self, key: str) -> Any:
        state = self.states.get(key)
        return None if state is None else self.lattice.read(state)

    def doing(self) -> Doing:
        says = "answers alone, and tells the others by and by"
        return Doing(says, tuple(p for p in self.peers if self.acked[p] < self.sequence))

    # ---- life ------------------------------------------------------------------------------------
    def on_start(self) -> None:
        self._begin(1)

    def on_restart(self, journal: list[Any]) -> None:
        """The state is the join of all deltas that the disk kept."""
        boot = 0
        for record in journal:
            if record[0] == "delta":
                _, key, delta, trace = record
                self.states[key] = self.lattice.join(self._state(key), delta)
                self.increments.take(key, trace)
            elif record[0] == "boot":
                boot = record[1]
        for key in sorted(self.states):
            known = self.increments.all(key)
            self._announce(key, self.lattice.empty, self.states[key], known)
        self._begin(boot + 1)

    def _begin(self, boot: int) -> None:
        self.boot = boot
        # no delta stands for what an earlier life wrote: a peer that has acknowledged nothing of
        # this life gets the whole state
        if self.states:
            self.sequence += 1
        self.persist(("boot", boot), sync=True)
        self.later(1 + self.stream.below(self.settings.gossip_interval_us), self._gossip)

    # ---- clients ---------------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        """Answered from the own state, once that is on the own disk."""
        if request.f == "read":
            self.when_synced(self.reply, request.id, "ok", self.peek(request.key))
            return
        problem = self._refusal(request)
        if problem:
            self.reply(request.id, "fail", None, problem)
            return
        delta, trace = self._mutate(request.f, request.key, request.value)
        self._take(request.key, delta, trace)
        self._remember(request.key, delta, trace)
        self.persist(("delta", request.key, delta, trace), sync=True)
        self.reply(request.id, "ok")

    def _refusal(self, request: Request) -> str:
        lattice, value = self.lattice, request.value
        if request.f == "remove":
            return "" if self.settings.type == "or-set" else "only an or-set can remove"
        if not lattice.counts or (
            type(value) is int and (lattice.least is None or value >= lattice.least)
        ):
            return ""
        return f"a {self.settings.type} adds whole numbers" + (
            " from 0" if lattice.least == 0 else ""
        )

    def _mutate(self, f: str, key: str, value: Any) -> tuple[Any, Trace]:
        """The delta of what the client asks, made from the state here, and its trace."""
        state = self._state(key)
        if f == "remove":
            return types.or_remove(state, value), ()
        stamp = max(self.now, self.stamps.get(key, 0) + 1)
        delta = self.lattice.write(state, self.node, stamp, value)
        if not self.lattice.counts:
            return delta, ()
        return delta, self.increments.next(key, self.node, stamp, value)

    # ---- the state -------------------------------------------------------------------------------
    def _state(self, key: str) -> Any:
        return self.states.get(key, self.lattice.empty)

    def _take(self, key: str, delta: Any, trace: Trace) -> bool:
        """Join a delta (or a state) into the key's state.  Returns whether it told anything new."""
        old = self._state(key)
        new = self.lattice.join(old, delta)
        if new == old and (key in self.states or delta == old):
            return False
        self.states[key] = new
        self._announce(key, old, new, self.increments.take(key, trace))
        return True

    # ---- what the record is told -----------------------------------------------------------------
    def _announce(self, key: str, old: Any, new: Any, added: Trace) -> None:
        """The state has changed; of a counter, by these increments."""
        if self.lattice.counts:
            self._announce_merged(
                key, [(stamp, node, value) for node, _, items in added for stamp, value in items]
            )
        elif self.settings.type == "or-set":
            self._announce_set(key, old, new)
        elif self.settings.type == "lww-register":
            self.applied(key, new[2], (new[0], new[1]), () if old[0] < 0 else (old[2],))
        else:
            gone = [version for version in old if version not in new]
            for version in new:
                if version not in old:
                    replaced = tuple(v[1] for v in gone if vector_clock.descends(version[0], v[0]))
                    self.applied(key, version[1], vector_clock.version_sort_key(version), replaced)

    def _announce_merged(self, key: str, added: list[tuple[int, int, Any]]) -> None:
        """By stamp and node: increments, or elements."""
        added.sort(key=lambda one: one[:2])
        for stamp, node, value in added:
            self.merged(key, value, (stamp, node))
            self.stamps[key] = max(stamp, self.stamps.get(key, 0))

    def _announce_set(self, key: str, old: types.OrSet, new: types.OrSet) -> None:
        before = {entry[:2] for entry in old[0]}
        fresh = [entry for entry in new[0] if entry[:2] not in before]
        self._announce_merged(key, [(stamp, node, element) for node, _, stamp, element in fresh])
        after = {entry[:2] for entry in new[0]}
        gone = [entry[3] for entry in old[0] if entry[:2] not in after]
        left = {value_bytes(entry[3]) for entry in new[0]} if gone else set()
        removed = tuple(element for element in gone if value_bytes(element) not in left)
        if removed:
            self.merged(key, None, (self.stamps.get(key, 0), self.node), removed)

    # ---- anti-entropy ----------------------------------------------------------------------------
    def _remember(self, key: str, delta: Any, trace: Trace) -> None:
        """One more delta for the peers."""
        if self.settings.replication == "delta" and self.peers:
            self.deltas.append((key, delta, trace))
            self.sequence += 1
            if len(self.deltas) > self.settings.delta_buffer:
                self.deltas.popleft()

    def _gossip(self) -> None:
        """Tell some random peers."""
        self.later(self.settings.gossip_interval_us, self._gossip)
        others = list(self.peers)
        chosen = [
            others.pop(self.stream.below(len(others)))
            for _ in range(min(self.settings.fanout, len(others)))
        ]
        for peer in chosen:
            self._tell(peer)

    def _tell(self, peer: int) -> None:
        """By delta: what the peer has not acknowledged, if that is still in the buffer; else, and
        by state: everything."""
        if self.settings.replication == "state":
            if self.states:
                self._send_items(peer, self._everything(), 0)
            return
        since = max(1, self.acked[peer])
        if since < self.sequence:
            first = self.sequence - len(self.deltas)
            items = self._interval(since - first) if since >= first else self._everything()
            self._send_items(peer, items, self.sequence)

    def _send_items(self, peer: int, items: Items, upto: int) -> None:
        entries = self.lattice.entries
        nominal = 60 + sum(40 + 24 * entries(state) for state, _ in items.values())
        update = self.lattice.update(  # type: ignore[call-arg]
            self.boot, upto, nominal, tuple((key, *item) for key, item in items.items())
        )
        self.when_synced(self.send, peer, update)

    def _everything(self) -> Items:
        return {key: (state, self.increments.all(key)) for key, state in self.states.items()}

    def _interval(self, skip: int) -> Items:
        """The join of the buffered deltas, by key, without the first `skip`: a delta-interval."""
        joins: Items = {}
        for key, delta, trace in islice(self.deltas, skip, None):
            if key in joins:
                before, its = joins[key]
                delta, trace = self.lattice.join(before, delta), merge_traces(its, trace)
            joins[key] = (delta, trace)
        return joins

    def on_message(self, src: int, message: Any) -> None:
        if type(message) is Acknowledge:
            self._on_acknowledge(src, message)
        else:
            self._on_update(src, message)

    def _on_update(self, src: int, message: Any) -> None:
        """Join; what was news is stored, passed on in turn, and acknowledged."""
        taken = []
        for key, state, trace in message.items:
            news = self.increments.news(key, trace)
            if self._take(key, state, news):
                self._remember(key, state, news)
                taken.append(("delta", key, state, news))
        # once all are taken: what is told after a sync waits for it, and the record would learn
        # late what is here already
        for record in taken:
            self.persist(record, sync=True)
        if message.upto:
            self.when_synced(self.send, src, Acknowledge(message.boot, message.upto))

    def _on_acknowledge(self, src: int, message: Acknowledge) -> None:
        """Algorithm 2: A(j) becomes max(A(j), n), which "handles possible old duplicates and
        messages arriving out of order"; and it "periodically removes the deltas that have been
        acked by all neighbors"."""
        if message.boot == self.boot and message.upto > self.acked[src]:
            self.acked[src] = message.upto
            least = min(self.acked[peer] for peer in self.peers)
            while self.deltas and self.sequence - len(self.deltas) < least:
                self.deltas.popleft()
