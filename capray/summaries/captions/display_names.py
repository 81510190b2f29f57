"""Give the rows of a sweep the names and the descriptions that figures and captions show."""

from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.policies.display_names import database_name
from capray.summaries.captions.sweep_faults import describe_sweep_faults
from capray.summaries.captions.voters import VOTERS, count_voters
from capray.summaries.captions.workload import describe_sweep_workloads
from capray.summaries.points.curve_dimensions import describe_swept_values
from capray.summaries.points.metric_titles import OWN_TITLES, stored_descriptions
from capray.summaries.points.plot_series import BROKE, LINE_NAME, TOTAL_WORKLOAD, WORKLOAD, ZONES
from capray.sweep.grid import build_scenario_dict, points
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.stored_scenarios import sweep_from_manifest, variant_display_names


def add_display_names(rows: Sequence[Row], manifest: Manifest) -> list[Row]:
    """Return the rows with added columns for captions: name, zones, voters, workload and faults.

    The added `name` is the configuration's display name. It ends with the values of any `--grid`
    settings in words, as in `etcd (packet loss 10%)`. If two configurations of the same cluster
    size would have the same display name, that name is used for neither.
    """
    names, faults = {}, describe_sweep_faults(manifest)
    workloads, swept = describe_sweep_workloads(manifest), describe_swept_values(rows)
    total_workloads = describe_sweep_workloads(manifest, in_total=True)
    zones = _count_zones(manifest)
    voters = count_voters(manifest)
    descriptions = stored_descriptions(manifest)
    for nodes in {row.get("nodes") or 0 for row in rows}:
        # Only configurations that ran at this size can be confused with each other.
        present = {str(row.get("label")) for row in rows if (row.get("nodes") or 0) == nodes}
        every_name = display_names_of(manifest, nodes)
        by_label = {label: name for label, name in every_name.items() if label in present}
        used_names = list(by_label.values())
        names[nodes] = {
            label: name for label, name in by_label.items() if used_names.count(name) == 1
        }

    def named(row: Row) -> Row:
        label, nodes = str(row.get("label")), row.get("nodes") or 0
        place = label, nodes, str(row.get("duration"))
        name = names[nodes].get(label)
        line_name = ""
        if label in swept:
            raw, in_words = swept[label]
            line_name = (name or label).removesuffix(raw)
            name = line_name + in_words
        words = {
            "name": name,
            LINE_NAME: line_name,
            BROKE: faults.get(place),
            WORKLOAD: workloads.get(place),
            TOTAL_WORKLOAD: total_workloads.get(place),
            ZONES: zones.get(place),
            VOTERS: voters.get(place),
            OWN_TITLES: descriptions,
        }
        more = {column: text for column, text in words.items() if text}
        return row | more if more else row

    return list(map(named, rows))


def _count_zones(manifest: Manifest) -> dict[tuple[str, int, str], int | tuple[int, ...]]:
    """Map each point (label, cluster size, duration) to its scenario's `zones` field.

    The field is either the number of zones or the node count of each zone.
    """
    if manifest.get("kind") != "sweep":
        return {}
    sweep = sweep_from_manifest(manifest)
    counts = {}
    for point in points(sweep, every_spelling=True):
        scenario = build_scenario_dict(sweep, point, 0)
        zones = scenario.get("zones", 0)
        place = point.variant.label, point.nodes, point.duration
        counts[place] = zones if isinstance(zones, int) else tuple(zones)
    return counts


def display_names_of(manifest: Manifest, nodes: int) -> dict[str, str]:
    """Map the labels of a sweep or a single run to display names for clusters of `nodes` nodes."""
    ran = (manifest.get("spec") or {}).get("scenario") if manifest.get("kind") == "run" else None
    if not isinstance(ran, dict) or not isinstance(policy := ran.get("policy"), str):
        return variant_display_names({"kind": "", **manifest}, nodes)
    return {policy: database_name(policy, ran.get("settings") or {}, nodes)}


def variants_of(manifest: Manifest) -> list[str]:
    """Return a sweep's configuration labels in the order of its specification.

    The list is empty if the manifest does not describe a sweep.
    """
    spec = manifest.get("spec") or {}
    if any(isinstance(grid, dict) and grid.get("over") for grid in spec.get("grids") or ()):
        sweep = sweep_from_manifest(manifest)
        order = {variant.label: index for index, variant in enumerate(sweep.variants)}
        declared = sorted(points(sweep), key=lambda point: order[point.line])
        return list(dict.fromkeys(point.variant.label for point in declared))
    return [
        str(variant.get("label"))
        for variant in spec.get("variants") or ()
        if isinstance(variant, dict)
    ]
