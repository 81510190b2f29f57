"""A real node's part of the fault `stop`: the signals, and the checks that follow the next start.

The stages and their recorded times are those of simulation/nodes/planned_stops.py. No method waits
for a server, so the network actor keeps following its schedule while a node shuts down or starts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import msgspec

from capray.addons.real_servers.database import POLL_TIMEOUT_S, describe_error
from capray.record.record import NodeStop
from capray.replica.actions import POLL_US, SWITCHOVER, Action
from capray.scenario.fault_kinds.base import KILLED_AFTER_GRACE

if TYPE_CHECKING:
    from capray.addons.real_servers.node import Node


class StopReport(msgspec.Struct):
    """What one fault's stop has done on one node so far."""

    times: NodeStop
    was_running: bool
    note: str = ""


class CleanStops:
    """The clean stops of one node. Faults are identified by the indexes of their windows."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.reports: dict[int, StopReport] = {}
        self.tasks: list[asyncio.Task[None]] = []  # The exit of the servers cancels these tasks.
        self.is_shutting_down = False
        self.is_start_due = False  # Whether the start command came before the servers had exited.

    def begin(self, fault: int, grace_us: int, switchover_first: bool) -> None:
        """Begin to shut the servers down, unless they are already down or shutting down."""
        node = self.node
        report = self.reports[fault] = StopReport(NodeStop(node=node.number), not node.outage)
        self.is_start_due = False
        if node.outage:
            self._mark("exited")
            return
        if not self.is_shutting_down:
            self._cancel_tasks()  # The next start begins to poll again.
            self.is_shutting_down = True
            hands_over = switchover_first and node.role == "leader" and node.unpaused.is_set()
            self.tasks.append(node.spawn(self._shut_down(fault, hands_over)))
        if grace_us:
            self.tasks.append(node.spawn(self._kill_after(grace_us, report)))

    def note_exit(self) -> None:
        """Record that the servers have ended, whether by a stop or by a crash."""
        self._cancel_tasks()
        self.is_shutting_down = self.is_start_due = False
        self._mark("exited")

    def note_start(self) -> None:
        """Record that the servers were launched, and poll them if a stop is still waiting."""
        self._mark("restarted")
        if any(report.times.caught_up is None for report in self.reports.values()):
            self.tasks.append(self.node.spawn(self._watch_start()))

    async def _shut_down(self, fault: int, hands_over: bool) -> None:
        node, report = self.node, self.reports[fault]
        if hands_over:
            try:
                await node.database.on_action(Action(SWITCHOVER, fault=fault))
            except Exception as error:  # noqa: BLE001 (Each client library has its own errors.)
                report.note = f"the switchover failed, because {describe_error(error)}"
        await node.unpaused.wait()
        self._mark("signalled", report)
        await node.servers.terminate(node.database.stop_signal)
        await self._exit()

    async def _kill_after(self, grace_us: int, report: StopReport) -> None:
        await asyncio.sleep(grace_us / 1e6)
        report.note = KILLED_AFTER_GRACE
        await self._exit()

    async def _exit(self) -> None:
        """Kill what is left of the servers, and start them again if that is already due."""
        node, is_start_due = self.node, self.is_start_due
        node.record_exit()
        await node.crash(False)
        if is_start_due:
            await node.restart()

    async def _watch_start(self) -> None:
        database = self.node.database
        for stage, check in (
            ("port_open", database.accepts_clients),
            ("caught_up", database.has_caught_up),
        ):
            if database.commands():  # A node that only runs a client has nothing to wait for.
                await self._wait_until(check)
            self._mark(stage)

    async def _wait_until(self, check: Callable[[], Awaitable[bool]]) -> None:
        noted = {""}
        while True:
            await self.node.unpaused.wait()
            try:
                async with asyncio.timeout(POLL_TIMEOUT_S):
                    if await check():
                        return
            except Exception as error:  # noqa: BLE001 (A starting server causes many errors.)
                if (text := describe_error(error)) not in noted:
                    noted.add(text)
                    self.node.servers.note(f"{check.__name__} reports {text!r}")
            await asyncio.sleep(POLL_US / 1e6)

    def _mark(self, stage: str, only: StopReport | None = None) -> None:
        """Record the present time for a stage of `NodeStop` in each stop that has not reached it."""
        now_us = self.node.now_us()
        for report in [only] if only else self.reports.values():
            if getattr(report.times, stage) is None and now_us <= self.node.scenario.end_us:
                setattr(report.times, stage, now_us)
                self.node.servers.note(f"the stop's stage {stage} came at {now_us / 1e6:.3f} s")

    def _cancel_tasks(self) -> None:
        while self.tasks:
            if (task := self.tasks.pop()) is not asyncio.current_task():
                task.cancel()
