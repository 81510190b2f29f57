"""The transactions that a load asks for, and when.

Decides: which rows each is about.
May not know: how it is carried out.

The workload's keys are the accounts, or the counters, and its reads check them. Doctors are on call
two by two, in rounds: as many a second as the workload's rate, each with rows of its own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count

from capray.clients.transactions.settings import ApplicationSettings
from capray.replica import Stream

MOST_CHECKED = 10  # rows of one check
Asked = tuple[str, str, int | None, int]  # f, rows, amount, microseconds to the next


def generate_transactions(
    how: ApplicationSettings,
    client: int,
    keys: int,
    usual: Iterator[tuple[str, str, object, int]],
    stream: Stream,
) -> Iterator[Asked]:
    """In place of the `usual` reads and writes of k0, k1, ...; `client` counts from 0."""
    name: Callable[[int], str] = ("account{}" if how.work == "transfers" else "counter{}").format
    for f, key, _, gap in usual:
        drawn = int(key[1:])
        if f == "read":
            first = min(drawn, max(0, keys - MOST_CHECKED))
            rows = range(first, min(keys, first + MOST_CHECKED))
            yield "check", ",".join(map(name, rows)), None, gap
        elif how.work == "counters":
            yield "count", name(client % keys), None, gap
        else:
            other = (drawn + 1 + stream.below(keys - 1)) % keys
            yield "pay", f"{name(drawn)},{name(other)}", 1 + stream.below(how.most), gap


def generate_on_call_rounds(
    client: int, round_us: int, together_us: int, stream: Stream
) -> Iterator[Asked]:
    """A doctor's decisions, of which the first is at the start of the first round."""
    late = 0
    for turn in count(1):
        later = stream.below(min(together_us, round_us))
        rows = f"doctor{client} {turn},doctor{client ^ 1} {turn}"
        yield "leave", rows, None, round_us - late + later
        late = later
