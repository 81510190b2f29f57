"""The clean shutdown of a node: first its Sentinel, and then its Redis server.

Each process acts on SIGTERM at the next tick of its timer. The Sentinel just exits. Redis hands its
role to nobody, and takes these steps:

1. If a replica has not acknowledged the latest offset, Redis holds all writes, sends REPLCONF GETACK
   and waits for up to `shutdown_timeout`. The response to GETACK does not cover the GETACK itself,
   which also advances the offset, so the wait lasts until each replica's next periodic
   acknowledgement.
2. It syncs the append-only file, and saves a snapshot if `save` or `shutdown_on_sigterm` asks for one.
3. It exits, which fails the held writes. If the snapshot could not be saved, it keeps running
   instead, and executes them.

Sources: serverCron, prepareForShutdown, isReadyToShutdown and finishShutdown in server.c of Redis
7.0.15.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from capray.policies.redis.node_connections import SENTINEL, connection_name

if TYPE_CHECKING:
    from capray.policies.redis.replica import Redis

TICK_US = 100_000  # the period of serverCron at the default `hz` of 10


class Shutdown:
    """The steps from SIGTERM to the exit of one node's two processes."""

    def __init__(self, owner: Redis) -> None:
        self.owner = owner
        self.give_up_at = 0
        self.has_failed = False  # Whether Redis keeps running because it could not save.
        # The writes that wait while Redis is paused, or None if it is not paused.
        self.held: list[Callable[[], None]] | None = None

    def begin(self) -> None:
        """Send SIGTERM to the Sentinel, and to Redis once the Sentinel has exited."""
        self.owner.later(self.owner.stream.below(TICK_US), self._stop_both)

    def pause_writes(self) -> None:
        """Hold every write from now on, as CLIENT PAUSE WRITE does."""
        if self.held is None:
            self.held = []

    def stop_sentinel(self) -> None:
        """End the Sentinel, and close its connections."""
        owner = self.owner
        owner.sentinel.stop()
        owner.drop_sentinel_messages()
        for peer in owner.sentinel.sentinel_of:
            owner.close_named(peer, connection_name(SENTINEL, peer))

    def _stop_both(self) -> None:
        self.stop_sentinel()
        self.owner.later(self.owner.stream.below(TICK_US), self._prepare)

    def _prepare(self) -> None:
        owner = self.owner
        timeout_us = owner.settings.shutdown_timeout_us
        if not timeout_us or not owner.server.has_lagging_replica():
            self._finish()
            return
        self.pause_writes()
        self.give_up_at = owner.now + timeout_us
        owner.server.ask_for_acks()
        owner.later(TICK_US, self._wait_for_replicas)

    def _wait_for_replicas(self) -> None:
        if self.owner.server.has_lagging_replica() and self.owner.now < self.give_up_at:
            self.owner.later(TICK_US, self._wait_for_replicas)
        else:
            self._finish()

    def _finish(self) -> None:
        owner = self.owner
        if not owner.server.is_running:
            owner.finish_stop(sync=False)
        elif owner.is_disk_full and owner.settings.saves_at_shutdown:
            self.has_failed = True
            held, self.held = self.held or [], None
            for execute in held:
                execute()
        else:
            owner.server.shut_down()
            owner.route_server_messages()
            owner.finish_stop()
