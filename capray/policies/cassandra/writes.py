"""Apache Cassandra 5.0, service.StorageProxy.mutate: how a coordinator writes.

Decides: which replicas a write is sent to, when it is answered, for which of them a hint is kept.
May not know: links, faults. A replica's silence is all that it sees.

- All living replicas are asked (locator.ReplicaPlans.forWrite, StorageProxy.sendToHintedReplicas).
- The reaper writes a silent replica's hint after the time-out, at every level
  (net.RequestCallbacks, service.AbstractWriteResponseHandler.onFailure).
- At ANY a stored hint is enough (StorageProxy.hintMutations).
- A coordinator's timestamps never repeat (service.ClientState.getTimestamp).
"""

from __future__ import annotations

import msgspec
from mypy_extensions import mypyc_attr

from capray.policies.cassandra.messages import Mutation
from capray.policies.cassandra.shared_node_state import Server, count_answer
from capray.policies.cassandra.snitch import LatencyPercentile
from capray.policies.common.lww_cells import Cell
from capray.policies.common.ring import EVERY, Needs
from capray.replica import NEVER_US, Request


class PendingWrite(msgspec.Struct, eq=False):
    """One write under way at its coordinator."""

    id: int
    request: int
    key: str
    cell: Cell
    started: int  # by `elapsed`
    missing: list[list[int]]  # [data centre, acknowledgements still needed]
    waiting: list[int] = []  # replicas asked and silent
    answered: bool = False
    at_any: bool = False  # a stored hint is enough


@mypyc_attr(allow_interpreted_subclasses=True)
class Writes:
    """The writes that one node coordinates."""

    def __init__(self, host: Server, needs: Needs) -> None:
        self.host = host
        host.reapers.append(self.reap)
        self.needs = needs
        self.pending: dict[int, PendingWrite] = {}
        self.last_timestamp = 0
        self.timeout_us: int = host.settings.write_request_timeout_us
        read_timeout = host.settings.read_request_timeout_us
        self.percentile = LatencyPercentile(
            self.timeout_us // 2, read_timeout, host.stream.below(read_timeout)
        )

    def timestamp(self) -> int:
        """A write's timestamp, never twice the same here: the coordinator's are milliseconds x 1000
        (ClientState), a driver's microseconds."""
        now = self.host.now
        if self.host.settings.timestamps == "coordinator":
            now -= now % 1000
        self.last_timestamp = now if now > self.last_timestamp else self.last_timestamp + 1
        return self.last_timestamp

    def begin(self, request: Request, needs: Needs, at_any: bool) -> None:
        """A client's write or delete: refuse it if too few replicas are alive, else send it to all
        of them."""
        host, now, started = self.host, self.host.now, self.host.elapsed
        replicas = host.replicas(request.key)
        pending = host.pending(request.key)
        if pending:
            replicas += pending
            needs = needs if at_any else self.with_pending(needs, pending)
        if not at_any and not host.enough(needs, host.living(replicas)):
            self.percentile.add(started, 1)  # StorageProxy.mutate counts every outcome's latency
            host.reply(request.id, "fail", None, "UNAVAILABLE")
            return
        cell = (self.timestamp(), request.value, now if request.value is None else 0)
        missing = list(map(list, needs))
        write = PendingWrite(
            host.new_id(), request.id, request.key, cell, started, missing, at_any=at_any
        )
        self.pending[write.id] = write
        self._send(write, replicas)
        if not write.waiting:
            del self.pending[write.id]
            return
        host.arm_reaper()
        if not write.answered:
            host.deadline(started + self.timeout_us, self.pending, self._timed_out, write.id)

    def with_pending(self, needs: Needs, pending: tuple[int, ...]) -> Needs:
        """One more acknowledgement for each node that will be a replica and is none yet."""
        dcs = [self.host.dc_of[node] for node in pending]
        return tuple(
            (dc, count + (len(dcs) if dc == EVERY else dcs.count(dc))) for dc, count in needs
        )

    def _send(self, write: PendingWrite, replicas: tuple[int, ...]) -> None:
        """sendToHintedReplicas: the living are asked, for those known to be down a hint is stored
        at once; the own replica comes last. With a batch commit log the own replica is asked by
        message too, so that it acknowledges when its sync is complete."""
        host = self.host
        message = Mutation(write.id, write.key, write.cell, host.now)
        at_once = host.periodic and host.node in replicas
        others = tuple([n for n in replicas if n != host.node]) if at_once else replicas
        alive = host.gossiper.alive
        if False not in alive:
            write.waiting += others
            host.send_all(others, message)
        else:
            for node in others:
                if alive[node]:
                    write.waiting.append(node)
                    host.send(node, message)
                elif host.hints.should_hint(node):
                    host.hints.write(node, write.key, write.cell)
                    if write.at_any:
                        self._count(write, host.dc_of[node])
        if at_once:
            host.apply(write.key, write.cell)
            self._count(write, host.dc_of[host.node])

    def _count(self, write: PendingWrite, dc: int) -> None:
        """One more acknowledgement (for ANY also a hint stored); answer when there are enough."""
        if not count_answer(write.missing, dc) or write.answered:
            return
        write.answered = True
        now = self.host.elapsed
        self.percentile.add(now, now - write.started if now > write.started else 1)
        self.host.reply(write.request, "ok")

    def on_ack(self, src: int, number: int) -> None:
        """A replica has applied it."""
        write = self.pending.get(number)
        if write is None or src not in write.waiting:
            return
        write.waiting.remove(src)
        if not write.answered:
            self._count(write, self.host.dc_of[src])
        if not write.waiting and write.answered:
            del self.pending[number]

    def follow(self, number: int, key: str, cell: Cell, waiting: list[int]) -> None:
        """A commit of Paxos's was sent under this number: those of `waiting` that do not
        acknowledge it get a hint (AbstractWriteResponseHandler.onFailure)."""
        if waiting:
            now = self.host.elapsed
            self.pending[number] = PendingWrite(number, 0, key, cell, now, [], waiting, True)
            self.host.arm_reaper()

    def _timed_out(self, number: int) -> None:
        """WriteTimeout: it may still take effect. At ANY, hints for all other replicas are stored
        in its place, and that is success (hintMutations; the reaper stores those of the silent ones
        once more)."""
        write = self.pending[number]
        if write.answered:
            return
        host, now = self.host, self.host.elapsed
        write.answered = True
        self.percentile.add(now, now - write.started)
        others = [n for n in host.replicas(write.key) if n != host.node] if write.at_any else []
        if self._hint(write, others):
            host.reply(write.request, "ok")
        else:
            host.reply(write.request, "info", None, "WriteTimeout")

    def _hint(self, write: PendingWrite, nodes: list[int]) -> bool:
        """Store hints for those of these nodes that get any. Returns whether one did."""
        hints = self.host.hints
        hinted = [node for node in nodes if hints.should_hint(node)]
        for node in hinted:
            hints.write(node, write.key, write.cell)
        return bool(hinted)

    def reap(self, now: int) -> int:
        """Callbacks that expired: each silent replica gets a hint, whether the write was answered
        or not. Returns when the next will."""
        waiting = list(self.pending.values())
        for write in waiting:
            if write.started + self.timeout_us >= now:
                return write.started + self.timeout_us
            del self.pending[write.id]
            self._hint(write, write.waiting)
        return NEVER_US
