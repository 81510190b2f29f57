"""Released behaviour that a table of names cannot restore.

`imports.py` calls each function of `PATCHES` once, when the module of that name has been loaded.
"""

from __future__ import annotations

from importlib import import_module

from capray._compat.renamed.arguments import RENAMED_ARGUMENTS, accept_old_arguments
from capray._compat.renamed.study_options import OLD_STUDY_OPTIONS, restore_study_options

TYPE_CHECKING = False  # `import capray` is faster if it does not load the typing module.
if TYPE_CHECKING:
    from types import ModuleType
    from typing import Any


def accept_both_definition_orders(module: ModuleType) -> None:
    """Let `Definition` take its positional arguments in the order of any release.

    The first six fields never changed. In release c73122d `always` followed them, as it does now.
    Releases 56f84b6 and e2e06731 had `was` in front of `always`.
    """
    construct = module.Definition.__new__

    def new(
        cls: type,
        measure: str,
        of: str,
        text: str = "",
        source: str = "",
        how: str = "share",
        since: str = "",
        *later: Any,
        **named: Any,
    ) -> Any:
        if len(later) > 1:  # The second value is either the tuple `always` or the mapping `lines`.
            starts_with_was = not hasattr(later[1], "items")
        elif later and "was" not in named:  # `always` lists columns, which begin with `measure`.
            are_columns = all(name.startswith(measure) for name in later[0])
            starts_with_was = "always" in named or not (since and are_columns)
        else:
            starts_with_was = False
        if starts_with_was:
            return construct(
                cls, measure, of, text, source, how, since, *later[1:], was=later[0], **named
            )
        return construct(cls, measure, of, text, source, how, since, *later, **named)

    module.Definition.__new__ = staticmethod(new)


def restore_duration_section(module: ModuleType) -> None:
    """Give `SweepOverview` its method `longer`, whose section the report no longer shows."""

    def longer(self: Any) -> str:
        nodes, _ = self.shown
        partitions = [summary for (size, _), summary in self.cuts.items() if size == nodes]
        if len(partitions) < 2:
            return ""
        draw = import_module("capray.plotting.headline_figure.by_duration").draw_duration_panels
        return (
            "<section id=longer><h2>Results by partition duration</h2>"
            f"<div class=panels id=panels>{''.join(draw(partitions))}</div></section>"
        )

    module.SweepOverview.longer = longer


def restore_display_name_tables(module: ModuleType) -> None:
    """Fill the empty tables `names` and `plain_names` of a `Theme` from the profiles, on request."""

    def with_fallback(field: str) -> property:
        given, tables = getattr(module.Theme, field), "capray._compat.database_tables.display_names"
        return property(
            lambda it: given.__get__(it) or getattr(import_module(tables), field.upper())
        )

    module.Theme.names, module.Theme.plain_names = map(with_fallback, ("names", "plain_names"))


def restore_writer_methods(module: ModuleType) -> None:
    """Give `Results` the methods that moved to `ResultsWriter`, and hide them from completion."""
    reader = module.Results
    moved = {
        name: member
        for name, member in vars(module.ResultsWriter).items()
        if not name.startswith("__")
    }
    for name, member in moved.items():
        setattr(reader, name, member)
    reader.__dir__ = lambda results: set(object.__dir__(results)) - moved.keys()
    module.ResultsWriter.__dir__ = object.__dir__


def restore_started_fleets(module: ModuleType) -> None:
    """Give `Fleets` its attribute `fleets`, which starts a fixed list of fleets on first use."""

    def fleets(self: Any) -> Any:
        for machine in () if self.members else module.choose_machines_for_fleets(self.number):
            title = self.title_of_next_fleet()
            options = self.nodes_per_actor, self.placement, title, machine, self.ray_calls
            self.members.append(module.Fleet(*options))
        return self.members

    module.Fleets.fleets = property(fleets)


def restore_study(module: ModuleType) -> None:
    """Give a study its old options, and also the old names of its parameters if it has any."""
    restore_study_options(module)
    if module.__name__ in RENAMED_ARGUMENTS:
        accept_old_arguments(module)


PATCHES = {
    "capray.ray_actors.fleet.fleets": restore_started_fleets,
    "capray.sweep.results": restore_writer_methods,
    **dict.fromkeys(RENAMED_ARGUMENTS, accept_old_arguments),
    **dict.fromkeys(OLD_STUDY_OPTIONS, restore_study),
    "capray.common.theme": restore_display_name_tables,
    "capray.plotting.pages.report_sections.first_screen": restore_duration_section,
    "capray.measures.definition": accept_both_definition_orders,
}
