"""Name the defaults with which stored trials ran, if those defaults have changed since.

A manifest that is read gets the old values of its built-in policies' settings. The other defaults
depend on the cluster, or on a class that a reader must not import. `state_former_defaults` adds them
when a trial's scenario is built, from the manifest's `defaults_revision`.
"""

from typing import Any, Final

from capray.policies import POLICIES, load
from capray.scenario.former_defaults import (
    DEFAULTS_REVISION,
    settings_at_revision,
    with_unless_given,
)
from capray.scenario.parse_settings import fields_of

REVISION_FIELD: Final = "defaults_revision"


def with_old_defaults(manifest: dict[str, Any]) -> dict[str, Any]:
    """Return a manifest that has its revision of the defaults, and names the changed settings."""
    revision = manifest.get(REVISION_FIELD, 0)
    if revision == DEFAULTS_REVISION:
        return manifest
    spec = dict(manifest["spec"])
    if isinstance(spec.get("variants"), list):
        spec["variants"] = [_with_old_settings(variant, revision) for variant in spec["variants"]]
    if "scenario" in spec:
        spec["scenario"] = _with_old_settings(spec["scenario"], revision)
    upgraded = {**manifest, "spec": spec, REVISION_FIELD: revision}
    if told := manifest.get("told"):
        upgraded["told"] = {**told, "story": {REVISION_FIELD: revision, **told["story"]}}
    return upgraded


def _with_old_settings(holder: Any, revision: int) -> Any:
    """Return a configuration or a scenario with the old value of each setting that it leaves out."""
    if not isinstance(holder, dict) or not (old := _old_settings(holder.get("policy"), revision)):
        return holder
    return {**holder, "settings": with_unless_given(holder.get("settings", {}), old)}


def without_old_settings(policy: str, settings: dict[str, Any], revision: int) -> dict[str, Any]:
    """Return a stored configuration's settings without the values that were then the defaults."""
    old = _old_settings(policy, revision).items()
    return {name: value for name, value in settings.items() if (name, value) not in old}


def _old_settings(policy: Any, revision: int) -> dict[str, Any]:
    """Return the settings of a built-in policy that had another default at `revision` in any cluster."""
    if policy not in POLICIES or revision >= DEFAULTS_REVISION:
        return {}
    settings = load(policy).Settings
    former = settings_at_revision(settings, revision)
    return {name: it for name, it in former.items() if it != fields_of(settings)[name].default}
