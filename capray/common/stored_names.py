"""The words that stored files have for things that are called otherwise everywhere else.

The result rows of format 1 have the names under which a metric was first stored. Saved stories and
sweep specifications can contain those names too, and older words for steps and claims. Each table maps
a stored name to the current one. `sweep/storage/migration/rows.py` applies the table of metrics to
rows. The tables are not in that package, because the reader of stories may not import it.
"""

import re
from collections.abc import Mapping

# These names are the starts of result columns, which a phase, a side and a unit can follow.
METRICS = {
    "gap_write": "write_outage",
    "gap_write_node": "slowest_node_write_outage",
    "gap_read": "read_outage",
    "stale_share_ordered": "stale_read_fraction",
    "stale_share": "provably_stale_read_fraction",
    "unanswered_share": "timeout_fraction",
    "client_gap": "client_outage",
    "lasting_gap": "durable_write_outage",
    "reader_lag": "consumer_lag",
    "written_twice": "duplicate_records",
    "paid_twice": "duplicate_transfers",
    "increments_twice": "duplicate_increments",
    "gone_early": "ttl_expired_early",
    "there_late": "ttl_expired_late",
    "newcomer": "catch_up_time",
    "spare_members": "failures_tolerated",
    "lock_next": "lock_handover_time",
    "lock_nobody": "lock_idle_time",
}
STEPS = {"cut": "partition", "crash": "crash-process"}  # The steps of saved stories.
# The faults in the exercises that `capray course --new` wrote.
FAULTS = {"cut": "partition", "power": "crash-all-hosts"}
# The claims of saved counterexamples.
CLAIMS = {
    "tells-the-record": "applied-matches-state",
    "clocks-end-nothing": "tolerates-clock-skew",
    "keeps-the-money": "balance-conserved",
    "answers": "responsive",
    "answers-with-a-majority": "responsive-with-majority",
    "keeps-acknowledged": "no-lost-acknowledged-writes",
    "fresh-in-the-end": "no-stale-final-reads",
    "one-order": "same-write-order",
    "one-leader-a-term": "election-safety",
    "one-holder": "mutual-exclusion",
}
# The failures that `capray why` stores in why.json.
FAILURES = {
    "lost": "lost-writes",
    "locks": "two-lock-holders",
    "old": "stale-reads",
    "truth": "not-linearizable",
    "unanswered": "unavailable",
    "discarded": "discarded-writes",
}


def current_metric_name(name: str) -> str:
    """Replace a metric's stored name at the start of `name` with its current name.

    >>> current_metric_name("stale_share_ordered_during")
    'stale_read_fraction_during'
    """
    return _replace_start(name, METRICS)


def current_condition(condition: str) -> str:
    """Return a story's condition with the current name of its metric. Other text is unchanged.

    >>> current_condition("gap_write<3s"), current_condition("newcomer holds x = 1")
    ('write_outage<3s', 'newcomer holds x = 1')
    """
    return re.sub(r"^\s*(\w+)(?= *[<>=!])", lambda it: current_metric_name(it[1]), condition)


def _replace_start(name: str, table: Mapping[str, str]) -> str:
    start = max((it for it in table if f"{name}_".startswith(f"{it}_")), key=len, default="")
    return table[start] + name.removeprefix(start) if start else name
