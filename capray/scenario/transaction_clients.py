"""Apply a scenario's `[transactions]` table to its clients, and validate the result.

In a scenario with transactions, every client group whose library is libpq or jdbc gets the variant
of that library that runs transactions. A group without a library is treated like libpq. The table
provides the default settings of these groups. `Scenario` calls this module when it builds its
clients and checks its input.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, get_args

from msgspec.structs import replace

from capray.errors import Check, describe_failed_checks, invalid_value
from capray.policies import POLICIES, load
from capray.policies.clients import default_library
from capray.policies.clients.transactions.programs import PROGRAM_OF_WORK, why_unused
from capray.policies.clients.transactions.settings import ApplicationSettings
from capray.policies.common.transactions.settings import Isolation, SessionSettings
from capray.scenario.remote_clients import MOST, ClientGroup
from capray.scenario.workload import CONTENDED_WORKLOAD, ROWS_PER_TRANSACTION, override_workload

if TYPE_CHECKING:
    from capray.scenario.scenario import Scenario

PREFIX = "transactions."
NODES, BESIDE_EACH = 5, 2  # the default cluster size, and two clients because doctors work in pairs
SOMEBODY = "a [[clients]] table as well, because the nodes' own clients only read and write"
# For each library that can run transactions, the variant of the library that does.
WITH_TRANSACTIONS = {
    **dict.fromkeys(("", "libpq", "transactions"), "transactions"),
    **dict.fromkeys(("jdbc", "jdbc-transactions"), "jdbc-transactions"),
}
LIBRARIES = "libpq or jdbc for a client that runs transactions"
APART = "a key that no transaction uses, because their rows are in a separate table (see `checks`)"


def apply_setting_overrides(raw: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return a scenario's plain data with the values of `--set` applied.

    A name of the form `transactions.NAME` goes to `[transactions]`, and any other name goes to
    `[settings]`. If the scenario has transactions but neither clients nor steps, two clients are
    added beside each node. Raises InputError if the target is not a table.
    """
    updated = {"settings": {}, **raw}
    for name, value in given.items():
        table = "transactions" if name.startswith(PREFIX) else "settings"
        if not isinstance(updated.get(table, {}), dict):
            raise invalid_value(table, updated[table], f"a table: [{table}]")
        updated[table] = {**updated.get(table, {}), name.removeprefix(PREFIX): value}
    nodes = raw.get("nodes", NODES)
    if (
        "transactions" in updated
        and not {"clients", "steps"} & raw.keys()
        and isinstance(nodes, int)
    ):
        places = range(min(nodes, MOST // BESIDE_EACH))
        updated["clients"] = [{"beside": node, "count": BESIDE_EACH} for node in places]
    return updated


def with_transaction_workload(raw: Mapping[str, Any]) -> dict[str, Any]:
    """Return a scenario's plain data with the rate and the keys of its transactions, if it has any.

    An isolation level matters only if transactions conflict, so their workload starts from
    `CONTENDED_WORKLOAD`.

    >>> with_transaction_workload({"transactions": {"work": "transfers"}})["workload"]
    {'rate': 20, 'keys': 5}
    """
    load, groups = raw.get("workload", {}), raw.get("clients")
    tables = groups if isinstance(groups, (list, tuple)) else ()
    has_library = any(
        isinstance(group, dict) and group.get("library") in WITH_TRANSACTIONS.values()
        for group in tables
    )
    if isinstance(load, dict) and (raw.get("transactions") or has_library):
        return {**raw, "workload": override_workload(CONTENDED_WORKLOAD, load)}
    return dict(raw)


def resolve_client_groups(scenario: Scenario) -> tuple[ClientGroup, ...]:
    """Return the client groups, each with the name of the library that it uses."""
    return tuple(
        replace(
            group, library=group.library or default_library(scenario.policy, scenario.policy_class)
        )
        for group in with_transaction_libraries(scenario)
    )


def with_transaction_libraries(scenario: Scenario) -> tuple[ClientGroup, ...]:
    """Return the client groups, switched to transaction libraries if there are transactions.

    A group whose library is not in WITH_TRANSACTIONS stays unchanged. A group's own settings
    override those of `[transactions]`.
    """
    functions = {request.f for request in scenario.requests}
    if not scenario.transactions and functions.isdisjoint(ROWS_PER_TRANSACTION):
        return scenario.clients
    shared = {"work": "on_call"} if "leave" in functions else {}
    shared |= scenario.transactions
    return tuple(
        replace(group, library=WITH_TRANSACTIONS[group.library], settings=shared | group.settings)
        if group.library in WITH_TRANSACTIONS
        else group
        for group in scenario.clients
    )


def application_settings_by_host(scenario: Scenario) -> dict[int, ApplicationSettings]:
    """Return the settings of each client that runs transactions, by host index."""
    return {
        host: client.settings
        for host, client in enumerate(scenario.remote_clients, scenario.nodes)
        if isinstance(client.settings, ApplicationSettings)
    }


def weakest_isolation(scenario: Scenario) -> str:
    """Return the weakest isolation level among the clients, which is all that a trial promises.

    A level protects only against transactions at the same level or higher (PostgreSQL 15 manual,
    13.4.1). A policy without transactions counts as serializable."""
    settings = scenario.policy_settings
    if not isinstance(settings, SessionSettings):
        return "serializable"
    default = settings.default_isolation
    levels = {how.isolation or default for how in application_settings_by_host(scenario).values()}
    weakest_first = ("read-uncommitted", *get_args(Isolation))
    weakest = next((level for level in weakest_first if level in levels), default)
    return settings.guaranteed_isolation(weakest)


def unused_transaction_settings(scenario: Scenario) -> Iterator[str]:
    """Yield a note for each transaction setting that no client that was given it can use."""
    running = application_settings_by_host(scenario)
    if not running:
        return
    hosts = [group for group in scenario.clients for _ in range(group.count)]
    reasons: dict[str, list[str]] = {}
    for host, how in running.items():
        programs = ROWS_PER_TRANSACTION.keys() & {
            str(request.f) for request in scenario.requests if request.node == host
        }
        has_load = bool(scenario.rates[host])
        if has_load or not programs:
            programs.add(PROGRAM_OF_WORK[how.work])
        group = hosts[host - scenario.nodes]
        for name in {**scenario.transactions, **group.settings}:
            table = f"clients.{group.name}.settings." if name in group.settings else PREFIX
            setting = name.removesuffix("_us")
            reason = why_unused(setting, how, programs, has_load)
            reasons.setdefault(table + setting, []).append(reason)
    for name, of_each_client in reasons.items():
        if all(of_each_client):
            yield f"{name} has no effect here, because {of_each_client[0]}"


def _describe_transactional_policies() -> str:
    *others, last = (name for name in POLICIES if issubclass(load(name).Settings, SessionSettings))
    return f"a policy that supports transactions: {', '.join(others)} or {last}"


def transaction_problems(scenario: Scenario) -> Iterator[str]:
    """Yield an error message for each part of the scenario that cannot work with transactions."""
    running, load = application_settings_by_host(scenario), scenario.workload
    named = [request for request in scenario.requests if request.f in ROWS_PER_TRANSACTION]
    if not (running or named or scenario.transactions):
        return
    able = isinstance(scenario.policy_settings, SessionSettings)
    mode = scenario.effective_cut_mode
    rows = {row for request in named for row in request.key.split(",")}
    pays = any(how.work == "transfers" and scenario.rates[host] for host, how in running.items())
    plain = not (load.delete_share or load.update_share or load.increments or load.ttl_us)
    works = sorted({how.work for how in running.values()})
    libraries = [group.library for group in scenario.clients for _ in range(group.count)]
    requesting_clients = {
        request.node - scenario.nodes for request in named if request.node not in running
    }
    unable = [
        name for client, name in enumerate(libraries) if client in requesting_clients or not running
    ]
    checks: list[Check] = [
        ("policy", scenario.policy, able, "" if able else _describe_transactional_policies()),
        *(("clients.library", name, False, LIBRARIES) for name in unable[:1]),
        ("transactions", scenario.transactions, bool(running), SOMEBODY),
        ("transactions.work", works, len(works) < 2, "the same value for all clients"),
        (
            "cut_mode",
            mode,
            mode in ("tcp", "hold"),
            "tcp or hold, because a database session needs a reliable connection",
        ),
        ("workload.keys", load.keys, load.keys > 1 or not pays, "2 accounts or more"),
        ("transactions", scenario.transactions, plain, "a workload with only reads and writes"),
    ]
    for request in scenario.requests:
        if request.f in ROWS_PER_TRANSACTION:
            checks.append(
                (
                    "request.node",
                    request.node,
                    request.node in running,
                    "a client that runs transactions",
                )
            )
        else:
            checks.append(("request.key", request.key, request.key not in rows, APART))
    yield from describe_failed_checks(checks)
