"""Find the bug fixes in capray that may have outdated stored results, without rerunning a trial.

Such a fix is called a pending correction. An example is a fix of a metric that was released after
the results were computed.
"""

from collections.abc import Collection, Iterable
from contextlib import suppress

from capray.common.plain_data import Row
from capray.errors import InputError
from capray.sweep.results import Results
from capray.sweep.running.trial_replay import scenario_of_row
from capray.sweep.storage.manifest import Manifest
from capray.sweep.validity.corrections import (
    CURRENT_REVISIONS,
    Revisions,
    TrialCorrection,
    find_corrections,
    revisions_of,
)
from capray.sweep.validity.model_corrections import CORRECTIONS as MODEL_CORRECTIONS
from capray.sweep.validity.private_cache import read_valid_rows


def find_pending_corrections(
    rows: Iterable[Row], manifest: Manifest, columns: Collection[str] = ()
) -> list[TrialCorrection]:
    """Return the bug fixes in capray that may have outdated the stored result `rows`.

    A fix counts if it is newer than the rows and may change one of the given `columns`.

    By default, all columns count. Imported results record no revision, and so have no corrections.
    """
    if manifest.get("kind") not in ("sweep", "run"):
        return []
    old = _find_verified_revisions(manifest)
    if old == CURRENT_REVISIONS:
        return []
    if old.is_real:
        old = old._replace(models=CURRENT_REVISIONS.models)
    # A point keeps one example of the rows to which the same corrections can apply.
    examples: dict[tuple[object, ...], dict[tuple[bool, ...], Row]] = {}
    for row in rows:
        point = row.get("label"), row.get("nodes"), row.get("duration_us")
        kind = tuple(it.may_change_row(row) for it in MODEL_CORRECTIONS)
        examples.setdefault(point, {})[kind] = row
    pending = []
    for by_kind in examples.values():
        trials = list(by_kind.values())
        row = trials[-1]
        scenario = None
        with suppress(InputError):  # Another person's results may lack their code.
            scenario = scenario_of_row(manifest, row)
        shown = frozenset(columns or row)
        for correction in find_corrections(
            old, CURRENT_REVISIONS, scenario, shown | {"record"}, trials
        ):
            if correction.columns & shown or (correction.is_of_model and scenario is None):
                pending.append(correction)
    return list(dict.fromkeys(pending))


def _find_verified_revisions(manifest: Manifest) -> Revisions:
    """Return the latest revisions of the models and metrics at which all stored rows were valid.

    These can be newer than the revisions in the manifest. If reruns after an upgrade confirm the
    rows, that is recorded only in the user's private cache, and not in the manifest.
    """
    stored = revisions_of(manifest)
    if directory := getattr(manifest, "directory", None):  # See `StoredManifest`.
        origin, hashes = read_valid_rows(directory)
        if origin and origin.revisions > (stored.models, stored.metrics):
            rows = Results(directory).ordered()
            if all(origin.hash_row(row) in hashes for row in rows):
                return stored._replace(models=origin.revisions[0], metrics=origin.revisions[1])
    return stored
