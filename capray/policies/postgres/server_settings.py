"""A PostgreSQL server's own settings: postgresql.conf's words, each
with its default and its source."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Literal

from msgspec import Meta

from capray.errors import describe_failed_checks
from capray.policies.common.transactions.settings import TransactionSettings
from capray.policies.postgres.standby_names import Names

Time = Annotated[int, Meta(ge=1)]  # microseconds
Check = tuple[str, bool, str]  # a setting, whether its value is accepted, what is


class ServerSettings(TransactionSettings, frozen=True):
    """Names and defaults of postgresql.conf in version 15.

    server: the node that is primary at first; an index from 0; by choice: node 0
    standby: the standby's node; an index from 0, -1: none; by choice: none
    standbys: the nodes of several standbys, in place of `standby`; by choice: none
    synchronous_commit: what a commit waits for: the standbys' disks, their replay, their memory
        (where there is a synchronous one), this server's disk, nothing; manual 20.5.1: on
    standby_reads: whether the standby's own clients read there (hot_standby, manual 20.6.3: on,
        allows it); by choice: no
    busy: whether a process that wakes now and then waits milliseconds for a processor, to replay
        the log or to end a COMMIT; as on the measured machine: yes
    query_at: when a long query begins at each standby; microseconds; by choice: 0
    query_for: how long it runs; microseconds, 0: there is none; by choice: none
    vacuum_at: when the primary's VACUUM removes rows that it needs; microseconds, 0: never; by
        choice: never
    max_standby_streaming_delay: how long replay waits for such a query before it is cancelled;
        microseconds, -1: for ever; manual 20.6.3: 30 s
    hot_standby_feedback: whether standbys tell the primary what they still need, so that VACUUM
        leaves it; manual 20.6.3: off
    wal_receiver_timeout: silence after which a standby drops its connection; microseconds; manual
        20.6.3: 60 s
    wal_sender_timeout: silence after which a primary drops its standby; microseconds; manual
        20.6.1: 60 s
    wal_receiver_status_interval: a standby reports at least this often; microseconds; manual
        20.6.3: 10 s
    wal_retrieve_retry_interval: the least time between a standby's attempts to connect;
        microseconds; manual 20.6.3: 5 s
    database_size: what a new standby copies first, beside the clients' rows; bytes; 39 MB: an empty
        one, as measured
    backup_rate: how fast; bytes a second; pg_basebackup --max-rate: no limit; by choice 100 MB, a
        gigabit link's
    backup_checkpoint: how long the checkpoint before it takes; microseconds; by choice 0, as with
        --checkpoint=fast; the default, spread, takes up to 270 s
    replication_slots: whether the primary keeps the log for as long as a standby lacks it
        (primary_slot_name, manual 20.6.3: none)
    wal_kept: else for how long: a standby that lacks older records is never sent any; microseconds,
        0: for ever; really wal_keep_size and the checkpoints decide it; by choice: for ever
    query_timeout: a driver gives up a query that was sent; microseconds; 1 s as the clients of the
        measured run (docs/measured-servers.md)
    connect_timeout: a driver gives up a request that it could not send; microseconds; 0.9 s: within
        the clients' 1 s deadline
    """

    server: int = 0
    standby: int = -1
    standbys: tuple[int, ...] = ()
    synchronous_commit: Literal["on", "remote_apply", "remote_write", "local", "off"] = "on"
    standby_reads: bool = False
    busy: bool = True
    query_at_us: int = 0
    query_for_us: int = 0
    vacuum_at_us: int = 0
    max_standby_streaming_delay_us: int = 30_000_000
    hot_standby_feedback: bool = False
    wal_receiver_timeout_us: Time = 60_000_000
    wal_sender_timeout_us: Time = 60_000_000
    wal_receiver_status_interval_us: Time = 10_000_000
    wal_retrieve_retry_interval_us: Time = 5_000_000
    database_size: Annotated[int, Meta(ge=0)] = 39_000_000
    backup_rate: Annotated[int, Meta(ge=1)] = 100_000_000
    backup_checkpoint_us: int = 0
    replication_slots: bool = False
    wal_kept_us: int = 0
    query_timeout_us: Time = 1_000_000
    connect_timeout_us: Time = 900_000

    @property
    def all_standbys(self) -> tuple[int, ...]:
        """Their nodes."""
        return self.standbys or ((self.standby,) if self.standby >= 0 else ())

    @property
    def names(self) -> Names | None:
        """synchronous_standby_names at first."""
        return None

    @property
    def keeps_names(self) -> bool:
        """Whether a server that was promoted waits for them before any standby has joined it."""
        return True

    def problems(self, nodes: int) -> list[str]:
        checks = self.checks(nodes)
        return describe_failed_checks(
            (name, getattr(self, name), fine, takes) for name, fine, takes in checks
        )

    def checks(self, nodes: int) -> Iterator[Check]:
        """The checks before a trial."""
        one, several = self.standby, self.standbys
        place = f"a node from 0 to {nodes - 1}"
        yield "server", 0 <= self.server < nodes, place
        fine = -1 <= one < nodes and one != self.server
        yield "standby", fine, f"-1 (none) or {place} other than the server"
        fine = are_distinct_nodes(several, nodes) and self.server not in several
        yield "standbys", fine, f"different nodes from 0 to {nodes - 1}, without the server"
        fine = not several or one in (-1, *several)
        yield "standbys", fine, "the nodes of all standbys, also the one that `standby` names"


def are_distinct_nodes(named: tuple[int, ...], nodes: int) -> bool:
    """Whether these are nodes, none of them twice."""
    return all(0 <= node < nodes for node in named) and len({*named}) == len(named)
