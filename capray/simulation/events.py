"""The format of simulation events, and the priority queue that orders them.

An event is a tuple that starts with (time, node, class, source, counter), and the queue is a heap
in tuple order. `push` and `pop` behave exactly like the functions of heapq. When compiled
(setup.py), they compare integer times first, which costs a tenth of a tuple comparison. As plain
Python they would be ten times as slow as heapq, so heapq's functions replace them.
"""

import heapq
from collections.abc import Callable
from functools import lru_cache, partial
from heapq import heapify
from typing import Any, Final, NamedTuple
from zlib import crc32

from mypy_extensions import i64

from capray.replica.messages import RESPONSE

# Ties are broken by the source and its own counter. One counter for the whole trial would be
# simpler, but nodes in separate actors could not share it. The five fields are unique, so a
# comparison never reaches a message's body, which has no order.
Entry = tuple[Any, ...]  # (time, node, class, source, counter, ...), unique in these five.
# The positions of an event's fields. Only the code that handles every event uses bare numbers.
FIELD_TIME: Final = 0
FIELD_NODE: Final = 1
FIELD_CLASS: Final = 2
FIELD_SOURCE: Final = 3
FIELD_TAG: Final = 5  # What kind of fault, timer or request the event is.
FIELD_ARGUMENTS: Final = 6  # The first of the items that follow the tag.
FIELD_GENERATION: Final = 6  # This field and the next belong to TIMER events.
FIELD_PAYLOAD: Final = 7
FIELD_BODY: Final = 5  # This field and the next belong to DELIVERY events.
FIELD_KIND: Final = 6


def push(queue: list[Entry], entry: Entry) -> None:
    """Add an event to the heap. In plain Python, `heapq.heappush` replaces this function."""
    position: i64 = len(queue)
    queue.append(entry)
    time: i64 = entry[0]
    while position > 0:
        parent_position: i64 = (position - 1) >> 1
        parent = queue[parent_position]
        parent_time: i64 = parent[0]
        if parent_time < time or (parent_time == time and parent < entry):
            break
        queue[position] = parent
        position = parent_position
    queue[position] = entry


def pop(queue: list[Entry]) -> Entry:
    """Remove and return the earliest event. Raises IndexError if the heap is empty."""
    last = queue.pop()
    if not queue:
        return last
    earliest = queue[0]
    end: i64 = len(queue)
    time: i64 = last[0]
    position: i64 = 0
    child_position: i64 = 1
    while child_position < end:
        child = queue[child_position]
        child_time: i64 = child[0]
        if child_position + 1 < end:
            sibling = queue[child_position + 1]
            sibling_time: i64 = sibling[0]
            if sibling_time < child_time or (sibling_time == child_time and sibling < child):
                child = sibling
                child_time = sibling_time
                child_position = child_position + 1
        if time < child_time or (time == child_time and last < child):
            break
        queue[position] = child
        position = child_position
        child_position = 2 * position + 1
    queue[position] = last
    return earliest


if __file__.endswith(".py"):
    globals().update(push=heapq.heappush, pop=heapq.heappop)


# The event classes. A node's events at the same instant run in this order. Faults come first, so
# that nothing reaches a process at the instant of its crash. Deliveries precede timers, so that a
# message that arrives exactly at a timeout is in time.
FAULT: Final = 0
DELIVERY: Final = 1
TIMER: Final = 2
REQUEST: Final = 3
# The sixth item of a TIMER event, with the items that follow it. `generation` shows whether the
# process has crashed since the event was scheduled.
REPLICA_TIMER: Final = 0  # generation, the timer's name
DISK_DONE: Final = 1  # generation, how many records the disk has, the effects that waited
SERVED: Final = 2  # generation, the delivery or WAITING_REQUEST that waited for its service
DEADLINE: Final = 3
# The sixth item of a REQUEST event.
ARRIVAL: Final = 0  # The workload's next request is due.
FINAL: Final = 1  # The final reads are due.
WAITING_REQUEST: Final = 2  # Followed by the id of a request that waited for a paused or busy node.
SCHEDULED: Final = 3  # Followed by the arguments of `Node._begin_request` for a scheduled request.

# A message's `kind` is a bit field. Bits 0 to 2 are an index into KINDS (replica/messages.py), bits
# 3 to 5 are the flags below, and the higher bits are the code of the connection's name, or 0 for
# the default connection. For example, 0b1_0_01_011 is a response (3) to a client (8) on connection
# 1. A kind below OUTSIDE_CLIENT uses the default lane, and a negative kind is a connection notice.
# CLIENT marks a client's request or its response (see `Sockets.is_on_separate_client_connection`).
CLIENT: Final = 8
OUTSIDE_CLIENT: Final = 16  # Traffic of a client that is placed outside all partitions.
ORPHANED: Final = 32  # The sender has closed its end of the connection.
NAMED: Final = 64
CONNECTION_BITS: Final = -NAMED  # This mask is nonzero for named connections and for notices.


def is_client_response(kind: int) -> bool:
    """Return whether a message's `kind` bits mark it as a server's response to a client.

    A server never reconnects to send such a response.
    """
    return bool(kind & (CLIENT | OUTSIDE_CLIENT)) and kind & 7 == RESPONSE


@lru_cache(maxsize=4096)
def connection_name_code(name: str) -> int:
    """Hash a connection's name into the high bits of a message's `kind`. "" gives 0."""
    return (1 + crc32(name.encode())) * NAMED if name else 0


# The kinds of connection notices (`Notice`), which are delivered like messages.
CONNECTED: Final = -1
DISCONNECTED: Final = -2
REFUSED: Final = -3


class Delivery(NamedTuple):
    """The event in which a message reaches the node `dst` at the time `due`.

    The same event type notifies a node that a TCP connection has opened or closed.
    """

    due: int
    dst: int
    cls: int  # DELIVERY
    src: int
    counter: int  # The sender's sequence number.
    body: Any
    kind: int  # The bit field described above.
    sent: int
    size: int


# Equivalent to `Delivery(*items)`, but three times as fast.
delivery: Final[Callable[[Entry], Delivery]] = partial(tuple.__new__, Delivery)


def pop_events_awaiting_service(queue: list[Entry], node: int, generation: int) -> list[Entry]:
    """Remove and return the messages and requests queued at a busy node, oldest first."""
    waiting = [
        event
        for event in queue
        if event[FIELD_NODE] == node
        and event[FIELD_CLASS] == TIMER
        and event[FIELD_TAG] == SERVED
        and event[FIELD_GENERATION] == generation
    ]
    if waiting:
        queue[:] = [
            event
            for event in queue
            if event[FIELD_NODE] != node
            or event[FIELD_CLASS] != TIMER
            or event[FIELD_TAG] != SERVED
        ]
        # The list is changed in place, because the other nodes of a trial may share it.
        heapify(queue)
    return [event[FIELD_PAYLOAD] for event in sorted(waiting)]


def connections_ended_in_pause(waiting: list[Entry]) -> set[tuple[int, int]]:
    """Return the connections that peers closed or reopened while a process was paused.

    `waiting` has the events that arrived during the pause. Each connection is returned as (peer,
    hash of the connection's name).
    """
    return {
        (event[FIELD_SOURCE], connection_name_code(event[FIELD_BODY].name))
        for event in waiting
        if event[FIELD_CLASS] == DELIVERY
        and (
            event[FIELD_KIND] == DISCONNECTED
            or (event[FIELD_KIND] == CONNECTED and event[FIELD_BODY].hung_up < 0)
        )
    }
