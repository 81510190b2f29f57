"""The kinds of faults. Each is a class that describes the fault and says what it does (`base.py`).

`KINDS` lists the built-in kinds. A package can register further kinds as entry points in the group
`capray.faults`, and a scenario can name any subclass of `FaultKind` as `module:Class`. Other code
never tests a kind's name. It reads the attributes of `kind_named(name)` instead.
"""

import sys
from collections.abc import Iterator
from functools import cache
from importlib.metadata import entry_points

from capray.errors import invalid_value, unknown_name
from capray.replica.user_modules import import_user_module
from capray.scenario.fault_kinds.actions import CrashOneProcess, OperatorAction, Promote, Switchover
from capray.scenario.fault_kinds.base import (
    FaultKind,
    FaultSampler,
    FaultTemplate,
    FaultWording,
    Regions,
    SearchChoice,
    StoryStep,
    World,
)
from capray.scenario.fault_kinds.membership import (
    AddNode,
    ForceNewCluster,
    MembershipChange,
    RemoveNode,
    ReplaceNode,
    WipeDisk,
)
from capray.scenario.fault_kinds.network import Partition, WorseLinks
from capray.scenario.fault_kinds.nodes import CrashHost, CrashProcess, DiskFull, Pause, Skew, Slow
from capray.scenario.fault_kinds.planned import RollingRestart, Stop

__all__ = [
    "KINDS",
    "FaultKind",
    "FaultSampler",
    "FaultTemplate",
    "FaultWording",
    "KindsWith",
    "MembershipChange",
    "OperatorAction",
    "Regions",
    "SearchChoice",
    "StoryStep",
    "World",
]

KINDS: dict[str, type[FaultKind]] = {
    "partition": Partition,
    "crash-process": CrashProcess,
    "crash-host": CrashHost,
    "pause": Pause,
    "slow": Slow,
    "skew": Skew,
    "link": WorseLinks,
    "disk-full": DiskFull,
    "add": AddNode,
    "remove": RemoveNode,
    "replace": ReplaceNode,
    "wipe": WipeDisk,
    "force-new-cluster": ForceNewCluster,
    "switchover": Switchover,
    "promote": Promote,
    "crash-one-process": CrashOneProcess,
    "stop": Stop,
    "rolling-restart": RollingRestart,
}
RECEIVED: dict[str, type] = {}  # Custom fault classes that were sent along with a scenario.


@cache
def _entry_points() -> dict[str, str]:
    return {point.name: point.value for point in entry_points(group="capray.faults")}


def load_user_fault_kind(name: str) -> type[FaultKind]:
    """Import the fault class that is installed as `name` or called `module:Class`.

    Raises InputError.
    """
    if name in RECEIVED:
        return RECEIVED[name]
    module, _, attribute = (name if ":" in name else _entry_points().get(name, "")).partition(":")
    if not attribute:
        known = [*KINDS, *_entry_points()]
        raise unknown_name(
            "fault.kind", name, known, "a kind of fault", also="module:Class of your own"
        )
    kind_class = getattr(import_user_module("fault.kind", name, module), attribute, None)
    if not (isinstance(kind_class, type) and issubclass(kind_class, FaultKind)):
        raise invalid_value(
            "fault.kind", name, "a subclass of capray.scenario.fault_kinds.FaultKind"
        )
    return kind_class


def kinds_offering(name: str) -> dict[str, type[FaultKind]]:
    """Return the custom kinds that may define `name`, a step or a value of `--fault`.

    These are the class itself for `module:Class`, and otherwise all installed kinds.
    """
    names = [name] if ":" in name else _entry_points()
    return {kind: load_user_fault_kind(kind) for kind in names if kind not in KINDS}


def kind_named(name: str) -> type[FaultKind]:
    """Return the class that describes the kind `name`, or `FaultKind` if the kind is unknown.

    The name may come from a stored or imported result, so it never causes the import of a module
    that the name itself selects.

    >>> kind_named("pause").is_node_down, kind_named("absent:Storm").is_node_down
    (True, False)
    """
    if known := KINDS.get(name) or RECEIVED.get(name):
        return known
    module, _, attribute = name.partition(":")
    if not attribute:
        return load_user_fault_kind(name) if name in _entry_points() else FaultKind
    found = getattr(sys.modules.get(module), attribute, None)
    return found if isinstance(found, type) and issubclass(found, FaultKind) else FaultKind


class KindsWith:
    """The names of the kinds for which an attribute of `FaultKind` is true.

    The operator `in` also knows custom kinds, whereas iteration yields only the built-in kinds.

    >>> "crash-host" in KindsWith("is_node_down"), list(KindsWith("erases_disk"))
    (True, ['wipe'])
    """

    def __init__(self, fact: str) -> None:
        self.fact = fact

    def __contains__(self, name: object) -> bool:
        return bool(getattr(kind_named(str(name)), self.fact))

    def __iter__(self) -> Iterator[str]:
        return (name for name in KINDS if name in self)
