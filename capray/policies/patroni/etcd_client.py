"""Patroni's client of etcd: patroni/dcs/etcd.py (AbstractEtcdClientWithFailover), etcd3.py
(KVCache, PatroniEtcd3Client), utils.py (Retry); 3.0.2, and 4.1.5 where a comment says so.

Decides: which member of etcd is asked, for how long, and what Patroni takes for the state of the
cluster.
May not know: PostgreSQL, who leads.

All keys are read from a copy that one member's watch keeps up to date. While that member is cut off
from the others the copy stands still, and nobody notices: only a command or a lease needs the
majority.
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
    Renew,
    Submit,
    Watch,
)
from capray.replica import LONG_AGO_US

if TYPE_CHECKING:
    from capray.policies.patroni.replica import Patroni

SECOND_US = 1_000_000


class Unreachable(Exception):
    """No answer within retry_timeout (DCSError)."""


def calculate_timeouts(members: int, left_us: int) -> tuple[int, int, int]:
    """How many members are asked in a round, for how long each, and how often
    (_calculate_timeouts)."""
    tries = 4 - min(members, 3)
    while members > 0:
        each = left_us // members
        if each >= SECOND_US:
            most = max(n for n in range(1, tries + 1) if n == 1 or each // n >= SECOND_US)
            return members, each // most, most
        members, tries = members - 1, 1
    return 0, 0, 0


class Client:
    """The store of truth as one Patroni sees it."""

    def __init__(
        self, owner: Patroni, etcd: tuple[int, ...], lease: int, wake: Callable[[str], None]
    ) -> None:
        """`etcd`: the nodes with a member, the one to begin with first; `lease`: its own, 0: none
        yet; `wake(key)` is called when a key has changed."""
        self.owner = owner
        self.settings = owner.settings
        self.threads = owner.threads
        self.etcd = etcd
        self.base = etcd[0]
        self.wake = wake
        self.number = 0
        self.watch = 0  # the number of the present one
        self.ready = False
        self.refusals = 0  # of members, since the copy was last made
        self.term = 0  # the newest that a member has told (4.1.5)
        self.cells: dict[str, Cell] = {}
        self.lease = lease
        self.renewed_at = LONG_AGO_US

    def _next_number(self) -> int:
        """By the clock: a late answer to an earlier process is not taken for this one's."""
        self.number = max(self.number + 1, self.owner.elapsed)
        return self.number

    # ---- the copy of all keys --------------------------------------------------------------------
    def start_watch(self, member: int) -> None:
        """Watch this member from now on (set_base_uri, _restart_watcher)."""
        self.owner.hang_up(self.base, WATCH)
        self.base, self.ready = member, False
        self.watch = self._next_number()
        self.owner.ask(member, Watch(self.watch))

    def watch_ended(self, member: int) -> None:
        """The watch's connection is reset, or refused: the copy is made anew at the next member
        (KVCache._build_cache). Once all have refused, `load` goes on trying."""
        if member == self.base and self.refusals < len(self.etcd):
            self.refusals += 1
            self.start_watch(self._after(member))

    def changed(self, src: int, message: Changed) -> None:
        """A watched member tells what is new. 4.1.5 leaves one alone whose Raft term is older than
        one that it has seen (_check_cluster_raft_term)."""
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
        """A key's value in the copy; None: no such key."""
        cell = self.cells.get(key)
        return None if cell is None else cell.value

    def load(self) -> Thread[None]:
        """The copy is there, or will be within retry_timeout (get_cluster, _wait_cache)."""
        if not self.ready:
            yield Wait("copy", self.settings.retry_timeout_us)
        if not self.ready:
            self.start_watch(self._after(self.base))
            raise Unreachable

    # ---- calls -----------------------------------------------------------------------------------
    def answered(self, src: int, message: Answered) -> None:
        """A member has answered."""
        if message.value is not None:
            self.threads.tell(("call", message.id), message.value)

    def call(self, ask: Callable[[int], Call], until: int) -> Thread[Any]:
        """Ask one member after the other until one answers (api_execute). Raises Unreachable at
        about `until`."""
        pause = SECOND_US // 10
        count, each, tries = calculate_timeouts(len(self.etcd), until - self.owner.now)
        while count:
            order = [self.base, *(member for member in self.etcd if member != self.base)]
            for member in order[:count]:
                for _ in range(tries):
                    # a silent host is given up when half of the time is over (Timeout(connect=...))
                    patience = each if member == self.owner.node else max(SECOND_US, each // 2)
                    number = self._next_number()
                    self.owner.ask(member, ask(number))
                    answer = yield Wait(("call", number), patience)
                    if answer is not None:
                        if member != self.base:
                            self.start_watch(member)
                        return answer
                    self.owner.hang_up(member, COMMANDS)
            nap = pause + self.owner.stream.below(81) * (SECOND_US // 100)
            count, each, tries = calculate_timeouts(len(self.etcd), until - nap - self.owner.now)
            if count:
                yield from sleep(nap)
                pause *= 2
        self.start_watch(self.base)
        raise Unreachable

    def submit(self, command: Command, until: int = 0) -> Thread[bool]:
        """A command for the log: whether its condition held."""
        until = until or self.owner.now + self.settings.retry_timeout_us
        plain = msgspec.to_builtins(command)
        left = until - self.owner.now
        return bool((yield from self.call(lambda number: Submit(number, plain, left), until)))

    def publish(self, key: str, value: Any, lease: int = 0) -> Thread[None]:
        """Write a key where its value or its lease is another, in one try (catch_etcd_errors),
        which has a second at least (_calculate_timeouts)."""
        cell = self.cells.get(key)
        if cell is None or (cell.value, cell.lease) != (value, lease):
            until = self.owner.now + max(
                SECOND_US, self.settings.retry_timeout_us // len(self.etcd)
            )
            with suppress(Unreachable):
                yield from self.submit(Put(key, value, lease), until)

    def keep_lease(self, force: bool = False, until: int = 0) -> Thread[None]:
        """Renew the own lease, or get a new one where it is over (_do_refresh_lease); with `force`
        also where that was done within the last loop_wait."""
        now = self.owner.now
        until = until or now + self.settings.retry_timeout_us
        if not force and self.lease and self.renewed_at + self.settings.loop_wait_us > now:
            return
        if self.lease:
            lease = self.lease
            if not (yield from self.call(lambda number: Renew(number, lease), until)):
                self.lease = 0
        if not self.lease:
            lease = self.owner.now * 64 + self.owner.node + 1
            yield from self.submit(Grant(lease, self.settings.ttl_us), until)
            self.lease = lease
        self.renewed_at = self.owner.now
