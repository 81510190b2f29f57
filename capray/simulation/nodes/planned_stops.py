"""A node's part of a clean stop: the signals, and the checks that follow the next start.

The network decides when the process starts again (net/process_starts.py). The node records the
times of the stop, and reports an open port and a replica that has caught up, for which a rolling
restart may be waiting. Trials without a clean stop never run this code.
"""

from typing import Final

from capray.record.record import FaultWindow, NodeStop
from capray.replica.actions import POLL_US, SWITCHOVER, Action
from capray.scenario.fault_kinds.base import CAUGHT_UP, KILLED_AFTER_GRACE, PORT_OPEN
from capray.simulation.events import FAULT
from capray.simulation.net.wire_interface import MILESTONE
from capray.simulation.nodes.process import Process

SIGTERM: Final = "sigterm"


class StoppableProcess(Process):
    """The part of a simulated node that handles a clean shutdown and the restart after it."""

    __slots__ = ()

    def begin_stop(
        self, t: int, fault: int, grace_us: int, switchover_first: bool, is_step: bool
    ) -> None:
        """Record the start of a clean shutdown, and send SIGTERM now or after a switchover."""
        start_us = self.scenario.start_after_stop_us(self.seed)
        stop = NodeStop(node=self.id, start_us=start_us, exited=None if self.up else t)
        window = FaultWindow(
            kind="stop", at=t, until=None, touched={"processes": int(self.up)}, stops=(stop,)
        )
        self.actions.append((fault, window))
        if self.is_non_member:
            window.until = t
            return
        is_first = not self.stopping
        self.stopping.append((fault, window, stop))
        if not self.up:
            return
        self.replica.is_in_rolling_restart = is_step
        if grace_us:
            self._schedule_event(t + grace_us, FAULT, "sigkill", self.generation, fault)
        if is_first and switchover_first and not self.paused:
            self.pre_stop_action = Action(SWITCHOVER, fault=fault)
            self.replica.now = self.clock(t)
            self.replica.on_action(self.pre_stop_action)
            self.apply_effects(t, self.replica.effects)
        elif is_first:
            self._schedule_event(t, FAULT, SIGTERM, self.generation)

    def _finish_action(self, t: int, action: Action, why: str = "") -> None:
        """Record the end of an operator's action, and send SIGTERM if a shutdown waited for it."""
        super()._finish_action(t, action, why)
        if self.stopping and action == self.pre_stop_action:
            self.pre_stop_action = None
            _, window, _ = self.stopping[0]
            window.note = f"the switchover failed, because {why}" if why else ""
            self._schedule_event(t, FAULT, SIGTERM, self.generation)

    def _abandon_actions(self, t: int) -> None:
        """End the operator's actions on a node that goes down, and record the time of its exit."""
        self.pre_stop_action = None
        super()._abandon_actions(t)
        for _, _, stop in self.stopping:
            if stop.exited is None:
                stop.exited = t

    def _exit(self, t: int, removed: bool) -> None:
        """Terminate the process. If the node has left the cluster, stop waiting for its restart."""
        super()._exit(t, removed)
        # A new node that exits because the cluster has refused it will not serve clients either.
        was_refused = any(event.what == "refused" and event.at == t for event in self.members)
        if removed or (was_refused and not self.stopping):
            for fault, window, _ in self.stopping + self.starting:
                window.until = window.until or t
                if not removed:  # After a removal, the network continues a rolling restart itself.
                    self._report_milestone(t, fault, PORT_OPEN)
                    self._report_milestone(t, fault, CAUGHT_UP)
            self.stopping = []
            self.starting = []

    def send_sigterm(self, t: int, generation: int) -> None:
        """Deliver SIGTERM to the replica, which then begins its clean shutdown.

        `generation` identifies the process that is to stop. Nothing happens if it has already
        ended.
        """
        if generation == self.generation:
            _, _, stop = self.stopping[0]
            stop.signalled = t
            self.replica.now = self.clock(t)
            self.replica.on_stop()
            self.apply_effects(t, self.replica.effects)

    def send_sigkill(self, t: int, generation: int, fault: int) -> None:
        """Kill a process that is still running at the end of the grace period for its shutdown."""
        if generation == self.generation:
            for number, window, _ in self.stopping:
                if number == fault:
                    window.note = KILLED_AFTER_GRACE
            self._exit(t, False)

    def watch_start(self, t: int) -> None:
        """Begin to check periodically whether a server is ready again after a clean restart."""
        for _, _, stop in self.stopping:
            stop.restarted = t
        self.starting += self.stopping
        self.stopping = []
        if self.starting:
            self._schedule_event(t, FAULT, "poll", self.generation)

    def poll_start(self, t: int, generation: int) -> None:
        """Check whether a restarted server accepts clients and has caught up, or poll again."""
        if generation != self.generation or self.stopping:
            return  # The next start begins to poll again.
        self.replica.now = self.clock(t)
        if not self.paused and self.replica.accepts_clients():
            has_caught_up = bool(self.replica.has_caught_up())
            for fault, window, stop in self.starting:
                if stop.port_open is None:
                    stop.port_open = window.until = t
                    self._report_milestone(t, fault, PORT_OPEN)
                if has_caught_up:
                    stop.caught_up = t
                    self._report_milestone(t, fault, CAUGHT_UP)
            if has_caught_up:
                self.starting = []
                return
        self._schedule_event(t + POLL_US, FAULT, "poll", generation)

    def _report_milestone(self, t: int, fault: int, milestone: str) -> None:
        self.wire.report_role_exit_or_sync(t, self.id, f"{MILESTONE}{fault} {milestone}")
