"""Settings as a person would advise them, and which of two values is the safer one.

Decides: these words, and that order.
May not know: which setting is best.

Safer is what risks fewer writes or old reads in troubles that were not tried. A time-out has no
safer value: a longer one votes less and waits longer.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from capray.choose.question import Candidate
from capray.errors import duration_us
from capray.theme import format_duration

Values = Mapping[str, str]  # of a setting, as they are typed
Said = Callable[[str, Values], str]  # of one value among them; "": another's words cover it


def _time(value: str) -> int:
    return duration_us(int(value) if value.isdecimal() else value)


def _wait(value: str, _: Values) -> str:
    return f"wait {format_duration(_time(value))} for a silent leader"


def _either(true: str, false: str) -> Said:
    return lambda value, _: true if value.lower() in ("true", "1") else false


def _of(**words: str) -> Said:
    """Words for each value; `_1` is of the value 1."""
    return lambda value, _: words.get(value) or words.get(f"_{value}", "")


def _copies(count: str) -> str:
    if count == "majority":
        return "a majority"
    return "1 copy" if count == "1" else f"{count} copies"


def _heard(value: str, values: Values) -> str:
    if value == "0":
        return "let the leader write alone"
    lag = values.get("min_replicas_max_lag")
    within = f" within {format_duration(_time(lag))}" if lag else ""
    return f"refuse writes unless {_copies(value)} answered{within}"


def _levels(value: str, values: Values) -> str:
    both = value == values.get("read_consistency")
    return f"write and read at {value}" if both else f"write at {value}"


def _ticks(value: str, values: Values) -> str:
    if "sync_limit" not in values:
        return f"let a tick take {format_duration(_time(value))}"
    return _wait(str(_time(value) * int(values["sync_limit"])), values)


def _attempts(value: str, values: Values) -> str:
    pause = values.get("reconnect_interval")
    return f"try a silent leader {value} times" + (
        f", {format_duration(_time(pause))} apart" if pause else ""
    )


def _on_nodes(name: str) -> Said:
    """Phrase a setting whose value lists node numbers, which a reader could take for a count."""

    def phrase(value: str, _: Values) -> str:
        if not value[:1].isdecimal():
            return f"set {name} to {value}"
        return f"set {name} to {'nodes' if ',' in value else 'node'} {value}"

    return phrase


NODE_SETTINGS = (
    *("arbiters", "brokers", "controllers", "active_controller", "etcd"),
    *("primary", "server", "standby", "standbys"),
)
STANDBY = _either("confirm only what a standby has", "confirm before a standby has it")
ADVICE: dict[str, Said] = {
    **{name: _on_nodes(name) for name in NODE_SETTINGS},
    "cluster": lambda value, _: f"take {value}",
    "nodes": lambda value, _: f"take {value} machine{'s' * (value != '1')}",
    "down_after": _wait,
    "election_timeout": _wait,
    "ttl": _wait,
    "tick_time": _ticks,
    "reconnect_attempts": _attempts,
    "min_replicas_to_write": _heard,
    "synchronous": STANDBY,
    "synchronous_mode": STANDBY,
    "isolation": lambda value, _: f"run transactions at {value.replace('-', ' ')}",
    "transactions.style": _of(
        read_then_write="read balances without a lock",
        in_place="subtract in place",
        for_update="lock rows as they are read",
    ),
    "idle_in_transaction_session_timeout": lambda value, _: (
        f"end a silent transaction after {format_duration(_time(value))}"
        if _time(value)
        else "let a silent transaction be"
    ),
    "synchronous_standby_names": lambda value, _: f"let commits wait for {value or 'nobody'}",
    "acks": _of(
        all="confirm only what all in sync have",
        _1="let the leader confirm alone",
        _0="wait for no confirmation",
    ),
    "min_insync_replicas": lambda value, _: f"write only with {_copies(value)} in sync",
    "unclean_leader_election_enable": _either("let any copy lead", "let no copy lead that lags"),
    "write_consistency": _levels,
    "read_consistency": lambda value, values: (
        "" if value == values.get("write_consistency") else f"read at {value}"
    ),
    "replication_factor": lambda value, _: f"keep {_copies(value)}",
    "w": lambda value, _: f"let {_copies(value)} confirm a write",
    "read_concern": _of(
        linearizable="let a majority confirm each read",
        majority="read only what a majority has",
        local="let the leader read alone",
    ),
    "catch_up_timeout": lambda value, _: (
        "let a new leader wait for all members' word"
        if value == "none"
        else f"let a new leader wait {format_duration(_time(value))} for newer writes"
    ),
    "r": lambda value, _: f"read {_copies(value)}",
    "promote_after": lambda value, _: (
        f"promote a replica after {format_duration(_time(value))}" if _time(value) else ""
    ),
    "rpl_semi_sync_source_timeout": lambda value, _: (
        f"let a commit wait up to {format_duration(_time(value))} for a replica"
    ),
    "transaction_isolation": lambda value, _: f"run transactions at {value.replace('-', ' ')}",
    "sloppy_quorum": _either("let others stand in for a silent copy", "let nobody stand in"),
}
# settings that are said with another one, or follow from it
WITH = {
    "heartbeat_interval": "election_timeout",
    "loop_wait": "ttl",
    "retry_timeout": "ttl",
    "sync_limit": "tick_time",
    "reconnect_interval": "reconnect_attempts",
    "min_replicas_max_lag": "min_replicas_to_write",
}


def phrase_advice(values: Values, names: Sequence[str]) -> str:
    """`wait 5 s for a silent leader, and let the leader write alone`: of these `names`."""
    leading = [WITH[name] if WITH.get(name) in values else name for name in names]
    said = [
        ADVICE[name](values[name], values) if name in ADVICE else f"set {name} to {values[name]}"
        for name in dict.fromkeys(leading)
    ]
    said = [one for one in said if one] or [f"set {name} to {values[name]}" for name in names]
    return ", and ".join(filter(None, (", ".join(said[:-1]), said[-1])))


# ---- the safer one -------------------------------------------------------------------------------
LEVELS = {"ANY": -1, "ONE": 0, "LOCAL_ONE": 0, "TWO": 1, "ALL": 3, "serializable": 0}  # others: 2


def _is_on(value: str) -> float:
    return float(value.lower() in ("true", "1"))


def _order(*values: str) -> Callable[[str], float]:
    return lambda value: values.index(value) if value in values else -1


SAFETY: dict[str, Callable[[str], float]] = {  # more is safer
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
    "min_replicas_max_lag": lambda value: -(_time(value) or float("inf")),  # 0: no limit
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
    """Whether the first is the safer one in some of its values, and the less safe in none."""
    both = [name for name in one.moved if name in other.moved and name in SAFETY]
    steps = [(SAFETY[name](one.moved[name]), SAFETY[name](other.moved[name])) for name in both]
    return all(ours >= theirs for ours, theirs in steps) and any(a > b for a, b in steps)


def safest_first(settings: Sequence[Candidate]) -> list[Candidate]:
    """The same in their order, but none before one that is safer."""
    ordered: list[Candidate] = []
    for one in settings:
        less_safe = (at for at, other in enumerate(ordered) if is_safer(one, other))
        ordered.insert(next(less_safe, len(ordered)), one)
    return ordered
