"""Add transactions and bank accounts to an animation.

For a story with transactions, the player shows a table with the account balances on each server,
the holders of row locks, and the total. This module derives that table from the node snapshots, and
attaches a readable outcome to each transaction.
"""

from __future__ import annotations

import dataclasses
from bisect import bisect_right
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

import msgspec
from msgspec.structs import replace

from capray.addons.play.prose.transaction_outcomes import (
    TransactionOutcome,
    outcomes_by_attempt,
    outcomes_by_transaction,
)
from capray.measures.inputs.transaction_ledger import (
    is_transaction_attempt,
    original_request,
    primary_at,
)
from capray.policies.common.transactions.database import HOLDER
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.scenario.stories.steps import TRANSACTIONS
from capray.scenario.stories.story import Story
from capray.scenario.transaction_clients import application_settings_by_host

if TYPE_CHECKING:
    from capray.addons.play.animation.recorder import AnimatedOperation, Animation, NodeSnapshot

ROWS = "accounts"  # The pseudo-key under which a node shows all balances together.
MOST = 4  # A page shows at most this many rows, in the order in which the story names them.


class AccountsSnapshot(NamedTuple):
    """The accounts on one server from time `at` on.

    `values` has the balance of each row, and `holders` has the name of the client that holds the
    row's lock, or "" if the row is not locked.
    """

    at: int
    values: list[int]
    holders: list[str]
    total: str  # The sum, such as "100" or "1 on call". It is empty if not all rows are shown.
    is_wrong: bool


class Bank(msgspec.Struct, frozen=True, kw_only=True):
    """The history of the accounts in an animation.

    `sheets` has the snapshots of each node, and an empty list for a node without a replica.
    `primaries` has (time, node) pairs that say which node is the primary from that time on.
    """

    rows: list[str]
    on_call: bool
    sheets: list[list[AccountsSnapshot]]
    primaries: list[tuple[int, int]]

    def sheet(self, node: int, at: int) -> AccountsSnapshot:
        """Return the account balances and row locks that `node` shows at time `at`."""
        snapshots = self.sheets[node]
        return snapshots[max(0, bisect_right(snapshots, at, key=lambda sheet: sheet.at) - 1)]


def rows_of(story: Story) -> list[str]:
    """Return the names of the rows that a story's transactions use, in the order of first use."""
    keys = [step.key for step in story.steps if step.do in TRANSACTIONS]
    return list(dict.fromkeys(row for key in keys for row in key.split(",")))


def account_keys_to_peek(story: Story) -> list[str]:
    """Return the keys that the animation recorder reads on each node to get the balances and lock
    holders of a story's first `MOST` accounts.
    """
    return [key for row in rows_of(story)[:MOST] for key in (row, HOLDER + row)]


def add_transactions_to_animation(
    animation: Animation, story: Story, scenario: Scenario, record: Record
) -> Animation:
    """Return the animation with the outcome of each transaction and the history of the accounts. An
    animation without transactions is returned unchanged.
    """
    if not application_settings_by_host(scenario):
        return animation
    each, whole = outcomes_by_attempt(record), outcomes_by_transaction(record)
    requests = [
        _with_outcome(shown, original_request(op), each[op.value["id"]], whole.get(op.value["id"]))
        if is_transaction_attempt(op)
        else shown
        for shown, op in zip(animation.asked, record.history)
    ]
    if not rows_of(story):
        return replace(animation, asked=requests)
    bank = _build_bank(animation, story, scenario, record)
    looks = [
        [
            replace(look, holds={**look.holds, ROWS: _format_balances(sheet)})
            for look, sheet in zip(own, sheets)
        ]
        or own
        for own, sheets in zip(animation.looks, bank.sheets)
    ]
    keepers = {**(animation.judged.keepers or {}), ROWS: scenario.placement(ROWS)}
    judged = replace(animation.judged, keepers=keepers)
    # Clients are drawn at the first primary until they send a request.
    first = bank.primaries[0][1]
    people = [
        dataclasses.replace(person, servers_used=[(0, first), *person.servers_used[1:]])
        for person in animation.people
    ]
    return replace(animation, asked=requests, looks=looks, judged=judged, people=people, bank=bank)


def accounts_snapshot_time_us(animation: Animation, op: AnimatedOperation, before: int) -> int:
    """Return the time at which the accounts are drawn for the transaction `op`.

    For a `check` transaction, this is a time at which the server held the values that were read, if
    there is such a time. Otherwise it is just before the next step, which starts at `before`.
    """
    if animation.bank and op.f == "check" and op.ended and op.node is not None:
        for sheet in reversed(animation.bank.sheets[op.node]):
            held = dict(zip(animation.bank.rows, sheet.values))
            if sheet.at <= op.ended and all(
                held.get(row, value) == value for _, row, value, _ in op.result
            ):
                return max(sheet.at, op.at)
    return before - 1


def _with_outcome(
    shown: AnimatedOperation,
    request: tuple[str, str | None, int | None],
    fate: TransactionOutcome,
    whole: TransactionOutcome | None,
) -> AnimatedOperation:
    f, key, amount = request
    why = "" if shown.ended is None else fate.more
    return replace(
        shown,
        f=f,
        key=key,
        value=amount,
        why=why,
        then=why,
        fate=fate,
        all_tries=whole,
    )


def _format_balances(sheet: AccountsSnapshot) -> str:
    return "·".join(map(str, sheet.values))


def _build_bank(animation: Animation, story: Story, scenario: Scenario, record: Record) -> Bank:
    named, application = rows_of(story), next(iter(application_settings_by_host(scenario).values()))
    rows, on_call = named[:MOST], application.work == "on_call"
    opening: Sequence[int] = [application.opening(row) for row in rows]
    people = dict(enumerate(story.people(), scenario.nodes))

    def sheet(look: NodeSnapshot) -> AccountsSnapshot:
        values = [look.holds.get(row, first) for row, first in zip(rows, opening)]
        holders = [people.get(look.holds.get(HOLDER + row, -1), "") for row in rows]
        total = sum(values)
        if len(named) > MOST:
            return AccountsSnapshot(look.at, values, holders, "", False)
        if on_call:
            return AccountsSnapshot(look.at, values, holders, f"{total} on call", not total)
        return AccountsSnapshot(look.at, values, holders, str(total), total != sum(opening))

    servers = scenario.placement(ROWS)
    turns = sorted({0, *(at for at, _, _ in record.roles or ())})
    return Bank(
        rows=rows,
        on_call=on_call,
        sheets=[
            list(map(sheet, snapshots)) if node in servers else []
            for node, snapshots in enumerate(animation.looks)
        ],
        primaries=[(at, primary_at(record, at)) for at in turns],
    )
