"""Patroni's etcd client: endpoint failover, timeouts, the lease, and the cache of all keys.

Patroni reads every key from a local cache that a watch on one etcd member keeps up to date. While
that member is partitioned from the others, the cache goes stale unnoticed, because only writes and
lease renewals need the rest of the etcd cluster.

Sources: dcs/etcd.py (AbstractEtcdClientWithFailover), dcs/etcd3.py (KVCache, PatroniEtcd3Client)
and utils.py (Retry) of Patroni 3.0.2, and of 4.1.5 where noted.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import msgspec

from capray.policies.common.generator_threads import Thread, Wait, sleep
from capray.policies.patroni.etcd_keyspace import Cell, Command, Grant, Put
from capray.policies.patroni.etcd_member import (
    COMMANDS,
    WATCH,
    Answered,
    Call,
    Changed,
    ListMembers,
    Renew,
    Submit,
    Watch,
)
from capray.replica import LONG_AGO_US
from capray.replica import SECOND as SECOND_US

if TYPE_CHECKING:
    from capray.policies.patroni.replica import Patroni


class Unreachable(Exception):
    """Raised when etcd does not respond within retry_timeout (DCSError)."""


def calculate_timeouts(members: int, left_us: int) -> tuple[int, int, int]:
    """Divide the remaining time among the etcd members (_calculate_timeouts).

    Return the number of members to try, the timeout of each attempt, and the number of attempts for
    each member. All three are 0 if less than a second remains.
    """
    tries = 4 - min(members, 3)
    while members > 0:
        per_member_us = left_us // members
        if per_member_us >= SECOND_US:
            most = max(n for n in range(1, tries + 1) if n == 1 or per_member_us // n >= SECOND_US)
            return members, per_member_us // most, most
        members, tries = members - 1, 1
    return 0, 0, 0


class Client:
    """One Patroni agent's connection to etcd, with its lease and its cache of the keys."""

    def __init__(
        self, owner: Patroni, etcd: tuple[int, ...], lease: int, wake: Callable[[str], None]
    ) -> None:
        """Create a client for the members on the `etcd` nodes, starting with the first node.

        `lease` is the agent's lease ID, or 0 if it has none yet. `wake` is called with each key
        whose value changes.
        """
        self.owner = owner
        self.settings = owner.settings
        self.threads = owner.threads
        self.etcd = etcd
        self.base = etcd[0]
        self.wake = wake
        self.number = 0
        self.watch = 0  # the ID of the current watch
        self.ready = False
        self.is_failing = False  # whether the latest attempt to write or to renew has timed out
        self.refusals = 0  # how many members have refused a watch since the last update
        self.term = 0  # the latest Raft term that a member has reported (4.1.5)
        self.cells: dict[str, Cell] = {}
        self.lease = lease
        self.renewed_at = LONG_AGO_US
        self.skips_renewal = False
        self.connected: set[int] = set()  # the members with an open connection for commands
        # Patroni iterates over a set of URLs, whose order Python randomizes in each process.
        self.listing_order = sorted(etcd, key=lambda _: owner.stream.bits())
        self.listing = -1, 0  # the member and the ID of the latest request for the member list

    def _next_number(self) -> int:
        """Return a new request ID, derived from the clock so that a restart does not reuse IDs."""
        self.number = max(self.number + 1, self.owner.elapsed)
        return self.number

    # ---- the cache of all keys -------------------------------------------------------------------
    def start_watch(self, member: int) -> None:
        """Move the watch to `member`, and mark the cache as not ready.

        This follows set_base_uri and _restart_watcher.
        """
        self.owner.hang_up(self.base, WATCH)
        self.base, self.ready = member, False
        self.watch = self._next_number()
        self.owner.ask(member, Watch(self.watch))

    def watch_ended(self, member: int) -> None:
        """Rebuild the cache from the next member after the watch's connection was reset or refused.

        Once all members have refused, only `load` keeps trying (KVCache._build_cache).
        """
        if member == self.base and self.refusals < len(self.etcd):
            self.refusals += 1
            self.start_watch(self._after(member))

    def changed(self, src: int, message: Changed) -> None:
        """Apply a watch event to the cache, and call `wake` for each changed key.

        Version 4.1.5 instead moves to the next member if this member's Raft term is older than a
        term seen before (_check_cluster_raft_term).
        """
        if message.id != self.watch:
            return
        if self.settings.version == "4.1.5" and message.term < self.term:
            self.start_watch(self._after(src))
            return
        self.term = message.term
        before = self.cells
        self.cells = {} if message.all else dict(before)
        for key, value, revision, lease in message.changes:
            if value is None:
                self.cells.pop(key, None)
            else:
                self.cells[key] = Cell(value, revision, lease)
        self.ready, self.refusals = True, 0
        self.threads.tell("copy")
        for key, *_ in message.changes:
            if self.value(key) != (before[key].value if key in before else None):
                self.wake(key)

    def _after(self, member: int) -> int:
        return self.etcd[(self.etcd.index(member) + 1) % len(self.etcd)]

    def value(self, key: str) -> Any:
        """Return the cached value of `key`, or None if the key does not exist."""
        cell = self.cells.get(key)
        return None if cell is None else cell.value

    def load(self) -> Thread[None]:
        """Wait up to retry_timeout for the cache, or raise Unreachable (get_cluster,
        _wait_cache).
        """
        if not self.ready:
            yield Wait("copy", self.settings.retry_timeout_us)
        if not self.ready:
            self.start_watch(self._after(self.base))
            raise Unreachable

    # ---- calls -----------------------------------------------------------------------------------
    def answered(self, src: int, message: Answered) -> None:
        """Wake the call that waits for this response. An error response is left to time out."""
        if message.value is not None:
            self.threads.tell(("call", message.id), message.value)

    def connection_ended(self, member: int) -> None:
        """Note that a connection was refused or reset, which fails a request for the member list."""
        self.connected.discard(member)
        if self.listing[0] == member:
            self.threads.tell(("call", self.listing[1]), False)

    def _attempt(self, member: int, request: Call, attempt_us: int) -> Thread[Any]:
        """Send one request, and return the response, or None after a timeout.

        Connecting gets half of `attempt_us`, but at least a second (_prepare_common_parameters). A
        failure closes the connections to all members (http.clear).
        """
        self.owner.ask(member, request)
        connect_us = max(SECOND_US, attempt_us // 2)
        answer = yield Wait(("call", request.id), connect_us)
        is_connected = member == self.owner.node or member in self.connected
        if answer is None and is_connected and attempt_us > connect_us:
            answer = yield Wait(("call", request.id), attempt_us - connect_us)
        if answer is None:
            for peer in sorted({member, *self.connected}):
                self.owner.hang_up(peer, COMMANDS)
            self.connected.clear()
        return answer

    def _reload_members(self) -> Thread[None]:
        """Ask one member after another for the member list, until one responds.

        This follows _get_machines_list, which ignores the deadline of the call that it interrupts.
        """
        _, attempt_us, tries = calculate_timeouts(len(self.etcd), self.settings.retry_timeout_us)
        for member in self.listing_order:
            for _ in range(tries):
                request = ListMembers(self._next_number())
                self.listing = member, request.id
                if (yield from self._attempt(member, request, attempt_us)):
                    return

    def call(self, ask: Callable[[int], Call], until: int, reloads: bool = True) -> Thread[Any]:
        """Try the members in turn, and return the first response (api_execute).

        `ask` builds the request from its ID. Raises Unreachable at about the time `until`. With
        `reloads`, the member list is reloaded after a failed round and after a change of member.
        """
        pause = SECOND_US // 10
        count, attempt_us, tries = calculate_timeouts(len(self.etcd), until - self.owner.now)
        while count:
            order = [self.base, *(member for member in self.etcd if member != self.base)]
            for member in order[:count]:
                for _ in range(tries):
                    answer = yield from self._attempt(member, ask(self._next_number()), attempt_us)
                    self.is_failing = answer is None
                    if answer is None:
                        continue
                    if member != self.base:
                        self.start_watch(member)
                        if reloads:
                            yield from self._reload_members()
                    return answer
            if reloads:
                yield from self._reload_members()
            nap = pause + self.owner.stream.below(81) * (SECOND_US // 100)
            count, attempt_us, tries = calculate_timeouts(
                len(self.etcd), until - nap - self.owner.now
            )
            if count:
                yield from sleep(nap)
                pause *= 2
        self.start_watch(self.base)
        raise Unreachable

    def submit(self, command: Command, until: int = 0, reloads: bool = True) -> Thread[bool]:
        """Commit `command` through etcd's Raft log, and return whether its condition held.

        Raises Unreachable if etcd does not respond by `until`, or within retry_timeout if `until`
        is 0.
        """
        until = until or self.owner.now + self.settings.retry_timeout_us
        plain = msgspec.to_builtins(command)
        left = until - self.owner.now
        held = yield from self.call(lambda number: Submit(number, plain, left), until, reloads)
        return bool(held)

    def publish(self, key: str, value: Any, lease: int = 0) -> Thread[None]:
        """Write a key if its value or lease differs from the cache, and ignore a failure.

        The write gets one member's share of retry_timeout (catch_etcd_errors), but at least one
        second (_calculate_timeouts).
        """
        cell = self.cells.get(key)
        if cell is None or (cell.value, cell.lease) != (value, lease):
            until = self.owner.now + max(
                SECOND_US, self.settings.retry_timeout_us // len(self.etcd)
            )
            with suppress(Unreachable):
                yield from self.submit(Put(key, value, lease), until, reloads=False)

    def keep_lease(self, force: bool = False, until: int = 0) -> Thread[None]:
        """Renew the agent's lease, or get a new lease if it has expired (_do_refresh_lease).

        Without `force`, do nothing if the lease was renewed within the last loop_wait.
        """
        now = self.owner.now
        until = until or now + self.settings.retry_timeout_us
        is_fresh = self.lease and self.renewed_at + self.settings.loop_wait_us > now
        if self.skips_renewal or (is_fresh and not force):
            return
        if self.lease:
            lease = self.lease
            if not (yield from self.call(lambda number: Renew(number, lease), until)):
                self.lease = 0
        if not self.lease:
            lease = self.owner.now * max(64, self.owner.nodes) + self.owner.node + 1
            yield from self.submit(Grant(lease, self.settings.ttl_us), until)
            self.lease = lease
        self.renewed_at = self.owner.now
