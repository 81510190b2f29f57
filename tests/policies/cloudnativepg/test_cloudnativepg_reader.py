"""What CloudNativePG's chart, annotations and probes do to the simulated cluster."""

import json

import pytest

from capray import InputError, read_config
from capray.policies.cloudnativepg.replica import CloudNativePg
from capray.scenario.parse_settings import settings_of

SYNCHRONOUS = {"postgresql": {"synchronous": {"method": "any", "number": 1}}}
QUORUM = "alpha.cnpg.io/failoverQuorum"
PINGER = "alpha.cnpg.io/livenessPinger"


def resource(annotations=None, **spec):
    return {
        "apiVersion": "postgresql.cnpg.io/v1",
        "kind": "Cluster",
        "metadata": {"name": "db", "annotations": annotations or {}},
        "spec": {"instances": 3, **spec},
    }


def chart(**cluster):
    return {
        "type": "postgresql",
        "cluster": {"instances": 3, "storage": {"size": "1Gi"}, **cluster},
    }


def liveness(**fields):
    return {"probes": {"liveness": fields}}


def read(tmp_path, document):
    path = tmp_path / "values.yaml"
    path.write_text(json.dumps(document, indent=1))
    return read_config(path)


@pytest.mark.parametrize(
    ("document", "setting", "value"),
    [
        (chart(maxSyncReplicas=1), "synchronous_number", 0),
        (chart(failoverDelay=30), "failover_delay_us", 0),
        (chart(primaryLease={"leaseDurationSeconds": 5}), "lease_duration_us", 15e6),
        (chart(**liveness(isolationCheck={"enabled": False})), "isolation_check", True),
        (chart(stopDelay=100), "stop_delay_us", 100e6),
        (chart(annotations={QUORUM: "true"}, **SYNCHRONOUS), "failover_quorum", True),
        (resource({QUORUM: "true"}), "failover_quorum", False),
        (
            resource({PINGER: '{"enabled": false}'}, **liveness(isolationCheck={"enabled": True})),
            "isolation_check",
            False,
        ),
        (resource({"cnpg.io/reconciliationLoop": "disabled"}), "reconciliation_loop", False),
        (resource(**liveness(terminationGracePeriodSeconds=5)), "liveness_grace_period_us", 5e6),
        (
            resource(**liveness(periodSeconds=3, failureThreshold=20)),
            "liveness_probe_timeout_us",
            60e6,
        ),
        (
            resource(livenessProbeTimeout=50, **liveness(periodSeconds=20)),
            "liveness_probe_timeout_us",
            60e6,
        ),
    ],
)
def test_a_setting_has_the_value_that_the_real_cluster_gets(tmp_path, document, setting, value):
    config = read(tmp_path, document)
    assert getattr(settings_of(CloudNativePg, config.settings), setting) == value
    assert config.unsafe == []


def test_a_dropped_value_is_named_and_is_never_recommended(tmp_path):
    config = read(tmp_path, chart(smartShutdownTimeout=0))
    assert any("cluster.smartShutdownTimeout" in note for note in config.notes)
    assert "smart_shutdown_timeout" in config.fixed
    assert "stop_delay" not in config.fixed


def test_planned_stops_get_the_grace_period_of_the_pod_and_not_of_the_probe(tmp_path):
    config = read(tmp_path, resource(stopDelay=100, **liveness(terminationGracePeriodSeconds=5)))
    assert config.stop_settings["grace"] == "100s"


@pytest.mark.parametrize(
    ("key", "value"),
    [(PINGER, "yes"), ("cnpg.io/hibernation", "on"), ("cnpg.io/fencedInstances", '["*"]')],
)
def test_an_annotation_that_cannot_be_simulated_is_refused(tmp_path, key, value):
    with pytest.raises(InputError, match=key):
        read(tmp_path, resource({key: value}))
