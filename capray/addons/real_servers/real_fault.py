"""Apply one fault of the schedule to real servers, and undo it when the fault ends.

`RealFault` implements the methods `cut`, `crash`, `pause`, `act`, `stop`, `run_procedure` and
`worsen` of `World`, which the simulation's `ActiveFault` implements in full. A built-in or custom
kind of fault runs unchanged if it calls only these methods. `plan.py` refuses other kinds, such as
clock skew.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import permutations
from typing import TYPE_CHECKING, Any, cast

from msgspec import UNSET

from capray.addons.real_servers.network.relay import Impairment, Relay
from capray.record.record import FaultWindow
from capray.replica import Action, Stream
from capray.replica.actions import FIRST_PROCESS, POLL_US
from capray.scenario.fault_kinds import KINDS, World
from capray.scenario.fault_kinds.base import CAUGHT_UP, PORT_OPEN, ProcedureStep
from capray.scenario.faults import Fault
from capray.scenario.partition_shapes import (
    LAG_US,
    NOBODY_LED,
    Pairs,
    ResolvedPartition,
    partition_from_links,
    partition_seed,
    resolve,
)

if TYPE_CHECKING:
    from capray.addons.real_servers.clean_stops import StopReport
    from capray.addons.real_servers.network_actor import RealNetworkActor

FAULT_ENDS, FAULT_BEGINS, REQUEST = range(3)  # The order of the events that are due at one instant.
HOST_LOST = "host lost"  # The state in which a fault holds a node whose machine has crashed.


class RealFault:
    """One fault from its start to its end, with the window that the record keeps of it."""

    def __init__(self, network: RealNetworkActor, fault: Fault) -> None:
        """Add the fault's window to the trial, without applying the fault yet."""
        self.network, self.fault, self.index = network, fault, len(network.windows)
        leader = network.find_leader()
        self.nodes, self.leader, self.now = network.scenario.nodes, leader or 0, fault.at_us
        self.struck = fault.targets(self.leader, {}, self.nodes, network.scenario.regions)
        earlier_custom_faults = sum(window.kind not in KINDS for window in network.windows)
        self.stream = Stream(network.plan.seed, "fault", earlier_custom_faults)
        earlier_kinds = [window.kind for window in network.windows]
        self.partition_seed = partition_seed(network.plan.seed, earlier_kinds)
        self.window = FaultWindow(
            kind=fault.kind,
            at=fault.at_us,
            until=None,
            shape=fault.shape if fault.kind == "partition" else "",
            note=NOBODY_LED if fault.seeks_leader and leader is None else "",
        )
        network.windows.append(self.window)
        self.rules: list[int] = []  # The network's rules that this fault has added.
        self.undo_steps: list[Callable[[], None]] = []
        self.is_applied = self.is_partitioning = False
        self.nodes_left: tuple[int, ...] = ()  # The nodes that a procedure has yet to restart.

    def start(self) -> None:
        """Apply the fault, and schedule its end and, if it has a period, its next change."""
        fault, network = self.fault, self.network
        self.window.at = network.now_us()
        self._apply(fault.at_us)
        # Adding a rule takes milliseconds. The window begins only when the fault certainly holds,
        # because one write that slipped through would look like an immediate failover.
        if not fault.what.is_planned:
            self.window.at = network.now_us()
        if fault.for_us:
            network.schedule(fault.at_us + fault.for_us, FAULT_ENDS, self.end)
        if fault.cycle_us:
            self._schedule_toggle(fault.at_us + fault.cycle_us)

    def end(self) -> None:
        """Close the window and undo the fault."""
        self.now = self.window.until = max(self.window.at, self.network.now_us())
        if self.is_applied:
            self.fault.what.end(cast(World, self))
        self._undo()

    def remove_rules(self) -> None:
        """Remove this fault's rules from the network, and count the packets that they affected."""
        while self.rules:
            self._count(self.network.links.remove(self.rules.pop()))

    def note_finished_actions(self, finished: list[tuple[int, int, str]]) -> None:
        """End the window early if all nodes have finished their actions, and note any refusal.

        Each entry of `finished` has a fault's index, a time and the reason for a refusal.
        """
        window, own = self.window, [(at, why) for index, at, why in finished if index == self.index]
        if own and len(own) == len(window.nodes):
            end = max(window.at, *(at for at, _ in own))
            window.until = end if window.until is None else min(window.until, end)
        window.note = next((why for _, why in own if why), window.note)

    def note_stops(self, stops: list[tuple[int, StopReport]]) -> None:
        """Add this fault's clean stops to the window, which lasts until their ports are open.

        Each entry of `stops` has a fault's index and one node's report.
        """
        window, own = self.window, [report for index, report in stops if index == self.index]
        if own:
            window.stops = tuple(report.times for report in own)
            ends = [stop.port_open for stop in window.stops if stop.port_open is not None]
            window.until = max(ends) if len(ends) == len(own) else None
            window.note = next((report.note for report in own if report.note), window.note)
            window.touched["processes"] = sum(report.was_running for report in own)

    def _take_next_step(self) -> None:
        """Stop this procedure's next node, or end the procedure if no node is left."""
        network, window = self.network, self.window
        if not self.nodes_left:
            window.note = ""
            self.end()
            return
        leader = network.find_leader(is_current=True)
        step = self.fault.what.next_step(
            self.fault, -1 if leader is None else leader, self.nodes_left, network.now_us()
        )
        self.nodes_left = tuple(node for node in self.nodes_left if node not in step.fault.nodes)
        window.note = step.note
        self._count({"steps": 1})
        stop = network.start_fault(step.fault)
        stop.window.step_of = self.index
        self._await_milestone(step, stop)

    def _await_milestone(self, step: ProcedureStep, stop: RealFault) -> None:
        """Schedule the next step of a rolling restart once the stopped node is ready.

        `step.milestone` says whether the node must have started, opened its port or caught up.
        Until then, this method polls the node.
        """
        network = self.network
        times = network.report_stop(stop.struck[0], stop.index).times
        # The start command comes when the stop's duration is over and the servers have exited.
        ended_us = stop.window.until
        started_us = ended_us and times.exited and max(ended_us, times.exited)
        stages = {PORT_OPEN: times.port_open, CAUGHT_UP: times.caught_up}
        if (reached_us := stages.get(step.milestone, started_us)) is None:
            ask_again = partial(self._await_milestone, step, stop)
            network.schedule(network.now_us() + POLL_US, FAULT_BEGINS, ask_again)
            return
        self.window.note = "its last step is not over"
        due_us = max(network.now_us(), reached_us + step.pause_us)
        network.schedule(due_us, FAULT_BEGINS, self._take_next_step)

    def _apply(self, due_us: int) -> None:
        self.now, self.is_applied = due_us, True
        self.fault.what.begin(cast(World, self))

    def _undo(self) -> None:
        self.is_applied = self.is_partitioning = False
        self.remove_rules()
        while self.undo_steps:
            self.undo_steps.pop(0)()

    def _schedule_toggle(self, due_us: int) -> None:
        self.network.schedule(due_us, FAULT_BEGINS, partial(self._toggle, due_us))

    def _toggle(self, due_us: int) -> None:
        """Switch a periodic fault, such as a flapping partition, on or off."""
        if self.window.until is not None:
            return
        if not self.is_applied:
            self._apply(due_us)
        else:
            if self.is_partitioning:
                self.network.lulls.append((self.index, due_us, due_us + self.fault.cycle_us))
            self._undo()
        self._schedule_toggle(due_us + self.fault.cycle_us)

    def _count(self, counts: dict[str, int]) -> None:
        self.window.touched = dict(Counter(self.window.touched) + Counter(counts))

    def _resolve(self, where: str) -> ResolvedPartition:
        named = self.struck if self.fault.nodes else ()
        return resolve(
            where,
            self.nodes,
            self.leader,
            named,
            self.network.scenario.regions,
            self.partition_seed,
            self.network.scenario.policy_class.has_leader,
        )

    def _block(self, links: Pairs) -> None:
        self.rules.append(self.network.block(links))

    def _note_affected_nodes(self, nodes: tuple[int, ...]) -> None:
        self.window.nodes = tuple(dict.fromkeys((*self.window.nodes, *nodes)))
        self._count({"processes": len(nodes)})

    # ---- the methods of `World` ------------------------------------------------------------------
    def cut(self, where: str) -> None:
        """Drop all packets on the links that `where` names."""
        partition, window = self._resolve(where), self.window
        if self.is_partitioning:
            partition = partition_from_links(self.nodes, (*window.blocked, *partition.blocked))
        self.is_partitioning = True
        window.groups, window.blocked = partition.groups, partition.blocked
        window.group_names = partition.names or UNSET
        window.nodes = window.nodes or partition.unplugged
        self._block(partition.first or partition.blocked)
        if partition.first:

            def widen() -> None:
                if self.is_partitioning:
                    self._block(partition.blocked)

            self.network.lulls.append((self.index, self.now, self.now + LAG_US))
            self.network.schedule(self.now + LAG_US, FAULT_BEGINS, widen)

    def crash(self, *nodes: int, host: bool = False) -> None:
        """Kill the servers of `nodes`. With `host`, their peers see only silence."""
        state = HOST_LOST if host else "crashed"
        self.network.hold(nodes, state)
        self.undo_steps.append(partial(self.network.release, nodes, state))
        self._note_affected_nodes(nodes)

    def pause(self, *nodes: int) -> None:
        """Stop the servers of `nodes` with SIGSTOP."""
        self.network.pause(nodes, self.index)
        self.undo_steps.append(partial(self.network.resume, nodes, self.index))
        self._note_affected_nodes(nodes)

    def act(self, *nodes: int, what: str, process: str = "", to: int = -1) -> None:
        """Let the database's driver carry out an action on `nodes`, or kill one process there."""
        if process == FIRST_PROCESS:
            process = self.network.scenario.policy_class.process_names[0]
        if process:
            self.window.process = process
        action = Action(what, process, self.index, to)
        self.network.act(nodes, action)
        self.undo_steps.append(partial(self.network.act, nodes, action, True))
        self._note_affected_nodes(nodes)

    def stop(self, *nodes: int, grace_us: int = 0, switchover_first: bool = False) -> None:
        """Shut the servers of `nodes` down cleanly, and kill them after `grace_us` unless that is 0.

        With `switchover_first`, a leader is asked to hand over before it gets the signal.
        """
        self.network.stop(nodes, self.index, grace_us, switchover_first)
        self.undo_steps.append(partial(self.network.release, nodes, "stopped"))
        self._note_affected_nodes(nodes)

    def run_procedure(self) -> None:
        """Run the kind's `next_step` for each node that the fault names, or else for each node."""
        named = self.struck if self.fault.nodes else tuple(range(self.nodes))
        self.nodes_left = self.window.nodes = named
        self._take_next_step()

    def worsen(self, where: str, **effects: Any) -> None:
        """Lose, delay, reorder or duplicate packets on the links that `where` names.

        If `where` is empty, this affects all links of the fault's nodes, or all links.
        """
        relay = self.network.links
        if not isinstance(relay, Relay):
            raise TypeError(f"the fault {self.fault.kind} did not call worsen() in its rehearsal")
        named = set(self.struck if self.fault.nodes else range(self.nodes))
        every_link = tuple(link for link in permutations(range(self.nodes), 2) if named & set(link))
        links = self._resolve(where).blocked if where else every_link
        self.rules.append(next(self.network.rule_numbers))
        relay.impair(self.rules[-1], Impairment(frozenset(links), **effects))
        self.window.nodes = tuple(sorted(set(self.window.nodes).union(*links)))
