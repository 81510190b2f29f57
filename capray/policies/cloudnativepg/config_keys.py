"""The fields of a CloudNativePG `Cluster` for each of the policy's settings.

Fields with names such as `number` and `enabled` are listed with their parent, because the reader
searches the files for every name in this table.
"""

from capray.policies.common.render_config_files import Files
from capray.policies.postgres.config_keys import SERVER

FILES: Files = {
    "the spec of the Cluster": {
        "failover_delay": "failoverDelay: {s}",
        "smart_shutdown_timeout": "smartShutdownTimeout: {s}",
        "stop_delay": "stopDelay: {s}",
        "liveness_probe_timeout": "livenessProbeTimeout: {s}",
        "liveness_grace_period": "probes.liveness.terminationGracePeriodSeconds: {s}",
        "lease_duration": "primaryLease.leaseDurationSeconds: {s}",
        "lease_retry_period": "primaryLease.retryPeriodSeconds: {s}",
        "isolation_check": "probes.liveness.isolationCheck.enabled: {}",
        "synchronous_number": "postgresql.synchronous.number: {}",
        "synchronous_method": "postgresql.synchronous.method: {}",
        "data_durability": "postgresql.synchronous.dataDurability: {}",
        "failover_quorum": "postgresql.synchronous.failoverQuorum: {}",
        "replication_slots": "replicationSlots.highAvailability.enabled: {}",
    },
    "postgresql.conf": SERVER,
}
