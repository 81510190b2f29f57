"""Mark the differences between two results that a bug fix (a correction) in capray can explain.

For example, if a metric was fixed between the two versions that computed the results, a change in
that metric need not come from the configuration. This module imports none of the user's code.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from capray.common.plain_data import Row
from capray.errors import InputError
from capray.record.stored_records import is_simulated
from capray.scenario.scenario import Scenario
from capray.sweep.comparison.point_differences import Line, is_significant, point_coordinate_columns
from capray.sweep.comparison.point_matching import Place, group_by_point, match_points, place_of
from capray.sweep.running.trial_replay import scenario_of_row
from capray.sweep.storage.manifest import Manifest
from capray.sweep.validity.corrections import describe_corrections, find_corrections, revisions_of
from capray.sweep.validity.provenance import find_names_in_tables

MOST_RULES = 3
# The tables of a specification, each with the field that can name the user's code.
CODE_FIELDS = {"variants": "policy", "scenario": "policy", "faults": "kind", "clients": "library"}


def mark_corrected_values(
    table: Sequence[Line],
    manifests: Sequence[Manifest],
    rows: Sequence[Sequence[Row]],
    pairs: Mapping[str, str],
) -> list[str]:
    """Set `corrected` in each line of a comparison to whether a bug fix can explain its change.

    `table` has the lines. `manifests` and `rows` each have one item for each of the two results.
    Returns clauses for the user that name the fixes.

    If a result was imported, no line is marked, because imported results do not record which fixes
    they already have.
    """
    for line in table:
        line["corrected"] = False
    old, new = sorted(map(revisions_of, manifests))
    if old == new or any(manifest["kind"] == "recorded" for manifest in manifests):
        return []
    if not all(map(is_simulated, manifests)):
        old = old._replace(models=new.models)
    points = _inspect_points(manifests, rows, pairs)
    relevant = []
    for line in table:
        scenario, changed, trials = points[place_of(line)]
        found = find_corrections(old, new, scenario, [line["measure"], *changed], trials)
        explaining = [it for it in found if line["measure"] in it.columns]
        line["corrected"] = bool(explaining)
        if line["first"] != line["second"] or is_significant(line):
            relevant += explaining
    rules = describe_corrections(relevant)
    clauses = [f"one result predates a correction of {it.rstrip('.')}" for it in rules[:MOST_RULES]]
    if len(rules) > MOST_RULES:
        clauses.append(f"in all, {len(rules)} corrections may explain differences")
    return clauses


def _inspect_points(
    manifests: Sequence[Manifest], rows: Sequence[Sequence[Row]], pairs: Mapping[str, str]
) -> dict[Place, tuple[Scenario | None, list[str], list[Row]]]:
    """Return the facts about each matched point that decide which bug fixes can have changed it.

    Each value has three parts. "Older" means the result with the earlier revision of capray.

    - The scenario in the older result, or None if it needs user code or cannot be rebuilt.
    - `["record"]` if the trials' records differ between the results, and otherwise `[]`.
    - The point's rows in the older result.
    """
    older = int(revisions_of(manifests[0]) > revisions_of(manifests[1]))
    can_resolve = not _names_user_code(manifests[older])
    groups = [group_by_point(side, []) for side in rows]
    by_place = [_group_by_place(side) for side in rows]
    points = {}
    for first, second in match_points(groups[0], groups[1], pairs):
        scenario = None
        if can_resolve:
            with suppress(InputError):
                example = groups[older][(first, second)[older]].example
                scenario = scenario_of_row(manifests[older], dict(example))
        trials = by_place[0][first], by_place[1][second]
        fewer, more = sorted(({row.get("record") for row in side} for side in trials), key=len)
        for place in (first, place_of(point_coordinate_columns(first, second))):
            points[place] = scenario, [] if fewer <= more else ["record"], trials[older]
    return points


def _group_by_place(rows: Sequence[Row]) -> dict[Place, list[Row]]:
    groups: dict[Place, list[Row]] = {}
    for row in rows:
        groups.setdefault(place_of(row), []).append(row)
    return groups


def _names_user_code(manifest: Manifest) -> bool:
    return any(
        ":" in name
        for table, field in CODE_FIELDS.items()
        for name in find_names_in_tables(manifest["spec"], table, field)
    )
