"""Describe a fault table in sentences and cells, for the terminal, the page and `--json`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from capray.choose.constraints import Constraint
from capray.configs.cluster import ClusterConfig
from capray.configs.fault_table import FaultRow, FaultTable, Fix, worst_row
from capray.configs.products import PRODUCTS
from capray.policies.common.render_config_files import format_value
from capray.theme import format_duration, policy_name

HEADINGS = (("Write outage", "(RTO)"), ("Writes lost", "(RPO)"), ("Stale", "reads"))
WHOLE_FAULT = "until it ends"


def title(config: ClusterConfig) -> str:
    """Return the product and the size of the cluster, such as `etcd, 3 nodes`."""
    nodes = "1 node" if config.nodes == 1 else f"{config.nodes} nodes"
    return f"{policy_name(config.policy, config.nodes)}, {nodes}"


def headline(table: FaultTable) -> str:
    """Return one sentence that names the most harmful fault and its effect, or says that none
    harms.
    """
    worst = table.worst
    if not any(worst.outcome):
        return "None of these faults loses a write, interrupts writes or causes a stale read."
    level = f" at consistency level {worst.level}" if worst.level else ""
    return f"If {worst.fault.name}{level}, {_harm(worst)}."


def _harm(row: FaultRow) -> str:
    lost_us, outage_us, stale_share = row.outcome
    parts = [f"{_format_loss(lost_us)} of acknowledged writes are lost"] if lost_us else []
    if row.lasts_whole_fault:
        parts.append("writes fail until the fault ends")
    elif outage_us:
        parts.append(f"writes fail for {format_duration(outage_us)}")
    if parts:
        return " and ".join(parts) if lost_us else f"{parts[0]}, but no acknowledged write is lost"
    return f"{_format_share(stale_share)} of reads are stale" if stale_share else "nothing fails"


def fix_sentence(table: FaultTable) -> str:
    """Describe what the recommended change of settings achieved when the faults were rerun with it.

    If no change helped, the text says so. It is empty if the faults caused no harm.
    """
    if table.fix is None:
        if not any(table.worst.outcome):
            return ""
        return "None of the usual changes of settings improved this result."
    mended = next(row for row in table.fix.rows if row.fault == table.worst.fault)
    remaining = worst_row(table.fix.rows)
    if remaining.outcome.lost_us:
        effect = f"reduces the loss to at most {_format_loss(remaining.outcome.lost_us)} of writes"
    elif table.worst.outcome.lost_us:
        effect = "prevents the loss"
    elif not table.worst.outcome.outage_us:
        effect = f"reduces stale reads to {_format_share(mended.outcome.stale_share)}"
    elif mended.outcome.outage_us:
        effect = f"shortens that outage to {format_duration(mended.outcome.outage_us)}"
    else:
        effect = "prevents that outage"
    longest = max(table.fix.rows, key=lambda row: row.outcome.outage_us)
    cost = ""
    if longest.lasts_whole_fault:
        cost = f" If {longest.fault.name}, writes then fail until the fault ends."
    elif longest.outcome.outage_us and (longest is not mended or table.worst.outcome.lost_us):
        cost = f" The longest write outage is then {format_duration(longest.outcome.outage_us)}."
    return f"The change below {effect}, as a rerun of every fault confirmed.{cost}"


def fix_lines(fix: Fix) -> list[str]:
    """Return the configuration lines of a fix, each group under a comment that names its file."""
    return [line for file, lines in fix.lines.items() for line in (f"# {file}", *lines)]


def _format_loss(lost_us: int) -> str:
    return format_duration(lost_us) if lost_us >= 1_000_000 else "under 1 s"


def _format_share(share: float) -> str:
    return "under 1%" if 0 < share < 0.01 else f"{share:.0%}"


def cells(row: FaultRow) -> tuple[str, str, str]:
    """Return the write outage, the lost writes and the stale reads of a row as text."""
    lost_us, outage_us, stale_share = row.outcome
    outage = format_duration(outage_us) if outage_us else "none"
    is_measured = any(trial.get("stale_share_ordered") is not None for trial in row.trials.values())
    stale = _format_share(stale_share) if stale_share else "none"
    return (
        WHOLE_FAULT if row.lasts_whole_fault else outage,
        _format_loss(lost_us) if lost_us else "none",
        stale if is_measured else "n/a",
    )


def grid(rows: Sequence[FaultRow]) -> tuple[list[str], dict[str, list[FaultRow]]]:
    """Return the consistency levels, and for each fault's label its row at each level."""
    by_fault: dict[str, list[FaultRow]] = {}
    for row in rows:
        by_fault.setdefault(row.fault.name[0].upper() + row.fault.name[1:], []).append(row)
    return list(dict.fromkeys(row.level for row in rows)), by_fault


def footnotes(table: FaultTable) -> list[str]:
    """Return the sentences that explain how to read the table."""
    first = table.rows[0]
    length = format_duration(first.fault.fault["for_us"])
    count = len(first.trials)
    basis = f"its worst value in {count} trials" if count > 1 else "the result of one trial"
    notes = [f"Crashes (of the whole host) and partitions last {length}. Each cell shows {basis}."]
    if any(row.lasts_whole_fault for row in table.rows):
        notes.append(f'"{WHOLE_FAULT.capitalize()}" means that writes resume only after the fault.')
    split = dict.fromkeys(
        row.fault.name for row in table.rows if row.is_split_brain and row.outcome.lost_us
    )
    if split and PRODUCTS[table.scenario.policy].leader:
        notes.append(f"Both sides accept writes (split brain) if {' or '.join(split)}.")
    return notes


def used_settings(config: ClusterConfig) -> list[tuple[str, str]]:
    """Return each setting as `name = value` with its origin: a file and key, "override" or
    "derived".
    """
    return [
        (f"{name} = {format_value(value)}", config.used.get(name, "derived"))
        for name, value in config.settings.items()
    ]


def as_json(
    config: ClusterConfig, table: FaultTable, constraints: Sequence[Constraint]
) -> dict[str, Any]:
    """Return the configuration and its table as the plain data that `--json` prints."""
    fix = table.fix and {
        "settings": table.fix.settings,
        "lines": table.fix.lines,
        "faults": list(map(_row_as_json, table.fix.rows)),
    }
    return {
        **msgspec.structs.asdict(config),
        "faults": list(map(_row_as_json, table.rows)),
        "summary": headline(table),
        "fix": fix,
        "violations": table.violations(constraints),
    }


def _row_as_json(row: FaultRow) -> dict[str, Any]:
    return {
        "name": row.fault.name,
        "consistency": row.level or None,
        "fault": row.fault.fault,
        "write_outage_us": row.outcome.outage_us,
        "outage_lasts_whole_fault": row.lasts_whole_fault,
        "lost_write_time_us": row.outcome.lost_us,
        "lost_writes": max(trial.get("lost_writes") or 0 for trial in row.trials.values()),
        "stale_share": row.outcome.stale_share,
        "both_sides_write": row.is_split_brain,
        "worst_seed": row.worst_seed,
    }
