"""The faults and fixes that `capray run --config` tries for PostgreSQL with repmgr."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, ClassVar

from capray.addons.configs.advice import Advice, Change, Settings, Version
from capray.addons.configs.cluster import ClusterConfig

if TYPE_CHECKING:
    from capray.policies.postgres.server_settings import ServerSettings
    from capray.policies.postgres.settings import PostgresSettings

SYNCED = {"fsync": "true", "synchronous_commit": "on"}
FAST_REPMGR = {"promotion": "automatic", "reconnect_attempts": "3", "reconnect_interval": "5s"}
NUMBERED_STANDBYS = re.compile(r"(?i)(?:first|any)?[0-9(),* ]*")
STANDBY_PRICE = "Each commit waits for a round trip to a standby."
ALTER_SYSTEM = "psql on every server, followed by SELECT pg_reload_conf();"
TRIED_WITHOUT_STANDBY = """isolation=read-committed isolation=repeatable-read isolation=serializable
    deadlock_timeout max_pred_locks_per_page lock_timeout idle_in_transaction_session_timeout
    tcp_keepalives_idle tcp_keepalives_interval tcp_keepalives_count tcp_user_timeout"""
TRIED = f"""{TRIED_WITHOUT_STANDBY} synchronous_commit fsync max_standby_streaming_delay
    hot_standby_feedback wal_receiver_timeout wal_sender_timeout wal_receiver_status_interval
    wal_retrieve_retry_interval"""
# repmgrd refuses to start with failover=automatic unless both commands are set.
REPMGR_COMMANDS = (
    "promote_command='repmgr standby promote -f /etc/repmgr.conf'",
    "follow_command='repmgr standby follow -f /etc/repmgr.conf --upstream-node-id=%n'",
)


class ServerAdvice(Advice):
    """The advice that applies to PostgreSQL servers, whichever tool fails them over."""

    follower = "standby"
    read_routing = ("target_server_type", "target_session_attrs")
    keys = 5
    flag = "-c {key}={value}"
    oldest_version = (9,)
    added_in: ClassVar[Mapping[str, Version]] = {
        "wal_retrieve_retry_interval": (9, 5),
        "idle_in_transaction_session_timeout": (9, 6),
        "synchronous_commit=remote_apply": (9, 6),
        "max_pred_locks_per_page": (10,),
        "tcp_user_timeout": (12,),
    }
    prices: ClassVar[Mapping[str, str]] = dict.fromkeys(
        map("=".join, SYNCED.items()),
        "Commits wait for the disk, which lowers the write throughput.",
    )
    steps: ClassVar[Mapping[str, str]] = {
        "fsync=true": (
            "Once fsync is on, run `sync` on every server's host, because earlier writes may still "
            "be only in the kernel's cache."
        ),
        "isolation=serializable": (
            "A standby rejects serializable queries. First run ALTER ROLE ... SET "
            "default_transaction_isolation = 'repeatable read' for each role that reads from "
            "standbys, including your own and that of your failover tool."
        ),
    }
    file_steps: ClassVar[Mapping[str, str]] = {
        "postgresql.conf": (
            "Change every server, and run SELECT pg_reload_conf() there. A flag or a container's "
            "variable needs a restart instead."
        ),
        "repmgr.conf": "Change repmgr.conf on every server, and restart repmgrd.",
    }
    tried_on = "PostgreSQL 15"

    def describe_reads(self, settings: ServerSettings) -> str:
        if settings.standby_reads:
            return "Reads go to the standby on a client's node, if it has one (standby_reads=true)."
        return "Reads go only to the primary. To read from standbys, add --set standby_reads=true."

    def describe_disabled_syncs(self, settings: ServerSettings) -> str:
        if not settings.fsync:
            return "With fsync = off, a real crash can also corrupt the database beyond repair."
        if settings.synchronous_commit == "off":
            return "With synchronous_commit = off, commits do not wait for the disk."
        return ""

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Use ALTER SYSTEM for a setting that comes from its file or from a running server."""
        place = change.place
        is_altered = place is not None and place.file.endswith(".auto.conf")
        if change.file == "postgresql.conf" and (is_altered or change.is_for_running_server):
            lines = tuple(f"ALTER SYSTEM SET {line};" for line in change.lines)
            return change._replace(file=ALTER_SYSTEM, lines=lines, place=None)
        return change


class PostgresAdvice(ServerAdvice):
    has_manual_promotion = True
    also_varied: ClassVar[Mapping[str, tuple[str, ...]]] = {"promotion": ()}
    at_most: ClassVar[tuple[str, ...]] = ("reconnect_attempts", "reconnect_interval")
    prices: ClassVar[Mapping[str, str]] = {
        **ServerAdvice.prices,
        "synchronous=true": f"{STANDBY_PRICE} Commits hang while no standby is connected.",
        **dict.fromkeys(
            ("promotion=automatic", "reconnect_attempts", "reconnect_interval"),
            "A pause or a partition that outlasts reconnect_attempts times reconnect_interval "
            "causes a failover. repmgr does not stop the old primary, which can serve stale reads.",
        ),
    }
    tried: ClassVar[Mapping[str, str]] = dict.fromkeys(
        ("postgresql.conf", ALTER_SYSTEM),
        f"{TRIED} synchronous=true synchronous=false synchronous_standby_names",
    )
    steps: ClassVar[Mapping[str, str]] = {
        **ServerAdvice.steps,
        "synchronous=true": (
            "If a backup tool such as pg_receivewal or a logical subscriber streams from the "
            "primary, list your standbys by application_name, because '*' matches those clients too."
        ),
        "synchronous_standby_names": (
            "Replace each node's number in the list with that standby's application_name, or else "
            "all commits hang."
        ),
        "promotion=automatic": (
            "Install repmgr, register every server and start repmgrd, unless you have done so. "
            "repmgrd does not start without the two commands, which need the path of your repmgr.conf."
        ),
    }

    def fixes(self, settings: PostgresSettings) -> Sequence[Settings]:
        synchronous = SYNCED if settings.names else {**SYNCED, "synchronous": "true"}
        return {"fsync": "true"}, SYNCED, synchronous, {**synchronous, **FAST_REPMGR}

    def datacenters(self, settings: PostgresSettings, nodes: int) -> Sequence[Sequence[int]]:
        by_location: dict[str, list[int]] = {}
        for node in range(nodes):
            by_location.setdefault(settings.location(node), []).append(node)
        return list(by_location.values())

    def follower_role(self, settings: PostgresSettings, node: int) -> object:
        listed = [*settings.names.nodes] if settings.names else []
        rank = None
        if node in listed:
            rank = listed.index(node)
        elif settings.names and not listed:
            rank = node  # With `*`, the standby that connects first is the synchronous one.
        return rank, settings.priority(node), settings.location(node)

    def needed_version(self, setting: str, value: str, config: ClusterConfig) -> Version:
        if setting == "synchronous_standby_names" and "(" in value:
            return (10,) if value.upper().startswith(("ANY", "FIRST")) else (9, 6)
        return super().needed_version(setting, value, config)

    def is_in_model_terms(self, setting: str, value: str) -> bool:
        return setting == "synchronous_standby_names" and bool(NUMBERED_STANDBYS.fullmatch(value))

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Add the commands that repmgr needs for an automatic failover."""
        place = change.place
        is_own_file = place is None or place.form == "lines"
        if (change.setting, change.value) == ("promotion", "automatic") and is_own_file:
            return change._replace(lines=(*change.lines, *REPMGR_COMMANDS))
        return super().adapt(change, config)


ADVICE = PostgresAdvice()
