"""Select whole rows of a study's table with the option `--policy`.

In some studies, each configuration fills one cell of a table. The entry `store` of its `about`
then names the row.
"""

from collections.abc import Sequence

from capray.errors import invalid_value
from capray.sweep.grid import Sweep
from capray.sweep.specification.selection import matching_variants, select_configurations
from capray.sweep.study_framework.measured_vs_published import group_by


def select_table_rows(sweep: Sweep, words: Sequence[str]) -> Sweep:
    """Return the sweep with only the configurations that the `words` of `--policy` select.

    A word names a row of the study's table, a policy or a single cell. If it names both a row and a
    policy, it selects the row, so that each row can be run alone. Without words, the sweep is
    returned unchanged. Raises InputError for an unknown word.
    """
    rows = group_by(sweep.variants, lambda variant: variant.about["store"])
    labels = []
    for word in words:
        variants = rows.get(word) or matching_variants(sweep.variants, word)
        if not variants:
            raise invalid_value("policy", word, f"one of {'; '.join(rows)}; or their policies")
        labels += [variant.label for variant in variants]
    return select_configurations(sweep, labels)
