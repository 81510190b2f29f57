"""Find the settings of a scenario that cannot have any effect, so that capray can print a note.

Some settings matter only in a certain mode. For example, Cassandra's `max_hint_window` does nothing
while `hinted_handoff` is off. Each rule below names such settings, the condition under which they
are unused, and the reason that the note gives.

A rule does not depend on the fault schedule, because `capray search`, sweeps and interactive
clusters add faults to a scenario later. The only exception is that a node which a fault adds counts
as a PostgreSQL standby. A timeout that this trial's faults do not trigger gets no note.
`transaction_clients.py` has the notes for the settings in `[transactions]`.
`tests/scenario/test_every_setting.py` runs trials to check each rule.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from capray.policies.common.transactions.settings import TransactionSettings
from capray.scenario.parse_settings import field_name, fields_of
from capray.scenario.remote_clients import NOT_INHERITED, inherited_settings, library_of
from capray.scenario.transaction_clients import (
    PREFIX,
    application_settings_by_host,
    resolve_client_groups,
    unused_transaction_settings,
)
from capray.scenario.workload import Workload

if TYPE_CHECKING:
    from capray.scenario.scenario import Scenario

NO_EFFECT = " has no effect here, because "


class Rule(NamedTuple):
    """The settings in `names`, separated by spaces, have no effect if `is_unused` returns true.

    `is_unused` receives the settings object that has these settings, and the whole scenario.
    """

    names: str
    is_unused: Callable[[Any, Scenario], bool]
    reason: str


def _asks_at(scenario: Scenario, *levels: str) -> bool:
    """Return whether the workload or a scheduled request names one of these consistency levels."""
    named = {level for level, _ in scenario.workload.levels}
    return not named.union(request.level for request in scenario.requests).isdisjoint(levels)


def _never_asks(scenario: Scenario, *operations: str) -> bool:
    """Return whether it is certain that the scenario sends none of `operations`.

    The result is False for a scenario without load and without scheduled requests, because such a
    scenario is driven interactively and its requests are not known yet.
    """
    is_interactive = not any(scenario.rates) and not scenario.requests
    return not is_interactive and all(request.f not in operations for request in scenario.requests)


def _never_uses_paxos(settings: Any, scenario: Scenario) -> bool:
    serial = ("SERIAL", "LOCAL_SERIAL")
    is_default = settings.read_consistency in serial or settings.write_consistency in serial
    return not (is_default or scenario.clients or _asks_at(scenario, *serial))


def _has_no_standby(settings: Any, scenario: Scenario) -> bool:
    return settings.standby < 0 and not settings.standbys and not scenario.outsiders


def _works(scenario: Scenario) -> set[str]:
    """Return the `work` of each client that generates load, or "" if it runs no transactions."""
    applications = application_settings_by_host(scenario)
    return {
        applications[host].work if host in applications else ""
        for host, rate in enumerate(scenario.rates)
        if rate
    }


def _read_shares(scenario: Scenario) -> set[float]:
    """Return the fraction of reads of each client that generates load."""
    hosts = [host for host, rate in enumerate(scenario.rates) if rate]
    return {scenario.workload_of(host).read_share for host in hosts}


def _all_groups_set_read_share(load: Workload, scenario: Scenario) -> bool:
    busy = [host for host, rate in zip(scenario.visitors, scenario.rates[scenario.nodes :]) if rate]
    return bool(busy) and all(host.read_share is not None for host in busy)


TRANSACTION_RULE = Rule(
    " ".join(name.removesuffix("_us") for name in TransactionSettings.__struct_fields__),
    lambda _, scenario: not application_settings_by_host(scenario),
    "no client runs transactions (a [transactions] table adds such clients)",
)
POSTGRES_SERVER_RULES = (
    TRANSACTION_RULE,
    Rule(
        "query_at max_standby_streaming_delay hot_standby_feedback",
        lambda settings, _: not settings.query_for_us,
        "no long query runs on a standby (query_for is 0)",
    ),
    Rule(
        "max_standby_streaming_delay hot_standby_feedback query_at query_for",
        lambda settings, _: not settings.vacuum_at_us,
        "no VACUUM conflicts with a standby's query (vacuum_at is 0)",
    ),
)
IDEMPOTENCE_RULE = Rule(
    "enable_idempotence", lambda settings, _: settings.acks != "all", "acks is not all"
)
NEAREST_MEMBER_RULE = Rule(
    "local_threshold",
    lambda settings, _: settings.read_preference == "primary",
    "read_preference is primary",
)


def _lock_rule(names: str) -> Rule:
    return Rule(
        names, lambda _, scenario: _never_asks(scenario, "acquire"), "no request acquires a lock"
    )


POLICY_RULES: dict[str, tuple[Rule, ...]] = {
    "rdbms": (TRANSACTION_RULE,),
    "zookeeper": (
        Rule(
            "tick_phase_width",
            lambda settings, _: settings.tick_phase_us is None,
            "tick_phase is not set",
        ),
        Rule(
            "restart_pause",
            lambda settings, _: settings.reconfig_enabled,
            "members change without restarts (reconfig_enabled is true)",
        ),
    ),
    "etcd": (
        Rule(
            "read_only_option read_index_retry",
            lambda settings, scenario: (
                settings.read_consistency == "serializable"
                and not _asks_at(scenario, "linearizable")
            ),
            "all reads are serializable",
        ),
    ),
    "dynamo": (
        Rule(
            "handoff_interval",
            lambda settings, _: not settings.sloppy_quorum,
            "no hints are stored (sloppy_quorum is false)",
        ),
    ),
    "crdt": (
        Rule(
            "delta_buffer",
            lambda settings, _: settings.replication != "delta",
            "replication is not delta",
        ),
    ),
    "redis": (
        Rule(
            "min_replicas_max_lag",
            lambda settings, _: not settings.min_replicas_to_write,
            "min_replicas_to_write is 0",
        ),
    ),
    "cassandra": (
        Rule(
            "commit_consistency cas_contention_timeout",
            _never_uses_paxos,
            "no request is a lightweight transaction (SERIAL or LOCAL_SERIAL)",
        ),
        Rule(
            "racks",
            lambda settings, _: settings.strategy == settings.endpoint_snitch == "simple",
            "strategy and endpoint_snitch are both simple",
        ),
        Rule(
            "max_hint_window hint_window_persistent hints_flush_period "
            "hinted_handoff_throttle_bytes",
            lambda settings, _: not settings.hinted_handoff,
            "hinted_handoff is false",
        ),
        Rule(
            "dynamic_snitch_badness_percent",
            lambda settings, _: not settings.dynamic_snitch,
            "dynamic_snitch is false",
        ),
        Rule(
            "commitlog_sync_period",
            lambda settings, _: settings.commitlog_sync != "periodic",
            "commitlog_sync is not periodic",
        ),
    ),
    "postgres": (
        *POSTGRES_SERVER_RULES,
        Rule(
            "wal_receiver_timeout wal_sender_timeout wal_receiver_status_interval "
            "wal_retrieve_retry_interval replication_slots wal_kept",
            _has_no_standby,
            "there is no standby (see standby and standbys)",
        ),
        Rule(
            "reconnect_attempts reconnect_interval failover_timeout priorities locations",
            lambda settings, _: settings.promotion == "manual",
            "promotion is manual",
        ),
        Rule(
            "reconnect_attempts reconnect_interval",
            lambda settings, _: bool(settings.failover_timeout_us),
            "failover_timeout replaces the reconnection attempts of repmgr",
        ),
    ),
    "patroni": POSTGRES_SERVER_RULES,
    "kafka": (IDEMPOTENCE_RULE,),
    "mongodb": (NEAREST_MEMBER_RULE,),
    "mysql": (
        TRANSACTION_RULE._replace(
            names="transaction_isolation innodb_rollback_on_timeout innodb_deadlock_detect "
            "wait_timeout tcp_keepalive_time tcp_keepalive_intvl tcp_keepalive_probes"
        ),
        Rule(
            "rpl_semi_sync_source_timeout rpl_semi_sync_source_wait_for_replica_count "
            "rpl_semi_sync_source_wait_point",
            lambda settings, _: settings.replication != "semisync",
            "replication is not semisync",
        ),
        Rule(
            "replica_net_timeout source_connect_retry source_retry_count promote_after "
            "errant_transactions",
            lambda settings, _: settings.replication in ("none", "group"),
            "replication is neither async nor semisync",
        ),
        Rule(
            "errant_transactions",
            lambda settings, _: not settings.promote_after_us,
            "no replica is promoted (promote_after is 0)",
        ),
        Rule(
            "group_replication_consistency group_replication_member_expel_timeout "
            "group_replication_unreachable_majority_timeout group_replication_autorejoin_tries "
            "group_replication_exit_state_action group_replication_paxos_single_leader",
            lambda settings, _: settings.replication != "group",
            "replication is not group",
        ),
        Rule(
            "client_timeout",
            lambda settings, _: settings.routing == "local",
            "clients use only the server on their own node (routing is local)",
        ),
    ),
}
LIBRARY_RULES: dict[str, tuple[Rule, ...]] = {
    "cassandra": (_lock_rule("ttl retry"),),
    "etcd": (_lock_rule("ttl"),),
    "jdbc": (_lock_rule("locks"),),
    "kafka": (IDEMPOTENCE_RULE,),
    "libpq": (_lock_rule("locks"),),
    "mongodb": (NEAREST_MEMBER_RULE,),
    "redis": (_lock_rule("ttl retry"),),
    "jdbc-transactions": (_lock_rule("locks"),),
    "transactions": (_lock_rule("locks"),),
    "zookeeper": (_lock_rule("trust_suspended"),),
}
# Policy settings for the clients on the nodes, which named clients do not inherit.
NODE_CLIENT_SETTINGS = {
    "patroni": ("query_timeout", "standby_reads"),
    "postgres": ("query_timeout", "standby_reads"),
    "redis": ("query_timeout", "connect_timeout"),
    "zookeeper": ("sessions", "client_retry_min", "client_retry_max"),
}
WORKLOAD_RULES = (
    Rule(
        "read_share delete_share update_share updates increments ttl levels key_distribution "
        "arrivals",
        lambda _, scenario: not any(scenario.rates),
        "no client generates load (the rate is 0)",
    ),
    Rule(
        "read_share key_distribution arrivals",
        lambda _, scenario: _works(scenario) == {"on_call"},
        "the on_call work runs in fixed rounds",
    ),
    Rule(
        "delete_share update_share ttl increments",
        lambda _, scenario: _read_shares(scenario) == {1},
        "all requests are reads (read_share is 1)",
    ),
    Rule(
        "updates",
        lambda load, _: not (load.update_share or load.increments),
        "the workload has no updates (see update_share)",
    ),
    Rule("key_distribution", lambda load, _: load.keys == 1, "there is only one key"),
    Rule("read_share", _all_groups_set_read_share, "each client group has its own read_share"),
    Rule(
        "client_placement",
        lambda _, scenario: any(scenario.rates[scenario.nodes :]),
        "named clients generate the load, and each group is placed by its own `beside`",
    ),
)


def _reason(rules: Iterable[Rule], name: str, settings: Any, scenario: Scenario) -> str:
    """Return the reason of the first rule that finds the setting `name` unused, or ""."""
    name = name.removesuffix("_us")
    applicable = (rule for rule in rules if name in rule.names.split())
    return next((rule.reason for rule in applicable if rule.is_unused(settings, scenario)), "")


def _client_reason(scenario: Scenario, name: str, group: str | None = None) -> str:
    """Return why no client of `group`, or no client at all, uses a library setting, or ""."""
    reasons = [
        _reason(LIBRARY_RULES.get(host.library.name, ()), name, host.settings, scenario)
        for host in scenario.visitors
        if group in (None, host.group)
        and field_name(host.library.Settings, name) in fields_of(host.library.Settings)
    ]
    return reasons[0] if reasons and all(reasons) else ""


def reason_unused(scenario: Scenario, name: str) -> str:
    """Return why a setting has no effect in `scenario`, or "" if the setting can have an effect.

    `name` is written as for `--set`, so it is a policy's setting or `transactions.NAME`.
    """
    if name.startswith(PREFIX):
        notes = (note.partition(NO_EFFECT) for note in unused_transaction_settings(scenario))
        return next((reason for setting, _, reason in notes if setting == name), "")
    settings, rules = scenario.policy_settings, POLICY_RULES.get(scenario.policy, ())
    reason = _reason(rules, name, settings, scenario)
    # A group may have chosen the mode in which the value that it inherits does matter.
    is_shared = any(isinstance(settings, host.library.Settings) for host in scenario.visitors)
    return _client_reason(scenario, name) if reason and is_shared else reason


def describe_unused_settings(scenario: Scenario) -> Iterator[str]:
    """Yield one note for each value that differs from its default and cannot have an effect."""
    reasons = {name: reason_unused(scenario, name) for name in scenario.settings}
    for group in scenario.clients:
        for name in group.settings:
            reasons[f"clients.{group.name}.settings.{name}"] = _client_reason(
                scenario, name, group.name
            )
    load = scenario.workload
    for name, field in fields_of(Workload).items():
        if getattr(load, name) != field.default:
            reasons[f"workload.{name}"] = _reason(WORKLOAD_RULES, name, load, scenario)
    for name, reason in reasons.items():
        if reason:
            yield f"{name.removesuffix('_us')}{NO_EFFECT}{reason}"
    yield from _describe_not_inherited(scenario)


def _describe_not_inherited(scenario: Scenario) -> Iterator[str]:
    """Yield a note for each client setting of the policy that the named clients do not get."""
    if any(scenario.rates[scenario.nodes :]):
        set_names = {name.removesuffix("_us") for name in scenario.settings}
        for name in NODE_CLIENT_SETTINGS.get(scenario.policy, ()):
            if name in set_names:
                yield (
                    f"{name} has no effect on the named clients, because their library has its own "
                    "settings (see `capray policies`)"
                )
    name = "connect_timeout_us"
    if name not in scenario.settings:
        return
    for library in dict.fromkeys(host.library for host in scenario.visitors):
        inherited = inherited_settings(library, scenario.given_settings)
        if name in fields_of(library.Settings) and name not in inherited:
            yield (
                "connect_timeout has no effect on the named clients, because their library, "
                f"{library.name}, does not accept this value"
            )


def describe_hidden_settings(scenario: Scenario, names: Iterable[str]) -> Iterator[str]:
    """Yield a note for each client group whose own settings override one of `names`.

    `names` were given on the command line, where the user expects a setting to apply everywhere.
    """
    for name in names:
        for written, group in zip(scenario.clients, resolve_client_groups(scenario)):
            library = library_of(group, scenario.policy)
            field = field_name(library.Settings, name.removeprefix(PREFIX))
            applies = name.startswith(PREFIX) or field not in NOT_INHERITED
            for own, value in written.settings.items():
                if applies and field_name(library.Settings, own) == field:
                    yield (
                        f"{name} has no effect on the client group {group.name!r}, because the "
                        f"group's own settings say {own} = {value}"
                    )
