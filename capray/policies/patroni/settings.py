"""Patroni's settings: the words of its documentation (dynamic configuration), each with its
default and its source; and PostgreSQL's own."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta
from msgspec.structs import replace

from capray.errors import show_us
from capray.policies.postgres.server_settings import Check, ServerSettings, Time, are_distinct_nodes

SECOND_US = 1_000_000
# The minimum values in Patroni 4.1.5 (config.py, _validate_and_adjust_timeouts).
LEAST_TTL_US, LEAST_LOOP_WAIT_US, LEAST_RETRY_TIMEOUT_US = 20_000_000, 1_000_000, 3_000_000


class PatroniSettings(ServerSettings, frozen=True):
    """Names and defaults of Patroni 3.0 and 4.1, which are the same but for `version`.

    version: 3.0.2 puts the leader key without comparing, and so can give it back to an old primary
        at heal; 4.1.5 compares (etcd3.py, _update_leader), and starts a primary that was killed as
        a primary again (ha.py, recover); by choice: the newer
    promotion: Patroni promotes a standby by itself; there is nothing else to choose
    etcd: the nodes with an etcd member (3.4), on the servers' machines or apart; by choice: all
        nodes that are there at first
    ttl: how long the leader key outlives its owner's last word; microseconds; Patroni: 30 s, and in
        4.1.5 20 s at least
    loop_wait: the time between two looks of an agent; microseconds; Patroni: 10 s
    retry_timeout: for how long etcd may be silent before a primary is demoted; microseconds;
        Patroni: 10 s
    primary_start_timeout: how long a leader's PostgreSQL may take to start, or to recover, before
        it gives way to a standby that could lead; microseconds, 0: as soon as it is down; Patroni:
        300 s
    maximum_lag_on_failover: a standby that lacks more of the log than this is not promoted; bytes,
        100 for each write; Patroni: 1 MB
    synchronous_mode: commits wait for one standby, and only that is promoted; Patroni: off
    synchronous_mode_strict: they wait also where no standby is there; Patroni: off
    failsafe_mode: without etcd a primary goes on while it reaches all other members; Patroni: off
    use_pg_rewind: an old primary drops what the new one has not, and follows; Patroni: off
    replication_slots: whether the primary keeps the log that a member lacks, for half an hour
        longer than it is one (3.0.2: no longer); Patroni use_slots: on
    kill_at: when the first primary's postmaster is killed, its Patroni and etcd living on;
        microseconds, 0: never; by choice: never
    start: how long a PostgreSQL takes to start, or a pg_rewind; microseconds; 1 s: as measured on a
        quiet machine of two processors, 1 to 2 s
    start_jitter: and up to so much more, by chance; microseconds; 1 s (3 to 12 s in all where the
        machine was busy)
    """

    usual: ClassVar = {
        "ttl loop_wait retry_timeout": ("30s 10s 10s", "20s 5s 5s", "60s 10s 20s"),
        "synchronous_mode": ("false", "true"),
        "use_pg_rewind": ("true",),
    }

    version: Literal["3.0.2", "4.1.5"] = "4.1.5"
    promotion: Literal["automatic"] = "automatic"
    etcd: tuple[int, ...] = ()
    ttl_us: Time = 30_000_000
    loop_wait_us: Time = 10_000_000
    retry_timeout_us: Time = 10_000_000
    primary_start_timeout_us: Annotated[int, Meta(ge=0)] = 300_000_000
    maximum_lag_on_failover: Annotated[int, Meta(ge=0)] = 1_048_576
    synchronous_mode: bool = False
    synchronous_mode_strict: bool = False
    failsafe_mode: bool = False
    use_pg_rewind: bool = False
    replication_slots: bool = True
    kill_at_us: int = 0
    start_us: Time = 1_000_000
    start_jitter_us: int = 1_000_000

    def servers(self, nodes: int) -> tuple[int, ...]:
        """The nodes with a PostgreSQL: all, unless standbys are named."""
        others = tuple(node for node in range(nodes) if node != self.server)
        return (self.server, *(self.all_standbys or others))

    def checks(self, nodes: int) -> Iterator[Check]:
        yield from super().checks(nodes)
        accepts = f"different nodes from 0 to {nodes - 1}, or nothing: all"
        yield "etcd", are_distinct_nodes(self.etcd, nodes), accepts
        fine = self.synchronous_mode or not self.synchronous_mode_strict
        yield "synchronous_mode_strict", fine, "true only beside synchronous_mode"

    def with_adjusted_timeouts(self) -> PatroniSettings:
        """Return these settings with the `ttl`, `loop_wait` and `retry_timeout` that Patroni uses.

        Since 3.2.0, Patroni raises each value to its minimum. If loop_wait + 2 x retry_timeout then
        exceeds ttl, Patroni shortens loop_wait, and shortens retry_timeout only if that is not
        enough (config.py, _validate_and_adjust_timeouts). Version 3.0.2 uses the values as given.
        """
        if self.version == "3.0.2":
            return self
        ttl = max(self.ttl_us, LEAST_TTL_US)
        loop_wait = max(self.loop_wait_us, LEAST_LOOP_WAIT_US)
        retry_timeout = max(self.retry_timeout_us, LEAST_RETRY_TIMEOUT_US)
        if LEAST_LOOP_WAIT_US + 2 * retry_timeout > ttl:
            loop_wait = LEAST_LOOP_WAIT_US
            retry_timeout = (ttl - loop_wait) // (2 * SECOND_US) * SECOND_US  # whole seconds
        else:
            loop_wait = min(loop_wait, ttl - 2 * retry_timeout)
        return replace(self, ttl_us=ttl, loop_wait_us=loop_wait, retry_timeout_us=retry_timeout)

    def input_notes(self) -> Iterator[str]:
        """Yield a note if Patroni adjusts the timeouts, as Patroni logs a warning."""
        adjusted = self.with_adjusted_timeouts()
        changes = [
            f"{name.removesuffix('_us')} from {show_us(given)} to {show_us(used)}"
            for name in ("ttl_us", "loop_wait_us", "retry_timeout_us")
            if (given := getattr(self, name)) != (used := getattr(adjusted, name))
        ]
        if changes:
            yield (
                f"Patroni {self.version} adjusts {', '.join(changes)}, because it requires "
                "ttl >= 20s, loop_wait >= 1s, retry_timeout >= 3s and "
                "loop_wait + 2 x retry_timeout <= ttl"
            )
