"""Build the scenarios of many points of a sweep, without validating the same fields repeatedly.

Points that differ only in the duration of their partition have almost the same scenario. Every check
of a scenario that involves this duration is a lower or an upper limit. If the shortest and the longest
partition are valid, so are all others, and their scenarios can be copied from the shortest.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from capray.errors import InputError, warn_input
from capray.scenario.contradictions import find_contradictions
from capray.scenario.parse_settings import field_name, fields_of
from capray.scenario.scenario import VALIDATED, Scenario
from capray.scenario.unused_settings import NO_EFFECT
from capray.scenario.workload import Workload
from capray.sweep.grid import Point, Sweep, build_trial_scenario
from capray.sweep.specification.point_key import identify_duration

# A copy takes over these cached properties of a scenario, which the planning of a sweep reads.
SAME_AT_ANY_LENGTH = (
    *(VALIDATED, "policy_class", "policy_settings", "first_members", "hosts", "rates"),
    "runs_until_settled",
)


def build_point_scenarios(sweep: Sweep, points: Sequence[Point], seed: int) -> list[Scenario]:
    """Return what `build_trial_scenario` returns for each point, or raise its first InputError.

    The sweep's first seed runs at all points, so that call also notes the settings without an effect.
    """
    try:
        built = _build_by_duration(sweep, points, seed)
    except InputError:  # An earlier point may be invalid too, and the error should name that one.
        built = {}
    scenarios = [built.get(id(it)) or build_trial_scenario(sweep, it, seed) for it in points]
    if seed == sweep.first_seed:
        distinct = {
            (id(point.variant), point.nodes, len(scenario.faults)): scenario
            for point, scenario in zip(points, scenarios)
        }
        for note in _describe_settings_unused_in_all(distinct.values()):
            warn_input(note)
    return scenarios


def _describe_settings_unused_in_all(scenarios: Collection[Scenario]) -> Iterator[str]:
    """Yield a note for each setting that has no effect in any scenario that changes the setting."""
    reasons: dict[str, dict[str, None]] = defaultdict(dict)
    unused: list[set[str]] = []
    for scenario in scenarios:
        notes = [it.partition(NO_EFFECT) for it in find_contradictions(scenario) if NO_EFFECT in it]
        unused.append({name for name, _, _ in notes})
        for name, _, reason in notes:
            reasons[name][reason] = None
    for name, texts in reasons.items():
        others = (scenario for scenario, names in zip(scenarios, unused) if name not in names)
        if not any(_changes(scenario, name) for scenario in others):
            yield f"{name}{NO_EFFECT}{', or because '.join(texts)}"


def _changes(scenario: Scenario, name: str) -> bool:
    """Return whether a scenario may have a value of its own for the subject of a note."""
    table, _, field = name.partition(".")
    if table == "workload":
        fields = fields_of(Workload)
        known = fields.get(field_name(Workload, field))
        return known is None or getattr(scenario.workload, known.name) != known.default
    if table in Scenario.__struct_fields__ and field:
        return bool(getattr(scenario, table))
    is_scenario_field = field_name(Scenario, name) in fields_of(Scenario)
    return (
        is_scenario_field or field_name(scenario.policy_class.Settings, name) in scenario.settings
    )


def _build_by_duration(sweep: Sweep, points: Sequence[Point], seed: int) -> dict[int, Scenario]:
    """Return the scenarios of the points that have a fixed duration above 0, by the point's id."""
    series: dict[tuple[int, int], dict[int, Point]] = defaultdict(dict)
    for point in points:
        if isinstance(us := identify_duration(point.duration), int) and us > 0:
            # Each grid has its own `Variant` objects, one for each combination of its axes.
            series[id(point.variant), point.nodes][us] = point
    built = {}
    for by_duration in series.values():
        shortest_us = min(by_duration)
        for point in (by_duration[us] for us in sorted({shortest_us, max(by_duration)})):
            built[id(point)] = build_trial_scenario(sweep, point, seed)
        shortest = built[id(by_duration[shortest_us])]
        for us, point in by_duration.items():
            if id(point) not in built:
                has_partition = point.variant.shape != "none"
                built[id(point)] = _lengthen(shortest, us - shortest_us, has_partition)
    return built


def _lengthen(scenario: Scenario, by_us: int, has_partition: bool) -> Scenario:
    """Return a copy of a point's scenario with a longer workload and partition, as if validated."""
    faults = scenario.faults
    if has_partition:
        *others, partition = faults
        faults = (*others, replace(partition, for_us=partition.for_us + by_us))
    longer = replace(scenario, duration_us=scenario.duration_us + by_us, faults=faults)
    vars(longer).update({name: getattr(scenario, name) for name in SAME_AT_ANY_LENGTH})
    return longer
