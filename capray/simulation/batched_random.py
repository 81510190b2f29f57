"""Sample latencies, disk sync times and requests in batches with numpy.

The results are identical to sampling one by one with `Lane.sample_latency`, `InverseCdf.drawn` and
`Client.next_request`, but faster in plain Python. Trials with the same seed get the same latencies
on the same link, so blocks of latencies are cached for other trials in the process.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

import numpy as np
import numpy.typing as npt

from capray.replica.random_streams import MOST, Outputs, Stream, advance_state, generate_outputs
from capray.scenario.latency.inverse_cdf import TAIL_BIN, InverseCdf

if TYPE_CHECKING:
    from capray.simulation.nodes.client import Client

Integers = npt.NDArray[np.int64]
Block = tuple[list[int], int]  # Latencies in reverse order, and the stream's state after them.

# Block lengths in random numbers, each of which gives three latencies. A numpy call costs as much
# as fifty single samples, and a long block costs little more than a short one.
SHORT_BLOCK: Final = 32
LONG_BLOCK: Final = 128
# The cache size in short blocks of about 4 KB, enough for 100 nodes.
MAX_CACHE_SIZE: Final = 12_000

_1 = np.uint64(1)
_LOW_21_BITS = 0x1FFFFF


class BatchSampler:
    """A sampler that draws many durations at once from one distribution, using numpy.

    The distribution is given as a table of its inverse CDF. Batches of message latencies are cached
    for other trials with the same seed.
    """

    def __init__(self, table: InverseCdf) -> None:
        self.table = table
        levels = np.array(table.first, dtype=np.int64)
        self.low = levels[:-1]
        self.step = np.diff(levels)
        # Cached blocks, keyed by a lane's stream state and its constant latency.
        self.cached_blocks: dict[tuple[int, int], Block] = {}
        self.cache_size = 0  # The size of the cache, counted in short blocks.

    def sample_times(self, z: Outputs) -> list[int]:
        """Convert each 64-bit random number in `z` into one sampled time."""
        bins = (z >> np.uint64(52)).view(np.int64)
        fraction = (z >> np.uint64(20)).view(np.int64) & 0xFFFFFFFF
        step = self.step.take(bins)
        times: list[int] = (self.low.take(bins) + (step * fraction >> 32)).tolist()
        # Recompute the samples that are in the tail or whose product may have overflowed.
        for at in np.flatnonzero((bins >= TAIL_BIN) | (step >> 31 > 0)).tolist():
            times[at] = self.table.drawn(int(z[at]))
        return times

    def sample_blocks(self, lanes: list[tuple[int, int]], length: int = SHORT_BLOCK) -> None:
        """Sample and cache a block of latencies for each of several one-way links.

        Each item of `lanes` is a link's random state and its constant latency in microseconds. A
        block uses up to `length` random numbers.
        """
        if self.cache_size > MAX_CACHE_SIZE:
            self.cached_blocks.clear()
            self.cache_size = 0
        self.cache_size += len(lanes) * length // SHORT_BLOCK
        words = generate_outputs(np.array([[state] for state, _ in lanes], dtype=np.uint64), length)
        times = self._split_into_21_bit_numbers(words)
        bins = times >> 9
        times &= 0x1FF
        times *= self.step.take(bins)
        times >>= 9
        times += self.low.take(bins)
        times += np.array([[floor] for _, floor in lanes])
        if min(floor for _, floor in lanes) + self.table.least < 1:
            np.maximum(times, 1, out=times)
        rows = times.tolist()
        tail_positions = np.nonzero(bins >= TAIL_BIN)
        ends = self._fill_tail_quantile_samples(tail_positions, words.view(np.int64), rows, lanes)
        for lane, row, end in zip(lanes, rows, ends):
            self.cached_blocks[lane] = row[::-1], advance_state(lane[0], end)

    @staticmethod
    def _split_into_21_bit_numbers(words: Outputs) -> Integers:
        """Split each 64-bit random number into three 21-bit numbers, in the order of their use."""
        bits = (words >> _1).view(np.int64)
        draws = np.empty((*words.shape, 3), dtype=np.int64)
        np.bitwise_and(bits, _LOW_21_BITS, out=draws[..., 0])
        np.bitwise_and(bits >> 21, _LOW_21_BITS, out=draws[..., 1])
        np.right_shift(bits, 42, out=draws[..., 2])
        return draws.reshape(len(words), -1)

    def _fill_tail_quantile_samples(
        self,
        positions: tuple[Integers, ...],
        words: Integers,
        rows: list[list[int]],
        lanes: list[tuple[int, int]],
    ) -> list[int]:
        """Resample the slowest 1/64 of a batch of latencies from a finer table of the tail.

        `rows` has the latencies of each link and is changed in place. Returns how many random
        numbers each link has used.
        """
        tails: list[list[int]] = [[] for _ in rows]
        for row, draw in zip(positions[0].tolist(), positions[1].tolist()):
            tails[row].append(draw)
        return [
            self._fill_tail_samples_of_lane(draws, words[i], rows[i], lanes[i][1])
            if draws
            else words.shape[1]
            for i, draws in enumerate(tails)
        ]

    def _fill_tail_samples_of_lane(
        self, draws: list[int], words: Integers, row: list[int], floor: int
    ) -> int:
        """Resample the tail latencies in one link's batch, and return the count of numbers used.

        `row` has three latencies for each 64-bit random number in `words`, and `draws` has the
        indexes of those in the distribution's tail. Each tail sample consumes the next unused
        random number, whose own three latencies are removed from `row`. The batch is shortened if
        `words` runs out.
        """
        consumed: list[int] = []
        source = -1
        next_unused = 0
        end = len(words)
        for draw in draws:
            output = draw // 3
            if output != source:
                if output < next_unused:
                    continue  # An earlier tail sample has consumed this random number.
                source = output
                next_unused = output + 1
            if next_unused >= end:
                end = output
                break
            row[draw] = max(1, floor + self.table.tail(int(words[next_unused])))
            consumed.append(next_unused)
            next_unused += 1
        del row[3 * end :]
        for output in reversed(consumed):
            del row[3 * output : 3 * output + 3]
        return end


@lru_cache(maxsize=8)
def shared_sampler_for_table(table: InverseCdf) -> BatchSampler:
    """Return the `BatchSampler` for a distribution, which all trials in this process share."""
    return BatchSampler(table)


def _iter_random_number_blocks(stream: Stream) -> Iterator[Outputs]:
    """Yield the future random numbers of `stream` as an endless series of numpy arrays."""
    state = stream.state
    length = MOST // 4
    while True:
        yield generate_outputs(state, length)
        state = advance_state(state, length)
        length = MOST


def sample_time_batches(table: InverseCdf, stream: Stream) -> Iterator[list[int]]:
    """Yield lists of random durations from the distribution `table`, drawn with `stream`."""
    for words in _iter_random_number_blocks(stream):
        yield shared_sampler_for_table(table).sample_times(words)


def sample_request_batches(
    client: Client, gaps: InverseCdf
) -> Iterator[Iterator[tuple[str, str, Any, int]]]:
    """Yield batches of random requests for a client that only reads and writes.

    Each request is (operation, key, value, microseconds until the next request). `gaps` is the
    distribution of the time between requests.
    """
    names = client.key_names
    for words in _iter_random_number_blocks(client.stream):
        request_words = words[::2]
        low = (request_words & np.uint64(0xFFFFFFFF)).view(np.int64)
        high = request_words >> np.uint64(32)
        keys = (low * client.keys >> 32).tolist()
        writes = high.view(np.int64) * 1_000_000 >> 32 >= client.read_ppm
        write_numbers = client.writes + np.cumsum(writes) - 1
        # 0 marks a read.
        values = ((1 + client.node + client.nodes * write_numbers) * writes).tolist()
        client.writes = int(write_numbers[-1]) + 1
        yield zip(
            ["write" if value else "read" for value in values],
            [names[key] for key in keys],
            [value or None for value in values],
            [gap or 1 for gap in shared_sampler_for_table(gaps).sample_times(words[1::2])],
        )
