"""Write the defaults with which stored trials ran into their sweep or their scenario.

A manifest names only the values that were given, and records its revision of the defaults.
`scenario/former_defaults.py` has the values of each revision, and writes them into one scenario. The
functions here do that for a whole sweep, which then means the stored trials under today's defaults.
A further revision needs no code here.

The settings of built-in policies are written out as soon as a manifest is read. The other defaults
follow when its sweep is built, because they may need a class that reading must not import.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec.structs import replace

from capray.policies import POLICIES, load
from capray.scenario.first_defaults import settings_at_revision
from capray.scenario.former_defaults import (
    DEFAULTS_REVISION,
    require_known_revision,
    state_former_defaults,
    with_unless_given,
)
from capray.scenario.former_keys import count_shared_keys
from capray.scenario.links import Link
from capray.scenario.parse_settings import fields_of
from capray.scenario.workload import Workload
from capray.sweep.storage.migration.units import (
    ListScenarios,
    sweep_with_units,
)

if TYPE_CHECKING:
    from capray.sweep.grid import Grid, Sweep, Variant

REVISION_FIELD: Final = "defaults_revision"


def revision_of(manifest: Mapping[str, Any]) -> int:
    """Return a manifest's revision of the defaults. Raises InputError for a later release's."""
    revision: int = manifest.get(REVISION_FIELD, DEFAULTS_REVISION)
    require_known_revision(revision)
    return revision


def state_defaults_of_manifest(
    sweep: Sweep, manifest: Mapping[str, Any], list_scenarios: ListScenarios
) -> Sweep:
    """Return the sweep that means today what `sweep` meant when the trials of `manifest` ran.

    `list_scenarios` gives the plain data of a sweep's scenarios, for one duration of each grid.
    """
    revision = revision_of(manifest)
    if revision == DEFAULTS_REVISION:
        return sweep
    if revision == 0:
        sweep = _without_extended_tables(sweep_with_units(sweep, list_scenarios))
    base = sweep.base
    # At revision 1, all points had as many keys as the most demanding of them needed.
    if revision == 1 and (keys := count_shared_keys(list_scenarios(sweep))):
        base = {**base, "workload": {"keys": keys, **base.get("workload", {})}}
    variants = [_with_defaults_of_policy(it, sweep, revision) for it in sweep.variants]
    return replace(sweep, base=state_former_defaults(base, revision), variants=variants)


def _with_defaults_of_policy(variant: Variant, sweep: Sweep, revision: int) -> Variant:
    """Return a configuration with the settings and client libraries that it had by default."""
    grids = [it for it in sweep.grids if not it.labels or variant.label in it.labels]
    given = sweep.base | next((it.base for it in grids), {}) | variant.base
    own = {"policy": variant.policy, "settings": variant.settings}
    # Some defaults have changed only in clusters without zones, and zones can be an axis.
    axes = (it.over.get(axis, ()) for it in grids for axis in ("zones", "scenario.zones"))
    if zones := next(filter(None, chain.from_iterable(axes)), None):
        own["zones"] = zones
    stated = state_former_defaults(given | own, revision)
    base = variant.base
    if list(stated.get("clients", ())) != list(given.get("clients", ())):
        base = {**base, "clients": stated["clients"]}
    return replace(variant, settings=stated["settings"], base=base)


def _without_extended_tables(sweep: Sweep) -> Sweep:
    """Return a sweep of revision 0, in which a workload or a link replaced another as a whole.

    Today such a table extends the one that it replaces, so it gets every field that it would inherit.
    """
    outer = [sweep.base, *(grid.base for grid in sweep.grids)]
    grids = [
        replace(it, base=_complete_tables(_with_link_for_axis(it), outer[:1])) for it in sweep.grids
    ]
    variants = [replace(it, base=_complete_tables(it.base, outer)) for it in sweep.variants]
    return replace(sweep, grids=grids, variants=variants)


def _with_link_for_axis(grid: Grid) -> dict[str, Any]:
    """Return a grid's `base`, with a plain link for the tables of an axis of links to extend."""
    links = (*grid.over.get("link", ()), *grid.over.get("scenario.link", ()))
    has_tables = any(isinstance(link, dict) for link in links)
    return {**grid.base, "link": msgspec.to_builtins(Link())} if has_tables else grid.base


def _complete_tables(base: dict[str, Any], outer: Iterable[dict[str, Any]]) -> dict[str, Any]:
    stated = state_former_defaults(base, 0)
    complete = {name: stated[name] for name in base}
    if isinstance(workload := complete.get("workload"), dict):
        inherited = {name.removesuffix("_us") for it in outer for name in it.get("workload", ())}
        if "total_rate" in workload:
            inherited.discard("rate")
        defaults = msgspec.to_builtins(Workload()).items()
        complete["workload"] = with_unless_given(
            workload, {name: it for name, it in defaults if name.removesuffix("_us") in inherited}
        )
    return complete


def with_old_settings(manifest: dict[str, Any]) -> dict[str, Any]:
    """Return a manifest that has its revision of the defaults, and names the changed settings."""
    revision = manifest.get(REVISION_FIELD, 0)
    if revision == DEFAULTS_REVISION:
        return manifest

    def state(holder: Any) -> Any:
        old = isinstance(holder, dict) and _old_settings(holder.get("policy"), revision)
        if not old:
            return holder
        return {**holder, "settings": with_unless_given(holder.get("settings", {}), old)}

    spec = dict(manifest["spec"])
    if isinstance(spec.get("variants"), list):
        spec["variants"] = [state(variant) for variant in spec["variants"]]
    if "scenario" in spec:
        spec["scenario"] = state(spec["scenario"])
    upgraded = {**manifest, "spec": spec, REVISION_FIELD: revision}
    if told := manifest.get("told"):
        upgraded["told"] = {**told, "story": {REVISION_FIELD: revision, **told["story"]}}
    return upgraded


def _old_settings(policy: Any, revision: int) -> dict[str, Any]:
    """Return the settings of a built-in policy that had another default at `revision` in any cluster."""
    if policy not in POLICIES or revision >= DEFAULTS_REVISION:
        return {}
    settings = load(policy).Settings
    former = settings_at_revision(settings, revision)
    return {name: it for name, it in former.items() if it != fields_of(settings)[name].default}
