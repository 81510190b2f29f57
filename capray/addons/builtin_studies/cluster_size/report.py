"""The answer, the table and the figure of experiments/by_cluster_size.py."""

import json
import sys
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from math import comb
from typing import NamedTuple

import polars as pl

from capray.addons.builtin_studies.cluster_size.scenarios import is_comparable
from capray.addons.validation.differential.partition_sides import (
    SIDES,
    agrees,
    compare_sides,
    tabulate_sides,
)
from capray.addons.validation.differential.predictions import VERDICTS
from capray.common.atomic_write import write_file
from capray.common.display_table import DisplayTable
from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_count, format_duration, join_names
from capray.plotting.curves.curves_svg import draw_curves_svg
from capray.record.stored_records import find_real_results
from capray.reports.pages.plot_page import write_plot_page
from capray.summaries.captions.mean_text import format_mean
from capray.summaries.curves.axes import NODES, CurveAxis, Tick
from capray.summaries.curves.caption import name_real_servers
from capray.summaries.curves.configuration_styles import COLOURS, LineStyle
from capray.summaries.curves.panels import (
    CurveLine,
    CurvePoint,
    Curves,
    Metric,
    Panel,
    build_lines,
    build_panel,
    curves_as_csv,
)
from capray.summaries.curves.sides import lacks_majority
from capray.summaries.points.plot_series import Estimate
from capray.sweep.results import Results
from capray.sweep.specification.partition_side_sizes import side_sizes
from capray.sweep.stats import paired_difference
from capray.sweep.storage.migration.manifests import about_by_label

SCRIPT = "by_cluster_size"
TITLE = "Successful writes during a partition, by cluster size"
# These four texts end the labels of stored trials, so they never change.
ZONE = "Leader's zone"
RANDOM = "Random third"
FEW_HOSTS = "Leader's zone, driver lists 3 hosts"
THIRD_FEW_HOSTS = "Leader's third, driver lists 3 hosts"
THIRD = "Leader's third"
EVERY_HOST = ", libpq tries every host"
ISOLATED = {ZONE: "the leader's zone", THIRD: "a random third with the leader"}
REAL = "cluster-size-real"
LEAST_GAIN = 0.05  # A smaller change in the successful writes does not matter.
LEAST_SEEDS = 3  # A verdict needs this many trials at each point,
LEAST_WRITES = 100  # and this many writes in each trial.
MAJORITY = "availability_during_majority"
HALVES = "halves"  # An even split has no minority and majority, so it gets a panel of its own.
REPLICAS = 3


def line_name(fault: str, has_host_list: bool) -> str:
    """Return the name of the line that shows a fault. A driver may have a list of hosts."""
    name = ZONE if fault in (ZONE, FEW_HOSTS) else THIRD
    return name + EVERY_HOST if has_host_list and fault in (ZONE, RANDOM) else name


class Growth(NamedTuple):
    """The trials of one line on its smallest and on its largest cluster."""

    name: str
    line: str
    smallest: pl.DataFrame
    largest: pl.DataFrame

    @property
    def can_be_judged(self) -> bool:
        """Whether the sizes differ, and both have enough trials and writes."""
        return self.smallest["nodes"][0] < self.largest["nodes"][0] and all(
            end[MAJORITY].count() >= LEAST_SEEDS and min(end["operations_during"]) >= LEAST_WRITES
            for end in (self.smallest, self.largest)
        )

    @property
    def gain(self) -> float:
        """The change in the majority's successful writes, or 0 if it is small or not significant."""
        ends = (dict(end.select("seed", MAJORITY).rows()) for end in (self.smallest, self.largest))
        difference = paired_difference(*ends)
        mean = difference.mean or 0
        return mean if difference.apart and abs(mean) > LEAST_GAIN else 0


def format_successful_writes(trials: pl.DataFrame) -> str:
    """Return the majority's successful writes at one size, and those of all clients in even splits."""
    texts = []
    for [is_even], own in trials.sort("is_even").group_by("is_even", maintain_order=True):
        share = format_mean(own, "availability_during" if is_even else MAJORITY)
        texts.append(f"{share} in an even split" if is_even else share)
    return " or ".join(texts) or "not run"


def describe_declines(declines: Sequence[Growth], configurations: int) -> str:
    """Count the configurations that more nodes hurt, and describe the one that they hurt most."""
    worst = min(declines, key=lambda growth: growth.gain)
    falls = [
        f"from {format_successful_writes(it.smallest)} to {format_successful_writes(it.largest)} "
        f"if {ISOLATED[it.line.removesuffix(EVERY_HOST)]} was isolated"
        for it in declines
        if it.name == worst.name
    ]
    return (
        f"They hurt it in {len({it.name for it in declines})} of "
        f"{format_count(configurations, 'configuration')}. {worst.name} suffered most: from "
        f"{worst.smallest['nodes'][0]} to {worst.largest['nodes'][0]} nodes, its majority's write "
        f"availability fell {', and '.join(falls)}."
    )


CLOSED_FORM = "Closed form"
STYLES = {
    ZONE: LineStyle(COLOURS["blue"], "circle", "solid"),
    THIRD: LineStyle(COLOURS["wine"], "diamond", "solid"),
    ZONE + EVERY_HOST: LineStyle(COLOURS["blue"], "circle", "dash"),
    THIRD + EVERY_HOST: LineStyle(COLOURS["wine"], "diamond", "dash"),
    CLOSED_FORM: LineStyle(COLOURS["black"], "square-open", "dot"),
}


def read_real_trials(results: Results) -> list[Row]:
    """Return the real trials that are stored beside the simulated results, if there are any."""
    path = find_real_results(results.path, REAL.removesuffix("-real"))
    if not path:
        return []
    real = Results(path)
    about = about_by_label(real.manifest(), SCRIPT)
    return [row | about[row["label"]] for row in real.ordered()]


def describe_durations(writes: pl.DataFrame) -> str:
    """Say how long the partitions last."""
    ring, others = (
        [format_duration(it) for it in writes.filter(condition)["duration_us"].unique().sort()]
        for condition in (pl.col("policy") == "cassandra", pl.col("policy") != "cassandra")
    )
    text = join_names(others or ring, "or")
    if others and ring and ring != others:
        text += f", or {join_names(ring, 'or')} for Cassandra, which has no failover"
    return text


def list_changes(writes: pl.DataFrame) -> list[str]:
    """Return the settings that `--set` has appended to the names of the configurations."""
    return (
        writes["display_name"].str.extract(r"\((.*=.*)\)$").drop_nulls().unique().sort().to_list()
    )


def tabulate_real_trials(lines: list[Row]) -> list[tuple[str, ...]]:
    """Return the comparison as a table that names the leader's third as the figure does."""
    return tabulate_sides([it | {"label": it["label"].replace(RANDOM, THIRD)} for it in lines])


def compare_real_trials(results: Results) -> None:
    """Print each real trial beside the range of its simulations, and store these values.

    The script then exits with code 1 unless every trial agrees with its simulations.
    """
    lines = compare_sides(results)
    text = "".join(json.dumps(line) + "\n" for line in lines)
    write_file("out", results.path / VERDICTS, text)
    print(*DisplayTable(tabulate_real_trials(lines)).text_lines(), sep="\n")
    agreeing = sum(map(agrees, lines))
    if agreeing < len(lines):
        sys.exit(
            f"Only {agreeing} of {format_count(len(lines), 'real trial')} agree with the simulation."
        )


@dataclass(frozen=True)
class Report:
    """The study's answer, table and figure. Each field is the script's constant of that name."""

    deployments: Mapping[str, tuple[str, Mapping[str, object]]]
    shapes: Mapping[str, str]
    with_driver: Sequence[str]
    with_host_list: Collection[str]
    cluster_rates: Mapping[str, float]
    sharded: Collection[str]
    keys: int
    ring_partition: str
    replicas_needed: Mapping[str, int]

    def closed_form(self, side: str, nodes: int, needed: int) -> float:
        """Return the hypergeometric probability that a random side has `needed` replicas of a key."""
        size = side_sizes(self.shapes[RANDOM], nodes)[0 if side == "minority" else -1]
        enough = range(needed, REPLICAS + 1)
        ways = sum(comb(size, here) * comb(nodes - size, REPLICAS - here) for here in enough)
        return ways / comb(nodes, REPLICAS)

    def line_of(self, trial: Row) -> str:
        """Return the name of the line that shows a trial with the column `fault`."""
        return line_name(trial["fault"], trial["policy"] in self.with_host_list)

    def read_writes(self, results: Results) -> pl.DataFrame:
        """Return the trials with their `deployment`, `name` and `line`, and each side's writes.

        The name is that of the deployment, with the partition's duration if the deployment has several.
        """
        about = about_by_label(results.manifest(), SCRIPT)
        facts = pl.DataFrame([{"label": label, **own} for label, own in about.items()])
        trials = results.frame().join(facts, on="label", maintain_order="left")
        deployment = pl.col("deployment")
        has_durations = pl.col("duration").n_unique().over("label") > 1
        # The trials lack the columns of a kind of client that no selected database has.
        columns = [
            f"{kind}availability_during_{side}" for kind in ("", "client_") for side in SIDES
        ]
        missing = {it: pl.lit(None, pl.Float64) for it in columns if it not in trials.columns}
        is_even = pl.Series(
            map(lacks_majority, trials.select("^availability_during_.*$").to_dicts())
        )
        return trials.with_columns(**missing).with_columns(
            is_even=is_even,
            availability_during_halves=pl.when(is_even).then("availability_during"),
            name=pl.when(has_durations)
            .then(deployment + ", " + pl.col("duration"))
            .otherwise(deployment),
            line=pl.Series(map(self.line_of, trials.select("policy", "fault").to_dicts())),
            **{
                f"availability_during_{side}": pl.when(
                    pl.col("policy").is_in(self.with_driver) & ~is_even
                )
                .then(f"client_availability_during_{side}")
                .otherwise(f"availability_during_{side}")
                for side in SIDES
            },
        )

    def list_names(self, writes: pl.DataFrame) -> list[str]:
        """Return the names of the deployments that have trials, in the order of `deployments`."""
        names = (name for it in self.deployments for name in writes.filter(deployment=it)["name"])
        return list(dict.fromkeys(names))

    def list_growths(self, results: Results) -> list[Growth]:
        """Return the main lines, or the lines with long host lists if only those were selected."""
        writes = self.read_writes(results)
        lines = [it for it in (ZONE, THIRD) if it in writes["line"]] or sorted(set(writes["line"]))
        nodes = pl.col("nodes")
        return [
            Growth(
                bracket_qualifier(name),
                line,
                own.filter(nodes=nodes.min()),
                own.filter(nodes=nodes.max()),
            )
            for name in self.list_names(writes)
            for line in lines
            if not (own := writes.filter(name=name, line=line)).is_empty()
        ]

    def answer(self, results: Results) -> str:
        """Compare the majority side's successful writes in the smallest and the largest clusters."""
        if results.manifest()["engine"] == "real":
            return ""  # Real trials are compared with their simulations instead.
        growths = self.list_growths(results)
        limit = "The trials contain no reads, so they do not test linearizability."
        if any(end["is_even"].any() for it in growths for end in (it.smallest, it.largest)):
            return (
                "These sizes cannot tell whether more nodes help the majority side, because an even split "
                f"has no majority. For such a split, the table counts the writes of all clients. {limit}"
            )
        if not all(growth.can_be_judged for growth in growths):
            return (
                "This run is too small to tell whether more nodes help the majority side. That takes two "
                f"sizes, {LEAST_SEEDS} seeds, and {LEAST_WRITES} writes during each partition. {limit}"
            )
        if improved := list(dict.fromkeys(it.name for it in growths if it.gain > 0)):
            sentences = [f"Yes, more nodes helped the majority side of {join_names(improved)}."]
        else:
            clusters = "these clusters, in which only three nodes vote or hold each key"
            sentences = [
                f"No, more nodes did not significantly help the majority side of {clusters}."
            ]
        if declines := [growth for growth in growths if growth.gain < 0]:
            sentences.append(describe_declines(declines, len({it.name for it in growths})))
        return " ".join([*sentences, limit])

    def table(self, results: Results) -> list[list[str]]:
        """Return the majority side's successful writes for every line and cluster size."""
        if results.manifest()["engine"] == "real":
            return []
        writes = self.read_writes(results)
        sizes = writes["nodes"].unique().sort()
        rows = [["Successful writes in the majority", *(f"{it} nodes" for it in sizes)]]
        for name in self.list_names(writes):
            rows.append([f"{name}:", *[""] * len(sizes)])
            for line in STYLES:
                if not (own := writes.filter(name=name, line=line)).is_empty():
                    cells = (format_successful_writes(own.filter(nodes=it)) for it in sizes)
                    rows.append([line, *cells])
        return rows

    def build_side_panel(self, writes: pl.DataFrame, name: str, side: str) -> Panel:
        """Return the successful writes of one database and side against the cluster's size."""
        trials: dict[str, dict[Tick, list[Row]]] = {}
        for row in writes.filter(name=name).to_dicts():
            tick = Tick(row["nodes"], str(row["nodes"]))
            trials.setdefault(row["line"], {}).setdefault(tick, []).append(row)
        axis = CurveAxis(NODES, "Nodes", (), True, trials, configuration=name)
        title = "Even split" if side == HALVES else f"{side.title()} side"
        metric = Metric(f"availability_during_{side}", title, "% of writes", "share")
        panel = build_panel(axis, metric)._replace(singles={})
        needed = self.replicas_needed.get(writes.filter(name=name)["deployment"][0])
        if not needed or side == HALVES or THIRD not in panel.points or list_changes(writes):
            return panel
        expected = []
        for point in panel.points[THIRD]:
            value = self.closed_form(side, int(point.tick.position), needed)
            expected.append(point._replace(estimate=Estimate(value, None, None, len(point.trials))))
        return panel._replace(
            axis=axis._replace(trials=trials | {CLOSED_FORM: {}}),
            points={**panel.points, CLOSED_FORM: expected},
        )

    def has_simulation(self, real: Row, writes: pl.DataFrame) -> bool:
        """Return whether a line with the real trial's partition passes the real trial's size."""
        duration = self.ring_partition if real["policy"] == "cassandra" else real["duration"]
        sizes = writes.filter(label=real["label"], duration=duration, name=pl.col("deployment"))[
            "nodes"
        ]
        return not sizes.is_empty() and sizes.min() <= real["nodes"] <= sizes.max()

    def with_real_markers(self, panel: Panel, real: list[Row]) -> Panel:
        """Add a marker for each real trial of the panel's database."""
        markers: dict[str, list[CurvePoint]] = {}
        for row in real:
            if (
                row["deployment"] == panel.axis.configuration
                and row.get(panel.metric.column) is not None
            ):
                tick = Tick(row["nodes"], str(row["nodes"]))
                value = Estimate(row[panel.metric.column], None, None, 1)
                markers.setdefault(self.line_of(row), []).append(CurvePoint(tick, value, [row]))
        return panel._replace(real_points=markers)

    def describe_setup(self, writes: pl.DataFrame) -> str:
        """Describe the statistics, the partitions and the clients of the databases that ran."""
        seeds = writes["seed"].n_unique()
        statistics = f"The lines join means of {seeds} seeds with 95% confidence intervals."
        sentences = [
            "Simulated clusters in three zones.",
            statistics if seeds > 1 else "Each point is a single trial.",
            f"The partition lasts {describe_durations(writes)}.",
        ]
        if writes["line"].str.starts_with(THIRD).any():
            sentences.append("The leader's third consists of the leader and random other nodes.")
        if writes["is_even"].any():
            sentences.append("An even split has no majority, so its panel counts all clients.")
        lossy = writes.filter(pl.col("lost_writes") > 0)["policy"].to_list()
        products = {
            policy: name.split()[0].rstrip(",") for name, (policy, _) in self.deployments.items()
        }
        for policies, sentence in (
            (self.with_driver, "Each side has one client of {}."),
            (
                self.with_host_list,
                "The clients of {} use PostgreSQL's driver libpq, which lists three hosts unless noted.",
            ),
            (self.cluster_rates, "Every node of {} gets writes."),
            (self.sharded, f"The trials of {{}} have {self.keys} keys."),
            (lossy, "Some acknowledged writes of {} were lost later."),
        ):
            if names := [
                products[it] for it in products if it in policies and it in writes["policy"]
            ]:
                sentences.append(sentence.format(join_names(names)))
        return " ".join(sentences)

    def size_curves(self, results: Results) -> Curves:
        """Return the figure, which has a panel for each database and side."""
        writes = self.read_writes(results)
        names = self.list_names(writes)
        caption = self.describe_setup(writes)
        simulated = results.rows()
        real = [row for row in read_real_trials(results) if self.has_simulation(row, writes)]
        real = [row for row in real if is_comparable(row, simulated)]
        changes = list_changes(writes)
        if rate := results.manifest()["spec"]["base"].get("workload", {}).get("total_rate"):
            changes.append(f"{rate:g} writes per second in total")
        if changes:
            caption += f" This run has {join_names(changes)}."
        if real:
            caption += (
                " On real servers, every node has a client that lists all hosts. "
                f"{name_real_servers(real)}"
            )
        sides = [*SIDES, HALVES] if writes["is_even"].any() else SIDES
        panels = [
            [
                self.with_real_markers(self.build_side_panel(writes, name, side), real)
                for side in sides
            ]
            for name in names
        ]
        drawn = {label for row in panels for panel in row for label in panel.points}
        return Curves(
            TITLE,
            build_lines([{"label": name} for name in names]),
            panels,
            caption,
            is_overlay=True,
            plot_height=120,
            series=[
                CurveLine(label, label, style) for label, style in STYLES.items() if label in drawn
            ],
        )

    def draw_plot(self, results: Results) -> str:
        """Return the figure as SVG."""
        return draw_curves_svg(self.size_curves(results))

    def write_plots(self, results: Results) -> None:
        """Write the figure as SVG, CSV and HTML."""
        curves = self.size_curves(results)
        for suffix, render in (("svg", draw_curves_svg), ("csv", curves_as_csv)):
            write_file("plot", results.path / f"plot.{suffix}", render(curves))
        print("Plot:", write_plot_page(results.path, curves))
