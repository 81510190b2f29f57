"""The settings that `capray choose` varies and the metrics that it compares for transactions.

If a scenario has a `[transactions]` table, the settings that vary by default include the isolation
level, the timeout of idle sessions and, for bank transfers, the application's locking style.
Configurations with transactions are compared on application-level errors, such as a wrong total
balance, instead of stale reads.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from capray.addons.choose.comparison_metrics import ANSWERED, LOST, NO_WRITE, WRITE, Criterion
from capray.common.plain_data import Row
from capray.common.theme import format_duration, percent
from capray.policies import load
from capray.policies.profiles import NO_PROFILE, profile_of_settings

STYLE = "transactions.style"
USUAL = {
    "isolation": ("read-committed", "repeatable-read", "serializable"),
    STYLE: ("read_then_write", "in_place", "for_update"),
    "idle_in_transaction_session_timeout": ("0s", "10s"),
}


def default_transaction_settings(
    raw: Mapping[str, Any], usual: Mapping[str, tuple[str, ...]], policy: str = ""
) -> dict[str, tuple[str, ...]]:
    """Adapt a policy's `usual` settings to a scenario that may run transactions.

    Without transactions, the settings are unchanged. With transactions, those in `USUAL` are varied
    unless the profile lists others, and among the policy's own only synchronous replication is. The
    locking style is varied only for bank transfers whose style the scenario leaves open.
    """
    transactions = raw.get("transactions")
    if not isinstance(transactions, dict):
        return dict(usual)
    profile = profile_of_settings(load(policy)) if policy else NO_PROFILE
    varied = USUAL
    if profile.usual_with_transactions:
        isolation, *others = profile.usual_with_transactions.items()
        varied = dict([isolation, (STYLE, USUAL[STYLE]), *others])
    from_policy = {
        names: values
        for names, values in usual.items()
        if len(values) == 1 or names == profile.synchronous_setting
    }
    vary_style = (
        "style" not in transactions and transactions.get("work", "transfers") == "transfers"
    )
    return {
        **{name: values for name, values in varied.items() if name != STYLE or vary_style},
        **from_policy,
    }


def _harm(head: tuple[str, str], column: str, never: str, template: str) -> Criterion:
    """Build a criterion for an application-level error whose count should be zero.

    `never` describes a count of zero, and `template` formats any other count.
    """
    return LOST._replace(
        head=head,
        column=column,
        gains=lambda count: f"has only {template.format(LOST.show(count))}" if count else never,
        gives_up=lambda count, _: template.format(LOST.show(count)),
    )


WAIT = NO_WRITE._replace(
    head=("longest", "lock wait"),
    column="waited_for_locks_max_us",
    gains=lambda us: f"has no lock wait longer than {format_duration(us)}",
    gives_up=lambda us, _: f"lock waits of up to {format_duration(us)}",
)
AGAIN = ANSWERED._replace(
    head=("", "aborted"),
    column="aborted",
    better=-1,
    gains=lambda share: (
        f"aborts only {percent(share)} of transactions" if share else "aborts no transactions"
    ),
    gives_up=lambda share, _: f"{percent(share)} aborted transactions",
)
COUNTS = (
    _harm(
        ("balance", "error"),
        "money_wrong",
        "preserves the total balance",
        "an error of {} in the total balance",
    ),
    _harm(("", "overdrafts"), "overdrawn", "overdraws no account", "{} overdrafts"),
    _harm(
        ("paid", "twice"),
        "duplicate_transfers",
        "applies no transfer twice",
        "{} duplicate transfers",
    ),
    _harm(("empty", "shifts"), "nobody_on_call", "keeps a doctor on call", "{} empty shifts"),
    _harm(
        ("commits", "lost"),
        "transfers_lost",
        "loses no acknowledged commits",
        "{} lost acknowledged commits",
    ),
    ANSWERED,
    AGAIN,
    WAIT,
    WRITE,
)


def add_money_wrong_column(row: dict[str, Any]) -> dict[str, Any]:
    """Return the row with a column `money_wrong`, which is money created plus money lost.

    A row without these metrics is returned unchanged.
    """
    if row.get("money_created") is None:
        return row
    return {**row, "money_wrong": row["money_created"] + row["money_lost"]}


def select_transaction_criteria(rows: Sequence[Row]) -> tuple[Criterion, ...]:
    """Return the transaction criteria that have values, or () if the trials ran no transactions."""
    transaction_rows = [row for row in rows if "aborted" in row]
    return tuple(
        criterion
        for criterion in COUNTS
        if any(criterion.value(row) is not None for row in transaction_rows)
    )
