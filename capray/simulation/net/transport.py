"""Transport: the verdict on a message when it is sent.

Decides: whether and when a message arrives, given who is cut off, who is down and which links are
worse.
May not know: which faults are to come (network.py), message bodies, policies, Ray.

What a connection makes of a message is in sockets.py, how long a link takes in lane.py. The queue
holds (time, node, class, source, counter, ...) tuples: a message is a `Delivery` (events.py). Node -1
is the network's own agenda, so it comes first at an instant.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from capray.record.record import FaultWindow, TraceEvent
from capray.replica.messages import KINDS
from capray.replica.monotonic_clock import NEVER_US
from capray.replica.random_streams import COMPILED, Stream
from capray.replica.tcp import loss_delay_us
from capray.scenario.latency.distributions import inverse_cdf_table
from capray.scenario.latency.inverse_cdf import InverseCdf
from capray.scenario.scenario import Scenario
from capray.simulation.events import (
    CLIENT,
    CLIENT_LANE,
    DELIVERY,
    NAMED,
    SPECIAL,
    Delivery,
    Entry,
    connection_name_code,
    delivery,
    push,
)
from capray.simulation.net.fault_and_tcp_timers import Agenda
from capray.simulation.net.lane import (
    Lane,
    LinkDegradation,
    PresampledLatencies,
    build_latency_tables,
    with_arrival_time,
)
from capray.simulation.net.sockets import Sockets
from capray.simulation.net.wire_interface import Wire

if TYPE_CHECKING:
    from capray.simulation.net.active_fault import ActiveFault


class Transport(Wire):
    """What carries messages in one trial, under the cuts and crashes of the moment."""

    __slots__ = (
        *("active", "agenda", "all_careful", "bytes", "cleared", "clients_outside", "cut_by"),
        *("cut_messages", "cut_mode", "cuts", "dead", "double_ppm", "down", "drawn_ahead"),
        *("dropped", "end", "heard", "label", "loss_ppm", "lossy", "messages", "n", "named"),
        *("names", "out", "pairs", "queue", "rto_us", "scenario", "seed", "sockets", "tables"),
        *("tcp", "trace", "traced_until", "unplugged", "unreachable", "usual", "windows", "worse"),
        "worsened",
    )

    def __init__(self, scenario: Scenario, seed: int, queue: list[Entry]) -> None:
        self.scenario = scenario
        self.seed = seed
        self.n = scenario.hosts
        self.clients_outside = int(scenario.workload.client_placement == "outside")
        self.queue = queue
        self.tables: list[InverseCdf] = [
            inverse_cdf_table(scenario.link_used.of_kind(kind)) for kind in range(len(KINDS))
        ]
        self.usual = build_latency_tables(self.tables)
        self.pairs = {
            pair: build_latency_tables([inverse_cdf_table(one)] * len(KINDS))
            for pair, one in scenario.link_used.pairs().items()
        }
        self.tcp = scenario.transport == "tcp"
        self.rto_us = scenario.link_used.rto_us
        self.loss_ppm = round(scenario.link_used.loss * 1_000_000)
        self.double_ppm = 0 if self.tcp else round(scenario.link_used.duplication * 1_000_000)
        self.lossy = bool(self.loss_ppm or self.double_ppm)
        # by source (nodes, then clients outside) and destination
        self.out: list[list[Lane | None]] = [[None] * self.n for _ in range(2 * self.n)]
        # those of connections with names, by source, destination and the name's number
        self.named: dict[tuple[int, int, int], Lane] = {}
        self.names = {0: ""}  # by number
        alike = len(self.usual[2]) == 1 and not self.pairs
        self.drawn_ahead = PresampledLatencies(
            self.out, self.tables[0] if alike and not COMPILED else None
        )
        self.dropped: dict[str, int] = {}
        self.agenda = Agenda(queue)
        # what the trace calls a body; the windowed engines read it from the bytes
        self.label: Callable[[Any], str] = lambda body: type(body).__name__
        self.trace: dict[tuple[int, int], list[Any]] | None = {} if scenario.trace_us else None
        self.end = scenario.end_us
        self.cut_mode = scenario.effective_cut_mode
        # rows[a] has bit b where a's packets do not reach b: cut, or b's host is dead
        self.unreachable = [0] * self.n
        self.down = 0  # bit set: no process
        self.dead = 0  # bit set: no host
        self.unplugged: dict[int, tuple[int, ...]] = {}  # by fault, the nodes that it has unplugged
        self.cleared: list[Lane] = []  # those that were found clear since the last change
        # no lane is clear: links lose or delay messages, or a fault waits for one
        self.all_careful = self.lossy
        self.traced_until = scenario.trace_us[1] if scenario.trace_us else 0  # nor is one before
        # told of each message, while a fault waits for one
        self.heard: Callable[[Delivery], None] | None = None
        # all faults so far, in the order of their beginning; a fault's index is its place there
        self.windows: list[FaultWindow] = []
        self.active: dict[int, ActiveFault] = {}  # those under way, by index
        self.cuts: dict[int, frozenset[tuple[int, int]]] = {}  # the directed links that each cuts
        self.cut_by: dict[tuple[int, int], int] = {}  # by link, the newest of them that cuts it
        self.worse: dict[
            tuple[int, int], list[LinkDegradation]
        ] = {}  # by link, what makes it worse
        self.worsened: dict[tuple[int, int], int] = {}  # how many faults ever did
        self.messages = 0
        self.bytes = 0
        self.cut_messages = 0
        timeout = scenario.policy_class.user_timeout_us(scenario.policy_settings)
        self.sockets = Sockets(self, timeout)

    # ---- lanes -----------------------------------------------------------------------------------
    def _lane(self, row: int, dst: int) -> Lane:
        """The lane from a node, or from the client outside beside it, to a node."""
        lane = self.out[row][dst]
        if lane is None:
            lane = self.out[row][dst] = self._new_lane(row, dst, "")
        return lane

    def _new_lane(self, row: int, dst: int, name: str) -> Lane:
        """Its streams are named by its two nodes, and its connection's name: clusters of any size
        meet the same noise on the same link."""
        times, (outside, src) = self.usual, divmod(row, self.n)
        if self.pairs:
            one, other = self.scenario.places(src, dst)
            count = len(self.scenario.link_used.regions)
            times = self.pairs.get((one % count, other % count), times)
        floor = self.scenario.distance_us(src, dst)
        which = (src, dst, outside, connection_name_code(name)) if name else (src, dst, outside)
        state = Stream(self.seed, "link", *which).state
        luck = Stream(self.seed, "loss", *which) if self.lossy else None
        return Lane(row, src, dst, floor, state, times, luck, name)

    def lane_for(self, row: int, dst: int, name: str) -> Lane:
        """`_lane`, of the connection with this name."""
        if not name:
            return self._lane(row, dst)
        key = row, dst, connection_name_code(name)
        if key not in self.named:
            self.names[key[2]] = name
            self.named[key] = self._new_lane(row, dst, name)
        return self.named[key]

    def _lane_of(self, src: int, dst: int, kind: int) -> Lane:
        """The lane of a message from a client outside, or on a connection with a name."""
        name = self.names[kind & SPECIAL]
        if kind & CLIENT_LANE:
            lane = self.lane_for(src + self.n, dst, name)
        else:
            lane = self.lane_between(src, dst, name)
        self._lane(src, dst).beside[kind] = lane
        return lane

    def lane_under(self, message: Delivery) -> Lane:
        """The lane of the connection that a message, or news of a connection, goes by."""
        kind = message.kind
        name = message.body.name if kind < 0 else self.names[kind - kind % NAMED]
        return self.lane_between(message.src, message.dst, name)

    def lane_between(self, src: int, dst: int, name: str = "") -> Lane:
        """The lane of a connection from one node to another."""
        return self.sockets.lane_of(src, dst, name) if name else self._lane(src, dst)

    def all_lanes(self) -> list[Lane]:
        """Every lane that was ever used."""
        usual = [lane for row in self.out for lane in row if lane is not None]
        return usual + [self.named[key] for key in sorted(self.named)]

    def renew(self, seed: int) -> None:
        """Have every lane draw from the streams of another seed from now on."""
        self.seed = seed
        for lane in self.all_lanes():
            lane.go_on_as(self._new_lane(lane.row, lane.dst, lane.name))

    def horizon(self, node: int, t: int) -> int:
        """The first instant at which anything that `node` does from `t` on can reach another node
        (TCP only). The next draw of each lane is known; whatever follows on the lane in the same
        window does not overtake it."""
        lanes = [
            self._lane(row, dst)
            for row in (node, node + self.n)[: 1 + self.clients_outside]
            for dst in range(self.n)
            if dst != node
        ]
        lanes += [lane for lane in self.named.values() if lane.src == node]
        return min([max(t + lane.least(), lane.last) for lane in lanes], default=NEVER_US)

    # ---- the verdict on a message ----------------------------------------------------------------
    def post(
        self, t: int, src: int, counter: int, dst: int, body: Any, kind: int, size: int
    ) -> None:
        """Judge a message sent at `t`: put its delivery into the queue, or hold it, or drop it and
        say why (one of the two hottest functions of a trial)."""
        self.messages += 1
        self.bytes += size
        lane = self.out[src][dst]
        if kind >= CLIENT_LANE:
            if self.clients_outside and kind & CLIENT_LANE and max(src, dst) >= self.scenario.nodes:
                kind += CLIENT - CLIENT_LANE  # a named client is placed by its own `beside`
            if kind >= CLIENT_LANE and lane is not None:
                lane = lane.beside.get(kind)
        if lane is None:
            lane = self._lane(src, dst) if kind < CLIENT_LANE else self._lane_of(src, dst, kind)
        ahead = lane.ahead
        # also for what will be lost: that a cut drops it does not change what later messages draw
        due = t + (ahead.pop() if ahead else self.drawn_ahead.draw(lane, kind))
        if not lane.clear:
            wait = self._wait(t, lane, kind)
            if wait < 0:
                entry = due, dst, DELIVERY, src, counter, body, kind, t, size
                self._careful(delivery(entry), lane)
                return
            due += wait
        if self.tcp:
            if due < lane.last:
                due = lane.last
            else:
                lane.last = due
        push(self.queue, (due, dst, DELIVERY, src, counter, body, kind, t, size))

    def carry(
        self, t: int, src: int, counter: int, dsts: tuple[int, ...], body: Any, kind: int, size: int
    ) -> None:
        """`post` to each of `dsts`, in that order; the sender's counter goes up by 2 each."""
        lanes, usual = self.out[src], self.tcp and kind < CLIENT_LANE
        for dst in dsts:
            lane = lanes[dst]
            if usual and lane is not None and lane.clear:  # the short way of `post`, a call less
                self.messages += 1
                self.bytes += size
                ahead = lane.ahead
                due = t + (ahead.pop() if ahead else self.drawn_ahead.draw(lane, kind))
                if due < lane.last:
                    due = lane.last
                else:
                    lane.last = due
                push(self.queue, (due, dst, DELIVERY, src, counter, body, kind, t, size))
            else:
                self.post(t, src, counter, dst, body, kind, size)
            counter += 2

    def connect(self, t: int, src: int, dst: int, name: str = "") -> None:
        """A node dials a peer.  Nothing happens where it takes the connection for open."""
        if self.tcp and src != dst:
            self.sockets.connect(t, src, dst, name)

    def close(self, t: int, src: int, dst: int, name: str = "") -> None:
        """A node closes its end of a connection."""
        if self.tcp and src != dst:
            connection, side = self.sockets.changing(src, dst, name), 1 if src > dst else 0
            connection.hung_up[side] += 1
            self.sockets.close(t, connection, side)

    def _wait(self, t: int, lane: Lane, kind: int) -> int:
        """How long a message waits for the answer to a dial, where nothing else is in its way; -1
        where something may be. A lane on which nothing waits any more is clear from now on."""
        if self.all_careful or t < self.traced_until:
            return -1
        if not kind & CLIENT_LANE:
            src, dst, rows, connection = lane.src, lane.dst, self.unreachable, lane.connection
            if lane.stuck or (rows[src] >> dst | rows[dst] >> src) & 1:
                return -1
            if connection is not None:
                side, up = 1 if src > dst else 0, connection.up
                if not (up[0] and up[1]) or t < connection.learns[side] or self.down >> src & 1:
                    return -1
                if t < connection.ready[side]:
                    return connection.ready[side] - t
                if not connection.ordinary(t):
                    return 0
                connection.lanes[0].connection = connection.lanes[1].connection = None
        elif self.unplugged:
            return -1
        lane.clear = True
        self.cleared.append(lane)
        return 0

    def _careful(self, message: Delivery, lane: Lane) -> None:
        """What the short way leaves out: faults, closed connections, loss, duplication, the trace."""
        if self.heard is not None:
            self.heard(message)
        judged: Delivery | None = message
        if not message.kind & CLIENT_LANE:
            if self.worse:
                judged = self._worsened(message, lane)
            if judged is not None:
                judged = self._judge(judged, lane)
        elif self.drop_if_unplugged(message):  # the only network fault that outside clients meet
            return
        if judged is not None and (self.tcp or not self._is_lost(judged, lane)):
            self.deliver(judged, lane)

    def drop_if_unplugged(self, message: Delivery) -> bool:
        """Drop an outside client's message if one of its ends is unplugged, and return whether so.

        The message is not retransmitted, because outside clients have no simulated TCP connection.
        """
        for index, nodes in self.unplugged.items():
            if message.src in nodes or message.dst in nodes:
                self.cut_messages += 1
                self.touch(index, "dropped")
                self.drop(message, "cut")
                return True
        return False

    def _is_lost(self, message: Delivery, lane: Lane) -> bool:
        """Whether the link itself loses a datagram; it may double one, too."""
        if self.loss_ppm and lane.chance(self.loss_ppm):
            self.drop(message, "loss")
            return True
        if self.double_ppm and lane.chance(self.double_ppm):
            self._double(message, message.sent + lane.delay(message.kind))
        return False

    def _double(self, message: Delivery, due: int) -> None:
        """A datagram arrives once more."""
        push(self.queue, message._replace(due=due, counter=message.counter + 1))

    def _worsened(self, message: Delivery, lane: Lane) -> Delivery | None:
        """A message after the faults on its link; None where one lost it."""
        due = message.due
        for worse in self.worse.get((lane.src, lane.dst), ()):
            added_us = worse.delay(message.sent, message.size)
            if self.tcp:
                added_us += loss_delay_us(self.rto_us, worse.loses, worse.until - message.sent)
            elif worse.loses():
                self.touch(worse.index, "dropped")
                self.drop(message, "loss")
                return None
            elif worse.doubles() and not self.unreachable[lane.src] >> lane.dst & 1:
                self.touch(worse.index, "doubled")
                self._double(message, due + lane.delay(message.kind))
            if added_us:
                self.touch(worse.index, "delayed")
                due += added_us
        return with_arrival_time(message, due)

    def mend_links(self, index: int) -> None:
        """A fault makes no link worse any more."""
        if self.worse:
            left = {
                pair: [worse for worse in several if worse.index != index]
                for pair, several in self.worse.items()
            }
            self.worse = {pair: several for pair, several in left.items() if several}
            self.look_again()

    def look_again(self) -> None:
        """Something has changed: the next message on each lane takes the careful way."""
        self.all_careful = self.lossy or self.heard is not None or bool(self.worse)
        for lane in self.cleared:
            lane.clear = False
        self.cleared = []

    def _judge(self, message: Delivery, lane: Lane) -> Delivery | None:
        """A message after cuts, dead hosts, and connections that are not simply open; None where it
        does not go on now."""
        sockets, connection = self.sockets, lane.connection
        if self.tcp and lane.last < message.due:
            # also where it will be lost: what is drawn next on this lane does not overtake
            lane.last = message.due
        if connection is not None:
            ready = sockets.admit(message, lane, connection)
            if ready < 0:
                return None
            if message.due < ready:
                message = with_arrival_time(message, ready)
        # the way back is cut: it arrives, and is not acknowledged
        if not lane.stuck and self.unreachable[lane.dst] >> lane.src & 1:
            if not lane.unacked:
                lane.unacked_since = message.sent
            lane.unacked += message.size
        if sockets.blocked(lane, message.sent):
            self.stop(message, lane)
            return None
        if lane.stuck and not (self.cut_mode == "tcp" and sockets.is_own(message, lane)):
            # the path is open again, but TCP keeps order
            self.touch(lane.fault, "delayed")
            lane.stuck.append(message)
            return None
        return message

    def deliver(self, message: Delivery, lane: Lane, due: int = -1) -> None:
        """A message goes on its way, and arrives at `due` (-1: its own), or after those before it."""
        due = message.due if due < 0 else due
        if self.tcp:
            if message.kind >= 0 and self.loss_ppm:
                due += loss_delay_us(self.rto_us, lambda: lane.chance(self.loss_ppm))
            if due < lane.last:
                due = lane.last
            else:
                lane.last = due
        push(self.queue, (due,) + message[1:])
        if self.trace is not None:
            self._trace(message, due, None)

    def stop(self, message: Delivery, lane: Lane) -> None:
        """A message meets a cut or a dead host: it is dropped, or waits, as the scenario's cut mode
        says."""
        fault = self.culprit(lane.src, lane.dst)
        if message.kind >= 0:
            self.cut_messages += 1
        if self.cut_mode in ("drop", "deliver") or (
            self.cut_mode == "hold" and not self._cut_by_partition(lane)
        ):
            self.touch(fault, "dropped")
            self.drop(message, "cut" if self._cut_by_partition(lane) else "crashed")
            return
        self.touch(fault, "delayed")
        self.sockets.hold(message, lane, fault)
        self._trace(message, None, "cut")

    def drop(self, message: Delivery, why: str) -> None:
        """A message is lost."""
        if message.kind >= 0:
            self.dropped[why] = self.dropped.get(why, 0) + 1
            self._trace(message, None, why)

    def _trace(self, message: Delivery, due: int | None, why: str | None) -> None:
        """Note what became of a message, where those of its time are traced."""
        if self.trace is not None and message.kind >= 0:
            first, last = self.scenario.trace_us
            sent, src, dst = message.sent, message.src, message.dst
            if first <= sent < last:
                name, kind = self.label(message.body), KINDS[message.kind & 7]
                self.trace[src, message.counter] = [sent, src, dst, kind, name, due, why]

    def traced(self) -> list[TraceEvent]:
        """The messages of the traced window, in the order of sending."""
        return [
            TraceEvent(*row) for row in sorted((self.trace or {}).values(), key=lambda row: row[:3])
        ]

    # ---- who reaches whom, and which fault is to blame -------------------------------------------
    def update_reachability(self) -> None:
        """Recompute who reaches whom, after any cut, heal, crash or restart."""
        self.unreachable = [self.dead & ~(1 << a) for a in range(self.n)]
        self.cut_by = {pair: index for index, cut in self.cuts.items() for pair in cut}
        for a, b in self.cut_by:  # any order: the rows are the same
            self.unreachable[a] |= 1 << b
        self.look_again()

    def apart(self, one: int, other: int) -> bool:
        """Whether packets are stopped between two nodes, one way or the other."""
        return bool((self.unreachable[one] >> other | self.unreachable[other] >> one) & 1)

    def _cut_by_partition(self, lane: Lane) -> bool:
        return (lane.src, lane.dst) in self.cut_by

    def culprit(self, src: int, dst: int) -> int:
        """The newest fault that stops this direction (or, where only acknowledgements are cut, the
        other)."""
        if (index := self.cut_by.get((src, dst))) is not None:
            return index
        if (index := self.cut_by.get((dst, src))) is not None:
            return index
        crashes = self.held_by(dst, ("crash-host",))
        return crashes[-1][0] if crashes else -1

    def held_by(self, node: int, kinds: tuple[str, ...]) -> list[tuple[int, str]]:
        """The faults under way that struck a node in one of these ways: index, and which."""
        return [
            (index, how)
            for index, active in self.active.items()
            for struck, how in active.hits
            if struck == node and how in kinds
        ]

    def touch(self, index: int, how: str) -> None:
        """Count what a fault did to a message."""
        if index >= 0:
            touched = self.windows[index].touched
            touched[how] = touched.get(how, 0) + 1
