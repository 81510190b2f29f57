"""Find a change of settings that reduces the harm of a cluster's worst fault.

Each of the database's fixes is first tried on the worst row only. Up to two of the best candidates
then run through every fault. The first candidate that still reduces the harm, and that causes no
harm of a worse kind in any row, is recommended.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

from capray.addons.configs.advice import Settings, advice_of
from capray.addons.configs.advice.checked_lines import (
    Check,
    checked_lines,
    describe_unsupported_settings,
)
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.fault_trials import (
    FaultRow,
    FaultRunner,
    Outcome,
    with_worst_lengths,
    worst_of_family,
    worst_row,
)
from capray.addons.configs.table_of_faults.usual_faults import UsualFault, site_faults, usual_faults
from capray.addons.configs.table_of_faults.worst_cases import is_sharded
from capray.errors import InputError, duration_us
from capray.replica import SECOND
from capray.scenario.scenario import Scenario

IMPROVEMENT = 0.8  # A fix must reduce the problem to this fraction or less.


class Fix(NamedTuple):
    """A change of settings, its lines by file, and the rows and the cluster after the change.

    `check` is the result of pasting the lines into a copy of the user's files.
    """

    settings: dict[str, str]
    lines: dict[str, list[str]]
    rows: list[FaultRow]
    scenario: Scenario | None = None
    check: Check = "untested"


def candidate_fixes(runner: FaultRunner, config: ClusterConfig) -> list[dict[str, str]]:
    """Return the database's fixes that this cluster can apply, without the values that it has."""
    candidates: list[dict[str, str]] = []
    current = runner.scenario({}).policy_settings
    for proposed in advice_of(config.policy).fixes(current):
        try:
            fix = _without_steps_back(config.policy, current, proposed)
            whole = runner.scenario(fix).policy_settings
        except InputError:
            continue
        if any(whole.cluster_notes(config.nodes)) and not any(current.cluster_notes(config.nodes)):
            continue  # The change is valid, but it is meant for a larger cluster.
        changes = dict(fix)
        for name in fix:
            smaller = {other: value for other, value in changes.items() if other != name}
            try:
                changes = smaller if runner.scenario(smaller).policy_settings == whole else changes
            except InputError:
                continue  # The other changes are valid only together with this change.
        if describe_unsupported_settings(config, changes):
            continue
        if changes and changes not in candidates and changes.keys().isdisjoint(config.fixed):
            candidates.append(changes)
    return candidates


def _without_steps_back(policy: str, current: Any, fix: Settings) -> dict[str, str]:
    """Return a fix without the settings in which the cluster already goes further."""
    advice, kept = advice_of(policy), dict(fix)
    for name in fix.keys() & {*advice.at_least, *advice.at_most}:
        if hasattr(current, name):
            old, new = getattr(current, name), int(fix[name])
        else:
            old, new = getattr(current, f"{name}_us"), duration_us(fix[name], name)
        if old > new if name in advice.at_least else old < new:
            del kept[name]
    return kept


def find_fix(runner: FaultRunner, config: ClusterConfig, rows: list[FaultRow]) -> Fix | None:
    """Return a change of settings that clearly reduces the harm of the worst fault, or None."""
    worst = worst_row(rows)
    column = next((index for index, value in enumerate(worst.outcome) if value), None)
    candidates = candidate_fixes(runner, config)
    if column is None or not candidates:
        return None
    one_length = worst.with_fault(other_lengths_us=())
    tried = runner.run(
        "Trying fixes", [(one_length, fix, [worst.worst_seed]) for fix in candidates]
    )
    helping = [
        pair for pair in zip(candidates, tried) if is_improvement(worst, pair[1], [pair[1]], column)
    ]
    # The sort is stable, so the smaller change wins among fixes with about the same result.
    helping.sort(key=lambda pair: _rank(pair[1].outcome, column))
    same_level = [row for row in rows if row.level == worst.level and not row.fault.shortened_from]
    for settings, _ in helping[:2]:
        faults = usual_faults(runner.scenario(settings), config.external_nodes)
        changed = {fault.name: fault for fault in faults}
        wanted = [
            (_after_change(row, changed.get(row.fault.name)), settings, list(row.trials))
            for row in same_level
        ]
        verified = with_worst_lengths(runner.run("Verifying the fix", wanted))
        if worst.fault.site and column == 1 and _stalls(verified) - _stalls(same_level):
            continue  # Surviving the rare loss of a site is not worth an outage in every restart.
        if is_improvement(worst, worst_of_family(verified, worst.fault), verified, column):
            lines, check = checked_lines(config, settings)
            return Fix(settings, lines, verified, runner.scenario(settings), check)
    return None


def _stalls(rows: Sequence[FaultRow]) -> set[str]:
    """Return the names of the crashes and stops of one node during which writes never resume."""
    single = (row for row in rows if len(row.fault.fault.get("nodes", ())) == 1)
    return {row.fault.name for row in single if row.lasts_whole_fault}


def try_racks(
    runner: FaultRunner, config: ClusterConfig, rows: Sequence[FaultRow]
) -> list[FaultRow]:
    """Rerun the faults of sites with replicas that are spread over the sites, unless they are.

    The result is also empty if every key is on the same nodes, so that racks would change nothing.
    """
    scenario = runner.scenario({})
    settings = advice_of(config.policy).missing_racks(scenario.policy_settings)
    sites = [row for row in rows if row.fault.site]
    if not (settings and sites and is_sharded(scenario)):
        return []
    try:
        faults = site_faults(runner.scenario(settings), config.external_nodes)
    except InputError:  # For example, a data centre has fewer nodes than the replication factor.
        return []
    changed = {fault.name: fault for fault in faults}
    wanted = [
        (_after_change(row, changed.get(row.fault.name)), settings, list(row.trials))
        for row in sites
    ]
    return with_worst_lengths(runner.run("Trying racks", wanted))


def _after_change(row: FaultRow, changed: UsualFault | None) -> FaultRow:
    """Return a row for a cluster in which a fix has changed the timeouts or the nodes' roles."""
    if changed is None:
        return row
    variants = changed.variants or row.fault.variants
    return row.with_fault(
        variants=variants, cases=changed.cases, other_lengths_us=changed.other_lengths_us
    )


def is_improvement(worst: FaultRow, fixed: FaultRow, rows: Sequence[FaultRow], column: int) -> bool:
    """Return whether a change reduces the worst row's harm without causing a worse harm.

    `fixed` and `rows` are the worst row and all rows after the change. `column` is the index of
    the worst kind of harm in `Outcome`, so no row had a harm of an earlier kind before the change.
    """
    trials = [trial for row in rows for trial in row.all_trials]
    # A change that rejects every write loses no write, but is not a fix.
    if not all(trial["writes_before"] and trial["lost_writes"] is not None for trial in trials):
        return False
    before, after = worst.outcome[column], max(row.outcome[column] for row in rows)
    # Two faults often cause the same outage, and shortening one of them is still worth having.
    reduced = after if column == 0 else fixed.outcome[column]
    is_harmless = not any(any(row.outcome[:column]) for row in rows)
    # Outages that last for the whole fault differ only by chance.
    is_tie = column == 1 and bool(worst.fault.site) and worst.lasts_whole_fault
    is_no_worse = after <= before or (is_tie and not any(row.outlasts_trial for row in rows))
    return is_harmless and is_no_worse and reduced <= IMPROVEMENT * before


def _rank(outcome: Outcome, column: int) -> float:
    """Return the sort key for a column: the fraction of stale reads, or a duration in 5 s steps."""
    return outcome.stale_read_fraction if column == 2 else -(-outcome[column] // (5 * SECOND))
