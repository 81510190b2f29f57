"""A kind of fault that only TinyKV has."""

from typing import ClassVar

from capray.scenario.fault_kinds import FaultKind, FaultTemplate, FaultWording, StoryStep, World


class Compaction(FaultKind, frozen=True):
    """The server does nothing else while it compacts its log."""

    at_leader = is_node_down = can_stop_node = True
    guarantee_group = "pause"
    wording = FaultWording("{who} compacted {its} log", "while compacting", noun="log compaction")
    story_step = StoryStep("{kind} at {on}", "{on} is busy with tidying up.")
    named_faults: ClassVar = {"compaction": FaultTemplate("{who} compacts its log for {long}")}

    def begin(self, world: World) -> None:
        world.pause(*world.struck)
