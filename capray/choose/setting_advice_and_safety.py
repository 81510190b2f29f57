"""The wording of recommended settings, and an ordering of setting values by safety.

If two configurations perform equally, `capray choose` recommends the safer one, which risks fewer
lost writes or stale reads under faults that were not tested. Failure detection timeouts have no
safer direction, because a longer timeout causes fewer elections but longer outages.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence

from capray.choose.question import CLUSTER, Candidate
from capray.errors import duration_us
from capray.theme import join_names

Values = Mapping[str, str]  # A candidate's settings, with their values as typed.
Said = Callable[[str, Values], str]  # Phrases one value, given all of a candidate's values.
# The instructions for choices that are about the cluster, and therefore not set with --set.
ADVICE: dict[str, Said] = {
    CLUSTER: lambda value, _: f"use the cluster {value}",
    "nodes": lambda value, _: "use 1 node" if value == "1" else f"use {value} nodes",
}
# These settings list node numbers, which a reader could mistake for a count.
NODE_SETTINGS = (
    *("arbiters", "brokers", "controllers", "active_controller", "etcd"),
    *("primary", "server", "standby", "standbys"),
)


def _time(value: str) -> int:
    return duration_us(int(value) if value.isdecimal() else value)


def _format_assignment(name: str, value: str) -> str:
    if name in NODE_SETTINGS and value[:1].isdecimal():
        return f"{name} to {'nodes' if ',' in value else 'node'} {value}"
    return f"{name}={shlex.quote(value)}"


def phrase_advice(values: Values, names: Sequence[str]) -> str:
    """Phrase the settings `names` as an instruction, with the values that `--set` accepts.

    >>> phrase_advice({"nodes": "5", "acks": "all", "retries": "3"}, ["nodes", "acks"])
    'use 5 nodes and set acks=all'
    """
    instructions = [ADVICE[name](values[name], values) for name in names if name in ADVICE]
    settings = [name for name in names if name not in ADVICE]
    if settings:
        assignments = [_format_assignment(name, values[name]) for name in settings]
        instructions.append(f"set {join_names(assignments)}")
    return " and ".join(instructions)


# ---- the safer one -------------------------------------------------------------------------------
# The safety rank of Cassandra's and etcd's consistency levels. Levels that are not listed rank 2.
LEVELS = {"ANY": -1, "ONE": 0, "LOCAL_ONE": 0, "TWO": 1, "ALL": 3, "serializable": 0}


def _is_on(value: str) -> float:
    return float(value.lower() in ("true", "1"))


def _order(*values: str) -> Callable[[str], float]:
    return lambda value: values.index(value) if value in values else -1


SAFETY: dict[str, Callable[[str], float]] = {  # A higher score is safer.
    **dict.fromkeys(("min_insync_replicas", "min_replicas_to_write", "r"), float),
    "w": lambda value: float(value if value.isdecimal() else "inf"),  # MongoDB's majority
    "read_concern": _order("local", "majority", "linearizable"),
    **dict.fromkeys(
        ("write_consistency", "read_consistency", "commit_consistency"),
        lambda value: LEVELS.get(value, 2),
    ),
    **dict.fromkeys(
        ("synchronous", "synchronous_mode", "synchronous_mode_strict", "hinted_handoff"), _is_on
    ),
    **dict.fromkeys(
        ("enable_idempotence", "eligible_leader_replicas", "check_quorum", "pre_vote"), _is_on
    ),
    **dict.fromkeys(
        ("unclean_leader_election_enable", "sloppy_quorum"), lambda value: -_is_on(value)
    ),
    "min_replicas_max_lag": lambda value: -(_time(value) or float("inf")),  # 0 means no limit.
    "acks": _order("0", "1", "all"),
    "appendonly": _order("no", "everysec", "always"),
    "commitlog_sync": _order("periodic", "batch"),
    "isolation": _order("read-committed", "repeatable-read", "serializable"),
    "idle_in_transaction_session_timeout": lambda value: bool(_time(value)),
    "replication": _order("none", "async", "semisync", "group"),
    "transaction_isolation": _order(
        "READ-UNCOMMITTED", "READ-COMMITTED", "REPEATABLE-READ", "SERIALIZABLE"
    ),
    "rpl_semi_sync_source_timeout": _time,
    "rpl_semi_sync_source_wait_for_replica_count": float,
    "rpl_semi_sync_source_wait_point": _order("AFTER_COMMIT", "AFTER_SYNC"),
    "group_replication_consistency": _order(
        "EVENTUAL", "BEFORE_ON_PRIMARY_FAILOVER", "AFTER", "BEFORE", "BEFORE_AND_AFTER"
    ),
    "read_mode": _order("local", "sync"),
    "read_only_option": _order("lease", "safe"),
    "synchronous_commit": _order("off", "local", "remote_write", "on", "remote_apply"),
}


def is_safer(one: Candidate, other: Candidate) -> bool:
    """Return whether the first candidate is safer in some varied setting and less safe in none."""
    both = [name for name in one.moved if name in other.moved and name in SAFETY]
    steps = [(SAFETY[name](one.moved[name]), SAFETY[name](other.moved[name])) for name in both]
    return all(ours >= theirs for ours, theirs in steps) and any(a > b for a, b in steps)


def safest_first(settings: Sequence[Candidate]) -> list[Candidate]:
    """Reorder candidates so that none precedes a safer candidate, and otherwise keep their
    order.
    """
    ordered: list[Candidate] = []
    for candidate in settings:
        less_safe = (at for at, other in enumerate(ordered) if is_safer(candidate, other))
        ordered.insert(next(less_safe, len(ordered)), candidate)
    return ordered
