"""Describe the remote clients of a story, which the player draws as named people.

A remote client runs on its own host and may switch servers. For each named client, an animation
records the server that it uses, the locks that it believes it holds, and the periods in which its
host is paused or unplugged.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from capray.measures.applications.locks import find_lock_holds
from capray.record.record import Operation, Record
from capray.scenario.fault_kinds import kind_named
from capray.scenario.scenario import Scenario
from capray.scenario.stories.story import Story

MOST_ALIKE = 3  # The clients of a larger group are not drawn individually.
PAUSED, UNPLUGGED = "stands still", "is unplugged"


@dataclass(frozen=True, kw_only=True)
class AnimatedClient:
    """A named remote client in an animation. An end time of None means until the end of the
    animation.

    Attributes:
        name: The client's name in the story.
        servers_used: A (time, server) pair for each time at which the client switches to another
            server. The server is None until the client contacts one.
        holds: (start, end, lock) for each period in which the client believes it holds a lock.
        outages: (start, end, description) for each period in which its host is paused or unplugged.
        beside: The node whose side of a network partition the client is on, or None if partitions
            do not affect the client.
    """

    name: str
    servers_used: list[tuple[int, int | None]]
    holds: list[tuple[int, int | None, str]]
    outages: list[tuple[int, int | None, str]]
    beside: int | None


def names_of(story: Story, scenario: Scenario) -> list[str]:
    """Return the name of each remote client, or "" for a member of a group that is too large to
    draw individually.
    """
    alike = Counter(client.group for client in scenario.remote_clients)
    groups = [client.group for client in scenario.remote_clients]
    return [
        name if alike[group] <= MOST_ALIKE else "" for name, group in zip(story.people(), groups)
    ]


def build_animated_clients(
    names: Sequence[str], servers_used: Sequence[list[tuple[int, int | None]]], record: Record
) -> list[AnimatedClient]:
    """Return the servers, locks and outages of each named remote client, for the player to draw.

    `servers_used` has, for each client, the times at which it switched to another server.
    """
    locks = find_lock_holds(record.history, record.end)
    return [
        AnimatedClient(
            name=name,
            servers_used=servers_used[number],
            holds=sorted(  # The start decides the order, because a client's holds do not overlap.
                (hold.since, hold.until if hold.until < record.end else None, lock)
                for lock, held in locks.items()
                for hold in held
                if hold.client == number
            ),
            outages=[
                (fault.at, fault.until, UNPLUGGED if fault.shape == "unplug" else PAUSED)
                for fault in record.faults
                if record.nodes + number in fault.nodes
                and (fault.shape == "unplug" or kind_named(fault.kind).is_node_down)
            ],
            beside=beside if (beside := record.visitors[number].beside) >= 0 else None,
        )
        for number, name in enumerate(names)
        if name
    ]


def without_lock_notifications(record: Record) -> Record:
    """Return the record without lock notifications, so that its history has only client
    requests.
    """
    history = [operation for operation in record.history if not is_lock_notification(operation)]
    return msgspec.structs.replace(record, history=history)


def is_lock_notification(operation: Operation) -> bool:
    """Return whether `operation` is a notification rather than a request: a client learns that it
    has lost a lock, or that it holds the lock after all.
    """
    answered_locally = (
        operation.session is not None and operation.node is None and operation.type == "ok"
    )
    return operation.f == "lost" or answered_locally
