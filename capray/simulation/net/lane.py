"""One lane: a direction between two nodes, the latencies that its messages draw, and what a fault
makes of it.

Decides: how long the next message takes. It also keeps what waits on it; when that goes on, sockets.py
decides.

Latencies come from the lane's own stream. In plain Python those of a busy lane are drawn ahead, at a
sixth of the cost: `PresampledLatencies` has all of that, and its draws are those that `Lane.draw`
would give one by one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import i64

from capray.replica.random_streams import ONE_BY_ONE, Stream, after, mix
from capray.scenario.latency.inverse_cdf import TAIL_BIN, InverseCdf
from capray.simulation.batched_random import LONG, BatchSampler, Block, sampler_for
from capray.simulation.events import Delivery, delivery

if TYPE_CHECKING:
    from capray.simulation.net.connection_state import Connection

NONE_AHEAD: list[int] = []  # one for all lanes, since most never draw ahead
# outputs that a lane draws one by one, with a name or after a dial: many have no more messages
SINGLY: Final = 48
Times = tuple[list[InverseCdf], list[list[int]], list[list[int]]]


def build_latency_tables(tables: list[InverseCdf]) -> Times:
    """What a lane draws from."""
    levels = [times.first for times in tables]
    return tables, levels, list({id(level): level for level in levels}.values())


def with_arrival_time(message: Delivery, due: int) -> Delivery:
    """A message that arrives then: `_replace`, at a quarter of its cost."""
    return delivery((due,) + message[1:])


class Lane:
    """One direction between two nodes: its times, its stream, its order, and what waits on it."""

    def __init__(
        self,
        row: int,
        src: int,
        dst: int,
        floor: int,
        state: i64,
        times: Times,
        luck: Stream | None = None,
        name: str = "",
    ) -> None:
        # of each message class; their first levels; those that differ
        self.tables, self.levels, self.distinct = times
        self.spare: i64 = 1  # the unused bits of the newest output, under a sentinel bit (1: none)
        self.state: i64 = state
        self.floor: i64 = floor
        self.last = -1  # when the newest message on it arrives: TCP keeps order
        self.ahead = NONE_AHEAD  # latencies drawn ahead, the next one last
        self.src = src
        self.dst = dst
        self.name = name  # of the connection that it belongs to
        self.row = row  # among the lanes of its source: of the node, or of the client outside
        # of the usual lane of two nodes: their others, by the `kind` of a message
        self.beside: dict[int, Lane] = {}
        self.luck = luck  # decides what is lost and doubled
        self.singly = SINGLY if name else 1  # outputs to draw before `ahead` is filled
        self.block = 0  # how many `ahead` began with; 0: it has the rest of one output
        self.began: i64 = state  # the stream's state before `ahead` was drawn
        # Nothing is wrong on it: messages take the short way. `Transport._wait` finds that out, and
        # it holds until `Transport.look_again` or `Sockets.changing`
        self.clear = False
        self.connection: Connection | None = None  # while that is not simply open
        self.stuck: list[Delivery] = []  # sent into a cut, waiting for a retransmission (or held)
        self.unacked = 0  # bytes sent since acknowledgements are cut
        self.unacked_since = 0  # when the first of them was sent
        self.fault = -1  # which fault made the first of them wait
        # the state and spare for which `soonest` was worked out
        self.seen: tuple[i64, i64] = (state, 0)
        self.soonest = 0

    def draw(self, kind: int) -> int:
        """The latency of the next message, from this lane's own stream
        (capray.replica.random_streams). Each output serves three messages with 21 bits; `spare`
        keeps the rest under a sentinel bit."""
        spare: i64 = self.spare
        if spare == 1:
            self.state = after(self.state)
            word = mix(self.state)
            self.spare = word >> 22 & 0x3FFFFFFFFFF | 0x40000000000
            spare = word >> 1
        else:
            self.spare = spare >> 21
        i = spare >> 9 & 0xFFF
        if i >= TAIL_BIN:
            self.state = after(self.state)
            return max(1, self.floor + self.tables[kind & 7].tail(mix(self.state)))
        level = self.levels[kind & 7]
        low: i64 = level[i]
        high: i64 = level[i + 1]
        due = self.floor + low + ((high - low) * (spare & 0x1FF) >> 9)
        return due if due > 0 else 1

    def delay(self, kind: int = 4) -> int:
        """The latency of something else than a message (a dial, a reset), from an output of its own."""
        if self.ahead and self.block:
            self.forget_ahead()
        self.singly = SINGLY
        self.state = state = after(self.state)
        due = int(self.floor) + self.tables[kind & 7].drawn(mix(state))
        return due if due > 0 else 1

    def chance(self, ppm: int) -> bool:
        """Whether something with this chance, in millionths, happens to a message."""
        return self.luck is not None and self.luck.chance(ppm)

    def unanswered_since(self) -> int:
        """When what waits on it was sent, or what of it arrived before and was not acknowledged."""
        return self.unacked_since if self.unacked else self.stuck[0].sent

    def is_alone(self, rto_us: int) -> bool:
        """Whether the first that waits on it was alone under way when its first time-out came."""
        return len(self.stuck) < 2 or self.stuck[1].sent - self.stuck[0].sent >= rto_us

    def forget_ahead(self) -> None:
        """Give up what was drawn ahead: the stream stands where the newest message left it."""
        drawn = self.block - len(self.ahead)
        self.ahead = NONE_AHEAD
        self.state, self.spare = self.began, 1
        for _ in range(drawn):
            self.draw(0)

    def go_on_as(self, other: Lane) -> None:
        """Draw from the streams of another lane from now on."""
        self.state = other.state
        self.spare, self.ahead, self.luck = 1, NONE_AHEAD, other.luck

    def least(self) -> int:
        """The least latency that the next draw can give, whatever draws it: its random bits are known
        ahead (Nicol 1988)."""
        now = (self.state, self.spare)
        if self.seen != now:
            self.seen = now
            fresh = mix(after(self.state))
            spare = fresh >> 1 if self.spare == 1 else self.spare
            i, part = int(spare >> 9 & 0xFFF), int(spare & 0x1FF)
            times = [
                level[i] + ((level[i + 1] - level[i]) * part >> 9)
                if i < TAIL_BIN
                else level[TAIL_BIN]
                for level in self.distinct
            ]
            self.soonest = max(1, int(self.floor) + min(min(times), self.tables[-1].drawn(fresh)))
        return self.soonest


class PresampledLatencies:
    """The latencies of a trial's lanes, drawn ahead where that is possible."""

    def __init__(self, out: list[list[Lane | None]], times: InverseCdf | None) -> None:
        """`out`: the lanes that leave each node. `times`: None where nothing is drawn ahead, since
        lanes or kinds of messages differ."""
        self.out = out
        self.drawer: BatchSampler | None = (
            None if times is None or ONE_BY_ONE else sampler_for(times)
        )

    def draw(self, lane: Lane, kind: int) -> int:
        """The latency of the next message on a lane that has none left ahead."""
        if self.drawer is None or lane.spare != 1:
            return lane.draw(kind)
        if lane.singly:
            lane.singly -= 1
            return self._three(lane, kind)
        lane.began = lane.state
        block = self.drawer.drawn.get((lane.state, lane.floor)) or self._next_block(lane)
        times, lane.state = block
        lane.block = len(times)
        lane.ahead = times.copy()
        return lane.ahead.pop()

    def _three(self, lane: Lane, kind: int) -> int:
        """Draw the three latencies of a lane's next output at once, unless one is in the tail."""
        state = after(lane.state)
        word = int(mix(state))
        i, j, k = word >> 10 & 0xFFF, word >> 31 & 0xFFF, word >> 52
        floor, level = int(lane.floor), lane.levels[0]
        if i >= TAIL_BIN or j >= TAIL_BIN or k >= TAIL_BIN or floor + level[0] < 1:
            return lane.draw(kind)
        lane.state, lane.block = state, 0
        lane.ahead = [
            floor + level[k] + ((level[k + 1] - level[k]) * (word >> 43 & 0x1FF) >> 9),
            floor + level[j] + ((level[j + 1] - level[j]) * (word >> 22 & 0x1FF) >> 9),
        ]
        return floor + level[i] + ((level[i + 1] - level[i]) * (word >> 1 & 0x1FF) >> 9)

    def _next_block(self, lane: Lane) -> Block:
        """Draw a lane's next latencies. With its first come those of the other lanes that leave its
        node and are as far: at once they cost little more than one alone."""
        assert self.drawer is not None
        if lane.block or lane.name:
            self.drawer.draw([(lane.state, lane.floor)], LONG)
        else:
            fresh = [one for one in self.out[lane.row] if one and one.spare == 1 and not one.block]
            self.drawer.draw([(one.state, one.floor) for one in fresh])
        return self.drawer.drawn[lane.state, lane.floor]


class LinkDegradation:
    """One direction of a link, as long as the fault `index` lasts."""

    def __init__(
        self,
        index: int,
        stream: Stream,
        ppm: list[int],
        delay_us: int,
        bandwidth: int,
        until: int,
    ) -> None:
        """`ppm`: the shares of messages lost, overtaken and doubled, in millionths."""
        self.index = index
        self.until = until  # when the fault ends
        self.stream = stream
        self.loss_ppm, self.late_ppm, self.double_ppm = ppm
        self.delay_us = delay_us
        self.bandwidth = bandwidth  # bytes a second; 0: no limit
        self.free = 0  # when the link has sent what came before

    def delay(self, t: int, size: int) -> int:
        """How much later a message arrives that is sent at `t`."""
        extra = 0
        if self.bandwidth:
            self.free = max(t, self.free) + size * 1_000_000 // self.bandwidth
            extra = self.free - t
        if self.delay_us and (not self.late_ppm or self.stream.chance(self.late_ppm)):
            extra += self.delay_us
        return extra

    def loses(self) -> bool:
        """Whether this message is lost."""
        return bool(self.loss_ppm) and self.stream.chance(self.loss_ppm)

    def doubles(self) -> bool:
        """Whether it comes twice, where datagrams may."""
        return bool(self.double_ppm) and self.stream.chance(self.double_ppm)
