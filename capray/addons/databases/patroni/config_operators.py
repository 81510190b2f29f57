"""Read the resources of the Kubernetes operators that fail PostgreSQL over through a lease.

The defaults come from these sources:

- Zalando's operator 2.0.1 (postgresql_type.go) and its image Spilo (configure_spilo.py).
- Crunchy's operator 6.0 and Percona's 3.0, which is derived from it (internal/patroni/config.go).
- CloudNativePG 1.30 (cluster_types.go, configuration.go, and failover.md and instance_manager.md of
  its manual), and its chart `cluster` 0.8.
"""

from dataclasses import replace

from capray.addons.configs.entries import Entry, Section, defaults
from capray.addons.configs.file_formats.stop_keys import POD_GRACE
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.databases.cloudnativepg import config_format as cloudnativepg

SPILO = {"maximum_lag_on_failover": 33_554_432, "use_pg_rewind": "true"}
# Kubernetes 1.32 declares a node unreachable after 50 s, and only then does CloudNativePG fail over.
NODE_GRACE_S = 50
PROBE_PERIOD_S, LIVENESS_TIMEOUT_S = 10, 30


def _cluster(resource: Cursor, kind: str, source: str, entries: list[Entry], count: int) -> Section:
    name = f"{kind} {resource['metadata.namespace'].text} {resource['metadata.name'].text}"
    notes = [f"The defaults are those of {source}."]
    return Section(entries, nodes=count, kind=kind, cluster=name, notes=notes)


def read_zalando(resource: Cursor) -> list[Section]:
    """Read a `postgresql` resource of Zalando's operator."""
    spec = resource["spec"]
    patroni, parameters = spec["patroni"], spec["postgresql.parameters"]
    entries = [*defaults("Spilo", SPILO), *patroni.mapping(), *parameters.mapping()]
    count = spec["numberOfInstances"].count(0)
    section = _cluster(resource, "zalando", "Zalando's operator 2.0", entries, count)
    section.refused = "a standby cluster" if spec["standby"] else ""
    section.stop_keys.append(("", "300s"))  # This is the default of pod_terminate_grace_period.
    section.switches_over = count > 1  # See recreatePods.
    section.homes = {
        "patronictl edit-config": patroni.place("mapping"),
        "postgresql.conf": parameters.place("mapping"),
    }
    return [section]


def read_crunchy(resource: Cursor) -> list[Section]:
    """Read a `PostgresCluster` of Crunchy's operator or a `PerconaPGCluster`."""
    spec = resource["spec"]
    dynamic = spec["patroni.dynamicConfiguration"]
    lease, period = spec["patroni.leaderLeaseDurationSeconds"], spec["patroni.syncPeriodSeconds"]
    overwritten = ("ttl", "loop_wait", "use_pg_rewind")
    entries = [
        *defaults("the operator", {"use_slots": "false", "use_pg_rewind": "true"}),
        *(entry for entry in dynamic.mapping() if entry.key not in overwritten),
        *lease.entry("ttl"),
        *period.entry("loop_wait"),
        *spec["config.parameters"].mapping(),
    ]
    count = sum(group["replicas"].count(1) for group in spec["instances"].children())
    source = (
        "Percona's operator 3.0" if "Percona" in resource.resource else "Crunchy's operator 6.0"
    )
    section = _cluster(resource, "crunchy", source, entries, count)
    section.inactive += [f"{e.key}: {e.value}" for e in dynamic.mapping() if e.key in overwritten]
    if dynamic["ttl"] or dynamic["loop_wait"]:
        section.notes.append("The operator overwrites ttl and loop_wait of dynamicConfiguration.")
    section.refused = "a standby cluster" if spec["standby.enabled"].is_on() else ""
    section.stop_keys.append(("", POD_GRACE))
    section.switches_over = count > 1  # See the rollout in instance.go.
    section.homes = {
        "patronictl edit-config": dynamic.place("mapping"),
        "postgresql.conf": dynamic["postgresql.parameters"].place("mapping"),
        "ttl": lease.own_place(),
        "loop_wait": period.own_place(),
    }
    return [section]


def read_cloudnativepg(resource: Cursor) -> list[Section]:
    """Translate a `Cluster` of CloudNativePG into one section with the nearest settings of Patroni.

    CloudNativePG does not use Patroni, and has a policy of its own. This reader applies only if the
    user passes `--policy patroni`.
    """
    [own] = cloudnativepg.read_cluster_resource(resource)
    return [replace(_cloudnativepg(resource, resource["spec"], own.nodes), refused=own.refused)]


def read_cloudnativepg_chart(values: Cursor) -> list[Section]:
    """Read the values of CloudNativePG's chart `cluster` in the same way."""
    [own] = cloudnativepg.CHART.read(values)
    section = _cloudnativepg(values, cloudnativepg.rendered_spec(values), own.nodes)
    return [replace(section, refused=own.refused, notes=own.notes)]


def _cloudnativepg(resource: Cursor, spec: Cursor, count: int) -> Section:
    """Give Patroni the timeouts with which it fails over and fences when CloudNativePG does.

    Patroni's key expires between ttl - loop_wait and ttl after a failure. An isolated primary
    demotes itself at most loop_wait + retry_timeout after the failure.
    """
    ttl = NODE_GRACE_S + spec["failoverDelay"].count(0)
    liveness = spec["livenessProbeTimeout"].count(LIVENESS_TIMEOUT_S)
    retry = min(max(liveness - PROBE_PERIOD_S, 3), (ttl - PROBE_PERIOD_S) // 2)
    derived = {"ttl": ttl, "loop_wait": PROBE_PERIOD_S, "retry_timeout": retry}
    derived |= {"maximum_lag_on_failover": 10**15}  # The operator promotes a standby with any lag.
    switches = {"failsafe_mode": "true", "use_pg_rewind": "true"}
    server = {"wal_sender_timeout": "5s", "wal_receiver_timeout": "5s"}
    synchronous, parameters = spec["postgresql.synchronous"], spec["postgresql.parameters"]
    entries = defaults("CloudNativePG's nearest model", {**derived, **switches})
    entries += [*defaults("CloudNativePG", server), *parameters.mapping()]
    waits = synchronous["number"] or spec["maxSyncReplicas"]
    if waits.count(0):
        entries += (synchronous or waits).entry("synchronous_mode", "true")
        entries += waits.entry("synchronous_node_count")
        if synchronous and synchronous["dataDurability"].text != "preferred":
            entries += defaults("dataDurability", {"synchronous_mode_strict": "true"})
    section = _cluster(resource, "cloudnativepg", "CloudNativePG 1.30", entries, count)
    probe = spec["probes.liveness"]
    if not probe["isolationCheck.enabled"].is_on(True):
        section.unsafe.append("isolationCheck")
    if retry + PROBE_PERIOD_S != liveness or probe["periodSeconds"] or probe["failureThreshold"]:
        section.unsafe.append("livenessProbeTimeout")
    section.unsafe += [key for key in ("standbyNamesPre", "standbyNamesPost") if synchronous[key]]
    preferred = "{method: any, number: 1, dataDurability: preferred}"
    section.homes = {
        "postgresql.conf": parameters.place("mapping"),
        "synchronous_mode": synchronous.own_place({"true": preferred}),
    }
    return section
