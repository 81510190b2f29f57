"""End a check of `--require` with its problems, or else with the premises on which it passed."""

from collections.abc import Sequence

from capray.addons.choose.constraints import Constraint
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.open_premises import (
    list_accepted_premises,
    list_open_premises,
)
from capray.commands.terminal.wrap_and_progress import print_wrapped
from capray.errors import TrialsFailed


def conclude_check(
    problems: Sequence[str],
    config: ClusterConfig | None,
    unviolated: Sequence[Constraint],
    as_json: bool,
) -> None:
    """Raise TrialsFailed if there are `problems`, and otherwise print the accepted premises.

    The error also lists the open premises of the conditions that no trial has violated. With
    `as_json`, nothing is printed, because the JSON object already has all premises.
    """
    columns = [constraint.measure for constraint in unviolated]
    if problems:
        raise TrialsFailed("\n".join(["; ".join(problems), *list_open_premises(config, columns)]))
    if not as_json and (lines := list_accepted_premises(config, columns)):
        print_wrapped("\n".join(["", *lines]))
