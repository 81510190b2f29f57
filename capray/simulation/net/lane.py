"""A lane, which is one direction of a connection between two nodes.

Each lane samples latencies from its own random stream, and stores the messages that a network
partition holds. `sockets.py` decides when held messages are released.

In plain Python, `PresampledLatencies` samples the latencies of a busy lane in batches, at a sixth
of the cost. The values are the same as `Lane.draw` gives one by one.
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

NONE_AHEAD: list[int] = []  # Shared by all lanes, because most never presample.
# How many random numbers a named or reconnected lane uses before it presamples in blocks. Many such
# lanes carry no more messages than that.
SINGLY: Final = 48
Times = tuple[list[InverseCdf], list[list[int]], list[list[int]]]


def build_latency_tables(tables: list[InverseCdf]) -> Times:
    """Return the latency tables by message kind, their first levels, and the distinct levels."""
    levels = [times.first for times in tables]
    return tables, levels, list({id(level): level for level in levels}.values())


def with_arrival_time(message: Delivery, due: int) -> Delivery:
    """Return a copy of `message` that arrives at `due`. This is four times as fast as
    `_replace`.
    """
    return delivery((due,) + message[1:])


class Lane:
    """One direction of a connection, with its latency sampler and its held messages."""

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
        # See `build_latency_tables`.
        self.tables, self.levels, self.distinct = times
        # The unused bits of the last random number, below a sentinel bit. 1 means that none are
        # left.
        self.spare: i64 = 1
        self.state: i64 = state
        self.floor: i64 = floor
        # The arrival time of the last message, which TCP does not let others overtake.
        self.last = -1
        self.ahead = NONE_AHEAD  # Presampled latencies, with the next one last.
        self.src = src
        self.dst = dst
        self.name = name  # The name of the lane's connection.
        self.row = row  # The row in `Transport.out`.
        # On a default lane, this caches the other lanes between the same nodes by message `kind`.
        self.beside: dict[int, Lane] = {}
        self.luck = luck  # The random stream for packet loss and duplication.
        self.singly = SINGLY if name else 1  # Random numbers left before blocks are used.
        self.block = 0  # The initial length of `ahead`, or 0 if `ahead` is not a block.
        self.began: i64 = state  # The stream's state before `ahead` was sampled.
        # Whether messages can take the fast path. `Transport._wait` sets this flag, and
        # `Transport.look_again` and `Sockets.changing` reset it.
        self.clear = False
        self.connection: Connection | None = None  # None while the connection is simply open.
        self.stuck: list[Delivery] = []  # The messages that a partition holds.
        self.unacked = 0  # Bytes sent since acknowledgements were blocked.
        self.unacked_since = 0  # The time when the first unacknowledged byte was sent.
        self.fault = -1  # The fault that blocked the first held message.
        # The (state, spare) for which `soonest` is cached.
        self.seen: tuple[i64, i64] = (state, 0)
        self.soonest = 0

    def draw(self, kind: int) -> int:
        """Sample the latency of the next message in microseconds.

        Each 64-bit random number serves three messages with 21 bits each, and `spare` keeps the
        unused bits.
        """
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
        """Sample a latency for a handshake, reset or retransmission, from a whole random number."""
        if self.ahead and self.block:
            self.forget_ahead()
        self.singly = SINGLY
        self.state = state = after(self.state)
        due = int(self.floor) + self.tables[kind & 7].drawn(mix(state))
        return due if due > 0 else 1

    def chance(self, ppm: int) -> bool:
        """Return True with a probability of `ppm` per million, to decide loss or duplication."""
        return self.luck is not None and self.luck.chance(ppm)

    def unanswered_since(self) -> int:
        """Return when the oldest unacknowledged message on this lane was sent."""
        return self.unacked_since if self.unacked else self.stuck[0].sent

    def is_alone(self, rto_us: int) -> bool:
        """Return whether the first held message was the only one during its first TCP timeout."""
        return len(self.stuck) < 2 or self.stuck[1].sent - self.stuck[0].sent >= rto_us

    def forget_ahead(self) -> None:
        """Discard the presampled latencies, and rewind the stream to just after the last
        message.
        """
        drawn = self.block - len(self.ahead)
        self.ahead = NONE_AHEAD
        self.state, self.spare = self.began, 1
        for _ in range(drawn):
            self.draw(0)

    def go_on_as(self, other: Lane) -> None:
        """Continue with the random streams of the lane `other`."""
        self.state = other.state
        self.spare, self.ahead, self.luck = 1, NONE_AHEAD, other.luck

    def least(self) -> int:
        """Return a lower bound of the next latency by peeking at its random bits (Nicol 1988)."""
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
    """A sampler that computes the latencies of a trial's lanes in batches, if it can."""

    def __init__(self, out: list[list[Lane | None]], times: InverseCdf | None) -> None:
        """Create a sampler for the lanes in `out`, which has one row for each source.

        `times` is the latency table that all lanes share, or None to sample one by one.
        """
        self.out = out
        self.drawer: BatchSampler | None = (
            None if times is None or ONE_BY_ONE else sampler_for(times)
        )

    def draw(self, lane: Lane, kind: int) -> int:
        """Return the next latency of a lane that has no presampled values left, and refill it."""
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
        """Sample three latencies from one random number, return the first and keep the others."""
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
        """Sample a lane's next block of latencies.

        The first block is sampled together with those of the source's other lanes, because one
        numpy call for many lanes costs little more than a call for one.
        """
        assert self.drawer is not None
        if lane.block or lane.name:
            self.drawer.draw([(lane.state, lane.floor)], LONG)
        else:
            fresh = [
                sibling
                for sibling in self.out[lane.row]
                if sibling and sibling.spare == 1 and not sibling.block
            ]
            self.drawer.draw([(sibling.state, sibling.floor) for sibling in fresh])
        return self.drawer.drawn[lane.state, lane.floor]


class LinkDegradation:
    """The packet loss, delay and bandwidth limit that one fault imposes on one direction."""

    def __init__(
        self,
        index: int,
        stream: Stream,
        ppm: list[int],
        delay_us: int,
        bandwidth: int,
        until: int,
    ) -> None:
        """`ppm` has the rates of loss, reordering and duplication in parts per million."""
        self.index = index
        self.until = until  # The time at which the fault ends.
        self.stream = stream
        self.loss_ppm, self.late_ppm, self.double_ppm = ppm
        self.delay_us = delay_us
        self.bandwidth = bandwidth  # In bytes per second. 0 means unlimited.
        self.free = 0  # The time at which the link has transmitted all earlier messages.

    def delay(self, t: int, size: int) -> int:
        """Return the extra delay of a message of `size` bytes sent at `t`, and reserve
        bandwidth.
        """
        extra = 0
        if self.bandwidth:
            self.free = max(t, self.free) + size * 1_000_000 // self.bandwidth
            extra = self.free - t
        if self.delay_us and (not self.late_ppm or self.stream.chance(self.late_ppm)):
            extra += self.delay_us
        return extra

    def loses(self) -> bool:
        """Decide at random whether the next packet is lost."""
        return bool(self.loss_ppm) and self.stream.chance(self.loss_ppm)

    def doubles(self) -> bool:
        """Decide at random whether the next datagram is duplicated."""
        return bool(self.double_ppm) and self.stream.chance(self.double_ppm)
