"""One node of one trial: its machine, its client, and the events that meet them.

Decides: in which order a node's events happen; when a request or a message meets a machine that is
down, paused or busy. What becomes of a handler's effects is in process.py.
May not know: links, other nodes, Ray. Events of a node run in the total order (time, class, source,
source's counter).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, cast

from msgspec.structs import replace

from capray.clients.base import Library
from capray.replica.membership import Change
from capray.replica.messages import Notice, Request
from capray.replica.replica import Replica
from capray.replica.validation import takes_connection_name
from capray.scenario.scenario import Scenario
from capray.simulation.events import (
    ARRIVAL,
    BEGUN,
    DEADLINE,
    DELIVERY,
    DISK_DONE,
    FAULT,
    FINAL,
    REPLICA_TIMER,
    REQUEST,
    SCHEDULED,
    SERVED,
    TIMER,
    Entry,
    pop_pending_service,
    push,
)
from capray.simulation.net.wire_interface import Wire
from capray.simulation.nodes.client import Client, request_schedule
from capray.simulation.nodes.newest_recorded_value import newest_held
from capray.simulation.nodes.process import SYNCED, Process
from capray.simulation.nodes.remote_client import RemoteClient


class Node(Process):
    """A node's state in one trial. `queue`: its event heap (engine `local`: all nodes share one).
    Clocks, disk and `busy` are its `Machine`'s, effects its `Process`'s: one object, for speed."""

    __slots__ = ("blocking", "deadline_at", "ends_by_name", "load_us", "opens_by_name", "requests")

    def __init__(
        self, scenario: Scenario, node: int, seed: int, queue: list[Entry], wire: Wire
    ) -> None:
        # nodes from `scenario.nodes` on are clients' machines; their replica is the client's library
        kind = RemoteClient if node >= scenario.nodes else Client
        deletes = scenario.policy_class.deletes(scenario.policy_settings)
        client = kind(scenario.workload_of(node), node, scenario.hosts, seed, deletes)
        client.of_logs = scenario.keeps_logs
        super().__init__(scenario, node, seed, queue, wire, client)
        if isinstance(client, RemoteClient):
            client.library = cast(Library, self.replica)
        policy: Any = type(self.replica)
        self.opens_by_name = takes_connection_name(policy, "on_connected")
        self.ends_by_name = takes_connection_name(policy, "on_disconnected")
        self.blocking = scenario.workload.arrivals == "blocking"
        self.load_us = scenario.load_us
        self.deadline_at = 0  # when the next deadline event is due (0: none)
        self._push(0, FAULT, "start")
        first, self.requests = request_schedule(client, seed)
        if first < self.load_us:
            self._push(first, REQUEST, ARRIVAL)
        # where nobody asks but the schedule, there are no last reads
        last = bool(scenario.workload.rate) or not scenario.requests
        if last and node < scenario.nodes and scenario.final_us < scenario.end_us:
            self._push(scenario.final_us, REQUEST, FINAL)

    # ---- events ----------------------------------------------------------------------------------
    def handle(self, event: Entry) -> None:
        """Run one event."""
        t: int = event[0]
        cls: int = event[2]
        if cls == DELIVERY:
            if self.plain:
                self._receive(t, event)
            elif self.paused:
                self._hold(event)
            elif not self.up:
                self._ignore("crashed")
            elif self._serving(t):
                self._serve(t, event)
            else:
                self._receive(t, event)
        elif cls == TIMER:
            self.meet_timer(t, event)
        elif cls == REQUEST:
            self.meet_request(t, event)
        else:
            self._fault(t, event)

    def _receive(self, t: int, event: Entry) -> None:
        """Hand the replica a message, or news of a connection. `Trial.advance` copies the usual case."""
        src: int = event[3]
        kind: int = event[6]
        replica = self.replica
        replica.now = t if self.true_clock else self.clock(t)
        if kind < 0:
            self.hear(t, src, kind, event[5])
        elif self.peers.takes(src, kind):
            replica.on_message(src, event[5])
            if replica.effects:
                self.carry_out(t, replica.effects)
        else:
            self._ignore("closed")

    def hear(self, t: int, peer: int, kind: int, news: Notice) -> None:
        """Hand the replica news of a connection, if it is news to this node."""
        ended, stands = self.peers.hear(peer, kind, news)
        replica = self.replica
        told: Any = replica  # its handlers may take a name
        if ended and self.ends_by_name:
            told.on_disconnected(peer, news.name)
        elif ended:
            replica.on_disconnected(peer)
        if stands and self.opens_by_name:
            told.on_connected(peer, news.name)
        elif stands:
            replica.on_connected(peer)
        if replica.effects:
            self.carry_out(t, replica.effects)

    def _serving(self, t: int) -> bool:
        """Whether a message must wait for its turn: service takes time, or others wait."""
        if self.least_service_us:
            return True
        if self.busy and self.busy < t:
            self.busy = 0
            self._update_plain()
        return self.busy > 0

    def _serve(self, t: int, event: Entry) -> None:
        """A message (or request) waits for its turn, and is handled when its service is complete."""
        self.busy = max(self.busy, t) + max(self.service_us * self.slow, self.slow_service_us)
        self._slowed()
        self._push(self.busy, TIMER, SERVED, self.generation, event)

    def meet_timer(self, t: int, event: Entry) -> None:
        """Run an event of the class TIMER."""
        what: int = event[5]
        if what == DEADLINE:
            self.deadline_at = 0
            self.client.expire(t)
            self._arm_deadline()
            return
        if event[6] != self.generation:
            return
        if what == DISK_DONE:
            self.disk.completed(t, event[7])
        if self.paused:
            self._hold(event)
        elif what == REPLICA_TIMER:
            name = event[7]
            if self.timers.get(name) != event[4]:
                return  # it was cancelled, or set anew
            del self.timers[name]
            replica = self.replica
            replica.now = t if self.true_clock else self.clock(t)
            replica.on_timer(name)
            if replica.effects:
                self.carry_out(t, replica.effects)
        elif what == DISK_DONE:
            self._go_on_synced(t, event[8])
        else:
            self._be_served(t, event[7])

    def _be_served(self, t: int, waited: Entry) -> None:
        """The service of a message, or of a request, is complete."""
        if waited[2] == DELIVERY:
            self._receive(t, waited)
        else:
            self._ask(t, request=waited[6])

    def _go_on_synced(self, t: int, waiting: list[tuple[Any, ...]]) -> None:
        """The disk has what these effects waited for."""
        self.replica.now = self.clock(t)
        if len(waiting) == 1 and waiting[0][0] == SYNCED:  # as `carry_out` would, much cheaper
            self._call_synced(waiting[0][1], waiting[0][2])
        else:
            self.carry_out(t, waiting)
        if self.replica.effects:  # of methods that waited for the disk
            self.carry_out(t, self.replica.effects)

    # ---- clients ---------------------------------------------------------------------------------
    def meet_request(self, t: int, event: Entry) -> None:
        """Run an event of the class REQUEST."""
        what: int = event[5]
        if what == ARRIVAL:
            f, key, value, gap = next(self.requests)
            client = self.client
            if self.plain and self.deadline_at and not (self.blocking or client.levels):
                self._hand_over(t, client.begin(t, f, key, value, False))  # `_begin`, as most are
            elif not (self.away or (self.blocking and client.open)):
                self._begin(t, f, key, value, False, client.level() if client.levels else "")
            if (after := t + gap) < self.load_us:
                self.counter += 2
                push(self.queue, (after, self.id, REQUEST, self.id, self.counter, ARRIVAL))
        elif what == FINAL:
            for key in () if self.away else self.client.names:
                self._begin(t, "read", key, None, final=True)
        elif what == SCHEDULED:
            self._begin(t, *event[6])
        else:
            self._ask(t, event[6], may_wait=True)

    def _begin(
        self,
        t: int,
        f: str,
        key: str,
        value: Any,
        final: bool = False,
        level: str = "",
        to: int = -1,
        once: bool = False,
    ) -> int:
        client = self.client
        request = client.begin(t, f, key, value, final)
        if not self.deadline_at:
            self._arm_deadline()
        if level or once:
            client.wishes[request] = level, to, once
        self._ask(t, request, may_wait=True)
        return request

    def _ask(self, t: int, request: int, may_wait: bool = False) -> None:
        """A request meets the node as it is: down, paused, ready, or busy, so that it `may_wait`."""
        if self.unplugged and may_wait:
            return  # the outside client's request does not arrive, and ends at its deadline
        if not self.up:
            if self.host_up or not self.clients_outside:  # else nobody answers, the deadline will
                why = "connection refused" if self.host_up else "host down"
                self.client.finish(t, request, "fail", None, why)
        elif self.paused:
            self._hold((t, self.id, REQUEST, self.id, 0, BEGUN, request))
        elif may_wait and not self.plain and self._serving(t):
            self._serve(t, (t, self.id, REQUEST, self.id, 0, BEGUN, request))
        elif request in self.client.open:  # and was not given up before the node came to it
            self._hand_over(t, request)

    def _hand_over(self, t: int, request: int) -> None:
        """The replica is asked."""
        client, replica = self.client, self.replica
        replica.now = t if self.true_clock else self.clock(t)
        one = client.open[request]
        key: Any = one.key
        asked = Request(request, one.f, key, one.value, one.process, (one.deadline or 0) - t)
        if client.wishes and request in client.wishes:
            level, to, once = client.wishes.pop(request)
            asked = replace(asked, level=level, to=to, once=once)
        replica.on_request(asked)
        if replica.effects:
            self.carry_out(t, replica.effects)

    def call(self, t: int, f: str, key: str, value: Any) -> int:
        """Ask by hand, now (the interactive cluster).  Returns the request's id."""
        return self._begin(t, f, key, value, once=True)

    def peek(self, key: str) -> Any:
        """What the replica holds for `key`, for a human's eye; None while its process is down. Of a
        policy that does not say, it is what follows from its `applied`."""
        if not self.up:
            return None
        if self.scenario.policy_class.peek is Replica.peek:
            return newest_held(self.versions, key)
        return self.replica.peek(key)

    def _arm_deadline(self) -> None:
        if (due := self.client.oldest_deadline()) is not None:
            self.deadline_at = due
            self._push(due, TIMER, DEADLINE)

    # ---- what the schedule has in store for a node -------------------------------------------------
    def _fault(self, t: int, event: Entry) -> None:
        """Meet an event of the schedule: a word of HAPPENINGS, and what that takes."""
        what: str = event[5]
        if self.paused and what in HELD_BY_A_PAUSE:
            self._hold(event)
        else:
            HAPPENINGS[what](self, t, *event[6:])
            self._update_plain()

    def _start(self, t: int) -> None:
        if self.up:  # or else a fault at time 0 was first, and restart boots it
            self.replica.now = self.clock(t)
            self.replica.on_start()
            self.carry_out(t, self.replica.effects)

    def _boot_again(self, t: int, index: int = -1) -> None:
        """A crash is over, and nothing else holds the process."""
        if self._restart(t):
            self.carry_out(t, self.replica.effects)

    def _join(self, t: int) -> None:
        """This node becomes a member, with an empty disk."""
        self.away = False
        self._lose_all(t, "join")
        if not self.stopped:
            self._boot_again(t)

    def _wipe(self, t: int, index: int) -> None:
        self._go_down(t, False, index)
        self._lose_all(t, "wipe")

    def _change(self, t: int, fault: int, *asked: Any) -> None:
        """An administrator asks this node to have the members changed."""
        if self.up:
            self.replica.now = self.clock(t)
            self.replica.on_change(Change(fault, *asked))
            self.carry_out(t, self.replica.effects)

    def _ask_later(self, t: int, f: str, key: str, value: Any, level: str, to: int) -> None:
        """The schedule's own request: after all else of this instant, as requests are."""
        self._push(t, REQUEST, SCHEDULED, (f, key, value, False, level, to, True))

    def _go_down(self, t: int, host: bool, index: int) -> None:
        if self.up and not (self.unplugged or (host and self.clients_outside)):
            self.client.lose(t, "connection reset" if not host else "host down")
        up, unsynced = self.up, self._crash(host)
        counts = self.touched.setdefault(index, {})
        counts["processes"] = counts.get("processes", 0) + int(up)
        counts["unsynced"] = counts.get("unsynced", 0) + unsynced

    def _stay_down(self, t: int, holder: int, host_up: bool) -> None:
        """A crash has ended, and another one, `holder`, goes on."""
        self.host_up = host_up
        counts = self.touched.setdefault(holder, {"processes": 0, "unsynced": 0})
        counts["processes"] = max(1, counts.get("processes", 0))

    def _go_on(self, t: int, index: int) -> None:
        """A pause ends: what waited happens now, in its order."""
        waiting = self._resume(index)
        self.peers.wake(waiting)
        for event in waiting:
            self.handle((t, *event[1:]))

    def _stand_still(self, t: int, index: int) -> None:
        """A pause begins: whom the process was serving waits, too."""
        self._pause(index)
        if self.paused and self.busy > t:
            self.busy = 0
            for served in pop_pending_service(self.queue, self.id, self.generation):
                self._hold(served)

    def _unplug(self, t: int, index: int) -> None:
        self.unplugged += 1

    def _plug_in(self, t: int, index: int) -> None:
        self.unplugged -= 1

    def _fill_disk(self, t: int, index: int) -> None:
        self.disk.filled.append(index)
        self.touched.setdefault(index, {"processes": 0})

    def _empty_disk(self, t: int, index: int) -> None:
        self.disk.filled.remove(index)

    def _change_pace(self, t: int, index: int, factor: int = 0, service_us: int = 0) -> None:
        """Slowness begins, or ends (factor 0): what waits goes on at the new pace."""
        self._set_pace(index, factor, service_us)
        if self.busy > t:
            self.busy = t
            for served in pop_pending_service(self.queue, self.id, self.generation):
                self._serve(t, served)


# What a schedule has for a node: called with it, the time, and what the network told (`tell`). What
# begins as "pause" ends as "end-pause" (active_fault.py).
HAPPENINGS: Final[dict[str, Callable[..., None]]] = {
    "start": Node._start,
    "join": Node._join,
    "wipe": Node._wipe,
    "change": Node._change,
    "ask": Node._ask_later,
    "crash-process": lambda node, t, index: node._go_down(t, False, index),
    "crash-host": lambda node, t, index: node._go_down(t, True, index),
    "end-crash-process": Node._boot_again,
    "end-crash-host": Node._boot_again,
    "end-wipe": Node._boot_again,
    "stays-down": Node._stay_down,
    "pause": Node._stand_still,
    "end-pause": Node._go_on,
    "unplug": Node._unplug,
    "end-unplug": Node._plug_in,
    "disk-full": Node._fill_disk,
    "end-disk-full": Node._empty_disk,
    "slow": Node._change_pace,
    "end-slow": Node._change_pace,
    "skew": lambda node, _, index, offset_us: node._set_clock(index, offset_us),
    "end-skew": lambda node, _, index: node._set_clock(index, 0),
}
HELD_BY_A_PAUSE: Final = ("start", "change")
