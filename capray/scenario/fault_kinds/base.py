"""`FaultKind`, the base class of all kinds of faults, and the parts of a kind's description.

A kind calls methods such as `cut` and `crash` on a `World`. `simulation/net/active_fault.py`
carries out these calls, and undoes them when the fault ends. Membership changes are not undone.

The class attributes tell the rest of capray how to treat the kind. All of them have defaults, so a
subclass that defines only `begin` works in scenarios, stories, `--fault`, searches and reports.

Two kinds of fault need further code:

- If the database decides what happens, derive the class from `OperatorAction`, and set
  `action_name`. Each policy that models the fault lists that name in `operator_actions` and handles
  it in `on_action`, and so does its real-server driver.
- If the fault needs a new effect in the simulator, add a method to `World` and `ActiveFault`, and a
  handler to `NODE_FAULT_HANDLERS`. Real servers refuse the fault until `RealFault` and
  `SUPPORTED_ACTIONS` have the method too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, Protocol

import msgspec

from capray.replica import MINUTE, Replica, Stream, majority

if TYPE_CHECKING:
    from capray.scenario.faults import Fault

Regions = tuple[str, ...]
Fields = dict[str, Any]  # Some fields of a `Fault`, as plain data.
# The milestones of a stopped node for which a procedure can wait, and how a note names each.
STARTED, PORT_OPEN, CAUGHT_UP = "started", "port", "caught-up"
AWAITED = {STARTED: "exit", PORT_OPEN: "open its port", CAUGHT_UP: "catch up"}
KILLED_AFTER_GRACE = "the grace period ended with SIGKILL"


class World(Protocol):
    """The state and the actions that a fault can use. `ActiveFault` implements and documents
    them.
    """

    fault: Fault
    nodes: int
    leader: int
    now: int
    struck: tuple[int, ...]
    stream: Stream

    def cut(self, where: str) -> None: ...
    def crash(self, *nodes: int, host: bool = False) -> None: ...
    def pause(self, *nodes: int) -> None: ...
    def slow(self, *nodes: int, factor: int = 1, service_us: int = 0) -> None: ...
    def skew(self, *nodes: int, offset_us: int) -> None: ...
    def fill_disk(self, *nodes: int) -> None: ...
    def change_members(self) -> None: ...
    def act(self, *nodes: int, what: str, process: str = "", to: int = -1) -> None: ...
    def stop(self, *nodes: int, grace_us: int = 0, switchover_first: bool = False) -> None: ...
    def run_procedure(self) -> None: ...
    def worsen(
        self,
        where: str,
        *,
        loss: float = 0.0,
        delay_us: int = 0,
        reordering: float = 0.0,
        duplication: float = 0.0,
        bandwidth: int = 0,
    ) -> None: ...


class ProcedureStep(NamedTuple):
    """One step of a procedure such as a rolling restart.

    Attributes:
        fault: The clean stop of one node, which begins at once and gets a window of its own.
        milestone: The key of AWAITED that this node must reach.
        pause_us: The further time until the next step.
    """

    fault: Fault
    milestone: str
    pause_us: int = 0

    @property
    def note(self) -> str:
        """The procedure's note for as long as this step has not reached its milestone."""
        return f"it is waiting for node {self.fault.nodes[0]} to {AWAITED[self.milestone]}"


class FaultWording(NamedTuple):
    """The phrases that describe one kind of fault.

    In the templates, `{who}` names the nodes, `{was}` and `{its}` agree with their number, `{kind}`
    is the kind's name, and `{process}` is the process that the fault names.

    Attributes:
        clause: The clause that describes a trial. `{manner}` says how strong the fault was.
        during: The label for the time in which the fault is active.
        struck: The adjective for an affected node.
        manner: The default for `{manner}`.
        state: The phrase that follows "with" in a sweep's headline.
        noun: The name of the fault in a sentence.
        begun: The line in a story's timeline at which the fault begins.
        ended: The line at which the fault ends, or "" if the end gets no line.
    """

    clause: str
    during: str = "during the fault"
    struck: str = "affected"
    manner: str = ""
    state: str = "{who} hit by {kind}"
    noun: str = "{kind} fault"
    begun: str = "{kind} {who}"
    ended: str = "{kind} ends on {who}"

    def of(self, kind: str, process: str = "") -> FaultWording:
        """Return the phrases with `{kind}` and `{process}` filled in."""
        name = kind.rpartition(":")[2]
        # Both names come from a record, and braces in them would act as placeholders later.
        name, process = (text.replace("{", "(").replace("}", ")") for text in (name, process))
        return FaultWording(
            *(it.replace("{kind}", name).replace("{process}", process) for it in self)
        )


class StoryStep(NamedTuple):
    """The step of a story that starts a fault.

    Attributes:
        form: The syntax, with the placeholders `{on}` for the node, `{by}` for an amount,
            `{newcomer}` for a second node and `{process}` for a process. A custom kind's form
            begins with `{kind}`.
        sentence: The step in everyday words for `capray play`. It has the same placeholders, and
            `{direction}` for the sign of the amount.
        example: The syntax for error messages, if `form` with the word NODE does not say enough.
        amount: The field of the fault that `{by}` sets. A field that ends in `_us` is a duration.
        ended_by: The step that ends the fault, such as `restart`.
        do: The value of `Step.do`, if it is not the kind's name.
    """

    form: str = "{kind} {on}"
    sentence: str = "The fault {kind} hits {on}."
    example: str = ""
    amount: str = ""
    ended_by: str = ""
    do: str = ""


class FaultTemplate(NamedTuple):
    """A value of the option `--fault`.

    Attributes:
        description: A description with the placeholders `{long}` for the duration, and `{who}` and
            `{whose}` for the affected node.
        usual_us: The default duration, or 0 if the fault takes no duration.
        fault: Returns the fields of the scenario's fault, given the duration.
        own_timing: Says what the duration means, if it is not how long the fault lasts.
        negative_description: The description for a negative value, or "" if none is accepted.
    """

    description: str
    usual_us: int = MINUTE
    fault: Callable[[int], Mapping[str, Any]] = lambda us: {}
    own_timing: str = ""
    negative_description: str = ""


class FaultSampler(NamedTuple):
    """The random choices with which `capray search` samples a fault for a cluster."""

    dice: Stream
    nodes: int
    has_leader: bool
    processes: tuple[str, ...] = ()

    def pick[T](self, values: Sequence[T]) -> T:
        """Sample one of `values`."""
        return values[self.dice.below(len(values))]

    def any_node(self) -> Fields:
        """Sample one node as a fault's target."""
        return {"nodes": [self.dice.below(self.nodes)]}

    def targets(self) -> Fields:
        """Sample a fault's targets: the leader, one node, a minority, a majority, all but one, or
        all.
        """
        way, nodes, most = self.dice.below(10), self.nodes, majority(self.nodes)
        if way < 4 and self.has_leader:
            return {"nodes": ["leader"]}
        count = (1, 1, 1, 1, 1, most - 1, most, most, nodes - 1, nodes)[way]
        left = list(range(nodes))
        return {"nodes": sorted(left.pop(self.dice.below(len(left))) for _ in range(max(1, count)))}


class SearchChoice(NamedTuple):
    """A value of `capray search --fault`. If several kinds share a name, the search picks one.

    Attributes:
        name: The value, or "" for the kind's name.
        weight: How often a search without `--fault` picks this value. With 0, it never does.
        draw: Samples the fault's fields, apart from its timing.
        on_leader: The fields of faults that disable a leader until it is replaced.
    """

    name: str = ""
    weight: int = 0
    draw: Callable[[FaultSampler], Fields] = FaultSampler.targets
    on_leader: tuple[Fields, ...] = ()


class FaultKind(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The base class of fault kinds. A subclass's fields are its settings and need defaults.

    For a built-in kind, the first paragraph of the docstring is its description in docs/faults.md.

    Attributes:
        takes: The fields of `Fault` that this kind uses.
        at_leader: Whether a fault without `nodes` targets the leader.
        can_hit_clients: Whether `nodes` may name a remote client.
        is_node_down: Whether an affected node responds to nobody. The metrics then expect nothing
            of the node.
        can_stop_node: Whether an affected node is down, or may go down because of the fault.
        restarts_from_disk: Whether the node loses its memory, and recovers from a disk that
            survives.
        ends_process: Whether the process is down until the fault ends, after a crash or a stop.
        is_planned: Whether an operator causes the fault, and so looks up the current leader first.
        is_procedure: Whether the fault consists of the steps that `next_step` returns.
        loses_unsynced_writes: Whether the disk keeps only what was synced.
        changes_members: Whether the fault is a membership change.
        adds_member: Whether a node joins the cluster.
        erases_disk: Whether the node returns with an empty disk.
        is_command: Whether the fault is a command whose consequences outlast it, so that reports
            do not state its duration.
        only_sets_clock: Whether the fault changes nothing but a wall clock.
        can_delay_responses: Whether a client may learn late that it has lost a lock.
        guarantee_group: The group of faults whose documented guarantees apply, which is `network`,
            `crash`, `pause`, `clock`, or "" for a database's general guarantees.
        wording: The phrases for reports.
        story_step: The step in stories.
        named_faults: The values of `--fault`. By default, the kind's name hits the leader.
        search_choices: The values of `capray search --fault`.
    """

    takes: ClassVar[tuple[str, ...]] = ("nodes",)
    at_leader: ClassVar[bool] = False
    can_hit_clients: ClassVar[bool] = False
    is_node_down: ClassVar[bool] = False
    can_stop_node: ClassVar[bool] = False
    restarts_from_disk: ClassVar[bool] = False
    ends_process: ClassVar[bool] = False
    is_planned: ClassVar[bool] = False
    is_procedure: ClassVar[bool] = False
    loses_unsynced_writes: ClassVar[bool] = False
    changes_members: ClassVar[bool] = False
    adds_member: ClassVar[bool] = False
    erases_disk: ClassVar[bool] = False
    is_command: ClassVar[bool] = False
    only_sets_clock: ClassVar[bool] = False
    can_delay_responses: ClassVar[bool] = True
    guarantee_group: ClassVar[str] = ""
    wording: ClassVar[FaultWording] = FaultWording("The fault {kind} hit {who}")
    story_step: ClassVar[StoryStep] = StoryStep()
    named_faults: ClassVar[Mapping[str, FaultTemplate]] = {}
    search_choices: ClassVar[tuple[SearchChoice, ...]] = (SearchChoice(),)

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        """Return an error message for each invalid field of `fault` in a cluster of `count`
        nodes.
        """
        return []

    @classmethod
    def policy_problems(cls, fault: Fault, policy: type[Replica], name: str) -> list[str]:
        """Return an error message if the policy called `name` does not model `fault`."""
        return []

    @classmethod
    def describe_strength(cls, fault: Fault) -> str:
        """Return the text for `{manner}` in the kind's wording, or "" for its default."""
        return ""

    @classmethod
    def simplify(cls, fault: Fields) -> Iterator[Fields]:
        """Yield milder faults, which a search tries while it minimizes a counterexample."""
        return iter(())

    def overrun_us(self, fault: Fault, nodes: int, start_us: int) -> int:
        """Return how long a trial waits beyond `for`, if a server needs `start_us` to start."""
        return 0

    def next_step(
        self, fault: Fault, leader: int, left: tuple[int, ...], now: int
    ) -> ProcedureStep:
        """Return a procedure's next step, for one of the nodes that are `left`."""
        raise TypeError(f"the fault {fault.kind} calls run_procedure() without a next_step()")

    def begin(self, world: World) -> None:
        """Apply the fault through `world`. A periodic fault calls this each time it switches on."""
        raise NotImplementedError

    def end(self, world: World) -> None:
        """Do any final work when the fault ends, before its actions are undone."""
