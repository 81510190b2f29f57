"""The corrections that have changed simulated trials, so that older results can be explained.

A manifest stores the revision of the models that simulated its trials, and `capray reproduce` names
the later corrections of each policy whose trials differ. To correct a model of a released version,
add an entry with the next revision. `measures/corrections.py` does the same for metrics.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple


class ModelCorrection(NamedTuple):
    """One correction of a model.

    Attributes:
        revision: The first revision that has the correction. Version 0.4.0 has the revision 0.
        policies: The policies whose trials can change.
        rule: A sentence that says what the model does now.
        needs_restart: Whether only trials in which a fault stops or restarts a server can change.
    """

    revision: int
    policies: tuple[str, ...]
    rule: str
    needs_restart: bool = False


CORRECTIONS = (
    ModelCorrection(1, ("redis",), "Each Sentinel now sends its pings with a random phase."),
)
REVISION = max(correction.revision for correction in CORRECTIONS)


def describe_model_corrections(
    since_revision: int, changed: Collection[str], restarted: Collection[str]
) -> list[str]:
    """Return one line for each correction after `since_revision` that can explain a changed trial.

    `changed` holds the policies whose trials differ, and `restarted` those for which a fault may
    have restarted a server in such a trial.
    """
    lines = []
    for correction in CORRECTIONS:
        candidates = restarted if correction.needs_restart else changed
        names = [policy for policy in correction.policies if policy in candidates]
        if names and correction.revision > since_revision:
            lines.append(f"{', '.join(names)}: {correction.rule}")
    return lines
