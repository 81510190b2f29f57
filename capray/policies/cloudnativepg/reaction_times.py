"""The times that CloudNativePG needs to replace an isolated primary, and to stop that primary."""

from capray.policies.cloudnativepg.control_plane import NODE_MONITOR_PERIOD_US
from capray.policies.cloudnativepg.kubelet import API_CHECK_US, INSTANCE_CHECK_US, PROBE_PERIOD_US
from capray.policies.cloudnativepg.operator import STATUS_TIMEOUT_US
from capray.policies.cloudnativepg.service import DIAL_TIMEOUT_US
from capray.policies.cloudnativepg.settings import CloudNativePgSettings
from capray.replica.profile import Reaction


def list_reactions(settings: CloudNativePgSettings) -> tuple[Reaction, ...]:
    """Return the failover, the failure of the liveness probe and the end of the smart shutdown."""
    reactions = [_failover(settings)]
    if not settings.isolation_check:
        return tuple(reactions)
    timeout_us = settings.liveness_probe_timeout_us
    probes = -(-timeout_us // PROBE_PERIOD_US)
    signal_us = probes * PROBE_PERIOD_US + API_CHECK_US + INSTANCE_CHECK_US
    fields = ("liveness_probe_timeout_us",)
    reactions.append(Reaction("liveness probe timeout", fields, timeout_us, signal_us))
    if smart_us := min(settings.smart_shutdown_us, settings.probe_grace_us):
        fields = ("smart_shutdown_timeout_us",)
        reactions.append(
            Reaction("smart shutdown", fields, timeout_us + smart_us, signal_us + smart_us)
        )
    return tuple(reactions)


def _failover(settings: CloudNativePgSettings) -> Reaction:
    grace_us = settings.node_monitor_grace_period_us
    decided_us = grace_us + NODE_MONITOR_PERIOD_US + settings.failover_delay_us
    receivers_down_us = max(decided_us, settings.wal_receiver_timeout_us) + DIAL_TIMEOUT_US
    # Each of the operator's two passes waits for every unreachable instance.
    statuses_us = 2 * max(2, len(settings.all_standbys)) * STATUS_TIMEOUT_US
    lease_us = settings.lease_duration_us + settings.lease_retry_period_us
    fields = ("node_monitor_grace_period_us", "failover_delay_us", "lease_duration_us")
    latest_us = receivers_down_us + statuses_us + lease_us
    return Reaction("node monitor grace period", fields, grace_us, latest_us)
