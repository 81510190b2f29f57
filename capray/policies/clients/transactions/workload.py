"""Generate the transactions of a workload: their rows, amounts and start times.

For transfers and counters, the workload's keys become the accounts or counters, and its reads
become checks of several rows. For the on-call workload, clients form pairs of doctors who act in
rounds. The workload's rate is the number of rounds per second, and each round has new rows.
"""

from collections.abc import Callable, Iterator
from itertools import count

from capray.policies.clients.transactions.settings import ApplicationSettings
from capray.replica import Stream

MOST_CHECKED = 10  # the largest number of rows that one check reads
RequestedTransaction = tuple[
    str, str, int | None, int
]  # program, rows, amount, microseconds to the next request


def generate_transactions(
    how: ApplicationSettings,
    client: int,
    keys: int,
    usual: Iterator[tuple[str, str, object, int]],
    stream: Stream,
) -> Iterator[RequestedTransaction]:
    """Turn a client's generated reads and writes, `usual`, into transactions.

    A read becomes a check of up to 10 rows, and a write becomes a transfer or an increment of the
    client's counter. `client` is the client's index, counted from 0.
    """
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
) -> Iterator[RequestedTransaction]:
    """Yield one doctor's request for each round, the first at the start of the first round."""
    late = 0
    for turn in count(1):
        later = stream.below(min(together_us, round_us))
        rows = f"doctor{client} {turn},doctor{client ^ 1} {turn}"
        yield "leave", rows, None, round_us - late + later
        late = later
