"""End a check of `--require` with its problems, or else with what the user had to accept."""

from collections.abc import Mapping, Sequence

from capray.addons.choose.constraints import Constraint
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.requirements import list_accepted, list_open_premises
from capray.commands.terminal.config_snippet import format_bullets
from capray.commands.terminal.wrap_and_progress import columns, wrap_line
from capray.common.theme import join_names
from capray.errors import TrialsFailed


def conclude_check(
    problems: Sequence[str],
    config: ClusterConfig | None,
    unviolated: Sequence[Constraint],
    as_json: bool,
    risks: Mapping[str, str] = {},
) -> None:
    """Raise TrialsFailed if there are `problems`, and otherwise print what the user has accepted.

    The error also lists the open premises of the conditions that no trial has violated. `risks` has
    a clause on each risk that a table of faults leaves for those conditions. With `as_json`, nothing
    is printed, because the JSON object already has the premises and the accepted risks.
    """
    metrics = [constraint.measure for constraint in unviolated]
    if problems:
        premises = list_open_premises(config, metrics, risks) if config else []
        raise TrialsFailed("\n".join(["; ".join(problems), *premises]))
    if config and metrics and not as_json and (lines := list_accepted(config, metrics, risks)):
        conditions = join_names([constraint.text for constraint in unviolated])
        heading = (
            f"The check of {conditions} passed, given the premises and risks that you accepted:"
        )
        print(
            "", *wrap_line(heading, columns()), *format_bullets("", lines, columns())[1:], sep="\n"
        )
