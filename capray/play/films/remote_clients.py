"""The people of a story: clients on machines of their own, who walk from server to server.

Decides: who has a name, beside which server each stands, and which locks each takes for their own.
May not know: what a page shows of it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

import msgspec

from capray.measures.applications.locks import find_lock_holds
from capray.record.record import Operation, Record
from capray.scenario.scenario import Scenario
from capray.scenario.stories.story import Story

MOST_ALIKE = 3  # are shown one by one
STANDS_STILL, UNPLUGGED = "stands still", "is unplugged"


class FilmClient(msgspec.Struct, frozen=True, kw_only=True):
    """Somebody with a name. `stands`: since when beside which server, the one that was asked last
    (null: none was). `holds`: from when to when (null: to the end) they take which lock for their
    own. `ails`: from when to when (null: to the end) what is wrong with their machine. `beside`: on
    which node's side of a cut that machine is (null: outside of every cut)."""

    name: str
    stands: list[tuple[int, int | None]]
    holds: list[tuple[int, int | None, str]]
    ails: list[tuple[int, int | None, str]]
    beside: int | None


def names_of(story: Story, scenario: Scenario) -> list[str]:
    """The name of each client that has a machine of its own; "" of one among many alike."""
    alike = Counter(visitor.group for visitor in scenario.visitors)
    groups = [visitor.group for visitor in scenario.visitors]
    return [
        name if alike[group] <= MOST_ALIKE else "" for name, group in zip(story.people(), groups)
    ]


def build_film_clients(
    names: Sequence[str], stands: Sequence[list[tuple[int, int | None]]], record: Record
) -> list[FilmClient]:
    """Who has a name, from a trial's record and where its clients stood."""
    locks = find_lock_holds(record.history, record.end)
    return [
        FilmClient(
            name=name,
            stands=stands[number],
            holds=sorted(  # by their beginnings: nobody takes one lock twice at once
                (hold.since, hold.until if hold.until < record.end else None, lock)
                for lock, held in locks.items()
                for hold in held
                if hold.client == number
            ),
            ails=[
                (fault.at, fault.until, UNPLUGGED if fault.shape == "unplug" else STANDS_STILL)
                for fault in record.faults
                if record.nodes + number in fault.nodes
                and (fault.shape == "unplug" or fault.kind == "pause")
            ],
            beside=beside if (beside := record.visitors[number].beside) >= 0 else None,
        )
        for number, name in enumerate(names)
        if name
    ]


def without_lock_notifications(record: Record) -> Record:
    """The record with only what somebody asked for."""
    history = [operation for operation in record.history if not is_lock_notification(operation)]
    return msgspec.structs.replace(record, history=history)


def is_lock_notification(operation: Operation) -> bool:
    """Whether nobody asked: a client was told that its lock is lost, or its own after all."""
    unasked = operation.session is not None and operation.node is None and operation.type == "ok"
    return operation.f == "lost" or unasked
