"""The faults and fixes that `capray run --config` tries for Cassandra."""

from collections.abc import Mapping, Sequence
from typing import ClassVar

from capray.addons.configs.advice import Advice, Change, Settings
from capray.addons.configs.cluster import ClusterConfig
from capray.policies import load
from capray.policies.cassandra.settings import CassandraSettings
from capray.scenario.parse_settings import settings_of

LEVELS = ("write_consistency", "read_consistency")
DRIVER_FILE = "your driver (for Java, in application.conf)"
FOR_EACH_TABLE = "Run ALTER TABLE for each table, with its name in place of t."
# Before 4.0, DatabaseDescriptor demands this key in batch mode, and forbids it in periodic mode.
BATCH_WINDOW = "commitlog_sync_batch_window_in_ms"
OLD_RETRY_VALUES = {"99p": "99PERCENTILE", "never": "NONE"}  # See CASSANDRA-14293, which is in 4.0.


def at_level(level: str) -> dict[str, str]:
    """Return the settings of clients that read and write at one consistency level."""
    return dict.fromkeys(LEVELS, level)


class CassandraAdvice(Advice):
    follower = "replica"
    renamed_in = (4, 1)
    added_in: ClassVar = {
        "hints_flush_period": (3, 0),
        "internode_tcp_connect_timeout": (4, 0),
        "internode_tcp_user_timeout": (4, 0),
        "read_repair": (4, 0),
        "hint_window_persistent": (4, 1),
    }
    prices: ClassVar = {
        **dict.fromkeys(
            (f"{name}={level}" for name in LEVELS for level in ("QUORUM", "LOCAL_QUORUM")),
            "A quorum request waits for a majority of the replicas. LOCAL_QUORUM counts only one data "
            "center, so the others can read stale data.",
        ),
        "replication_factor": "Each further replica needs the disk space of another copy.",
        "replication_factor=1": "",
        "commitlog_sync=batch": "Writes wait for the disk, which lowers the write throughput.",
    }
    steps: ClassVar = {
        **dict.fromkeys(LEVELS, "Set the level in every application, because clients choose it."),
        "replication_factor": (
            "Use the names and the class that DESCRIBE KEYSPACE shows. With NetworkTopologyStrategy, "
            "name every data center, the largest first, because one that is left out loses its "
            "replicas. Run `nodetool repair --full` on every node before you lower a factor, and "
            "after you raise one. Until then, reads can miss data, because new replicas are empty."
        ),
        "commitlog_sync": (
            "Remove commitlog_sync_period or commitlog_sync_period_in_ms, or else the node does "
            f"not start. Before Cassandra 4.0, it also needs the line `{BATCH_WINDOW}: 2`."
        ),
        "commitlog_sync=periodic": (
            "The node starts only if commitlog_sync_period is set too (commitlog_sync_period_in_ms "
            f"before Cassandra 4.1), and {BATCH_WINDOW} is removed."
        ),
        # See checkDatacenter and checkRack in StartupChecks.
        "endpoint_snitch": (
            "A node with data refuses to start in another data center or rack. SimpleSnitch reports "
            "dc=datacenter1 and rack=rack1, so cassandra-rackdc.properties must say the same."
        ),
        "num_tokens": (
            "A node with data refuses to start with another num_tokens, so set it only on the nodes "
            "of a new data center."
        ),
        **dict.fromkeys(
            ("gc_grace", "read_repair", "speculative_retry"),
            FOR_EACH_TABLE,
        ),
        **{
            f"speculative_retry={new}": f"{FOR_EACH_TABLE} Before Cassandra 4.0, {new} is called {old}."
            for new, old in OLD_RETRY_VALUES.items()
        },
    }
    file_steps: ClassVar = {
        "cassandra.yaml": "Replace the old lines on every node, and restart the nodes one at a time."
    }
    tried_on = "Cassandra 5.0"
    tried: ClassVar = {
        "cassandra.yaml": """hinted_handoff max_hint_window read_request_timeout
            write_request_timeout cas_contention_timeout hints_flush_period hint_window_persistent
            internode_tcp_connect_timeout internode_tcp_user_timeout internode_timeout
            endpoint_snitch=simple endpoint_snitch=gossiping_property_file dynamic_snitch
            dynamic_snitch_update_interval dynamic_snitch_reset_interval phi_convict_threshold
            commitlog_sync commitlog_sync_period""",
        "cqlsh": "replication_factor gc_grace read_repair speculative_retry",
    }
    rack_steps = (
        "Use NetworkTopologyStrategy and GossipingPropertyFileSnitch, and give each node its rack in "
        "cassandra-rackdc.properties. A new strategy needs a full repair. A node with data cannot "
        "change its rack, so new racks need a migration to a new data center."
    )

    def levels(self, settings: CassandraSettings) -> Mapping[str, Settings]:
        local = ["LOCAL_QUORUM"] if settings.centres > 1 and settings.strategy != "simple" else []
        return {level: at_level(level) for level in ("ONE", *local, "QUORUM")}

    def fixes(self, settings: CassandraSettings) -> Sequence[Settings]:
        quorums = [at_level(level) for level in self.levels(settings) if level != "ONE"]
        # A factor of 0 stands for 3, or for all nodes of a smaller data center.
        given = settings.replication_factor
        factors = given if isinstance(given, tuple) else (given,)
        is_low = max(factors) <= 3 and 0 < min(factors) < 3
        copies = {"replication_factor": "3"} if is_low else {}
        return copies, *quorums, {**copies, **quorums[0]}, {"commitlog_sync": "batch"}

    def describe_unsynced_default(self, settings: CassandraSettings) -> str:
        is_periodic = settings.commitlog_sync == "periodic"
        return "commitlog_sync is periodic" if is_periodic else ""

    def describe_reads(self, settings: CassandraSettings) -> str:
        return "Reads go to as many replicas as read_consistency requires."

    def missing_racks(self, settings: CassandraSettings) -> Settings:
        if settings.zones_as_racks and settings.strategy != "simple":
            return {}
        return {
            "zones_as_racks": "true",
            "strategy": "network_topology",
            "endpoint_snitch": "gossiping_property_file",
        }

    def remedies(self, settings: CassandraSettings, config: ClusterConfig) -> Sequence[str]:
        factors = settings.factors(config.nodes)
        if len(factors) < 2 or not any(0 < factor < 3 for factor in factors):
            return ()
        remedy = (
            "Keep three replicas in each data center before you rely on LOCAL_QUORUM. With fewer, "
            "every crash or restart of a replica stops requests in its data center."
        )
        return (remedy,)

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Rewrite a change that does not belong in cassandra.yaml, or that differs before 4.0.

        A consistency level becomes a line of the Java driver's configuration, and a replication
        factor becomes an ALTER KEYSPACE statement.
        """
        if change.setting in LEVELS and change.value != "SERIAL":
            # cqlsh's CONSISTENCY changes only one session. Two levels need two execution profiles.
            is_one_level = all(config.settings.get(name, "ONE") == change.value for name in LEVELS)
            requests = "writes" if change.setting == "write_consistency" else "reads"
            scope = "basic" if is_one_level else f"profiles.{requests}.basic"
            line = f"datastax-java-driver.{scope}.request.consistency = {change.value}"
            return change._replace(file=DRIVER_FILE, lines=(line,), place=None)
        if change.setting == "replication_factor":
            lines = ("ALTER KEYSPACE my_keyspace WITH replication =", f"  {_replication(config)};")
            return change._replace(file="cqlsh", lines=lines, place=None)
        return _before_version_4(change) if self.predates(config, (4, 0)) else change


def _before_version_4(change: Change) -> Change:
    """Add the window that batch mode needed, and use the old values of speculative_retry."""
    if (change.setting, change.value) == ("commitlog_sync", "batch"):
        lines = (*change.lines, f"{BATCH_WINDOW}: 2")
    elif change.setting == "speculative_retry" and change.value in OLD_RETRY_VALUES:
        lines = (change.lines[0].replace(change.value, OLD_RETRY_VALUES[change.value]),)
    else:
        return change
    return change._replace(lines=lines, is_for_old_version=True)


def _replication(config: ClusterConfig) -> dict[str, str | int]:
    """Return a keyspace's options, with a placeholder for the name of each data center.

    With NetworkTopologyStrategy, an ALTER with `replication_factor` would leave every existing data
    center as it is (NetworkTopologyStrategy.prepareOptions).
    """
    settings = settings_of(load(config.policy), config.settings)
    assert isinstance(settings, CassandraSettings)
    factors = settings.factors(config.nodes)
    if settings.strategy == "simple":
        return {"class": "SimpleStrategy", "replication_factor": factors[0]}
    named = {f"my_datacenter_{number}": factor for number, factor in enumerate(factors, 1)}
    return {"class": "NetworkTopologyStrategy", **named}


ADVICE = CassandraAdvice()
