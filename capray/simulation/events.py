"""Events: what an entry of the queue says, and the queue itself, a heap in the total order of tuples.

Decides: nothing; heapq does the same to the same list. Compiled (setup.py), comparing two events by
their first item, an integer of microseconds, costs a tenth of what it costs heapq to compare two
tuples; as plain Python it would cost ten times as much, so there heapq's own functions take its
place.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from functools import lru_cache, partial
from heapq import heapify
from typing import Any, Final, NamedTuple
from zlib import crc32

from mypy_extensions import i64

from capray.replica.messages import RESPONSE

Entry = tuple[Any, ...]  # (time, node, class, source, counter, ...): these five are unique


def push(queue: list[Entry], entry: Entry) -> None:
    """Put an entry into its place. In plain Python heapq's function stands here, as for `pop`."""
    at: i64 = len(queue)
    queue.append(entry)
    time: i64 = entry[0]
    while at > 0:
        above: i64 = (at - 1) >> 1
        parent = queue[above]
        its: i64 = parent[0]
        if its < time or (its == time and parent < entry):
            break
        queue[at] = parent
        at = above
    queue[at] = entry


def pop(queue: list[Entry]) -> Entry:
    """Take out the least entry.  Raises IndexError where there is none."""
    last = queue.pop()
    if not queue:
        return last
    least = queue[0]
    end: i64 = len(queue)
    time: i64 = last[0]
    at: i64 = 0
    below: i64 = 1
    while below < end:
        child = queue[below]
        its: i64 = child[0]
        if below + 1 < end:
            other = queue[below + 1]
            others: i64 = other[0]
            if others < its or (others == its and other < child):
                child, its, below = other, others, below + 1
        if time < its or (time == its and last < child):
            break
        queue[at] = child
        at = below
        below = 2 * at + 1
    queue[at] = last
    return least


AS_WRITTEN = push, pop

if __file__.endswith(".py"):
    globals().update(push=heapq.heappush, pop=heapq.heappop)


# Classes of events at one instant, in this order.
FAULT: Final = 0
DELIVERY: Final = 1
TIMER: Final = 2
REQUEST: Final = 3
# What a TIMER event carries as its sixth item, and what follows that. A process's `generation` tells
# whether it has crashed since.
REPLICA_TIMER: Final = 0  # generation, the timer's name
DISK_DONE: Final = 1  # generation, how many records the disk has, the effects that waited
SERVED: Final = 2  # generation, the delivery or BEGUN request that waited for its service
DEADLINE: Final = 3
# The same of a REQUEST event.
ARRIVAL: Final = 0  # the workload's next request is due
FINAL: Final = 1  # the last reads are
BEGUN: Final = 2  # the number of a request whose node was paused or busy
SCHEDULED: Final = 3  # a request of the schedule's own: the arguments of `Node._begin`

# What a message's `kind` says, in its bits:
#   0 to 2  its class: an index of KINDS (replica/messages.py)
#   3, 4    CLIENT or CLIENT_LANE
#   5       ORPHANED
#   6 on    the number of its connection's name; 0: the one without a name
# Below 0 it is no message, but news of a connection. So what is below CLIENT_LANE is on the usual lane
# between its two nodes. So 0b1_0_01_011, 75, is the answer (3) to a client (8) by connection 1.
CLIENT: Final = 8  # a client's question, or the answer to it (`Sockets.is_own`)
CLIENT_LANE: Final = 16  # the same of clients outside the cut
ORPHANED: Final = 32  # its sender's end of that connection is closed
NAMED: Final = 64
SPECIAL: Final = -NAMED  # a mask: not 0 for named connections, and for news


def answers_client(kind: int) -> bool:
    """Whether a message of this kind answers a client: no server dials for that."""
    return bool(kind & (CLIENT | CLIENT_LANE)) and kind & 7 == RESPONSE


@lru_cache(maxsize=4096)
def connection_name_code(name: str) -> int:
    """What a connection's name adds to the `kind` of its messages; 0 for ""."""
    return (1 + crc32(name.encode())) * NAMED if name else 0


# News of connections (`Notice`) travels as deliveries of these kinds.
CONNECTED: Final = -1
DISCONNECTED: Final = -2
REFUSED: Final = -3


class Delivery(NamedTuple):
    """A message between two machines, as the queue holds it; or news of a connection, whose `body` is
    a `Notice`."""

    due: int
    dst: int
    cls: int  # DELIVERY
    src: int
    counter: int  # the sender's own
    body: Any
    kind: int  # see above
    sent: int
    size: int


# `Delivery(*items)`, at a third of its cost
delivery: Final[Callable[[Entry], Delivery]] = partial(tuple.__new__, Delivery)


def pop_pending_service(queue: list[Entry], node: int, generation: int) -> list[Entry]:
    """Take out of the queue what still waits for the node's service, or is in it: the messages and
    requests, first come first."""
    waiting = [
        event
        for event in queue
        if event[1] == node and event[2] == TIMER and event[5] == SERVED and event[6] == generation
    ]
    if waiting:
        queue[:] = [
            event for event in queue if event[1] != node or event[2] != TIMER or event[5] != SERVED
        ]
        heapify(queue)
    return [event[7] for event in sorted(waiting)]


def connections_ended_in_pause(waiting: list[Entry]) -> set[tuple[int, int]]:
    """The connections of a paused process that have ended meanwhile, each by peer and name's number: as
    the news says that wait for it, its peer has ended one, or dialled anew."""
    return {
        (event[3], connection_name_code(event[5].name))
        for event in waiting
        if event[2] == DELIVERY
        and (event[6] == DISCONNECTED or (event[6] == CONNECTED and event[5].hung_up < 0))
    }
