"""The keys of MongoDB that the policy does not model, but whose values can worsen a fault."""

import re

from capray.addons.configs.cluster import Affects, Draft
from capray.addons.configs.harm import Harm, within
from capray.addons.configs.values import parse_boolean


def _is_replica_set(draft: Draft) -> bool:
    return draft.nodes > 1


def _acknowledges_before_journal(draft: Draft) -> bool:
    """Return whether the clients' write concern is other than `majority` and lacks `j`."""
    w = str(draft.setting("w", "default"))
    is_implicit_majority = str(draft.setting("version")) != "4" and not draft.setting("arbiters")
    is_majority = w == "majority" or (w == "default" and is_implicit_majority and draft.nodes > 1)
    return not (is_majority or parse_boolean(str(draft.setting("j"))))


def _is_small_fraction(value: str) -> bool:
    return bool(re.fullmatch(r"0?\.[0-9]{1,20}", value)) and float(value) <= 0.15


# The server parameters that prolong a secondary's wait for its sync source, with their defaults.
_SOURCE_TIMEOUTS = {
    "oplogInitialFindMaxSeconds": 60,
    "oplogRetriedFindMaxSeconds": 2,
    "oplogNetworkTimeoutBufferSeconds": 5,
    "oplogFetcherSteadyStateMaxFetcherRestarts": 1,
    "syncSourceResolverFindFetcherTimeoutMillis": 30_000,
    "maxSyncSourceLagSecs": 30,
}
HARMS = {
    "storage.engine": Harm(  # The flag --storageEngine has the same normalized name.
        "selects an engine that may keep no data across a restart",
        Affects.LOSSES,
        safe=("wiredTiger", "mmapv1", "rocksdb"),
    ),
    **dict.fromkeys(
        ("journalCommitInterval", "commitIntervalMs"),
        Harm(
            "leaves acknowledged writes unsynced for longer than the simulated 100 ms",
            Affects.LOSSES,
            safe=within(high=100),
            when=_acknowledges_before_journal,
        ),
    ),
    "maintenanceMode": Harm(
        "keeps a restarted server out of its replica set",
        Affects.OUTAGES_AND_STALENESS,
        safe=("replicaSet",),
        when=_is_replica_set,
    ),
    "recoverFromOplogAsStandalone": Harm(
        "starts the server outside of its replica set",
        Affects.OUTAGES_AND_STALENESS,
        safe=("false",),
    ),
    "enableElectionHandoff": Harm(
        "makes the secondaries wait for the election timeout after a primary has stepped down",
        Affects.OUTAGES,
        safe=("true",),
        when=_is_replica_set,
    ),
    "replElectionTimeoutOffsetLimitFraction": Harm(
        "adds more than the simulated 15% to the election timeout",
        Affects.OUTAGES,
        safe=_is_small_fraction,
        when=_is_replica_set,
    ),
    "priorityTakeoverFreshnessWindowSeconds": Harm(
        "lets a member with a higher priority take over while it lags by more than 2 s",
        Affects.OUTAGES,
        safe=within(high=2),
        when=lambda draft: draft.is_set("priorities"),
    ),
    "oplogBatchDelayMillis": Harm(
        "delays each batch that a secondary applies",
        Affects.STALENESS,
        safe=("0",),
        when=_is_replica_set,
    ),
    "unsupportedSyncSource": Harm(
        "ties a secondary to one sync source, even if that source is down",
        Affects.OUTAGES_AND_STALENESS,
        when=_is_replica_set,
    ),
    **{
        key: Harm(
            "makes a secondary wait longer for a sync source that is unreachable or behind",
            Affects.OUTAGES_AND_STALENESS,
            safe=within(high=default),
            when=_is_replica_set,
        )
        for key, default in _SOURCE_TIMEOUTS.items()
    },
}
