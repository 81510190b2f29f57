"""Read Orchestrator's configuration, and simulate Orchestrator with the model's failover tool.

The keys and their defaults are those of go/config/config.go in openark/orchestrator 730db91f.
"""

import json
import re

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Entry, Section
from capray.addons.configs.premise import FAILOVER
from capray.addons.databases.mysql.config_premises import has_failover
from capray.errors import InputError
from capray.replica import SECOND

NAME = "Orchestrator"
BACKEND_HOST = "MySQLOrchestratorHost"
BLOCK = "RecoveryPeriodBlockSeconds"
_FILTERS, _POLL = "RecoverMasterClusterFilters", "InstancePollSeconds"
_LAG_QUERIES = "ReplicationLagQuery", "SlaveLagQuery"  # Either one reads a heartbeat table.
_USUAL_POLL_S = 5
_USUAL_BLOCK_S = 3600
_OWN_KEY = re.compile(
    rf'(?i)"(?:{_FILTERS}|{_POLL}|{BLOCK}|MySQL(?:Topology|Orchestrator)\w+|BackendDB)"\s*:'
)
# With any other value than these defaults, a failover can stop or choose another replica.
_NOT_MODELLED = {
    "ApplyMySQLPromotionAfterMasterFailover": "true",
    "FailMasterPromotionIfSQLThreadNotUpToDate": "false",
    "FailMasterPromotionOnLagMinutes": "0",
    "PreventCrossDataCenterMasterFailover": "false",
    "PreventCrossRegionMasterFailover": "false",
    "PromotionIgnoreHostnameFilters": "[]",
    "RecoveryIgnoreHostnameFilters": "[]",
    "EnforceExactSemiSyncReplicas": "false",
    "RecoverLockedSemiSyncMaster": "false",
}
_ROLE = "orchestrator.conf.json"


def parse_orchestrator(text: str) -> list[Section]:
    """Return the section of Orchestrator's JSON file, or no section for any other text.

    Each value but the host of Orchestrator's own database stays in JSON. Raises InputError if the
    file is not valid JSON, because Orchestrator would not start.
    """
    if not (text.lstrip().startswith(("{", "```")) and _OWN_KEY.search(text)):
        return []
    try:
        options, _ = json.JSONDecoder().raw_decode(text, len(text) - len(text.lstrip()))
    except (ValueError, RecursionError) as error:
        where = f"line {error.lineno} of " if isinstance(error, json.JSONDecodeError) else ""
        raise InputError(
            f"config: {where}Orchestrator's configuration is not valid JSON. Pass the file as "
            "Orchestrator reads it"
        ) from None
    # Go matches the keys in any case, and null leaves the default.
    given = {key.lower(): value for key, value in options.items() if value is not None}
    if not any(_OWN_KEY.match(f'"{key}":') for key in options):  # The keys are nested.
        return []
    keys = (_FILTERS, _POLL, BLOCK, *_LAG_QUERIES, *_NOT_MODELLED)
    entries = [Entry(key, json.dumps(given[key.lower()])) for key in keys if key.lower() in given]
    entries.append(Entry(BACKEND_HOST, str(given.get(BACKEND_HOST.lower(), ""))))
    return [Section(entries, role=_ROLE, hints="orchestrator")]


def is_recovery_off(draft: Draft) -> bool:
    """Return whether Orchestrator's file is given, and selects no cluster for automatic recovery."""
    return _has_file(draft) and not _filters(draft)


def _has_file(draft: Draft) -> bool:
    return any(section.role == _ROLE for section in draft.sections)


def _filters(draft: Draft) -> list[str]:
    filters = json.loads(draft.value(_FILTERS) or "[]")
    if not (isinstance(filters, list) and all(isinstance(one, str) for one in filters)):
        raise InputError(
            f"config: the value of {_FILTERS} is not accepted. It must be a list of texts"
        )
    return list(filter(None, filters))


def apply_orchestrator(draft: Draft) -> None:
    """Simulate the Orchestrator of the given file or of Percona's operator, if it fails over."""
    draft.consulted.update((BACKEND_HOST, _POLL, BLOCK, *_LAG_QUERIES, *_NOT_MODELLED))
    if _has_file(draft):
        draft.settle(FAILOVER)
    if draft.has_kind("orchestrator"):
        note = "Orchestrator is assumed to rebuild servers that have errant transactions."
        draft.assume(note, errant_transactions="discard")
    elif is_recovery_off(draft):
        draft.notes.append(f"Orchestrator promotes no replica, because {_FILTERS} is empty.")
        return
    elif not _has_file(draft):
        return
    for key, usual in _NOT_MODELLED.items():
        if draft.value(key) not in ("", usual):
            draft.report(key, reason=f"Orchestrator's {key} is not modelled")
    if has_failover(draft) or not draft.is_set("promote_after"):
        note = "Orchestrator promotes a replica only if the replicas have lost the source too."
        draft.assume(note, failover_asks_replicas=True)
    if draft.is_set("promote_after"):
        draft.nearest = "Orchestrator is simulated as the tool that promote_after describes"
        return
    if _has_file(draft) and {"*", ".*"}.isdisjoint(_filters(draft)):
        draft.guess(FAILOVER, f"Orchestrator's {_FILTERS} match this cluster")
    _apply_delay(draft)
    reason = "the time at which Orchestrator fails over is an estimate"
    # Percona's operator sets ReplicationLagQuery in its build/orchestrator.conf.json.
    if draft.has_kind("orchestrator") or any(draft.value(key).strip('"') for key in _LAG_QUERIES):
        reason += ", which can be too late because its heartbeat table is not modelled"
    draft.report(NAME, reason=reason)


def _apply_delay(draft: Draft) -> None:
    """Estimate the time until a failover as two of Orchestrator's polls."""
    entry = draft.entry(_POLL)
    if entry and not re.fullmatch("[1-9][0-9]{0,4}", entry.value):
        raise InputError(
            f"config: the value of {_POLL} is not accepted. It must be a whole number from 1 to 99999"
        )
    delay_s = 2 * (int(entry.value) if entry else _USUAL_POLL_S)
    draft.settings["promote_after"] = f"{delay_s}s"
    if entry:
        draft.used["promote_after"] = f"{entry.file}: {_POLL}"
    draft.nearest = (
        f"Orchestrator is simulated as a tool that waits for at least {delay_s} s, which is two of "
        "its polls, and never fences the source"
    )


def report_recovery_block(draft: Draft) -> None:
    """Say that the simulated tool fails over again when Orchestrator would not.

    See AttemptRecoveryRegistration in Orchestrator's topology_recovery_dao.go.
    """
    given = draft.value(BLOCK)
    is_number = re.fullmatch("[1-9][0-9]{0,9}", given)  # With 0, another key gives the period.
    length = f"{given} s" if is_number else "by default an hour"
    reason = (
        f"Orchestrator does not fail over again within {BLOCK} ({length}), whereas the simulated "
        "tool does"
    )
    draft.report_for_several_faults(BLOCK, reason)
    if is_number or (_has_file(draft) and not given):
        draft.safe_fault_gaps_us[BLOCK] = int(given or _USUAL_BLOCK_S) * SECOND
