"""The faults and fixes that `capray run --config` tries for MySQL."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import takewhile
from math import ceil
from typing import TYPE_CHECKING, ClassVar

from capray.addons.configs.advice import LONGEST_DETECTION_US, Advice, Change, Settings, Version
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.entries import fold_case_and_dashes
from capray.addons.databases.mysql.config_semisync import SOURCE_SWITCH, has_long_timeout
from capray.errors import duration_us
from capray.replica import SECOND

if TYPE_CHECKING:
    from capray.policies.mysql.settings import MySqlSettings

SYNCED = {"sync_binlog": "1", "innodb_flush_log_at_trx_commit": "1"}
SEMISYNC = {**SYNCED, "replication": "semisync", "rpl_semi_sync_source_timeout": "1h"}
WORD_VALUE, QUOTED = re.compile(r"(?<== )([A-Za-z].*)"), r"'\1'"
CHANGE_SOURCE = "CHANGE REPLICATION SOURCE TO"
ON_SERVERS = "mysql, on every server"
ON_REPLICAS = "mysql, on every replica"
ON_CHANNELS = "mysql, on one replica at a time"
ON_SOURCE = "mysql, only on the current source (a failover must move this)"
AFTER_EACH_START = ", after each start"
NEEDS_RESTART = ("replication", "innodb_rollback_on_timeout")  # SET cannot change these.
TRIED_VARIABLES = """transaction_isolation innodb_lock_wait_timeout innodb_deadlock_detect
    wait_timeout max_connections sync_binlog innodb_flush_log_at_trx_commit
    rpl_semi_sync_source_timeout rpl_semi_sync_source_wait_for_replica_count
    rpl_semi_sync_source_wait_point replica_net_timeout group_replication_consistency
    group_replication_member_expel_timeout group_replication_unreachable_majority_timeout
    group_replication_autorejoin_tries group_replication_exit_state_action"""
# The versions that replaced "master" and "slave" in statements, and in variables and plugins.
NEW_STATEMENTS, NEW_VARIABLES = (8, 0, 23), (8, 0, 26)
# The versions that added group_replication_exit_state_action to each series.
EXIT_ACTION, EXIT_ACTION_IN_5_7 = (8, 0, 12), (5, 7, 24)
SYNC_PRICE = "Commits wait for the disk, which lowers the write throughput."


class MySqlAdvice(Advice):
    follower = "replica"
    read_routing = ("target_server_type", "target_session_attrs")
    keys = 5
    group = "[mysqld]"
    has_manual_promotion = True
    at_least = ("rpl_semi_sync_source_timeout",)
    at_most = ("replica_net_timeout", "source_connect_retry")
    oldest_version = (5,)
    added_in: ClassVar = {
        "rpl_semi_sync_source_wait_point": (5, 7, 2),
        "rpl_semi_sync_source_wait_for_replica_count": (5, 7, 3),
        "innodb_deadlock_detect": (5, 7, 15),
        "replication=group": (5, 7, 17),
        "group_replication_unreachable_majority_timeout": (5, 7, 19),
        "group_replication_exit_state_action": EXIT_ACTION,
        "group_replication_member_expel_timeout": (8, 0, 13),
        "group_replication_consistency": (8, 0, 14),
        "group_replication_autorejoin_tries": (8, 0, 16),
        "group_replication_exit_state_action=OFFLINE_MODE": (8, 0, 18),
        "group_replication_paxos_single_leader": (8, 0, 27),
    }
    prices: ClassVar = {
        **dict.fromkeys(map("=".join, SYNCED.items()), SYNC_PRICE),
        "replication=semisync": "Each commit waits for a round trip to a replica.",
        "rpl_semi_sync_source_timeout": (
            "If no replica responds, semisynchronous commits hang for {value}. The source then "
            "continues asynchronously, so a longer partition can still lose writes."
        ),
        "promote_after": (
            "A pause or a partition that outlasts the delay causes a failover. The old source "
            "serves stale reads until it is fenced. It does not recover by itself, so you or your "
            "tool must rebuild it from the new source."
        ),
        "promote_after=0s": "",
        "group_replication_member_expel_timeout": (
            "A member of a group is expelled {value} after its first 5 s of silence, and has to rejoin."
        ),
        "replica_net_timeout": "A replica reconnects whenever its source is silent for {value}.",
    }
    steps: ClassVar = {
        "replication=group": (
            "These lines only load the plugin. Set up and bootstrap the group as MySQL's manual "
            "describes, or with MySQL Shell."
        ),
        "promote_after": (
            "Install a failover tool that promotes the most advanced replica and fences the old "
            "source, because MySQL promotes no replica by itself. To simulate the tool, add "
            "--set promote_after={value}."
        ),
        "promote_after=0s": "",
        "replica_net_timeout": (
            "The heartbeat period does not follow replica_net_timeout, and an idle replica keeps "
            "reconnecting while the period is the longer of the two."
        ),
        "source_connect_retry": (
            "A replica gives up for good after SOURCE_RETRY_COUNT attempts, so faster attempts need "
            "a higher count."
        ),
        "group_replication_paxos_single_leader": (
            "The group keeps its old mode until you stop all members and bootstrap it again."
        ),
    }
    file_steps: ClassVar = {
        "my.cnf": (
            "Change every server, and restart them one at a time before you run any statement. A "
            "value from an earlier SET PERSIST overrides the file."
        ),
        # If the applier is stopped too, the statement deletes the relay logs.
        ON_CHANNELS: (
            "Run STOP REPLICA IO_THREAD before the CHANGE statements, and START REPLICA IO_THREAD "
            "after them (SLAVE instead of REPLICA before MySQL 8.0.22)."
        ),
        **dict.fromkeys(
            (ON_SOURCE, ON_SOURCE + AFTER_EACH_START),
            "Turn on the source's switch last, and only on the current source, because a replica "
            "with it stops applying transactions for the whole timeout. Your failover tool must "
            "move the switch to each new source. If a statement sets it, pass that statement in an "
            ".sql file to check the result.",
        ),
    }
    tried_on = "MySQL 8.4"
    tried: ClassVar = {
        "my.cnf": f"{TRIED_VARIABLES} replication=semisync innodb_rollback_on_timeout",
        ON_SERVERS: TRIED_VARIABLES,
        ON_SOURCE: "replication=semisync",
        ON_CHANNELS: "source_connect_retry source_retry_count replica_net_timeout",
    }

    def fixes(self, settings: MySqlSettings) -> Sequence[Settings]:
        if settings.replication == "group":
            return SYNCED, {"group_replication_member_expel_timeout": "0s"}
        failover = [] if settings.promote_after_us else [{**SEMISYNC, "promote_after": "15s"}]
        return SYNCED, SEMISYNC, _reconnect_sooner(settings), *failover

    def detection_us(self, settings: MySqlSettings) -> int:
        """Include the time after which a replica gives up reconnecting, if a fault can outlast it."""
        retries_us = settings.source_retry_count * settings.source_connect_retry_us
        give_up_us = settings.replica_net_timeout_us + retries_us
        gives_up = (
            settings.replication != "group" and retries_us and give_up_us <= LONGEST_DETECTION_US
        )
        return max(super().detection_us(settings), give_up_us if gives_up else 0)

    def describe_reads(self, settings: MySqlSettings) -> str:
        if settings.routing != "primary":
            return f"Reads go to the server on each client's node (routing={settings.routing})."
        return "Reads go only to the primary. To read from replicas, add --set routing=local-reads."

    def variant(self, settings: MySqlSettings) -> str:
        return "Group Replication" if settings.replication == "group" else ""

    def describe_disabled_syncs(self, settings: MySqlSettings) -> str:
        if settings.syncs_each_commit:
            return ""
        return (
            "MySQL acknowledges commits before they are on disk, because sync_binlog and "
            "innodb_flush_log_at_trx_commit are not both 1."
        )

    def needed_version(self, setting: str, value: str, config: ClusterConfig) -> Version:
        """Accept the exit action from 5.7.24 too, except for the value that came later."""
        needed = super().needed_version(setting, value, config)
        is_backported = setting == "group_replication_exit_state_action" and needed == EXIT_ACTION
        return EXIT_ACTION_IN_5_7 if is_backported and self.predates(config, (8,)) else needed

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Use the names that the version and the loaded plugins have, and SET for a server.

        A server does not start with a variable of the other generation of the semisync plugins.
        """
        is_managed = change.place is not None and change.place.resource == "InnoDBCluster"
        if is_managed and change.setting == "group_replication_member_expel_timeout":
            seconds = duration_us(change.value) // SECOND
            call = f'dba.getCluster().setOption("expelTimeout", {seconds})'
            return change._replace(file="MySQL Shell", lines=(call,))
        # A shell would end the command at the semicolon between two plugins.
        lines = tuple("\n".join(change.lines).replace(";", "\nplugin_load_add = ").splitlines())
        if (change.setting, change.value) == ("replication", "semisync"):
            lines = tuple(
                takewhile(lambda line: not line.startswith("#"), lines)
            )  # See further_changes.
        version = _version(config)
        if change.file == "my.cnf" and _has_old_names(config):
            renamed = (line.replace("source", "master") for line in lines)
            lines = tuple(re.sub("(?<![a-z])replica(?=[_.])", "slave", line) for line in renamed)
        if change.file == CHANGE_SOURCE:
            return _change_source(change.setting, change.value, lines[0], config)
        is_dynamic = change.file == "my.cnf" and change.setting not in NEEDS_RESTART
        if not (change.is_for_running_server and is_dynamic) or version < (8,):
            # Without the prefix, a server that has not loaded the plugin would not start. That
            # includes `mysqld --initialize`, which the official image runs with the same options.
            lines = tuple(
                re.sub("^(?=group_replication_|rpl_semi_sync_)", "loose_", line) for line in lines
            )
            return change._replace(lines=lines)  # Version 5.7 has no SET PERSIST.
        statements = tuple(f"SET PERSIST {WORD_VALUE.sub(QUOTED, line)};" for line in lines)
        return change._replace(file=ON_SERVERS, lines=statements)

    def is_tried(self, change: Change, config: ClusterConfig) -> bool:
        has_old_name = re.search("(?i)master|slave", " ".join(change.lines))
        return not has_old_name and super().is_tried(change, config)

    def further_changes(self, settings: Settings, config: ClusterConfig) -> Sequence[Change]:
        """Move the source's switch, and keep the heartbeat period at half of the replicas' timeout."""
        changes = list(self._move_source_switch(settings, config))
        if timeout := settings.get("replica_net_timeout"):
            option = f"SOURCE_HEARTBEAT_PERIOD = {duration_us(timeout) / SECOND / 2:.10g}"
            changes.insert(0, _change_source("replica_net_timeout", timeout, option, config))
        return changes

    def _move_source_switch(self, settings: Settings, config: ClusterConfig) -> Sequence[Change]:
        """Turn on the source's switch on the source alone, and turn it off where replicas have it.

        A statement is used because servers often share their files, and because a failover tool
        can undo it.
        """
        shared = config.peers.get(SOURCE_SWITCH[0], [])
        is_needed = "replication" in settings or (shared and has_long_timeout(settings))
        if not (is_needed and config.settings.get("replication") == "semisync"):
            return ()
        key = SOURCE_SWITCH[_has_old_names(config)]
        scope, when = ("GLOBAL", AFTER_EACH_START) if _version(config) < (8,) else ("PERSIST", "")

        def statement(servers: str, value: str) -> Change:
            lines = (f"SET {scope} {key} = {value};",)
            return Change(
                "replication", "semisync", servers + when, lines, None, "source-switch.sql"
            )

        changes = [
            statement(ON_REPLICAS, "OFF")
            if place.form == "running"
            else Change("replication", "semisync", "my.cnf", (f"{key} = OFF",), place)
            for place in shared
        ]
        return [*changes, statement(ON_SOURCE, "ON")]


def _reconnect_sooner(settings: MySqlSettings) -> Settings:
    """Return shorter timeouts, with enough attempts that a replica gives up no sooner than before."""
    timeout_s = 8
    pause_s = 5
    speedup = max(
        settings.replica_net_timeout_us / (timeout_s * SECOND),
        settings.source_connect_retry_us / (pause_s * SECOND),
        1,
    )
    return {
        "replica_net_timeout": f"{timeout_s}s",
        "source_connect_retry": f"{pause_s}s",
        "source_retry_count": str(ceil(settings.source_retry_count * speedup)),
    }


def _change_source(setting: str, value: str, option: str, config: ClusterConfig) -> Change:
    """Return the statement that sets one option of a replica's connection to its source."""
    statement = f"{CHANGE_SOURCE} {option};"
    if _version(config) < NEW_STATEMENTS:
        statement = re.sub("(REPLICATION )?SOURCE", "MASTER", statement)
    return Change(setting, value, ON_CHANNELS, (statement,), None)


def _version(config: ClusterConfig) -> tuple[int, ...]:
    return (*config.version, 99)[:3]  # A tag of two numbers is the latest of its series.


def _has_old_names(config: ClusterConfig) -> bool:
    keys = [fold_case_and_dashes(place.key) for place in config.places.values()]
    return _version(config) < NEW_VARIABLES or any("semi_sync_master" in key for key in keys)


ADVICE = MySqlAdvice()
