"""The values that capray's own sweeps, or a `Variant` that omits them, had in earlier releases.

`scenario/former_defaults.py` cannot give these values, because a manifest states them like any value
that the user chose. A resumed sweep treats a listed change as a new default, and replaces the trials.
"""

from fnmatch import fnmatchcase
from typing import NamedTuple

from capray.sweep.specification.comparable_spec import SpecDifference
from capray.sweep.storage.manifest import Manifest


class ScriptCorrection(NamedTuple):
    """A value that changed with a `revision` of the defaults. The other fields are glob patterns.

    Attributes:
        sweep: The name of the sweep.
        path: The field of the resolved scenario, as a refusal would name it.
        before: The stored value, as a refusal would print it.
        now: Today's value.
    """

    revision: int
    sweep: str
    path: str
    before: str
    now: str


CORRECTIONS = (
    ScriptCorrection(1, "*partition-sweep*", "until_settled", "false", "true"),
    ScriptCorrection(2, "*", "faults*.shape", "majority", "leader-minority"),
    ScriptCorrection(2, "*cap-tradeoff*", "settings.max_connections", "151", "5000"),
    ScriptCorrection(2, "*cap-tradeoff*", "settings.client_hosts", "[[]0, 1, 2]", "[[]]"),
)


def is_script_correction(stored: Manifest, change: SpecDifference) -> bool:
    """Return whether a listed correction since the `stored` results explains a changed value."""
    texts = stored["name"], change.path, change.first, change.second
    return any(
        stored["defaults_revision"] < revision and all(map(fnmatchcase, texts, patterns))
        for revision, *patterns in CORRECTIONS
    )
