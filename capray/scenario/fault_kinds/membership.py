"""The faults that change a cluster's membership (see `membership_changes.py`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from capray.replica import Replica
from capray.scenario.fault_kinds.base import (
    FaultKind,
    FaultSampler,
    FaultTemplate,
    FaultWording,
    Fields,
    Regions,
    SearchChoice,
    StoryStep,
    World,
)
from capray.scenario.membership_changes import change_problems, unsupported_change_problems

if TYPE_CHECKING:
    from capray.scenario.faults import Fault


def _sample_change(sampler: FaultSampler) -> Fields:
    return {**sampler.any_node(), "for_us": 0}


def _sample_replacement(sampler: FaultSampler) -> Fields:
    fault, nodes = _sample_change(sampler), sampler.nodes
    if nodes < 2:
        return {**fault, "kind": "pause", "for_us": 1}
    return {**fault, "by": (fault["nodes"][0] + sampler.dice.between(1, nodes - 1)) % nodes}


ADD_OR_REMOVE = SearchChoice("members", draw=_sample_change)


class MembershipChange(FaultKind, frozen=True):
    """A node is added, removed, replaced or wiped, or is forced to continue as a new cluster (see
    membership_changes.py).
    """

    takes = ("nodes", "by")
    at_leader = changes_members = True
    search_choices: ClassVar[tuple[SearchChoice, ...]] = (SearchChoice(draw=_sample_change),)

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        return change_problems(fault, count)

    @classmethod
    def policy_problems(cls, fault: Fault, policy: type[Replica], name: str) -> list[str]:
        return unsupported_change_problems([fault], name, policy.member_changes)

    def begin(self, world: World) -> None:
        world.change_members()


class AddNode(MembershipChange, frozen=True):
    """A new node starts with an empty disk and joins the cluster."""

    adds_member = True
    wording = FaultWording("{who} {was} added", state="{who} added", noun="node addition")
    story_step = StoryStep(
        sentence="{on} joins the cluster.", example="add NODE, which is not a member yet"
    )
    named_faults: ClassVar = {
        "add": FaultTemplate("node 1 joins the other nodes", 0, lambda us: {"nodes": [1]})
    }
    search_choices = (ADD_OR_REMOVE,)


class RemoveNode(MembershipChange, frozen=True):
    """A node is removed from the cluster."""

    wording = FaultWording("{who} {was} removed", state="{who} removed", noun="node removal")
    story_step = StoryStep(sentence="{on} leaves the cluster.", do="remove-member")
    named_faults: ClassVar = {"remove": FaultTemplate("{who} is removed from the cluster", 0)}
    search_choices = (ADD_OR_REMOVE,)


class ReplaceNode(MembershipChange, frozen=True):
    """The node `by` replaces a member, by the database's own procedure."""

    adds_member = True
    wording = FaultWording("{who} {was} replaced", state="{who} replaced", noun="node replacement")
    story_step = StoryStep("replace {on} by {newcomer}", "{newcomer} takes the place of {on}.")
    named_faults: ClassVar = {
        "replace": FaultTemplate("the spare node 1 replaces {who}", 0, lambda us: {"by": 1})
    }
    search_choices = (SearchChoice(draw=_sample_replacement),)


class WipeDisk(MembershipChange, frozen=True):
    """A node restarts with an empty disk after the duration `for`."""

    is_node_down = can_stop_node = erases_disk = True
    wording = FaultWording(
        "{who} lost {its} disk and {was} down",
        "while down",
        "wiped",
        state="{who} wiped",
        noun="disk loss",
        begun="disk wiped on {who}",
        ended="restart of {who} with an empty disk",
    )
    story_step = StoryStep(
        sentence="{on} loses its disk, and comes back empty.",
        example="wipe NODE, which erases the node's disk",
    )
    named_faults: ClassVar = {
        "wipe": FaultTemplate("{who} restarts with an empty disk after {long}")
    }
    search_choices = (SearchChoice(draw=FaultSampler.any_node),)


class ForceNewCluster(MembershipChange, frozen=True):
    """A node becomes a new cluster with a single member."""

    wording = FaultWording(
        "{who} formed a new cluster", state="{who} forming a new cluster", noun="forced new cluster"
    )
    story_step = StoryStep("force-new-cluster at {on}", "{on} is made a cluster of its own.")
    named_faults: ClassVar = {
        "force-new-cluster": FaultTemplate("{who} continues alone as a new cluster", 0)
    }
