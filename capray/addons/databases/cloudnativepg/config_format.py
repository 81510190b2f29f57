"""Read a `Cluster` of CloudNativePG 1.30 (api/v1/cluster_types.go), and its chart `cluster` 0.8.

- The annotations `failoverQuorum`, `livenessPinger` and `reconciliationLoop` apply.
- Of the modelled fields, the chart passes on only `instances`, `stopDelay`, the update method and
  strategy, `replicationSlots`, `postgresql` and the annotations.
- With `--policy patroni`, capray simulates Patroni instead, and the answer is unconfirmed.
"""

import json
from dataclasses import replace

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Section, defaults
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.file_formats.yaml_files import as_mapping
from capray.addons.configs.format import Chart, ConfigFormat
from capray.addons.configs.premise import COORDINATION, RELEASE, Premise, nodes_premise
from capray.addons.databases.postgres.config_format import (
    READS_PREMISE,
    SERVER_AFFECTS_OUTAGES,
    SERVER_HARMLESS,
    SERVER_KEYS,
    SERVER_NOT_MODELLED,
)
from capray.addons.databases.postgres.config_harms import SERVER_HARMS
from capray.addons.databases.postgres.config_syntax import spell_value
from capray.policies.cloudnativepg.config_keys import FILES
from capray.policies.cloudnativepg.kubelet import PROBE_PERIOD_US, READINESS_FAILURES
from capray.policies.common.render_config_files import ConfigKey
from capray.replica import SECOND

# The path of each setting's field below the `spec`.
PATHS = {
    name: str(line).partition(":")[0] for name, line in FILES["the spec of the Cluster"].items()
}
# These fields change which standbys acknowledge a commit, or when a primary counts as failed.
_UNSAFE = (
    "postgresql.synchronous.standbyNamesPre",
    "postgresql.synchronous.standbyNamesPost",
    "postgresql.synchronous.maxStandbyNamesFromCluster",
    "probes.readiness.type",
)
_PROBE_PERIOD_S = PROBE_PERIOD_US // SECOND
# The model has only these values, so any other value is reported.
_MODELLED_VALUES = {
    "probes.readiness.periodSeconds": _PROBE_PERIOD_S,
    "probes.readiness.failureThreshold": READINESS_FAILURES,
}
# Of the fields that hold settings, templates/cluster.yaml of the chart 0.8.1 renders only these.
_RENDERED = (
    "stopDelay",
    "replicationSlots",
    "postgresql",
)
_SYNC_REPLICAS = ("minSyncReplicas", "maxSyncReplicas")


def read_cluster_resource(resource: Cursor) -> list[Section]:
    """Read a `Cluster`."""
    spec, name = resource["spec"], resource["metadata.name"].text
    section = _read_spec(spec, spec["instances"].count(1), update_method="restart")
    section.cluster = f"cloudnativepg {resource['metadata.namespace'].text} {name}"
    is_follower = spec["replica.primary"].text not in ("", spec["replica.self"].text or name)
    section.refused = "a replica cluster" if spec["replica.enabled"].is_on() or is_follower else ""
    _read_annotations(section, resource["metadata.annotations"], spec)
    return [section]


def _dropped_values(values: Cursor) -> list[Cursor]:
    """Return the chart's values that look like fields of a `Cluster`, but never reach it."""
    fields = {path.partition(".")[0] for path in (*PATHS.values(), *_SYNC_REPLICAS)}
    dropped = fields.difference(_RENDERED)
    return [value for value in values["cluster"].children() if value and value.key in dropped]


def rendered_spec(values: Cursor) -> Cursor:
    """Return the chart's block `cluster` without the fields that the chart does not pass on."""
    cluster = values["cluster"]
    dropped = {value.key for value in _dropped_values(values)}
    kept = {key: tree for key, tree in as_mapping(cluster.tree).items() if key not in dropped}
    return replace(cluster, tree=kept)


def _read_chart(values: Cursor) -> list[Section]:
    spec = rendered_spec(values)
    section = _read_spec(spec, spec["instances"].count(3), update_method="switchover")
    section.refused = "a replica cluster" if values["mode"].text == "replica" else ""
    for name, path in PATHS.items():
        if path.partition(".")[0] not in _RENDERED:
            del section.homes[name]
    dropped = _dropped_values(values)
    for value in dropped:
        value.mark_inactive()
    if dropped:
        keys = ", ".join(f"cluster.{value.key}" for value in dropped)
        section.notes.append(
            f"These values have no effect, because the chart 0.8.1 drops them: {keys}."
        )
    _read_annotations(section, spec["annotations"], spec)
    return [section]


def _read_annotations(section: Section, annotations: Cursor, spec: Cursor) -> None:
    """Apply or report the annotations that change a failover (labels_annotations.go).

    The two alpha annotations override the fields of the `spec` (cluster_defaults.go).
    """
    quorum = annotations.child("alpha.cnpg.io/failoverQuorum")
    if spec["postgresql.synchronous"]:
        section.entries += quorum.entry(PATHS["failover_quorum"])
    elif quorum.is_on():
        section.notes.append(f"{quorum.key} has no effect without postgresql.synchronous.")
    if pinger := annotations.child("alpha.cnpg.io/livenessPinger"):
        _override(section, spec, "isolation_check", pinger, _is_enabled(pinger))
        pinger.mark_inactive()
    loop = annotations.child("cnpg.io/reconciliationLoop")
    if loop.text == "disabled":
        section.implied_settings["reconciliation_loop"] = False
        section.notes.append(f"{loop.key} is disabled, so the operator never fails over.")
        section.stop_keys.append((loop.key, ""))  # Nobody would recreate a deleted pod.
    if patch := annotations.child("cnpg.io/podPatch"):  # It can change the probes.
        section.unsafe.append(patch.key)
    if annotations.child("cnpg.io/hibernation").text == "on":
        section.refused = "a hibernated cluster (cnpg.io/hibernation)"
    if annotations.child("cnpg.io/fencedInstances").text.strip("[] "):
        section.refused = "a cluster with fenced instances (cnpg.io/fencedInstances)"


def _override(section: Section, spec: Cursor, setting: str, source: Cursor, value: str) -> None:
    """Give a setting the value that follows from `source`, and disregard the setting's own field."""
    path = PATHS[setting]
    spec[path].mark_inactive()
    section.entries = [entry for entry in section.entries if entry.key != path]
    section.entries += source.entry(path, value)
    section.homes.pop(setting, None)


def _is_enabled(pinger: Cursor) -> str:
    """Return the field `enabled` of an annotation that holds JSON, as `true` or `false`."""
    try:
        enabled = json.loads(pinger.text)["enabled"]
    except ValueError, LookupError, TypeError, RecursionError:
        enabled = None
    if not isinstance(enabled, bool):
        raise pinger.loader.refusal(f'{pinger.key} must hold JSON such as {{"enabled": true}}')
    return str(enabled).lower()


def _read_liveness_timing(section: Section, spec: Cursor) -> None:
    """Turn the liveness probe's own period and threshold into its timeout (pkg/specs/pods.go)."""
    period = spec["probes.liveness.periodSeconds"]
    threshold = spec["probes.liveness.failureThreshold"]
    if not (period or threshold):
        return
    period_s = period.count(0) or _PROBE_PERIOD_S
    needed_for_timeout = -(-spec["livenessProbeTimeout"].count(0) // period_s)
    failures = threshold.count(0) or needed_for_timeout or READINESS_FAILURES
    _override(
        section, spec, "liveness_probe_timeout", threshold or period, str(failures * period_s)
    )
    if period_s != _PROBE_PERIOD_S:
        section.notes.append(
            f"The simulated liveness probe runs every {_PROBE_PERIOD_S} s instead of every "
            f"{period_s} s, which shifts the stop of an isolated primary by up to one period."
        )


def _read_spec(spec: Cursor, instances: int, update_method: str) -> Section:
    """Read the fields of a cluster. `update_method` is the default of primaryUpdateMethod."""
    parameters = spec["postgresql.parameters"]
    entries = [entry for path in PATHS.values() for entry in spec[path].entry(path)]
    section = Section([*entries, *parameters.mapping()], nodes=instances, kind="cloudnativepg")
    section.notes.append("The defaults are those of CloudNativePG 1.30 on Kubernetes 1.32.")
    section.homes = {name: spec[path].own_place() for name, path in PATHS.items()}
    section.homes["postgresql.conf"] = parameters.place("mapping")
    section.unsafe += [path for path in _UNSAFE if spec[path]]
    section.unsafe += [
        path for path, value in _MODELLED_VALUES.items() if spec[path].text not in ("", str(value))
    ]
    _read_liveness_timing(section, spec)
    if spec["stopDelay"]:
        section.stop_keys.append(("stopDelay", spec["stopDelay"].text))
    most = spec["maxSyncReplicas"]
    if most.count(0) and not spec["postgresql.synchronous"]:
        section.entries += most.entry(PATHS["synchronous_number"])
        section.entries += defaults("maxSyncReplicas", {PATHS["data_durability"]: "preferred"})
        # If a standby is missing, the older rule drops to minSyncReplicas at once (legacy.go).
        if spec["minSyncReplicas"].count(0) < most.count(0) - 1:
            section.unsafe.append("minSyncReplicas")
        if spec["postgresql.syncReplicaElectionConstraint.enabled"].is_on():
            section.unsafe.append("syncReplicaElectionConstraint")
    is_supervised = spec["primaryUpdateStrategy"].text == "supervised"
    method = spec["primaryUpdateMethod"].text or update_method
    section.switches_over = instances > 1 and (method == "switchover" or is_supervised)
    return section


def complete_cloudnativepg(draft: Draft) -> None:
    """Count the instances, and give the control plane a further node if there are several."""
    draft.set_nodes(len(draft.servers))
    # The advice must not offer a field that the chart drops, or that another key overrides.
    homes = {name for section in draft.sections for name in section.homes}
    if draft.has_kind("cloudnativepg"):
        draft.fixed += [name for name in PATHS if name not in homes]
    if draft.nodes > 1 and not (draft.is_set("control_plane") or draft.is_set("standbys")):
        draft.settings["standbys"] = list(range(1, draft.nodes))
        draft.add_external_node()
        draft.settle(COORDINATION)
        draft.notes.append(
            "Each instance has a node of its own, and Kubernetes and the operator run on a further "
            "node."
        )


def _spell(key: ConfigKey, text: str) -> str | None:
    return text if key.setting in PATHS else spell_value(key, text)


CHART = Chart(
    "cluster",
    "CloudNative",
    _read_chart,
    (
        "cluster.instances",
        "cluster.postgresql",
        "cluster.storage",
        "cluster.imageName",
        "cluster.initdb",
        "version.postgresql",
    ),
    ("cluster.instances",),
)
FORMAT = ConfigFormat(
    names="cnpg|cloudnative",
    priority=95,
    prefixes="postgresql|postgres",
    tools="cloudnative-pg$",
    is_yaml=True,
    not_modelled={**SERVER_NOT_MODELLED, **SERVER_HARMS, "synchronous_standby_names": ""},
    harmless=SERVER_HARMLESS,
    affects_outages=SERVER_AFFECTS_OUTAGES,
    affects_staleness=SERVER_AFFECTS_OUTAGES,
    known_keys=SERVER_KEYS,
    manages=("postgres",),
    stand_in="patroni",
    resources={"postgresql.cnpg.io/Cluster": read_cluster_resource},
    companions=r"cnpg\.io/(?:\w*backup|pooler|database|\w*imagecatalog|objectstore|publication)",
    charts=(CHART,),
    dump="`kubectl get cluster -o yaml`",
    spell=_spell,
    complete=complete_cloudnativepg,
    premises=(
        nodes_premise("`kubectl cnpg status`"),
        Premise(
            COORDINATION,
            "Kubernetes and the operator run on other hosts, and are never unavailable",
            "`kubectl get pods -n cnpg-system -o wide`",
            applies=lambda draft: bool(draft.external_nodes),
        ),
        READS_PREMISE,
        Premise(
            RELEASE,
            "the operator behaves like CloudNativePG 1.30",
            "`kubectl get deployment -n cnpg-system -o wide`",
        ),
    ),
    sizes=("spec.instances",),
    fold_key=str.lower,
)
