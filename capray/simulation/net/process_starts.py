"""Start the processes that were stopped cleanly, and take the steps of rolling restarts.

A stopped process starts once its fault has ended and it has exited, whichever is later, and then
needs the scenario's start time. nodes/planned_stops.py has the node's part of a stop.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.scenario.fault_kinds.base import STARTED, ProcedureStep
from capray.simulation.net.active_fault import KEEP_DOWN

if TYPE_CHECKING:
    from capray.simulation.net.network import Network


class ProcessStarts:
    """The cleanly stopped processes of one trial that are waiting to start again.

    A fault is identified by its index in `Network.fault_windows`.
    """

    def __init__(self, network: Network) -> None:
        self.network = network
        self.awaiting_exit: dict[int, list[int]] = {}  # The ended stops of each running process.
        self.due: dict[int, int] = {}  # When each starting process will be up.
        self.last_start: dict[int, int] = {}  # When each node's process last started again.
        self.steps: dict[int, tuple[int, ProcedureStep]] = {}  # (procedure, step) for each stop.
        self.is_taking_step = False  # Whether a procedure is beginning a stop right now.

    def request(self, t: int, node: int, stop: int) -> None:
        """Start a stopped node's process again, as soon as the old process has exited."""
        self.awaiting_exit.setdefault(node, []).append(stop)
        if self.network.processes_down >> node & 1:
            self.note_exit(t, node)

    def note_exit(self, t: int, node: int) -> None:
        """Schedule the restart of a process that has just exited, if a restart was requested."""
        if node in self.awaiting_exit:
            self.due[node] = t + self.network.scenario.start_after_stop_us(self.network.seed)
            self.network.timers.add(self.due[node], "start", node)
            for stop in self.awaiting_exit.pop(node):
                self.note_milestone(t, stop, STARTED)

    def note_removal(self, t: int, node: int) -> None:
        """Let a rolling restart continue if it was waiting for a node that left the cluster."""
        for stop, (_, step) in list(self.steps.items()):
            if node in step.fault.nodes:
                self.note_milestone(t, stop, step.milestone)

    def cancel(self, node: int) -> None:
        """Cancel a stopped node's scheduled start, because a crash fault restarts it instead."""
        self.due.pop(node, None)

    def start_process(self, t: int, node: int) -> None:
        """Bring a stopped process up, now that its start-up delay is over.

        If another fault keeps the node down, the process starts when that fault ends.
        """
        network = self.network
        if self.due.get(node) != t:
            return
        del self.due[node]
        if not network.faults_on_node(node, KEEP_DOWN):
            network.restart(t, node)
            network.queue_fault_event_for_node(t, node, "end-stop")

    def note_milestone(self, t: int, stop: int, milestone: str) -> None:
        """Continue a rolling restart if it was waiting for a restarted node to reach `milestone`.

        An example of a milestone is that the node has opened its client port.
        """
        if stop in self.steps and self.steps[stop][1].milestone == milestone:
            procedure, step = self.steps.pop(stop)
            self.network.fault_windows[procedure].note = "its last step is not over"
            self.network.timers.add(t + step.pause_us, "step", procedure)

    def take_next_step(self, t: int, index: int) -> None:
        """Stop the next node of a rolling restart, or end that fault if no node is left."""
        network = self.network
        procedure = network.active_faults[index]
        window = procedure.window
        fault = procedure.fault
        procedure.nodes_left = tuple(
            [node for node in procedure.nodes_left if node not in network.non_members]
        )
        if not procedure.nodes_left:
            window.note = ""
            network.end_fault(t, index)
            return
        leader = network.current_leader(fault.shard)
        step = procedure.fault_kind.next_step(fault, leader, procedure.nodes_left, t)
        procedure.nodes_left = tuple([n for n in procedure.nodes_left if n not in step.fault.nodes])
        window.note = step.note
        window.touched["steps"] = window.touched.get("steps", 0) + 1
        self.is_taking_step = True
        stop = network.begin_fault(t, step.fault)
        self.is_taking_step = False
        network.fault_windows[stop].step_of = index
        self.steps[stop] = index, step
