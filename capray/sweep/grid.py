"""Which trials a sweep has: variants x cluster sizes x durations of the cut, under each seed.

Decides: a sweep's form, in Python and in TOML; the scenario of each point; what names a trial.
May not know: how trials are run or measured.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import product
from typing import Any

import msgspec

from capray.errors import (
    InputError,
    duration_us,
    invalid_value,
    translate_msgspec_error,
    warn_input,
    warn_unitless_duration,
)
from capray.replica import majority
from capray.scenario.faults import FIELD_DURATIONS, draw_duration
from capray.scenario.links import inline_sample_files
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.toml_format import convert_units
from capray.sweep.adaptive_seeds import SeedStoppingRule, parse_until
from capray.sweep.axes import (
    apply_axis_values,
    axis_columns,
    combinations,
    format_label_suffix,
    validate_axis,
)
from capray.sweep.results import VERSION, Row
from capray.sweep.study_registry import load_study
from capray.sweep.user_measures import load_user_measure

# Fields of a scenario that a sweep says in its own words: where.
OWN = {
    "policy": "each variant says its policy",
    "settings": "each variant says its settings",
    "nodes": "each grid says its nodes",
    "duration_us": "at, the length of the cut and after make it",
}


class Variant(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One line of the plots: a policy with its settings and the shape of the cut. A setting
    `"nodes"` means the number of nodes.

    >>> quorum = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
    >>> Variant(label="QUORUM", policy="cassandra", settings=quorum, shape="halves").label
    'QUORUM'
    """

    label: str
    policy: str
    settings: dict[str, Any] = {}
    shape: str = "majority"
    base: dict[str, Any] = {}  # scenario fields of this variant alone
    # what theory expects of it, and why what is measured may differ; stands in the report
    note: str = ""
    # what it is called where people read: who has to agree, or where its one server stands
    # ("Cassandra, {majority} machines must agree"); empty: the label
    name: str = ""
    # where it stands, as data: `{"store": "etcd", "event": "crash"}`; a study's answers read it
    about: dict[str, Any] = {}

    def name_at(self, nodes: int) -> str:
        """Its plain name in a cluster of so many nodes; the label where it has none."""
        numbers = {"{nodes}": nodes, "{majority}": majority(nodes)}
        name = self.name
        for placeholder, number in numbers.items():
            name = name.replace(placeholder, str(number))
        return name or self.label


class Grid(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Cluster sizes x partition durations (with units, or a named distribution of the field); all
    variants, or the labels given.

    >>> Grid(nodes=(3, 5), durations=("0s", "10s", "5min")).nodes
    (3, 5)
    """

    nodes: tuple[int, ...]
    durations: tuple[str, ...]
    labels: tuple[str, ...] = ()
    base: dict[str, Any] = {}  # scenario fields of this grid alone
    # every combination of these values too: settings, and fields of the scenario, by their names
    over: dict[str, tuple[Any, ...]] = {}


class Sweep(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """What to sweep. `base` holds scenario fields for all trials; the cut begins at `at_us`,
    clients go on for `after_us` after heal.

    >>> variants = (Variant(label="etcd", policy="etcd"), Variant(label="Redis", policy="redis"))
    >>> grids = (Grid(nodes=(3, 5), durations=("0s", "10s")),)
    >>> Sweep(name="mine", variants=variants, grids=grids, base={"link": "wan-3dc"}).seeds
    8
    """

    name: str
    variants: tuple[Variant, ...]
    grids: tuple[Grid, ...]
    seeds: int = 8
    first_seed: int = 0
    at_us: int = 5_000_000
    after_us: int = 20_000_000
    base: dict[str, Any] = {}
    until: SeedStoppingRule | None = (
        None  # add seeds to a point until its interval is narrow enough
    )
    # the study that measures the trials and draws the page (capray/studies/framework/study.py);
    # empty:
    # capray.measures and the ordinary report
    study: str = ""
    measures: tuple[str, ...] = ()  # of one's own, each `module:function`

    def validate(self) -> None:
        """Refuse what cannot be run.  Raises InputError."""
        if self.study:
            load_study(self.study)
        if not 1 <= self.seeds <= 1_000_000:
            raise invalid_value("seeds", self.seeds, "a whole number from 1 to 1000000")
        for name in self.measures:
            load_user_measure(name)
        if self.until is not None:
            self.until.validate(self.seeds, any_measure=bool(self.measures))
        if not self.variants or not self.grids:
            raise invalid_value("sweep", self.name, "at least one variant and one grid")
        parts: tuple[Sweep | Variant | Grid, ...] = (self, *self.variants, *self.grids)
        for base in (part.base for part in parts):
            for name in (one for one in OWN if one in base):
                field = name.removesuffix("_us")
                warn_input(f"base.{field} is not looked at in a sweep: {OWN[name]}")
        labels = [variant.label for variant in self.variants]
        if len(set(labels)) != len(labels):
            raise invalid_value("label", labels, "a different label for each variant")
        for grid in self.grids:
            if not grid.nodes or not grid.durations:
                accepts = "in each grid at least one of nodes and one of durations"
                raise invalid_value("grids", self.name, accepts)
            for label in grid.labels:
                if label not in labels:
                    raise invalid_value(
                        "labels", label, "the labels of variants: " + ", ".join(labels)
                    )
            for duration in grid.durations:
                if duration not in FIELD_DURATIONS:
                    duration_us(duration, "duration")
            for name, values in grid.over.items():
                validate_axis(name, values, [variant.policy for variant in self.variants])


class Point(msgspec.Struct, frozen=True):
    """One point of the plots: a variant at one size and one duration. Where its grid goes over other
    values too, these stand in the variant's label."""

    variant: Variant
    nodes: int
    duration: str
    base: dict[str, Any]
    over: dict[str, Any] = {}
    line: str = ""  # the variant's label without them


def inline_sweep_sample_files(sweep: Sweep) -> Sweep:
    """The sweep with measured times in place of the files that hold them: its results can be sent
    to somebody who does not have those. Raises InputError."""

    replace = msgspec.structs.replace

    def read(parts: tuple[Any, ...]) -> tuple[Any, ...]:
        return tuple(replace(part, base=inline_sample_files(part.base)) for part in parts)

    return replace(  # type: ignore[no-any-return]
        *read((sweep,)), variants=read(sweep.variants), grids=read(sweep.grids)
    )


def points(sweep: Sweep) -> list[Point]:
    """Every point, once, in the order of the grids."""
    out: dict[tuple[str, int, str], Point] = {}
    for grid in sweep.grids:
        for nodes, duration in product(grid.nodes, grid.durations):
            for variant, values, line in _lines(sweep, grid):
                point = Point(variant, nodes, duration, grid.base, values, line)
                out.setdefault((variant.label, nodes, duration), point)
    return list(out.values())


def _lines(sweep: Sweep, grid: Grid) -> Iterator[tuple[Variant, dict[str, Any], str]]:
    """The variants of a grid, one for each combination of its other values, with these and the label
    as it was."""
    for one in sweep.variants:
        if grid.labels and one.label not in grid.labels:
            continue
        for values in combinations(grid.over, one.policy) if grid.over else ({},):
            more = format_label_suffix(values)
            name = one.name and one.name + more
            variant = msgspec.structs.replace(one, label=one.label + more, name=name)
            yield variant if values else one, dict(values), one.label


def scenario_of(sweep: Sweep, point: Point, seed: int) -> Scenario:
    """The scenario of one point under one seed (a field duration is drawn with the seed). Raises
    InputError."""
    try:
        return from_dict(raw_scenario(sweep, point, partition_duration_us(point, seed)))
    except InputError as error:
        where = f"variant {point.variant.label!r}, {point.nodes} nodes, duration {point.duration}"
        raise InputError(f"{error} ({where})") from None


def partition_duration_us(point: Point, seed: int) -> int:
    """The length of the cut that a point asks for, under one seed. Cuts that stand in `base` are not
    the point's."""
    if point.duration in FIELD_DURATIONS:
        return draw_duration(point.duration, seed)
    return duration_us(point.duration, "duration")


def raw_scenario(sweep: Sweep, point: Point, us: int) -> dict[str, Any]:
    """The scenario of one point under a cut of so many microseconds, as plain data."""
    variant = point.variant
    raw: dict[str, Any] = {**sweep.base, **point.base, **variant.base}
    raw.update(policy=variant.policy, nodes=point.nodes)
    raw["settings"] = {
        name: point.nodes if value == "nodes" else value for name, value in variant.settings.items()
    }
    apply_axis_values(raw, point.over)
    raw["duration_us"] = sweep.at_us + us + sweep.after_us
    if us and variant.shape != "none":
        cut = {"kind": "partition", "shape": variant.shape, "at_us": sweep.at_us, "for_us": us}
        raw["faults"] = [*raw.get("faults", []), cut]
    return raw


def key_of(point: Point, seed: int) -> str:
    """What names a trial within its sweep."""
    return f"{point.variant.label}|{point.nodes}|{point.duration}|{seed:06d}"


def coordinates(sweep: Sweep, point: Point, scenario: Scenario, seed: int) -> Row:
    """The columns that say where a row stands: `shape` and `duration_us` are the variant's own cut,
    whatever else `base` cuts."""
    length = 0 if point.variant.shape == "none" else partition_duration_us(point, seed)
    return {
        "key": key_of(point, seed),
        "label": point.variant.label,
        "policy": point.variant.policy,
        "shape": point.variant.shape if length else "none",
        "nodes": point.nodes,
        "duration": point.duration,
        "duration_us": length,
        "seed": seed,
        "scenario": scenario.digest(),
        **axis_columns(point.line, point.variant.policy, point.over),
    }


def apply_until_interval(sweep: Sweep, until_interval: str | None, max_seeds: int | None) -> Sweep:
    """The sweep with what `--until-interval` and `--max-seeds` say. One that has an interval of its
    own begins with as many seeds as that would add up to. Raises InputError."""
    if until_interval is None:
        if max_seeds is not None:
            raise invalid_value("max-seeds", max_seeds, "--until-interval beside it")
        return sweep
    first = sweep.until.max_seeds if sweep.until else sweep.seeds
    until = parse_until(until_interval, first, max_seeds)
    wanted = msgspec.structs.replace(sweep, seeds=first, until=until)
    wanted.validate()
    return wanted


def extend_sweep(
    sweep: Sweep, measures: Iterable[str], over: Mapping[str, tuple[Any, ...]]
) -> Sweep:
    """The sweep with more measures, and its grids over more values. Raises InputError."""
    replace = msgspec.structs.replace
    grids = tuple(replace(grid, over={**grid.over, **over}) for grid in sweep.grids)
    wanted = replace(sweep, measures=(*sweep.measures, *measures), grids=grids)
    wanted.validate()
    return wanted


def sweep_to_dict(sweep: Sweep) -> dict[str, Any]:
    """A sweep as plain data, for a manifest. A variant's `about` is left out where it is empty."""
    plain: dict[str, Any] = msgspec.to_builtins(sweep)
    for variant in plain["variants"]:
        if not variant["about"]:
            del variant["about"]
    return plain


def backward_compatible_spec(sweep: Sweep) -> dict[str, Any]:
    """What a sweep asks, without what earlier versions did not know and nobody asked for: so that a
    directory named after its request is found again."""
    plain = sweep_to_dict(sweep)
    if not plain["measures"]:
        del plain["measures"]
    for variant in plain["variants"]:
        del variant["name"]
        variant.pop("about", None)
    for grid in plain["grids"]:
        if not grid["over"]:
            del grid["over"]
    return plain


def dashboard_title(sweep: Sweep) -> str:
    """What the sweep's actors are called in Ray's dashboard: the policies that they serve, or the
    sweep's name where those are many."""
    policies = sorted({variant.policy.rpartition(":")[2] for variant in sweep.variants})
    return "+".join(policies) if len(policies) <= 4 else sweep.name


def sweep_from_dict(raw: dict[str, Any], name: str) -> Sweep:
    """A sweep from plain data (TOML): tables `variants` and `grids`, `base` for scenario fields.
    Raises InputError."""
    raw = {"name": name, **raw}
    plain = _sweep_units(raw)
    try:
        sweep = msgspec.convert(plain, Sweep)
    except msgspec.ValidationError as error:
        known = {
            part: [field.removesuffix("_us") for field in struct.__struct_fields__]
            for part, struct in (("", Sweep), ("grids", Grid), ("variants", Variant))
        }
        raise translate_msgspec_error("sweep", plain, str(error), known) from None
    sweep.validate()
    return sweep


def sweep_of(manifest: dict[str, Any]) -> Sweep:
    """The sweep that a directory's manifest describes. Raises InputError where it is none that this
    version reads."""
    try:
        return msgspec.convert(manifest["spec"], Sweep)
    except msgspec.ValidationError as error:
        writer = manifest.get("version", "an unknown version")
        said = f"its spec is no sweep that capray {VERSION} reads ({error})"
        raise InputError(f"manifest: {said}; it was written by {writer}") from None


def variant_display_names(manifest: dict[str, Any], nodes: int) -> dict[str, str]:
    """What the labels of a results directory are called in clusters of so many nodes, for people;
    empty where it is no sweep's."""
    if manifest["kind"] != "sweep":
        return {}
    variants = [point.variant for point in points(sweep_of(manifest))]
    return {variant.label: variant.name_at(nodes) for variant in variants}


def _listed(value: Any) -> list[Any]:
    """What is listed; nothing where it is no list, which msgspec complains of."""
    return value if isinstance(value, list) else []


def _sweep_units(raw: dict[str, Any]) -> dict[str, Any]:
    out = dict(raw)
    if "base" in out:
        out["base"] = convert_units(out["base"])
    for part in ("grids", "variants"):
        items = out.get(part, [])
        if not isinstance(items, list) or not all(isinstance(item, dict) for item in items):
            raise invalid_value(part, items, f"tables [[{part}]]")
        out[part] = [{**item, "base": convert_units(item.get("base", {}))} for item in items]
    for duration in (one for grid in out["grids"] for one in _listed(grid.get("durations"))):
        if not isinstance(duration, str):
            raise invalid_value(
                "durations", duration, 'a duration with its unit, as text: "200ms", "10s"'
            )
    for name in ("at", "after"):
        if name in out:
            value = out.pop(name)
            out[name + "_us"] = duration_us(value, name)
            if isinstance(value, int):
                warn_unitless_duration(name, value)
    return out
