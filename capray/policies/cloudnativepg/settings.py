"""The settings of the `cloudnativepg` policy."""

from collections.abc import Collection, Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.policies.postgres.server_settings import Check, ServerSettings, Time
from capray.policies.postgres.standby_names import Names
from capray.replica.sites import last_node_outside

NonNegative = Annotated[int, Meta(ge=0)]


class CloudNativePgSettings(ServerSettings, frozen=True):
    """The fields of a `Cluster` of CloudNativePG 1.30, and the timeout of Kubernetes 1.32.

    control_plane: The node that runs the API server and the operator. It runs no instance unless
        `server` or `standbys` names it. The value -1 selects the last node. The default, chosen for
        capray, is the last node outside the first primary's zone, or -1 if the standbys are named.
    node_monitor_grace_period: How long a node may be silent before Kubernetes marks its pods as not
        ready. The default is 50 s, and was 40 s before Kubernetes 1.32.
    failover_delay: How long the operator waits before it replaces a primary that is not ready.
        CloudNativePG calls it failoverDelay. The default is 0 s.
    lease_duration: How long the chosen standby must see the primary's lease unchanged before it
        takes the lease. CloudNativePG calls it leaseDurationSeconds. The default is 15 s. With 0,
        there is no lease, as before version 1.30.
    lease_retry_period: The time between two attempts to take or renew the lease. CloudNativePG
        calls it retryPeriodSeconds. The default is 2 s.
    isolation_check: Whether the liveness probe of a primary fails if the API server and at least one
        instance are unreachable. The default is true, and the check exists since version 1.27.
    liveness_probe_timeout: How long the liveness probe, which runs every 10 s, may fail before the
        kubelet sends SIGTERM. CloudNativePG calls it livenessProbeTimeout. The default is 30 s.
    smart_shutdown_timeout: How long open connections keep working after SIGTERM. CloudNativePG calls
        it smartShutdownTimeout. The default is 180 s.
    stop_delay: The pod's grace period. There is no smart shutdown unless it is longer than
        `smart_shutdown_timeout`. CloudNativePG calls it stopDelay. The default is 1,800 s.
    synchronous_number: How many standbys must acknowledge a commit. CloudNativePG calls it
        synchronous.number. The default is 0, which means asynchronous replication.
    synchronous_method: Whether `any` standbys count, or only the `first` ones that are connected.
        CloudNativePG has no default, so `any` was chosen for capray.
    data_durability: Whether commits wait for missing standbys (`required`), or only for standbys
        whose pods are ready (`preferred`). The default is `required`.
    failover_quorum: Whether the operator fails over only if it reaches a standby that certainly has
        every acknowledged commit. CloudNativePG calls it failoverQuorum. The default is false.
    wal_receiver_timeout: How long a standby waits for an unresponsive primary before it
        disconnects. CloudNativePG's default is 5 s.
    wal_sender_timeout: How long a primary waits for an unresponsive standby before it disconnects.
        CloudNativePG's default is 5 s.
    replication_slots: Whether the primary keeps WAL until every standby has received it. The
        default is true (replicationSlots.highAvailability).
    liveness_grace_period: The time from SIGTERM to SIGKILL after a failed liveness probe.
        CloudNativePG calls it probes.liveness.terminationGracePeriodSeconds. The default is 0,
        which means `stop_delay`.
    reconciliation_loop: Whether the operator manages the cluster, and so fails over. The annotation
        cnpg.io/reconciliationLoop can disable that. The default is true.
    """

    usual: ClassVar = {
        "synchronous_number": ("0", "1"),
        "smart_shutdown_timeout": ("180s", "0s"),
    }
    former_defaults: ClassVar = {**ServerSettings.former_defaults, 1: {"control_plane": -1}}

    control_plane: int = -1
    node_monitor_grace_period_us: Time = 50_000_000
    failover_delay_us: NonNegative = 0
    lease_duration_us: NonNegative = 15_000_000
    lease_retry_period_us: Time = 2_000_000
    isolation_check: bool = True
    liveness_probe_timeout_us: Time = 30_000_000
    smart_shutdown_timeout_us: NonNegative = 180_000_000
    stop_delay_us: Time = 1_800_000_000
    synchronous_number: NonNegative = 0
    synchronous_method: Literal["any", "first"] = "any"
    data_durability: Literal["required", "preferred"] = "required"
    failover_quorum: bool = False
    wal_receiver_timeout_us: Time = 5_000_000
    wal_sender_timeout_us: Time = 5_000_000
    replication_slots: bool = True
    liveness_grace_period_us: NonNegative = 0
    reconciliation_loop: bool = True

    def defaults_in_zones(self, zones: tuple[int, ...]) -> dict[str, int]:
        """Keep the control plane out of the primary's zone, unless the instances have their nodes."""
        if self.all_standbys or not 0 <= self.server < len(zones):
            return {}
        return {"control_plane": last_node_outside(zones[self.server], zones)}

    def api_node(self, nodes: int) -> int:
        """Return the node of the control plane."""
        return self.control_plane % nodes

    def servers(self, nodes: int) -> tuple[int, ...]:
        """Return the nodes of the instances, the first primary first."""
        others = (node for node in range(nodes) if node not in (self.server, self.api_node(nodes)))
        return (self.server, *(self.all_standbys or others))

    @property
    def smart_shutdown_us(self) -> int:
        """The longest time that a smart shutdown takes (TryShuttingDownSmartFast)."""
        timeout_us = self.smart_shutdown_timeout_us
        return timeout_us if timeout_us < self.stop_delay_us else 0

    @property
    def probe_grace_us(self) -> int:
        """The time from SIGTERM to SIGKILL after a failed liveness probe (Probe.ApplyInto)."""
        return self.liveness_grace_period_us or self.stop_delay_us

    def standby_names(self, standbys: Collection[int], ready: Collection[int]) -> Names | None:
        """Return a primary's synchronous_standby_names (pkg/postgres/replication/explicit.go).

        With `required`, all `standbys` are listed, beginning with those that are `ready`. With
        `preferred`, only the ready standbys are listed, and the number is lowered to fit.
        """
        ready = set(ready)
        listed = sorted(standbys, key=lambda node: (node not in ready, node))
        if self.data_durability == "preferred":
            listed = [node for node in listed if node in ready]
        number = min(self.synchronous_number, len(listed))
        return Names(self.synchronous_method == "any", number, tuple(listed)) if number else None

    def checks(self, nodes: int) -> Iterator[Check]:
        yield from super().checks(nodes)
        accepts = f"-1 (the last node) or a node from 0 to {nodes - 1}"
        yield "control_plane", -1 <= self.control_plane < nodes, accepts
        standbys = len(self.servers(nodes)) - 1
        accepts = f"at most the number of standbys, which is {standbys}"
        yield "synchronous_number", self.synchronous_number <= standbys, accepts
        is_valid = self.synchronous_number > 0 or not self.failover_quorum
        yield "failover_quorum", is_valid, "false unless synchronous_number is at least 1"
