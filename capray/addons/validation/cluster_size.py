"""Judge the real trials of experiments/validation/real_cluster_size.py."""

import json
from collections.abc import Sequence

from capray.addons.validation.differential.partition_sides import compare_sides, tabulate_sides
from capray.addons.validation.differential.predictions import VERDICTS
from capray.common.atomic_write import write_file
from capray.common.plain_data import Row
from capray.sweep.results import Results


def judge_real_trials(results: Results) -> list[Row]:
    """Compare each real trial with its simulations, store these lines and return them."""
    lines = compare_sides(results)
    write_file("out", results.path / VERDICTS, "".join(json.dumps(it) + "\n" for it in lines))
    return lines


def tabulate_real_trials(lines: Sequence[Row]) -> list[tuple[str, ...]]:
    """Return the comparison as a table that names the leader's third as the figure does."""
    return tabulate_sides(
        [it | {"label": it["label"].replace("Random third", "Leader's third")} for it in lines]
    )
