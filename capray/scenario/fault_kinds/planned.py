"""The faults of planned maintenance: a clean stop, and a rolling restart that consists of stops.

The policy decides what SIGTERM does (`Replica.on_stop`). The simulator and the engine `real` both
take the steps of a rolling restart from `RollingRestart.next_step`, so they use the same order.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, ClassVar, Literal

import msgspec

from capray.errors import InputError, describe_failed_checks, duration_us
from capray.replica import SECOND, Replica
from capray.scenario.fault_kinds.actions import Switchover, timing_problems
from capray.scenario.fault_kinds.base import (
    CAUGHT_UP,
    PORT_OPEN,
    STARTED,
    FaultKind,
    FaultSampler,
    FaultTemplate,
    FaultWording,
    Fields,
    ProcedureStep,
    Regions,
    SearchChoice,
    StoryStep,
    World,
)

if TYPE_CHECKING:
    from capray.scenario.faults import Fault

# A trial without a fixed duration allows this long for a node to stop and later to catch up. It is
# the default grace period of Kubernetes.
ALLOWANCE_US = 30 * SECOND


class _Planned(FaultKind, frozen=True):
    """The base class of the faults that send SIGTERM."""

    grace_us: int = 0
    switchover_first: bool = False

    takes = ("nodes", "settings")
    is_planned = True
    guarantee_group = "crash"

    @classmethod
    def policy_problems(cls, fault: Fault, policy: type[Replica], name: str) -> list[str]:
        wants_switchover = getattr(fault.what, "switchover_first", False)
        is_known = Switchover.action_name in policy.operator_actions
        accepts = f"only false, because {name} has no command for a switchover"
        check = ("switchover_first", True, is_known or not wants_switchover, accepts)
        return describe_failed_checks([check], "fault.settings.")

    @classmethod
    def simplify(cls, fault: Fields) -> Iterator[Fields]:
        plain = {name: value for name, value in fault.items() if name != "settings"}
        for dropped in fault.get("settings", ()):
            kept = {name: value for name, value in fault["settings"].items() if name != dropped}
            yield {**plain, "settings": kept} if kept else plain


def _sample_stop(sampler: FaultSampler) -> Fields:
    grace = sampler.pick(("", "", "1s", "30s"))
    return {**sampler.targets(), **({"settings": {"grace": grace}} if grace else {})}


class Stop(_Planned, frozen=True):
    """The process gets SIGTERM and shuts down by the product's own rules. It is started again after
    the duration `for`, but never before it has exited. See [Planned restarts](planned-restarts.md).
    """

    at_leader = is_node_down = can_stop_node = ends_process = True
    wording = FaultWording(
        "{who} {was} stopped cleanly",
        "while stopped",
        "stopped",
        state="{who} stopped cleanly",
        noun="clean stop",
        begun="clean stop of {who}",
        ended="{who} accepts clients again",
    )
    story_step = StoryStep(sentence="{on} is asked to shut down.", ended_by="restart")
    named_faults: ClassVar = {
        "stop": FaultTemplate("{who} is stopped cleanly and started after {long}")
    }
    search_choices = (SearchChoice(draw=_sample_stop, on_leader=({"nodes": ["leader"]},)),)

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        check = ("period", fault.period_us, not fault.period_us, "no period for a clean stop")
        return describe_failed_checks([check], "fault.")

    def overrun_us(self, fault: Fault, nodes: int, start_us: int) -> int:
        if not fault.for_us:
            return 0
        return max(0, (self.grace_us or ALLOWANCE_US) - fault.for_us) + start_us

    def begin(self, world: World) -> None:
        world.stop(*world.struck, grace_us=self.grace_us, switchover_first=self.switchover_first)


def _sample_rolling_restart(sampler: FaultSampler) -> Fields:
    order = sampler.pick(("leader-last", "highest-first"))
    wait = sampler.pick((CAUGHT_UP, CAUGHT_UP, PORT_OPEN, "1s"))
    return {"for_us": 0, "settings": {"order": order, "wait": wait}}


class RollingRestart(_Planned, frozen=True):
    """One node after another is stopped cleanly and started again. By default, all nodes restart,
    the leader comes last, and each step waits until its replica has caught up. See
    [Planned restarts](planned-restarts.md).
    """

    order: Literal["leader-last", "highest-first"] = "leader-last"
    wait: str = CAUGHT_UP
    down_us: int = 0

    is_command = is_procedure = True
    wording = FaultWording(
        "The nodes were restarted one after another",
        "during the rolling restart",
        state="a rolling restart",
        noun="rolling restart",
        begun="rolling restart begins",
        ended="rolling restart ends",
    )
    story_step = StoryStep("rolling-restart", "The machines restart, one after another.")
    named_faults: ClassVar = {
        "rolling-restart": FaultTemplate("one node after another is restarted", 0)
    }
    search_choices = (SearchChoice(draw=_sample_rolling_restart),)

    @property
    def fixed_wait_us(self) -> int:
        """The time from one node's start to the next stop, or 0 if a step waits for an event."""
        return 0 if self.wait in (CAUGHT_UP, PORT_OPEN) else duration_us(self.wait, "wait")

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        try:
            is_valid = self.fixed_wait_us >= 0 and not self.wait.isdecimal()
        except InputError:
            is_valid = False
        accepts = f"{CAUGHT_UP}, {PORT_OPEN} or a duration with a unit, such as 30s"
        check = ("wait", self.wait, is_valid, accepts)
        return timing_problems(fault) + describe_failed_checks([check], "fault.settings.")

    def overrun_us(self, fault: Fault, nodes: int, start_us: int) -> int:
        step_us = max(ALLOWANCE_US, self.grace_us) + self.down_us + start_us + self.fixed_wait_us
        return (len(fault.nodes) or nodes) * step_us

    def begin(self, world: World) -> None:
        world.run_procedure()

    def next_step(
        self, fault: Fault, leader: int, left: tuple[int, ...], now: int
    ) -> ProcedureStep:
        is_leader_last = self.order == "leader-last"
        node = max(left, key=lambda node: (not (is_leader_last and node == leader), node))
        stop = msgspec.structs.replace(
            fault,
            kind="stop",
            at_us=now,
            for_us=max(1, self.down_us),  # With 0, the node would stay down.
            nodes=(node,),
            on="",
            on_role="",
            settings={"grace_us": self.grace_us, "switchover_first": self.switchover_first},
        )
        milestone = self.wait if self.wait in (CAUGHT_UP, PORT_OPEN) else STARTED
        return ProcedureStep(stop, milestone, self.fixed_wait_us)
