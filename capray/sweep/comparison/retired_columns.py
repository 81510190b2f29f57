"""Compare the results of a retired study with results that the study did not compute.

A column that the study defined itself may mean something else in the other result, even under the
same name, so it is left out. Two results of the same study keep all their columns.
"""

from collections.abc import Sequence
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.sweep.specification.study_registry import is_retired_study
from capray.sweep.storage.compact_rows import column_names
from capray.sweep.storage.manifest import Manifest
from capray.sweep.user_measures import AXIS_PREFIX, NON_METRIC_COLUMNS, is_user_measure_column

# The standard columns to which a retired study gave another meaning.
REDEFINED = {"kafka": ("messages",)}
IN_EVERY_STANDARD_ROW = "availability"


class RetiredColumns(NamedTuple):
    """What a comparison must know about the retired studies among its two results.

    Attributes:
        own: The columns that those studies defined themselves.
        lacks_standard_rows: Whether such a study stored only a few of the standard metrics, or none.
    """

    own: frozenset[str]
    lacks_standard_rows: bool

    def leave_out(self, rows: Sequence[Row]) -> Sequence[Row]:
        """Return the rows without the studies' own columns."""
        if not self.own:
            return rows
        return [{name: row[name] for name in row if name not in self.own} for row in rows]

    def select_for_pairing(self, rows: Sequence[Row]) -> Sequence[Row]:
        """Return the rows with the columns that decide whether two trials are identical.

        Without the standard metrics, the digest of the record is the only such column.
        """
        if not self.lacks_standard_rows:
            return rows
        return [
            {it: row[it] for it in row if it in NON_METRIC_COLUMNS or it.startswith(AXIS_PREFIX)}
            | {"record_digest": row.get("record")}
            for row in rows
        ]


def find_retired_columns(
    manifests: Sequence[Manifest], tables: Sequence[Sequence[Row]]
) -> RetiredColumns:
    """Return the own columns of each retired study that computed only one of two results."""
    studies = [manifest["spec"].get("study", "") for manifest in manifests]
    own = set[str]()
    lacks_standard_rows = False
    for study, rows in zip(studies, tables):
        if is_retired_study(study) and studies.count(study) == 1:
            columns = list(column_names(rows))
            own.update(filter(is_user_measure_column, columns), REDEFINED.get(study, ()))
            lacks_standard_rows |= IN_EVERY_STANDARD_ROW not in columns
    return RetiredColumns(frozenset(own), lacks_standard_rows)
