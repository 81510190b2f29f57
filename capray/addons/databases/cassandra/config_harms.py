"""The keys of Cassandra that the policy does not model, but whose values can worsen a fault."""

from collections.abc import Callable

from capray.addons.configs.cluster import Affects, Draft
from capray.addons.configs.harm import Harm, within
from capray.addons.configs.values import parse_amount

_LAG_BLOCK = ("periodic_commitlog_sync_lag_block", "periodic_commitlog_sync_lag_block_in_ms")


def _is_class(name: str) -> Callable[[str], bool]:
    """Return a test for the name of one of Cassandra's own classes, with or without its package."""

    def is_named(value: str) -> bool:
        package, _, own = value.lower().rpartition(".")
        return own == name.lower() and (not package or package.startswith("org.apache.cassandra."))

    return is_named


def _has_peers(draft: Draft) -> bool:
    return draft.nodes > 1


def _authenticates(draft: Draft) -> bool:
    """Return whether clients log in. Otherwise guardrails skip them (see ClientState.isSuper)."""
    is_open = _is_class(_ALLOW_ALL["authenticator"])
    return any(
        entry.value and not is_open(entry.value)
        for entry in draft.entries
        if "authenticator" in (*entry.names, entry.parent)
    )


def _exceeds_default_lag(draft: Draft) -> bool:
    """Return whether a periodic commit log may lag by more than its default of 1.5 periods."""
    lag_ms = parse_amount(draft.value(*_LAG_BLOCK), "ms")
    period_ms = parse_amount(str(draft.setting("commitlog_sync_period", "10s")), "ms")
    is_periodic = draft.setting("commitlog_sync", "periodic") == "periodic"
    return is_periodic and (lag_ms is None or period_ms is None or lag_ms > 1.5 * period_ms)


# For each key, the class that does not read system_auth. Since version 5.0, the class can also be
# given as `KEY.class_name`.
_ALLOW_ALL = {
    "authenticator": "AllowAllAuthenticator",
    "authorizer": "AllowAllAuthorizer",
    "network_authorizer": "AllowAllNetworkAuthorizer",
    "cidr_authorizer": "AllowAllCIDRAuthorizer",
}
HARMS = {
    **{
        spelling: Harm(
            "makes requests read system_auth, so they can fail even at ONE if its replicas are "
            "unreachable",
            Affects.OUTAGES,
            safe=_is_class(name),
            when=_has_peers,
            is_plain_word=True,
        )
        for key, name in _ALLOW_ALL.items()
        for spelling in (key, f"{key}.class_name")
    },
    "block_for_peers_timeout_in_secs": Harm(
        "keeps a restarted node's client port closed for that time if its peers are unreachable",
        Affects.OUTAGES,
        safe=within(high=10, also=("-1",)),
        when=_has_peers,
    ),
    "block_for_peers_in_remote_dcs": Harm(
        "makes a restarted node wait for other data centers before it serves clients",
        Affects.OUTAGES,
        safe=("false",),
        when=lambda draft: str(draft.setting("datacenters", 1)) != "1",
    ),
    "data_disk_usage_percentage_fail_threshold": Harm(
        "rejects writes at any consistency level if the disk of one replica is nearly full",
        Affects.OUTAGES,
        safe=("-1",),
        when=_authenticates,
    ),
    "failure_detector": Harm(
        "replaces the simulated failure detector",
        Affects.OUTAGES_AND_STALENESS,
        safe=_is_class("FailureDetector"),
        when=_has_peers,
    ),
    "start_native_transport": Harm(
        "keeps a restarted node from serving clients until `nodetool enablebinary`",
        Affects.OUTAGES,
        safe=("true",),
    ),
    **dict.fromkeys(
        _LAG_BLOCK,
        Harm(
            "lets a node with a slow disk acknowledge unsynced writes for longer",
            Affects.LOSSES,
            when=_exceeds_default_lag,
        ),
    ),
}
