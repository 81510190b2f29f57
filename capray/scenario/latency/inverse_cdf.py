"""Sample times from a distribution's inverse CDF, using only integer arithmetic.

A table has seven levels of 4,096 equal bins. Each level refines the last 1/64 of the previous
level, so the tail is resolved down to a probability of 2**-48. The deeper levels are computed on
first use, because most processes never reach the last five. `distributions.py` builds the tables.
"""

from collections.abc import Callable
from typing import Final

from mypy_extensions import i64

BINS: Final = 4096
TAIL_BIN: Final = 4032  # BINS - BINS // 64. From this bin on, the next level is used.
LEVELS: Final = 7


class InverseCdf:
    """A lookup table that maps 64 random bits to a time in microseconds."""

    __slots__ = ("constant", "first", "known", "least", "work_out")

    def __init__(self, work_out: Callable[[int], list[int]], least: int, constant: bool) -> None:
        """Create a table whose level `n` has the entries `work_out(n)`."""
        self.work_out = work_out
        self.first = work_out(0)
        self.known: list[list[int]] = [self.first, *([] for _ in range(LEVELS - 1))]
        self.least = least
        self.constant = constant

    @property
    def levels(self) -> list[list[int]]:
        return [self.level(at) for at in range(LEVELS)]

    def level(self, at: int) -> list[int]:
        if not self.known[at]:
            self.known[at] = self.work_out(at)
        return self.known[at]

    def draw(self, bits: int) -> int:
        """Return the time at the quantile `bits` / 2**64, interpolating linearly between
        entries.
        """
        return self.drawn(bits - (1 << 64) if bits >> 63 else bits)

    def drawn(self, word: i64) -> int:
        """Return the time for a random `Stream.word`, which can be negative in compiled code."""
        i = word >> 52 & 0xFFF
        if i >= TAIL_BIN:
            return self.tail(word << 6)
        times = self.first
        low = times[i]
        return low + ((times[i + 1] - low) * int(word >> 20 & 0xFFFFFFFF) >> 32)

    def tail(self, word: i64) -> int:
        """Return a time from the top 1/64, at the quantile 1 - (1 - word / 2**64) / 64."""
        at = 1
        while word >> 52 & 0xFFF >= TAIL_BIN and at < LEVELS - 1:
            at += 1
            word <<= 6
        times, i = self.level(at), word >> 52 & 0xFFF
        low = times[i]
        return low + ((times[i + 1] - low) * int(word >> 20 & 0xFFFFFFFF) >> 32)
