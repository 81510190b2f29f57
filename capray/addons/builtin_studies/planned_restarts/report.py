"""The answer, the table and the figures of experiments/planned_restarts.py."""

import sys
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from capray.addons.validation.real_comparison import is_measured_scenario
from capray.common.atomic_write import write_file
from capray.common.plain_data import Row
from capray.common.theme import format_count, format_duration, join_names
from capray.measures.readings import Kind, combine, mark_bound, read
from capray.plotting.study_reports.cost_bars import CostRow, draw_cost_bars
from capray.record.stored_records import find_real_results
from capray.reports.pages.plot_page import write_plot_page
from capray.reports.pages.stored_answer import digest_stamp
from capray.summaries.captions.mean_text import IN_SCRIPT
from capray.sweep.notes.anomalous_trials import has_lost_writes
from capray.sweep.results import Results
from capray.sweep.study_framework.trial_readings import number_of


class Database(NamedTuple):
    """A configuration with its times in seconds, which are short because real trials wait for them."""

    name: str
    policy: str
    down: int  # A stopped leader stays down for this long, which is enough for a failover.
    rejoin: int  # The trial then continues for this long.
    rolling: int  # A rolling restart of three nodes fits into this time.
    settings: dict[str, Any] | None = None
    has_switchover: bool = True

    def offers(self, procedure: str) -> bool:
        """Return whether the product has the commands that a procedure needs."""
        return self.has_switchover or "switchover" not in procedure.lower()


KILL = "Kill the leader"
CLEAN_STOP = "Stop the leader cleanly"
OUTAGE = "write_outage_us"
STANDS_OUT = 2  # The answer names a database whose outage is this many times that of any other.


def count_trials(rows: Sequence[CostRow]) -> str:
    """Return the number of trials behind each bar, as in `5 simulated trials`."""
    return format_count(max(len(row.simulated) for row in rows), "simulated trial")


def format_longest_outage(trials: Sequence[Row], exact: str = "{}") -> str:
    """Return the longest write outage, with "or more" or "or less", or else in the form `exact`."""
    readings = [read(trial, OUTAGE) for trial in trials]
    numbers = [it for it in map(number_of, readings) if it is not None]
    if len(numbers) < len(readings):
        return "an unknown time"
    longest = combine(readings, max)
    kind = Kind.AT_LEAST if longest.never_ended else longest.kind
    text = format_duration(max(numbers))
    return exact.format(text) if kind is Kind.EXACT else mark_bound(text, kind, IN_SCRIPT)


def longest_outage_us(row: CostRow) -> float:
    """Return the longest write outage that the simulated trials of a row saw."""
    return max(number_of(read(trial, OUTAGE)) or 0 for trial in row.simulated)


def describe_outages(rows: Sequence[CostRow]) -> str:
    """Give the longest write outage of one procedure, and name a database that stands out."""
    *others, worst = sorted(rows, key=longest_outage_us)
    trials = [trial for row in others for trial in row.simulated]
    if others and longest_outage_us(worst) < STANDS_OUT * longest_outage_us(others[-1]):
        return format_longest_outage([*trials, *worst.simulated], "up to {}")
    text = f"{format_longest_outage(worst.simulated, 'up to {}')} in {worst.database}"
    if others:
        place = "the other databases" if others[1:] else others[0].database
        text += f" and {format_longest_outage(trials, 'up to {}')} in {place}"
    return text


def describe_losses(planned: Sequence[CostRow]) -> Iterator[str]:
    """Yield the sentences that say which databases lost writes, or may yet have lost some."""
    trials = [(row.database, trial) for row in planned for trial in row.simulated]
    lossy = {name for name, trial in trials if has_lost_writes(trial)}
    unknown = {name for name, trial in trials if read(trial, "lost_writes").exact is None}
    if lossy:
        yield f"Planned procedures lost acknowledged writes in {join_names(sorted(lossy))}."
    if unknown - lossy:
        yield f"Some trials of {join_names(sorted(unknown - lossy))} could not rule out a loss."
    elif trials and not lossy:
        count = format_count(len(trials), "trial")
        yield f"Planned procedures lost no acknowledged write in {count}."


@dataclass(frozen=True)
class Report:
    """The study's answer, table and figures, for the constants of its script."""

    databases: Sequence[Database]
    procedures: Collection[str]  # The rows of the first figure.
    overlaps: Collection[str]  # The rows of the second figure.

    def cost_rows(self, results: Results, rows: Collection[str]) -> list[CostRow]:
        """Group the simulated trials, and the real trials beside them, into the rows of a figure."""
        real_path = find_real_results(results.path, "planned-restarts")
        real = list(Results(real_path).ordered()) if real_path else []
        simulated = list(results.ordered())
        scenarios = {trial["scenario"] for trial in simulated}
        real = [trial for trial in real if is_measured_scenario(scenarios, [trial])]
        return [
            CostRow(
                database.name,
                row,
                [trial for trial in simulated if trial["label"] == f"{database.name}: {row}"],
                [trial for trial in real if trial["label"] == f"{database.name}: {row}"],
                "not run" if database.offers(row) else "the product has no such command",
            )
            for database in self.databases
            if any(trial["policy"] == database.policy for trial in simulated)
            for row in rows
        ]

    def draw_plot(self, results: Results) -> str:
        """Return the first figure as SVG."""
        rows = self.cost_rows(results, self.procedures)
        caption = (
            "Three nodes have default settings, except that etcd is version 3.4, as on the real servers, "
            "and that Cassandra has just started, has one token per node and uses QUORUM. It has no leader, so "
            "node 0 takes that place. Each node's client sends 5 evenly spaced writes per second, so "
            "up to 0.2 s means that no outage was seen. A killed or stopped leader stays down until after the "
            "failover, and a rolling restart starts each node again at once. Bars and numbers are "
            f"medians of {count_trials(rows)}."
        )
        return draw_cost_bars(rows, "What a kill and four planned procedures cost", caption)

    def draw_overlap_plot(self, results: Results) -> str:
        """Return the second figure as SVG."""
        rows = self.cost_rows(results, self.overlaps)
        caption = (
            "The leader is isolated for 60 s. The rolling restart keeps each node down for 45 s, and "
            "stops its first follower 5 s before the partition. Each node's client sends 2 writes per "
            f"second. Bars and numbers are medians of {count_trials(rows)}."
        )
        return draw_cost_bars(
            rows, "What a network partition costs during a rolling restart", caption
        )

    def answer(self, results: Results) -> str:
        """Compare the longest write outages of a clean stop and a kill, and name the lossy databases."""
        rows = [row for row in self.cost_rows(results, self.procedures) if row.simulated]
        subjects = {CLEAN_STOP: "Stopping the leader cleanly", KILL: "Killing the leader"}
        sentences = [
            f"{subject} paused writes for {describe_outages(own)}."
            for procedure, subject in subjects.items()
            if (own := [row for row in rows if row.procedure == procedure])
        ]
        return " ".join(
            [*sentences, *describe_losses([row for row in rows if row.procedure != KILL])]
        )

    def table(self, results: Results) -> list[list[str]]:
        """Return the longest write outage of each procedure in each database."""
        cells: dict[str, list[str]] = {}
        for row in self.cost_rows(results, self.procedures):
            text = format_longest_outage(row.simulated) if row.simulated else "not run"
            cells.setdefault(row.database, [row.database]).append(text)
        return [["Longest write outage", *self.procedures], *cells.values()]

    def write_plots(self, results: Results, title: str) -> None:
        """Write each figure that has trials as SVG, and all of them as one page."""
        figures = {
            name: draw(results)
            for name, draw, rows in (
                ("plot.svg", self.draw_plot, self.procedures),
                ("partition.svg", self.draw_overlap_plot, self.overlaps),
            )
            if any(row.simulated for row in self.cost_rows(results, rows))
        }
        for name, svg in figures.items():
            stamp = f"\n{digest_stamp(results.manifest())}" if name == "plot.svg" else ""
            write_file("plot", results.path / name, svg + stamp)
        plot = write_plot_page(results.path, "".join(figures.values()), title)
        print("Plot:", plot, file=sys.stderr)
