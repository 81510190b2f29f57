"""The TCP connections of a trial: connecting, retransmitting, closing and resetting.

Each pair of nodes has a default connection, which is open from the start unless one of the nodes is
not a member yet. A policy can open more under names. A connection has two lanes, one for each
direction (lane.py). The lanes point to their `Connection` only while the connection needs special
handling, so normal messages skip this module.

If `cut_mode` is `tcp`, messages that a network partition blocks wait on their lane until TCP
retransmits them or the connection ends. A node learns that a connection has opened or closed from a
`Notice`, which arrives with network latency. The timer rules are in capray/replica/tcp.py.
Datagrams have no connections, but `cut_mode = "hold"` makes them wait on their lanes too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica.messages import CONTROL, Notice
from capray.replica.random_streams import Stream
from capray.replica.tcp import (
    GIVE_UP_US,
    ORPHAN_US,
    RTO_FIRST_US,
    WINDOW_BYTES,
    abandoned_at,
    connect_retry_at,
    first_timeout_us,
    kernel_phase,
    orphan_retransmission_at,
    retransmission_at,
)
from capray.simulation.events import (
    CLIENT,
    CONNECTED,
    DELIVERY,
    DISCONNECTED,
    NAMED,
    ORPHANED,
    REFUSED,
    Delivery,
    answers_client,
    push,
)
from capray.simulation.net.connection_state import Connection, Key, OrphanedSocket
from capray.simulation.net.lane import Lane

if TYPE_CHECKING:
    from capray.simulation.net.transport import Transport


class Sockets:
    """The state of all connections in one trial."""

    def __init__(self, network: Transport, user_timeout: int) -> None:
        self.network = network
        self.seed = (
            network.seed
        )  # Kept here because reseeding the network must not change the hosts' boot times.
        self.cut_mode = network.cut_mode
        self.user_timeout = user_timeout  # The servers' TCP_USER_TIMEOUT in microseconds, or 0.
        self.sends_after_close = network.scenario.policy_class.sends_after_close
        self.known: dict[Key, Connection] = {}  # Connections are created on first use.
        self.notices = 0
        self.orphans: dict[int, OrphanedSocket] = {}  # Unsent data in clients' closed sockets.
        self.orphaned = 0
        self.boots: dict[int, int] = {}  # Caches `kernel_phase` by host.

    # ---- Looking up connections ------------------------------------------------------------------
    def _known(self, a: int, b: int, name: str) -> Connection:
        """Return the connection between two nodes, creating it if needed.

        A new default connection is open, and a new named connection is closed.
        """
        key = (a, b, name) if a < b else (b, a, name)
        connection = self.known.get(key)
        if connection is None:
            low, high, network = key[0], key[1], self.network
            lanes = [network.lane_for(low, high, name), network.lane_for(high, low, name)]
            connection = self.known[key] = Connection(key, lanes)
            if name:
                lanes[0].connection = lanes[1].connection = connection
        return connection

    def lane_of(self, src: int, dst: int, name: str) -> Lane:
        """Return the lane from `src` to `dst` of the connection called `name`."""
        return self._known(src, dst, name).lanes[int(src > dst)]

    def changing(self, a: int, b: int, name: str = "") -> Connection:
        """Return a connection whose state is about to change, and take its lanes off the fast
        path.
        """
        connection = self._known(a, b, name)
        forth, back = connection.lanes
        forth.connection = back.connection = connection
        forth.clear = back.clear = False
        return connection

    def names_of(self, node: int) -> list[tuple[int, str]]:
        """Return (peer, name) for each named connection that `node` has ever had."""
        return sorted(
            (a + b - node, name) for a, b, name in self.known if name and (a == node or b == node)
        )

    # ---- Calls from nodes ------------------------------------------------------------------------
    def connect(self, t: int, src: int, dst: int, name: str) -> None:
        """Start a connection attempt from `src` to `dst`, unless `src` considers it open."""
        connection, side = self._known(src, dst, name), 1 if src > dst else 0
        closed = not connection.up[side] and t >= connection.learns[side]
        # The process may crash at the same instant.
        if closed and not self.network.down >> src & 1:
            self._dial(connection, side, t)

    def close(self, t: int, connection: Connection, side: int) -> None:
        """Close one side of a connection, on request or because the process has crashed.

        Messages in flight still arrive, and the kernel keeps retransmitting held messages. The peer
        is notified when the network allows.
        """
        self.abandon(connection, side)
        closes_old = t < connection.learns[side]  # A newer connection may already exist.
        connection.learns[side] = 0
        if closes_old or not connection.up[side]:
            return
        connection.up[side] = False
        network, forth, back = self.network, connection.lanes[side], connection.lanes[1 - side]
        src, dst = forth.src, forth.dst
        reaches_peer = not network.unreachable[src] >> dst & 1
        if connection.up[1 - side] and self._lingers(forth):
            reaches_peer = False  # The FIN waits behind the held messages, and shares their timer.
        else:
            self.let_go(t, forth)
        if reaches_peer or not connection.up[1 - side]:  # Otherwise the peer keeps retransmitting.
            self.let_go(t, back)
        connection.dialing[side] = -1  # `let_go` may have restarted the connection attempt.
        if connection.up[1 - side]:
            if reaches_peer:
                self._part(connection, 1 - side, t + forth.delay())
            elif self.cut_mode in ("tcp", "hold"):
                # The peer considers the connection open until the FIN arrives after the heal.
                self.notices += 1
                news = Notice(connection.epoch, connection.name)
                network.stop(
                    Delivery(t, dst, DELIVERY, src, -self.notices, news, DISCONNECTED, t, 0), forth
                )

    def _lingers(self, lane: Lane) -> bool:
        """Return whether `lane` holds messages between servers that outlast the sender's socket."""
        if not (self.sends_after_close and lane.stuck):
            return False
        return all(message.kind >= 0 and not message.kind & CLIENT for message in lane.stuck)

    # ---- Sending on a connection -----------------------------------------------------------------
    def admit(self, message: Delivery, lane: Lane, connection: Connection) -> int:
        """Check a message against its connection's state, and connect first if that is closed.

        Returns the earliest arrival time, which is 0 if the connection adds no delay. Returns -1 if
        the message was dropped or is waiting for the handshake.
        """
        network, t, side = self.network, message.sent, 1 if lane.src > lane.dst else 0
        ended = not (connection.up[0] and connection.up[1])
        dies = network.down >> lane.src & 1  # The sender crashes just as its pause ends.
        if t < connection.learns[side] or dies or (ended and answers_client(message.kind)):
            network.drop(message, "closed")
            return -1
        if not connection.up[side]:
            connection.pending[side].append(message)
            self._dial(connection, side, t)
            return -1
        if not connection.up[1 - side]:
            if network.apart(lane.src, lane.dst) or (lane.stuck and not self.is_own(message, lane)):
                # The connection is half-open, and no reset can come back. The sender considers it
                # open, so the message passes here and `Transport._judge` holds it.
                return 0
            self._reset(connection, side, lane.last)
            network.drop(message, "closed")
            return -1
        if connection.ordinary(t):
            connection.lanes[0].connection = connection.lanes[1].connection = None
            return 0
        wait = connection.ready[side] - t
        return message.due + wait if wait > 0 else 0

    def blocked(self, lane: Lane, t: int) -> bool:
        """Return whether a new segment on `lane` cannot be sent at time `t`.

        That is the case if the path is blocked. If only acknowledgements are blocked and `cut_mode`
        is `tcp`, it is the case once the window is full or the retransmission timeout has passed
        (RFC 5681, section 3.1).
        """
        rows = self.network.unreachable
        if rows[lane.src] >> lane.dst & 1:
            return True
        if not lane.unacked or self.cut_mode != "tcp" or not rows[lane.dst] >> lane.src & 1:
            return False
        return lane.unacked > WINDOW_BYTES or t >= lane.unacked_since + self.network.rto_us

    def is_own(self, message: Delivery, lane: Lane) -> bool:
        """Return whether a message on the default connection is really a client's traffic.

        Such a message would have its own connection in a real system, so it does not wait behind
        the server messages that a partition has held.
        """
        return message.kind < NAMED and self._is_clients(message, lane)

    def _is_clients(self, message: Delivery, lane: Lane) -> bool:
        """Return whether a message is client traffic whose receiving process has not crashed."""
        if message.kind < 0 or not message.kind & CLIENT:
            return False
        connection = lane.connection
        return connection is None or not connection.died[int(lane.dst > lane.src)]

    def hold(self, message: Delivery, lane: Lane, fault: int) -> None:
        """Hold a message that `fault` blocks.

        If `cut_mode` is `tcp`, a lane's first held message also schedules the check for TCP giving
        up.
        """
        if not lane.stuck:
            lane.fault = fault
        lane.stuck.append(message)
        if len(lane.stuck) == 1 and self.cut_mode == "tcp":
            look = max(
                lane.unanswered_since() + (self._user_timeout(lane) or GIVE_UP_US),
                message.sent + self.network.rto_us,
            )
            if look <= self.network.end:
                self.network.agenda.add(look, "abort", lane, message.sent)

    def half_open(self, message: Delivery) -> None:
        """Make a connection half-open, because a partition has blocked the notice of its
        closing.
        """
        news: Notice = message.body
        connection = self.changing(message.src, message.dst, news.name)
        side = int(message.dst > message.src)
        if (
            connection.epoch == news.epoch
            and not connection.up[side]
            and connection.dialing[side] < 0
        ):
            connection.up[side] = True
            connection.learns[side] = 0

    # ---- Recovery after a heal or a restart ------------------------------------------------------
    def reopen(self, t: int) -> None:
        """Schedule the next retransmissions and SYN retries after a heal or a host restart.

        If `cut_mode` is `hold`, they happen at once instead.
        """
        network, rto_us = self.network, self.network.rto_us
        for lane in network.all_lanes():
            gone = self._abandoned_at(lane) if lane.stuck else 0
            if not network.unreachable[lane.dst] >> lane.src & 1:
                lane.unacked = 0
            if not lane.stuck or self.blocked(lane, t):
                continue
            if self.cut_mode == "hold":
                self._release(lane, t)
                continue
            sent, boot = lane.stuck[0].sent, self._boot(lane.src)
            is_alone = lane.is_alone(rto_us)
            first_us = self._first_timeout_us(lane, sent, is_streaming=not is_alone)
            again = retransmission_at(sent, t, first_us, boot, is_alone)
            if again < gone:
                network.agenda.add(again, "retransmit", lane, sent)
        for number in list(self.orphans):
            if self.cut_mode == "hold":
                self.deliver_orphan(t, number)
            elif not network.unreachable[self.orphans[number].src] >> self.orphans[number].dst & 1:
                self._send_again(t, number)
        dialled = [key for key, candidate in self.known.items() if candidate.dialing != [-1, -1]]
        for key in sorted(dialled):
            connection = self.known[key]
            for side in (0, 1):
                since = connection.dialing[side]
                if since >= 0 and self.cut_mode == "hold":
                    self._attempt(connection, side, t)
                elif since >= 0:
                    again = connect_retry_at(since, t, self._boot(connection.ends(side)[0]))
                    network.agenda.add(again, "dial", key, side, since)

    def retransmit(self, t: int, lane: Lane, sent: int) -> None:
        """Release the messages held on `lane` since `sent`, if the path is now open."""
        if lane.stuck and lane.stuck[0].sent == sent and not self.blocked(lane, t):
            self._drop_expired(t, lane)
            self._release(lane, t)

    def _drop_expired(self, t: int, lane: Lane) -> None:
        """Drop the data that a server's closed socket has stopped retransmitting by time `t`.

        The FIN stays, because it also stands for the keepalive that would tell an idle peer.
        """
        connection, sent = lane.connection, lane.stuck[0].sent
        if connection is None or connection.up[int(lane.src > lane.dst)]:
            return
        if t - sent > ORPHAN_US and lane.stuck[-1].kind == DISCONNECTED:
            fin = lane.stuck.pop()
            self.let_go(t, lane)
            lane.stuck.append(fin)

    def dial_again(self, t: int, key: Key, side: int, since: int) -> None:
        """Retry the connection attempt that began at `since`, if it is still in progress."""
        connection = self.known[key]
        if connection.dialing[side] == since:
            self._attempt(connection, side, t)

    def _release(self, lane: Lane, t: int) -> None:
        """Send a lane's held messages in order. A peer that has closed its end sends a reset."""
        network, waiting = self.network, self._take_stuck(lane)
        connection = lane.connection
        side = int(lane.src > lane.dst)
        if connection is not None and not connection.up[1 - side]:
            for message in waiting:
                if self._outlives(message, lane):
                    orphan = message._replace(kind=message.kind | ORPHANED)
                    network.deliver(orphan, lane, t + lane.delay(message.kind))
                else:
                    network.drop(message, "closed")
            if connection.up[side]:
                self._reset(connection, side, t + lane.delay())
        else:
            for message in waiting:
                kind = message.kind
                if kind != DISCONNECTED:
                    network.deliver(message, lane, t + lane.delay(kind if kind > 0 else 0))
                elif connection is not None and connection.epoch == message.body.epoch:
                    self._part(connection, 1 - side, t + lane.delay())

    # ---- Timeouts and orphaned sockets -----------------------------------------------------------
    def give_up(self, t: int, lane: Lane, sent: int) -> None:
        """Abort the sender's side of a connection if TCP has timed out on the held messages."""
        if not lane.stuck or lane.stuck[0].sent != sent:
            return
        if t < (due := self._abandoned_at(lane)):
            self.network.agenda.add(due, "abort", lane, sent)
            return
        self.let_go(t, lane)
        connection = self.changing(lane.src, lane.dst, lane.name)
        side = int(lane.src > lane.dst)
        if connection.up[side]:
            self._part(connection, side, t)

    def let_go(self, t: int, lane: Lane) -> None:
        """Drop the messages held on a closed connection's lane, but keep sending client traffic."""
        lane.unacked = 0
        if not lane.stuck:
            return
        for message in self._take_stuck(lane):
            if self._outlives(message, lane):
                self._orphan(t, OrphanedSocket(lane.src, lane.dst, message))
                continue
            self.network.drop(message, "closed")
            if message.kind == CONNECTED:  # The receiver never learns of this connection.
                connection = lane.connection
                if connection is not None and connection.epoch == message.body.epoch:
                    side = int(lane.dst > lane.src)
                    connection.up[side] = False
                    if message.body.hung_up >= 0:  # The receiver keeps trying to connect.
                        connection.dialing[side] = message.sent
                        again = connect_retry_at(message.sent, t, self._boot(lane.dst))
                        key = connection.key
                        self.network.agenda.add(again, "dial", key, side, message.sent)

    def abandon(self, connection: Connection, side: int) -> None:
        """Stop one side's connection attempt, and drop the messages that were waiting for it."""
        connection.dialing[side] = -1
        if pending := connection.pending[side]:
            for message in pending:
                self.network.drop(message, "closed")
            pending.clear()

    def _outlives(self, message: Delivery, lane: Lane) -> bool:
        """Return whether a message is still sent after its connection has closed.

        If `cut_mode` is `tcp` or `hold`, client traffic is still sent, unless the receiving process
        has crashed or the message is a CONTROL message, which represents a SYN.
        """
        goes_on = self.cut_mode in ("tcp", "hold")
        return goes_on and message.kind & 7 != CONTROL and self._is_clients(message, lane)

    def _orphan(self, t: int, orphan: OrphanedSocket) -> None:
        """Keep the data of a client's closed socket, to be retransmitted once the path is open."""
        self.orphaned += 1
        self.orphans[self.orphaned] = orphan
        if not self.network.unreachable[orphan.src] >> orphan.dst & 1:
            self._send_again(t, self.orphaned)

    def _send_again(self, t: int, number: int) -> None:
        orphan = self.orphans[number]
        sent, lane = orphan.message.sent, self.network.lane_between(orphan.src, orphan.dst)
        first_us = self._first_timeout_us(lane, sent, is_streaming=False)
        again = orphan_retransmission_at(sent, t, first_us, self._boot(orphan.src))
        if again >= 0:
            self.network.agenda.add(again, "orphan", number)
        else:
            self._end_orphan(number)

    def _end_orphan(self, number: int) -> None:
        self.network.drop(self.orphans.pop(number).message, "closed")

    def deliver_orphan(self, t: int, number: int) -> None:
        """Deliver the data of a client's closed socket, independently of other connections'
        order.
        """
        orphan = self.orphans.get(number)
        if orphan is None or self.network.unreachable[orphan.src] >> orphan.dst & 1:
            return
        del self.orphans[number]
        message: Delivery = orphan.message
        lane = self.network.lane_between(orphan.src, orphan.dst)
        newest, lane.last = lane.last, 0
        self.network.deliver(message._replace(kind=message.kind | ORPHANED), lane, t + lane.delay())
        lane.last = max(lane.last, newest)

    def _abandoned_at(self, lane: Lane) -> int:
        """Return the time at which TCP gives up on the messages held on `lane`."""
        sent, timeout, rto_us = (
            lane.unanswered_since(),
            self._user_timeout(lane),
            self.network.rto_us,
        )
        if not timeout:
            return sent + GIVE_UP_US
        return abandoned_at(sent, timeout, rto_us, self._boot(lane.src), lane.is_alone(rto_us))

    def _first_timeout_us(self, lane: Lane, sent: int, is_streaming: bool) -> int:
        """Return the first retransmission timeout of the segment that `lane` sent at `sent`.

        A link that sets `rto` has exactly that timeout. The random part does not depend on the
        receiver, because the same writes delay the acknowledgements of all replicas alike.
        """
        if self.network.rto_us != RTO_FIRST_US:
            return self.network.rto_us
        stream = Stream(self.seed, "timeout", lane.src, sent) if is_streaming else None
        median_latency_us = int(lane.floor) + lane.tables[CONTROL].draw(1 << 63)
        return first_timeout_us(2 * median_latency_us, stream)

    def _user_timeout(self, lane: Lane) -> int:
        """Return a lane's TCP_USER_TIMEOUT, which is 0 on connections with remote clients."""
        return self.user_timeout if max(lane.src, lane.dst) < self.network.scenario.nodes else 0

    def _boot(self, host: int) -> int:
        """Return a host's uptime at virtual time 0, which is sampled once and then cached."""
        boot = self.boots.get(host, -1)
        if boot < 0:
            network = self.network
            one_kernel = network.scenario.link_used.one_kernel
            boot = self.boots[host] = kernel_phase(self.seed, host, one_kernel)
        return boot

    def _take_stuck(self, lane: Lane) -> list[Delivery]:
        """Remove and return the messages held on `lane`."""
        stuck, lane.stuck = lane.stuck, []
        return stuck

    # ---- Handshakes, resets and notices ----------------------------------------------------------
    def _dial(self, connection: Connection, side: int, t: int) -> None:
        if connection.dialing[side] >= 0:
            return
        connection.dialing[side] = t
        self._attempt(connection, side, t)
        if connection.dialing[side] == t:  # A partition or a host crash blocked the SYN.
            network, lane = self.network, connection.lanes[side]
            network.touch(network.culprit(lane.src, lane.dst), "delayed")

    def _attempt(self, connection: Connection, side: int, t: int) -> None:
        """Send one SYN, and open a new connection if the peer accepts.

        A blocked SYN is lost and is retried after the heal. A host whose process is down refuses
        the connection.
        """
        network, other = self.network, 1 - side
        forth, back = connection.lanes[side], connection.lanes[other]
        if network.apart(forth.src, forth.dst):
            return
        arrives, hung_up = t + forth.delay(), connection.hung_up[side]
        arrives = arrives if arrives > forth.last else forth.last
        if network.down >> forth.dst & 1:
            forth.last = arrives
            self.abandon(connection, side)
            refused = self._notify(connection, back, arrives + back.delay(), REFUSED, hung_up)
            connection.learns[side] = refused  # Messages sent before the refusal arrives are lost.
            return
        self.let_go(t, forth)
        self.let_go(t, back)
        was_up = connection.up[other]
        connection.epoch += 1
        connection.died = [False, False]
        connection.up = [True, True]
        connection.learns[side] = 0
        connection.dialing = [-1, -1]
        notified_at = connection.ready
        notified_at[other] = self._notify(connection, forth, arrives, CONNECTED)
        if was_up:  # Until then, the peer considers the old connection open.
            connection.learns[other] = notified_at[other]
        notified_at[side] = self._notify(
            connection, back, notified_at[other] + back.delay(), CONNECTED, hung_up
        )
        if connection.pending[side]:
            self._send_pending(connection, side)
        if connection.pending[other]:
            self._send_pending(connection, other)

    def _send_pending(self, connection: Connection, side: int) -> None:
        """Send the messages that were waiting for the handshake."""
        lane, waiting = connection.lanes[side], connection.pending[side]
        for message in waiting:
            self.network.deliver(message, lane, connection.ready[side] + lane.delay(message.kind))
        waiting.clear()

    def _notify(
        self, connection: Connection, lane: Lane, at: int, kind: int, hung_up: int = -1
    ) -> int:
        """Queue a connection notice behind the messages on `lane`, and return its arrival time."""
        lane.last = due = at if at > lane.last else lane.last + 1
        self.notices = notices = self.notices + 1
        news = Notice(connection.epoch, connection.name, hung_up)
        push(self.network.queue, (due, lane.dst, DELIVERY, lane.src, -notices, news, kind, at, 0))
        return due

    def _part(self, connection: Connection, side: int, at: int) -> None:
        """Close one side of a connection, and notify that side's node no earlier than `at`."""
        connection.up[side] = False
        connection.learns[side] = self._notify(
            connection, connection.lanes[1 - side], at, DISCONNECTED
        )

    def _reset(self, connection: Connection, side: int, arrival: int) -> None:
        """Send `side` a reset in response to its segment that reaches the peer at `arrival`."""
        self._part(connection, side, arrival + connection.lanes[1 - side].delay())

    # ---- crashes ---------------------------------------------------------------------------------
    def crash(self, t: int, node: int, host: bool) -> None:
        """End a crashed node's connections. Peers are notified only if the host is still
        running.
        """
        peers = [(peer, "") for peer in range(self.network.n) if peer != node]
        for peer, name in [*peers, *self.names_of(node)]:
            connection, side = self.changing(node, peer, name), int(node > peer)
            connection.died[side] = True
            # This also ends connections that the node has not seen yet.
            connection.learns[side] = 0
            if not host:
                self.close(t, connection, side)
                continue
            self.abandon(connection, side)
            connection.up[side] = False
            self.let_go(t, connection.lanes[side])
        gone = [
            number
            for number, orphan in self.orphans.items()
            if orphan.dst == node or (host and orphan.src == node)
        ]
        for number in gone:
            self._end_orphan(number)

    def leave_out(self, node: int) -> None:
        """Close all default connections of a node that is not a member at the start of the
        trial.
        """
        for peer in range(self.network.n):
            if peer != node:
                connection = self.changing(node, peer)
                connection.up, connection.died[int(node > peer)] = [False, False], True
