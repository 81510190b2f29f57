"""The invariants of PostgreSQL with CloudNativePG, which are those of its servers."""

from capray.addons.databases.postgres import invariants as postgres
from capray.policies.common.storage_invariants import QuerySentOnce

INVARIANTS = (
    postgres.WalMatching,
    postgres.StreamsOnlyFlushed,
    postgres.DurableWhenAcknowledged,
    QuerySentOnce,
)
