"""Print how a rerun differs from the stored results, for `--check` and `capray reproduce`."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from capray.commands.terminal.wrap_and_progress import print_wrapped
from capray.common.plain_data import Row
from capray.common.theme import format_count

Difference = Mapping[str, Any]
# The columns that an example shows first, in this order.
MAIN_COLUMNS = (
    *("lost_writes", "linearizable", "availability_during_minority"),
    *(
        "availability_during_majority",
        "stale_read_fraction_during",
        "write_outage_us",
        "availability",
    ),
)
MOST_CONFIGURATIONS = 20
MOST_COLUMNS = 3


def print_differences(differences: Sequence[Difference], rows: Iterable[Row]) -> None:
    """Count each configuration's differing trials, and show a few values of one such trial.

    `rows` are the stored and the recomputed trials.
    """
    labels = {str(row["key"]): str(row.get("label", row["key"])) for row in rows}
    totals = Counter(labels.values())
    by_label: dict[str, list[Difference]] = {}
    for difference in differences:
        by_label.setdefault(labels[difference["key"]], []).append(difference)
    for label, own in list(by_label.items())[:MOST_CONFIGURATIONS]:
        key = min(own, key=_rank)["key"]
        print_wrapped(
            f"{label}: {_count_trials(own):,} of {format_count(totals[label], 'trial')} differ."
        )
        print(f"  In the trial {key}:")
        for value in sorted((it for it in own if it["key"] == key), key=_rank)[:MOST_COLUMNS]:
            print_wrapped(f"    {value['column']} was {value['there']}, and is now {value['now']}")
    if len(by_label) > MOST_CONFIGURATIONS:
        print(f"In all, {len(by_label)} configurations differ.")
    trials = f"{_count_trials(differences):,} of {format_count(len(labels), 'trial')}"
    print(f"{len(differences)} values differ, in {trials}")


def _count_trials(differences: Iterable[Difference]) -> int:
    return len({difference["key"] for difference in differences})


def _rank(difference: Difference) -> int:
    column = difference["column"]
    return MAIN_COLUMNS.index(column) if column in MAIN_COLUMNS else len(MAIN_COLUMNS)
