"""Compare the availability on each side of a real partition with simulations of that partition.

A random partition can separate the voters or leave them together, so the range of trials with other
partitions would be so wide that any real value lies in it. The simulated trials here therefore have
the groups of the real trial. experiments/validation/real_cluster_size.py uses this comparison.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from capray.addons.real_servers.comparison import (
    ComparedMetric,
    compare_with_simulation,
    compared_metric_as_json,
    scenario_as_real_trial_began,
    simulate_rows,
)
from capray.common.plain_data import Row
from capray.record.record import Record
from capray.record.stored_records import load_record
from capray.scenario.scenario import Scenario
from capray.sweep.results import Results
from capray.sweep.running.trial_replay import scenario_of_row

SIDES = ("majority", "minority")
COLUMNS = tuple(f"availability_during_{side}" for side in SIDES)


def with_groups_of(scenario: Scenario, real: Record) -> Scenario:
    """Return a scenario whose only fault partitions the same nodes as in the real trial."""
    [fault] = scenario.faults
    [window] = real.faults
    shape = "|".join(",".join(map(str, group)) for group in window.groups)
    return replace(scenario, faults=(replace(fault, shape=shape),)).resolved()


def compare_sides(results: Results) -> list[Row]:
    """Simulate each stored real trial with other seeds, and return one line for each trial."""
    manifest = results.manifest()
    lines = []
    for row in results.ordered():
        real = load_record(results.path, row["record"])
        scenario = scenario_as_real_trial_began(scenario_of_row(manifest, row), real)
        simulated = simulate_rows(with_groups_of(scenario, real), real.seed + 1)
        comparison = compare_with_simulation(row, simulated, scenario, COLUMNS)
        line = {name: row[name] for name in ("label", "nodes", "record", "machine_busy")}
        lines.append(line | {"comparison": list(map(compared_metric_as_json, comparison))})
    return lines


def _compared_metrics(line: Row) -> list[ComparedMetric]:
    names = [it for it in ComparedMetric._fields if it != "readings"]  # Availability is exact.
    return [ComparedMetric(*(fields[name] for name in names)) for fields in line["comparison"]]


def _verdict(line: Row) -> str:
    are_outside = [metric.is_outside for metric in _compared_metrics(line)]
    if line["machine_busy"]:
        return "machine too busy"
    if any(are_outside):
        return "differs"
    return "agrees" if are_outside == [False] * len(SIDES) else "unknown"


def agrees(line: Row) -> bool:
    """Return whether a real trial was undisturbed, and both sides are known to be as simulated."""
    return _verdict(line) == "agrees"


def tabulate_sides(lines: Sequence[Row]) -> list[tuple[str, ...]]:
    """Return the lines of `compare_sides` as a table, which begins with its headings."""
    headings = [f"{side.title()}, {kind}" for side in SIDES for kind in ("real", "simulated")]
    table = [("Configuration", "Nodes", *headings, "Verdict")]
    for line in lines:
        metrics = {metric.column: metric for metric in _compared_metrics(line)}
        cells = [cell for column in COLUMNS for cell in _format_side(metrics.get(column))]
        table.append((line["label"], str(line["nodes"]), *cells, _verdict(line)))
    return table


def _format_side(metric: ComparedMetric | None) -> tuple[str, str]:
    """Return the real availability of one side, and the range of the simulated ones."""
    values = (None,) * 3 if metric is None else (metric.real, metric.lowest, metric.highest)
    real, *ends = ("unknown" if value is None else f"{value:.0%}" for value in values)
    return real, " to ".join(dict.fromkeys(ends))
