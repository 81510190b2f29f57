"""The `postgres` policy, broken on purpose: PostgreSQL 15 manual, ch. 27."""

from typing import Any

from capray.policies.postgres.replica import Postgres
from capray.policies.postgres.server import Server
from capray.policies.postgres.wal import Status, Wal


class Impatient(Server):
    """Takes each commit for confirmed."""

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.senders.reached = lambda lsn: True  # type: ignore[method-assign]


class AnswersBeforeTheStandby(Postgres):
    """A synchronous commit does not wait. Violates 27.2.8, "each commit of a write transaction will
    wait until confirmation is received that the commit has been written to the write-ahead log on
    disk of both the primary and standby server"."""

    SERVER = Impatient


class Hasty(Server):
    """Reports as flushed what it has received."""

    def _on_wal(self, src: int, message: Wal) -> None:
        end = message.first + len(message.records) - 1
        self.owner.send(src, Status(message.timeline, end, end, self.replay.applied))
        super()._on_wal(src, message)


class StandbyAnswersBeforeItsDisk(Postgres):
    """The standby's walreceiver leaves its fsync (XLogWalRcvFlush) for later. Violates the same
    sentence: both hosts lose power, the standby is promoted, and the commit is nowhere."""

    SERVER = Hasty


class Keeper(Server):
    """Keeps its branch when it is rewound."""

    def rewind(self, timeline: int, forks: Any, upstream: int) -> None:
        entries = list(self.log.entries)
        super().rewind(timeline, forks, upstream)
        self.log.entries = entries


class ForgetsToTruncate(Postgres):
    """The rewound server keeps its branch. Violates pg_rewind's purpose ("synchronize a PostgreSQL
    data directory with another ... that was forked from it"): a deposed primary serves, and
    replays, what the new timeline never had."""

    SERVER = Keeper


class Forgetful(Server):
    """Does not replay its promotion."""

    def recover(self, what: str, timeline: int, body: Any) -> None:
        if what != "promoted":
            super().recover(what, timeline, body)


class ForgetsItsPromotion(Postgres):
    """A promotion is not replayed after a crash. Violates 26.3.5 (the timeline history file is
    durable before the new timeline is used): a promoted server comes back as the standby that it
    was, and nobody takes writes, or its branch meets the old one."""

    SERVER = Forgetful
