"""Decide whether and when each message arrives.

Every message between two nodes passes through `Transport.post`, or `Transport.carry` for several
receivers. The transport samples a latency from the message's lane, which is one direction of a link
(lane.py), and pushes a `Delivery` (events.py) onto the event queue.

A lane that no fault affects is "clear", and its messages take a fast path. No lane is clear while
the trial has packet loss, duplication, a degraded link, a message trigger or an unfinished trace.
Messages on a lane that is not clear can take the slow path, `Transport._careful`, which applies
network partitions, crashed hosts, packet loss and closed connections. `sockets.py` models the
connections, and the subclass in `network.py` starts and ends the faults.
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
    """The delivery of messages in one trial, given the currently active partitions and crashes."""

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
            pair: build_latency_tables([inverse_cdf_table(distribution)] * len(KINDS))
            for pair, distribution in scenario.link_used.pairs().items()
        }
        self.tcp = scenario.transport == "tcp"
        self.rto_us = scenario.link_used.rto_us
        self.loss_ppm = round(scenario.link_used.loss * 1_000_000)
        self.double_ppm = 0 if self.tcp else round(scenario.link_used.duplication * 1_000_000)
        self.lossy = bool(self.loss_ppm or self.double_ppm)
        # Lanes by source and destination. The rows from `n` on belong to outside clients.
        self.out: list[list[Lane | None]] = [[None] * self.n for _ in range(2 * self.n)]
        # The lanes of named connections, by source, destination and the name's code.
        self.named: dict[tuple[int, int, int], Lane] = {}
        self.names = {0: ""}  # Connection names by their code.
        alike = len(self.usual[2]) == 1 and not self.pairs
        self.drawn_ahead = PresampledLatencies(
            self.out, self.tables[0] if alike and not COMPILED else None
        )
        self.dropped: dict[str, int] = {}
        self.agenda = Agenda(queue)
        # Returns a message's name for the trace. The windowed engines read the name from the bytes.
        self.label: Callable[[Any], str] = lambda body: type(body).__name__
        self.trace: dict[tuple[int, int], list[Any]] | None = {} if scenario.trace_us else None
        self.end = scenario.end_us
        self.cut_mode = scenario.effective_cut_mode
        # Bit b of unreachable[a] is set if a partition or b's host crash stops packets from a to b.
        self.unreachable = [0] * self.n
        self.down = 0  # A bit mask of the nodes whose process is down.
        self.dead = 0  # A bit mask of the nodes whose host is down.
        self.unplugged: dict[int, tuple[int, ...]] = {}  # The unplugged nodes of each fault.
        self.cleared: list[Lane] = []  # The lanes marked as clear since the last change.
        # Loss, degraded links and message triggers force all messages onto the slow path.
        self.all_careful = self.lossy
        # The same applies before this time.
        self.traced_until = scenario.trace_us[1] if scenario.trace_us else 0
        # Called for each message while a fault waits for a message as its trigger.
        self.heard: Callable[[Delivery], None] | None = None
        # All faults that have begun, in order. A fault's index is its position in this list.
        self.windows: list[FaultWindow] = []
        self.active: dict[int, ActiveFault] = {}  # The active faults by index.
        # The directed links that each fault blocks.
        self.cuts: dict[int, frozenset[tuple[int, int]]] = {}
        self.cut_by: dict[tuple[int, int], int] = {}  # The newest fault that blocks each link.
        self.worse: dict[tuple[int, int], list[LinkDegradation]] = {}
        self.worsened: dict[tuple[int, int], int] = {}  # The number of degradations so far.
        self.messages = 0
        self.bytes = 0
        self.cut_messages = 0
        timeout = scenario.policy_class.user_timeout_us(scenario.policy_settings)
        self.sockets = Sockets(self, timeout)

    # ---- lanes -----------------------------------------------------------------------------------
    def _lane(self, row: int, dst: int) -> Lane:
        """Return the default lane to `dst` from a node or its outside client, creating it if
        needed.
        """
        lane = self.out[row][dst]
        if lane is None:
            lane = self.out[row][dst] = self._new_lane(row, dst, "")
        return lane

    def _new_lane(self, row: int, dst: int, name: str) -> Lane:
        """Create a lane whose random streams depend only on the seed, its ends and its name.

        The same link therefore gets the same latencies in clusters of any size.
        """
        times, (outside, src) = self.usual, divmod(row, self.n)
        if self.pairs:
            src_place, dst_place = self.scenario.places(src, dst)
            count = len(self.scenario.link_used.regions)
            times = self.pairs.get((src_place % count, dst_place % count), times)
        floor = self.scenario.distance_us(src, dst)
        which = (src, dst, outside, connection_name_code(name)) if name else (src, dst, outside)
        state = Stream(self.seed, "link", *which).state
        loss_stream = Stream(self.seed, "loss", *which) if self.lossy else None
        return Lane(row, src, dst, floor, state, times, loss_stream, name)

    def lane_for(self, row: int, dst: int, name: str) -> Lane:
        """Return the lane of the connection called `name`, creating it if needed."""
        if not name:
            return self._lane(row, dst)
        key = row, dst, connection_name_code(name)
        if key not in self.named:
            self.names[key[2]] = name
            self.named[key] = self._new_lane(row, dst, name)
        return self.named[key]

    def _lane_of(self, src: int, dst: int, kind: int) -> Lane:
        """Return and cache the lane for a message of an outside client or a named connection."""
        name = self.names[kind & SPECIAL]
        if kind & CLIENT_LANE:
            lane = self.lane_for(src + self.n, dst, name)
        else:
            lane = self.lane_between(src, dst, name)
        self._lane(src, dst).beside[kind] = lane
        return lane

    def lane_under(self, message: Delivery) -> Lane:
        """Return the lane of the connection that a message or a connection notice belongs to."""
        kind = message.kind
        name = message.body.name if kind < 0 else self.names[kind - kind % NAMED]
        return self.lane_between(message.src, message.dst, name)

    def lane_between(self, src: int, dst: int, name: str = "") -> Lane:
        """Return the lane from `src` to `dst` of the connection called `name`."""
        return self.sockets.lane_of(src, dst, name) if name else self._lane(src, dst)

    def all_lanes(self) -> list[Lane]:
        """Return all lanes created so far, in a deterministic order."""
        usual = [lane for row in self.out for lane in row if lane is not None]
        return usual + [self.named[key] for key in sorted(self.named)]

    def renew(self, seed: int) -> None:
        """Reseed the random streams of all lanes."""
        self.seed = seed
        for lane in self.all_lanes():
            lane.go_on_as(self._new_lane(lane.row, lane.dst, lane.name))

    def horizon(self, node: int, t: int) -> int:
        """Return the earliest time at which anything that `node` sends from `t` on can arrive.

        This holds only for TCP, where each lane's next latency is known in advance and later
        messages cannot overtake the first.
        """
        lanes = [
            self._lane(row, dst)
            for row in (node, node + self.n)[: 1 + self.clients_outside]
            for dst in range(self.n)
            if dst != node
        ]
        lanes += [lane for lane in self.named.values() if lane.src == node]
        return min([max(t + lane.least(), lane.last) for lane in lanes], default=NEVER_US)

    # ---- Sending a message -----------------------------------------------------------------------
    def post(
        self, t: int, src: int, counter: int, dst: int, body: Any, kind: int, size: int
    ) -> None:
        """Schedule the delivery of a message sent at `t`, or hold or drop it because of a fault.

        This is one of the two hottest functions of a trial.
        """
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
        # Lost messages also sample a latency, so that a drop does not change later latencies.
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
        """Send one message to each of `dsts` in order. `counter` rises by 2 for each receiver."""
        lanes, usual = self.out[src], self.tcp and kind < CLIENT_LANE
        for dst in dsts:
            lane = lanes[dst]
            if usual and lane is not None and lane.clear:  # The fast path of `post`, inlined.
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
        """Start a TCP connection attempt, unless `src` considers the connection open."""
        if self.tcp and src != dst:
            self.sockets.connect(t, src, dst, name)

    def close(self, t: int, src: int, dst: int, name: str = "") -> None:
        """Close the end that `src` has of its TCP connection with `dst`."""
        if self.tcp and src != dst:
            connection, side = self.sockets.changing(src, dst, name), 1 if src > dst else 0
            connection.hung_up[side] += 1
            self.sockets.close(t, connection, side)

    def _wait(self, t: int, lane: Lane, kind: int) -> int:
        """Return how long a message waits for its TCP handshake, or -1 if it needs the slow path.

        If nothing affects the lane any more, this also marks the lane as clear.
        """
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
        """Send a message on the slow path, which handles faults, connections, loss and tracing."""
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
        """Drop an outside client's message if its sender or receiver is unplugged.

        Returns whether the message was dropped. The message is not retransmitted, because outside
        clients have no simulated TCP connection.
        """
        for index, nodes in self.unplugged.items():
            if message.src in nodes or message.dst in nodes:
                self.cut_messages += 1
                self.touch(index, "dropped")
                self.drop(message, "cut")
                return True
        return False

    def _is_lost(self, message: Delivery, lane: Lane) -> bool:
        """Apply the link's own loss and duplication to a datagram, and return whether it is
        lost.
        """
        if self.loss_ppm and lane.chance(self.loss_ppm):
            self.drop(message, "loss")
            return True
        if self.double_ppm and lane.chance(self.double_ppm):
            self._double(message, message.sent + lane.delay(message.kind))
        return False

    def _double(self, message: Delivery, due: int) -> None:
        """Schedule a duplicate of a datagram to arrive at `due`."""
        push(self.queue, message._replace(due=due, counter=message.counter + 1))

    def _worsened(self, message: Delivery, lane: Lane) -> Delivery | None:
        """Apply the active `link` faults to a message. Returns the message, or None if it is
        lost.
        """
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
        """Remove the link degradations that the fault `index` caused."""
        if self.worse:
            left = {
                pair: [worse for worse in several if worse.index != index]
                for pair, several in self.worse.items()
            }
            self.worse = {pair: several for pair, several in left.items() if several}
            self.look_again()

    def look_again(self) -> None:
        """Unmark all clear lanes, so that the next message on each lane checks for faults again."""
        self.all_careful = self.lossy or self.heard is not None or bool(self.worse)
        for lane in self.cleared:
            lane.clear = False
        self.cleared = []

    def _judge(self, message: Delivery, lane: Lane) -> Delivery | None:
        """Apply partitions, host crashes and the connection's state to a message.

        Returns the message if it can be delivered, and None if it was held or dropped.
        """
        sockets, connection = self.sockets, lane.connection
        if self.tcp and lane.last < message.due:
            # Later messages must not arrive before this time, even if this message is lost.
            lane.last = message.due
        if connection is not None:
            ready = sockets.admit(message, lane, connection)
            if ready < 0:
                return None
            if message.due < ready:
                message = with_arrival_time(message, ready)
        # If only the reverse direction is blocked, the message arrives but is not acknowledged.
        if not lane.stuck and self.unreachable[lane.dst] >> lane.src & 1:
            if not lane.unacked:
                lane.unacked_since = message.sent
            lane.unacked += message.size
        if sockets.blocked(lane, message.sent):
            self.stop(message, lane)
            return None
        if lane.stuck and not (self.cut_mode == "tcp" and sockets.is_own(message, lane)):
            # The path is open again, but TCP delivers the held messages first.
            self.touch(lane.fault, "delayed")
            lane.stuck.append(message)
            return None
        return message

    def deliver(self, message: Delivery, lane: Lane, due: int = -1) -> None:
        """Queue a message to arrive at `due`, or at its own arrival time if `due` is -1.

        On TCP, the message arrives later if segments are lost or earlier messages are in flight.
        """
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
        """Drop or hold a message that a partition or host crash blocks, according to `cut_mode`."""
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
        """Count and trace a lost message under the reason `why`. Connection notices are ignored."""
        if message.kind >= 0:
            self.dropped[why] = self.dropped.get(why, 0) + 1
            self._trace(message, None, why)

    def _trace(self, message: Delivery, due: int | None, why: str | None) -> None:
        """Record a message's arrival time or loss, if it was sent during the traced interval."""
        if self.trace is not None and message.kind >= 0:
            first, last = self.scenario.trace_us
            sent, src, dst = message.sent, message.src, message.dst
            if first <= sent < last:
                name, kind = self.label(message.body), KINDS[message.kind & 7]
                self.trace[src, message.counter] = [sent, src, dst, kind, name, due, why]

    def traced(self) -> list[TraceEvent]:
        """Return the traced messages in the order in which they were sent."""
        return [
            TraceEvent(*row) for row in sorted((self.trace or {}).values(), key=lambda row: row[:3])
        ]

    # ---- Reachability, and attributing lost messages to faults -----------------------------------
    def update_reachability(self) -> None:
        """Recompute which nodes can reach each other after a partition, heal, crash or restart."""
        self.unreachable = [self.dead & ~(1 << a) for a in range(self.n)]
        self.cut_by = {pair: index for index, cut in self.cuts.items() for pair in cut}
        for a, b in self.cut_by:  # The order does not affect the result.
            self.unreachable[a] |= 1 << b
        self.look_again()

    def apart(self, one: int, other: int) -> bool:
        """Return whether packets between two nodes are blocked in at least one direction."""
        return bool((self.unreachable[one] >> other | self.unreachable[other] >> one) & 1)

    def _cut_by_partition(self, lane: Lane) -> bool:
        return (lane.src, lane.dst) in self.cut_by

    def culprit(self, src: int, dst: int) -> int:
        """Return the index of a fault that blocks traffic from `src` to `dst`, or -1.

        The first choice is the newest partition of that link. The second choice is the newest
        partition that blocks only the acknowledgements, and the last choice is a host crash of
        `dst`.
        """
        if (index := self.cut_by.get((src, dst))) is not None:
            return index
        if (index := self.cut_by.get((dst, src))) is not None:
            return index
        crashes = self.held_by(dst, ("crash-host",))
        return crashes[-1][0] if crashes else -1

    def held_by(self, node: int, kinds: tuple[str, ...]) -> list[tuple[int, str]]:
        """Return (fault index, effect) for each active fault that has one of `kinds` on `node`."""
        return [
            (index, how)
            for index, active in self.active.items()
            for struck, how in active.hits
            if struck == node and how in kinds
        ]

    def touch(self, index: int, how: str) -> None:
        """Count one message that the fault `index` has affected, under a label such as
        `dropped`.
        """
        if index >= 0:
            touched = self.windows[index].touched
            touched[how] = touched.get(how, 0) + 1
