"""TCP as one object: the connections of a trial, what waits on them, and what is being dialled.

Decides: what a connection makes of a message; when what a cut held back goes out again; which node
learns when that a connection stands or has ended.
May not know: message bodies, policies, which faults there are.

Two nodes have one connection that is open from the start, and those that a policy names. While anything
distinguishes one from a connection that is simply open, its two lanes (lane.py) point to its
`Connection`. What a cut holds back waits on them. The rules of time-outs are in capray/replica/tcp.py.
Datagrams have no connections, but `cut_mode = "hold"` holds them back in the same way.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica.messages import CONTROL, Notice
from capray.replica.tcp import (
    GIVE_UP_US,
    WINDOW_BYTES,
    abandoned_at,
    connect_retry_at,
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
        )  # simulation/reseed.py may change the network's: hosts have booted before
        self.cut_mode = network.cut_mode
        self.user_timeout = user_timeout  # servers' TCP_USER_TIMEOUT, microseconds; 0: none
        self.known: dict[Key, Connection] = {}  # all that have a name, or ever changed
        self.notices = 0
        self.orphans: dict[int, OrphanedSocket] = {}  # what closed sockets of clients still held
        self.orphaned = 0
        self.boots: dict[int, int] = {}  # host -> its kernel_phase

    # ---- which connection ------------------------------------------------------------------------
    def _known(self, a: int, b: int, name: str) -> Connection:
        """The connection of two nodes; one with a name that nobody has opened yet is closed."""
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
        """The lane from one node to another of the connection with this name."""
        return self._known(src, dst, name).lanes[int(src > dst)]

    def changing(self, a: int, b: int, name: str = "") -> Connection:
        """The connection of two nodes, which is about to become something else than open."""
        connection = self._known(a, b, name)
        forth, back = connection.lanes
        forth.connection = back.connection = connection
        forth.clear = back.clear = False
        return connection

    def names_of(self, node: int) -> list[tuple[int, str]]:
        """The peer and the name of each named connection that a node ever had."""
        return sorted(
            (a + b - node, name) for a, b, name in self.known if name and (a == node or b == node)
        )

    # ---- what nodes ask for ----------------------------------------------------------------------
    def connect(self, t: int, src: int, dst: int, name: str) -> None:
        """A node dials a peer. Nothing happens where it takes the connection for open."""
        connection, side = self._known(src, dst, name), 1 if src > dst else 0
        closed = not connection.up[side] and t >= connection.learns[side]
        if closed and not self.network.down >> src & 1:  # it may die at the same instant
            self._dial(connection, side, t)

    def close(self, t: int, connection: Connection, side: int) -> None:
        """A node closes its end, or its process did by dying. What waits on the connection is lost,
        except what clients sent; what it had sent arrives. The peer learns of it if the path allows."""
        self.abandon(connection, side)
        closes_old = t < connection.learns[side]  # which is dead; a new one may stand already
        connection.learns[side] = 0
        if closes_old or not connection.up[side]:
            return
        connection.up[side] = False
        network, forth, back = self.network, connection.lanes[side], connection.lanes[1 - side]
        src, dst = forth.src, forth.dst
        tells = not network.unreachable[src] >> dst & 1
        self.let_go(t, forth)
        if tells or not connection.up[1 - side]:  # else the peer goes on trying, and may give up
            self.let_go(t, back)
        connection.dialing[side] = -1  # `let_go` may have begun it again
        if connection.up[1 - side]:
            if tells:
                self._part(connection, 1 - side, t + forth.delay())
            elif self.cut_mode in ("tcp", "hold"):
                # the peer takes it for open until the FIN reaches it, after heal
                self.notices += 1
                news = Notice(connection.epoch, connection.name)
                network.stop(
                    Delivery(t, dst, DELIVERY, src, -self.notices, news, DISCONNECTED, t, 0), forth
                )

    # ---- what a connection makes of a message ----------------------------------------------------
    def admit(self, message: Delivery, lane: Lane, connection: Connection) -> int:
        """Take a message on its connection, which is dialled first where it is closed. Returns the
        earliest arrival; -1 where the message was dropped or waits for the dial."""
        network, t, side = self.network, message.sent, 1 if lane.src > lane.dst else 0
        ended = not (connection.up[0] and connection.up[1])
        dies = network.down >> lane.src & 1  # at this instant, as a pause of it ends
        if t < connection.learns[side] or dies or (ended and answers_client(message.kind)):
            network.drop(message, "closed")
            return -1
        if not connection.up[side]:
            connection.pending[side].append(message)
            self._dial(connection, side, t)
            return -1
        if not connection.up[1 - side]:
            if network.apart(lane.src, lane.dst) or (lane.stuck and not self.is_own(message, lane)):
                # half-open, and no answer can come. It is open as far as this side knows, so let the
                # message pass here: the verdict on the path holds it back (`Transport._judge`)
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
        """Whether a new segment is held back: the path is cut; or only acknowledgements are, and the
        window is full or the time-out has passed (RFC 5681, 3.1: from then on only the first segment
        is sent, again and again)."""
        rows = self.network.unreachable
        if rows[lane.src] >> lane.dst & 1:
            return True
        if not lane.unacked or self.cut_mode != "tcp" or not rows[lane.dst] >> lane.src & 1:
            return False
        return lane.unacked > WINDOW_BYTES or t >= lane.unacked_since + self.network.rto_us

    def is_own(self, message: Delivery, lane: Lane) -> bool:
        """Whether a message would really travel on a client's own connection, where it has no name. Here
        it shares the two nodes' connection and its order, but for what a cut held back."""
        return message.kind < NAMED and self._is_clients(message, lane)

    def _is_clients(self, message: Delivery, lane: Lane) -> bool:
        """Whether a client's system goes on sending a message whose connection is closed: as long as
        the process at the other end lives."""
        if message.kind < 0 or not message.kind & CLIENT:
            return False
        connection = lane.connection
        return connection is None or not connection.died[int(lane.dst > lane.src)]

    def hold(self, message: Delivery, lane: Lane, fault: int) -> None:
        """Keep a message back on its lane, since `fault` stops it."""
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
        """News of a connection's end meets a cut: its receiver takes it for open until the news is
        retransmitted."""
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

    # ---- paths that are open again ---------------------------------------------------------------
    def reopen(self, t: int) -> None:
        """Paths are open again: what waited goes on at its next retransmission, what was dialled at
        its next try."""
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
            again = retransmission_at(sent, t, rto_us, boot, lane.is_alone(rto_us))
            if again < gone:
                network.agenda.add(again, "retransmit", lane, sent)
        for number in list(self.orphans):
            if self.cut_mode == "hold":
                self.deliver_orphan(t, number)
            elif not network.unreachable[self.orphans[number].src] >> self.orphans[number].dst & 1:
                self._send_again(t, number)
        dialled = [key for key, one in self.known.items() if one.dialing != [-1, -1]]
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
        """Let go what waits on a lane since `sent`, if the path is open."""
        if lane.stuck and lane.stuck[0].sent == sent and not self.blocked(lane, t):
            self._release(lane, t)

    def dial_again(self, t: int, key: Key, side: int, since: int) -> None:
        """Try a dial that began at `since` once more, if it is still wanted."""
        connection = self.known[key]
        if connection.dialing[side] == since:
            self._attempt(connection, side, t)

    def _release(self, lane: Lane, t: int) -> None:
        """What waited on a lane goes out at `t`, in its order. A peer whose end of the connection
        is gone answers with a reset."""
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

    # ---- what is given up, or goes on by itself --------------------------------------------------
    def give_up(self, t: int, lane: Lane, sent: int) -> None:
        """The system gives up retransmitting what was sent at `sent`: the connection is gone on
        this side."""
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
        """Take what waits off a lane whose connection is closed. What a client sent goes on by
        itself, the rest is lost."""
        lane.unacked = 0
        if not lane.stuck:
            return
        for message in self._take_stuck(lane):
            if self._outlives(message, lane):
                self._orphan(t, OrphanedSocket(lane.src, lane.dst, message))
                continue
            self.network.drop(message, "closed")
            if message.kind == CONNECTED:  # the receiver never hears of this connection
                connection = lane.connection
                if connection is not None and connection.epoch == message.body.epoch:
                    side = int(lane.dst > lane.src)
                    connection.up[side] = False
                    if message.body.hung_up >= 0:  # it had dialled, and does so still
                        connection.dialing[side] = message.sent
                        again = connect_retry_at(message.sent, t, self._boot(lane.dst))
                        key = connection.key
                        self.network.agenda.add(again, "dial", key, side, message.sent)

    def abandon(self, connection: Connection, side: int) -> None:
        """A side dials no more; what it wanted to send then is lost."""
        connection.dialing[side] = -1
        if pending := connection.pending[side]:
            for message in pending:
                self.network.drop(message, "closed")
            pending.clear()

    def _outlives(self, message: Delivery, lane: Lane) -> bool:
        """Whether a message goes on after its connection is closed: a client's does, but not what
        opens a connection, CONTROL, which stands for its SYN."""
        goes_on = self.cut_mode in ("tcp", "hold")
        return goes_on and message.kind & 7 != CONTROL and self._is_clients(message, lane)

    def _orphan(self, t: int, orphan: OrphanedSocket) -> None:
        """A system goes on sending what a client's closed socket held: at its next retransmission,
        or at the first after heal."""
        self.orphaned += 1
        self.orphans[self.orphaned] = orphan
        if not self.network.unreachable[orphan.src] >> orphan.dst & 1:
            self._send_again(t, self.orphaned)

    def _send_again(self, t: int, number: int) -> None:
        orphan = self.orphans[number]
        again = orphan_retransmission_at(
            orphan.message.sent, t, self.network.rto_us, self._boot(orphan.src)
        )
        if again >= 0:
            self.network.agenda.add(again, "orphan", number)
        else:
            self._end_orphan(number)

    def _end_orphan(self, number: int) -> None:
        self.network.drop(self.orphans.pop(number).message, "closed")

    def deliver_orphan(self, t: int, number: int) -> None:
        """What a client's closed socket held gets through. What goes by other connections does not
        hold it up, nor it them."""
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
        """When the system gives up what waits on a lane."""
        sent, timeout, rto_us = (
            lane.unanswered_since(),
            self._user_timeout(lane),
            self.network.rto_us,
        )
        if not timeout:
            return sent + GIVE_UP_US
        return abandoned_at(sent, timeout, rto_us, self._boot(lane.src), lane.is_alone(rto_us))

    def _user_timeout(self, lane: Lane) -> int:
        """TCP_USER_TIMEOUT of the connection that a lane belongs to: servers set it among
        themselves, not on those with clients' machines. 0: none."""
        return self.user_timeout if max(lane.src, lane.dst) < self.network.scenario.nodes else 0

    def _boot(self, host: int) -> int:
        """A host's kernel_phase, drawn once."""
        boot = self.boots.get(host, -1)
        if boot < 0:
            network = self.network
            one_kernel = network.scenario.link_used.one_kernel
            boot = self.boots[host] = kernel_phase(self.seed, host, one_kernel)
        return boot

    def _take_stuck(self, lane: Lane) -> list[Delivery]:
        """What waits on a lane; afterwards nothing does."""
        stuck, lane.stuck = lane.stuck, []
        return stuck

    # ---- dials, resets, and the news of them -----------------------------------------------------
    def _dial(self, connection: Connection, side: int, t: int) -> None:
        if connection.dialing[side] >= 0:
            return
        connection.dialing[side] = t
        self._attempt(connection, side, t)
        if connection.dialing[side] == t:  # a cut, or a dead host, has stopped its SYN
            network, lane = self.network, connection.lanes[side]
            network.touch(network.culprit(lane.src, lane.dst), "delayed")

    def _attempt(self, connection: Connection, side: int, t: int) -> None:
        """One try of a dial. Into a cut it is lost (the next try follows heal); a host without the
        process refuses."""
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
            connection.learns[side] = refused  # what is sent until then is lost, and dials no more
            return
        self.let_go(t, forth)
        self.let_go(t, back)
        was_up = connection.up[other]
        connection.epoch += 1
        connection.died = [False, False]
        connection.up = [True, True]
        connection.learns[side] = 0
        connection.dialing = [-1, -1]
        told = connection.ready
        told[other] = self._notify(connection, forth, arrives, CONNECTED)
        if was_up:  # until then the peer takes the old one for open
            connection.learns[other] = told[other]
        told[side] = self._notify(connection, back, told[other] + back.delay(), CONNECTED, hung_up)
        if connection.pending[side]:
            self._send_pending(connection, side)
        if connection.pending[other]:
            self._send_pending(connection, other)

    def _send_pending(self, connection: Connection, side: int) -> None:
        """What waited for a dial goes out."""
        lane, waiting = connection.lanes[side], connection.pending[side]
        for message in waiting:
            self.network.deliver(message, lane, connection.ready[side] + lane.delay(message.kind))
        waiting.clear()

    def _notify(
        self, connection: Connection, lane: Lane, at: int, kind: int, hung_up: int = -1
    ) -> int:
        """Tell the node that a lane leads to of its connection, after everything that is under way on
        it. Returns when it learns."""
        lane.last = due = at if at > lane.last else lane.last + 1
        self.notices = notices = self.notices + 1
        news = Notice(connection.epoch, connection.name, hung_up)
        push(self.network.queue, (due, lane.dst, DELIVERY, lane.src, -notices, news, kind, at, 0))
        return due

    def _part(self, connection: Connection, side: int, at: int) -> None:
        """This side's end is dead; it learns of it at `at`, or after what is under way to it."""
        connection.up[side] = False
        connection.learns[side] = self._notify(
            connection, connection.lanes[1 - side], at, DISCONNECTED
        )

    def _reset(self, connection: Connection, side: int, arrival: int) -> None:
        """The peer answers a segment that arrives at `arrival` with a reset."""
        self._part(connection, side, arrival + connection.lanes[1 - side].delay())

    # ---- crashes ---------------------------------------------------------------------------------
    def crash(self, t: int, node: int, host: bool) -> None:
        """A process dies, and its system closes its connections; or its host does, silently."""
        peers = [(peer, "") for peer in range(self.network.n) if peer != node]
        for peer, name in [*peers, *self.names_of(node)]:
            connection, side = self.changing(node, peer, name), int(node > peer)
            connection.died[side] = True
            connection.learns[side] = 0  # all its connections end, known or not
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
        """A node is no member at the start: it has no connection."""
        for peer in range(self.network.n):
            if peer != node:
                connection = self.changing(node, peer)
                connection.up, connection.died[int(node > peer)] = [False, False], True
