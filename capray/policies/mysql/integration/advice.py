"""The faults and fixes that `capray run --config` tries for MySQL."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, ClassVar

from capray.configs.advice import Advice, Change, Settings
from capray.configs.cluster import ClusterConfig
from capray.configs.usual_faults import LONGEST_DETECTION_US

SYNCED = {"sync_binlog": "1", "innodb_flush_log_at_trx_commit": "1"}
SEMISYNC = {**SYNCED, "replication": "semisync", "rpl_semi_sync_source_timeout": "1h"}
WORD_VALUE, QUOTED = re.compile(r"(?<== )([A-Za-z].*)"), r"'\1'"
SYNC_PRICE = "Commits wait for the disk, which lowers the write throughput."


def _timeouts_us(settings: Any) -> list[int]:
    if settings.replication == "group":
        return [settings.group_replication_member_expel_timeout_us]
    is_semisync = settings.replication == "semisync"
    return [settings.promote_after_us, settings.rpl_semi_sync_source_timeout_us * is_semisync]


class MySqlAdvice(Advice):
    follower = "replica"
    keys = 5
    group = "[mysqld]"
    has_manual_promotion = True
    at_least = ("rpl_semi_sync_source_timeout",)
    at_most = ("replica_net_timeout", "source_connect_retry")
    prices: ClassVar = {
        **dict.fromkeys(SYNCED, SYNC_PRICE),
        "replication": "Each commit waits for a round trip to a replica.",
        "rpl_semi_sync_source_timeout": (
            "If no replica responds, commits hang for 1 h. The source then continues "
            "asynchronously, so a longer partition can still lose writes."
        ),
        "promote_after": "A pause or a partition that outlasts the delay causes a failover.",
        "group_replication_member_expel_timeout": (
            "A member that is silent for 5 s is expelled and has to rejoin."
        ),
        "replica_net_timeout": "Replicas reconnect more often on an unreliable network.",
    }
    steps: ClassVar = {
        "replication": "Change every server and restart it, so that it loads the plugins.",
        "promote_after": (
            "Install a failover tool that promotes the most advanced replica and fences the old "
            "source, because MySQL promotes no replica by itself. To simulate the tool, add "
            "--set promote_after=15s."
        ),
        "source_connect_retry": "Run the statement on each replica after STOP REPLICA.",
    }

    def fixes(self, settings: Any) -> Sequence[Settings]:
        if settings.replication == "group":
            return SYNCED, {"group_replication_member_expel_timeout": "0s"}
        reconnecting = {"replica_net_timeout": "8s", "source_connect_retry": "5s"}
        failover = [] if settings.promote_after_us else [{**SEMISYNC, "promote_after": "15s"}]
        return SYNCED, SEMISYNC, reconnecting, *failover

    def detection_us(self, settings: Any) -> int:
        # A timeout that no fault can outlast must not hide the other timeout.
        return max((us for us in _timeouts_us(settings) if us <= LONGEST_DETECTION_US), default=0)

    def longest_timeout_us(self, settings: Any) -> int:
        return max(_timeouts_us(settings))

    def describe_disabled_syncs(self, settings: Any) -> str:
        if settings.syncs_each_commit:
            return ""
        return (
            "MySQL acknowledges commits before they are on disk, because sync_binlog and "
            "innodb_flush_log_at_trx_commit are not both 1."
        )

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Use the names of the semisync plugins that are loaded, and SET PERSIST for a server.

        A server does not start with a variable of the other generation of these plugins.
        """
        # A shell would end the command at the semicolon between two plugins.
        lines = tuple("\n".join(change.lines).replace(";", "\nplugin_load_add = ").splitlines())
        keys = [place.key.lower().replace("-", "_") for place in config.places.values()]
        if change.file == "my.cnf" and any("semi_sync_master" in key for key in keys):
            renamed = (line.replace("source", "master") for line in lines)
            lines = tuple(re.sub("(?<=_)replica(?=[_.])", "slave", line) for line in renamed)
        if not change.is_for_running_server or change.setting == "replication":
            return change._replace(lines=lines)
        statements = tuple(f"SET PERSIST {WORD_VALUE.sub(QUOTED, line)};" for line in lines)
        return change._replace(file="mysql, on every server", lines=statements)


ADVICE = MySqlAdvice()
