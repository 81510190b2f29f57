"""The answer, the table and the figure of experiments/loss_probability.py."""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from capray.common.atomic_write import write_file
from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_count, join_names
from capray.measures.readings import GROWTH_NOTE, read
from capray.plotting.curves.curves_svg import draw_curves_svg
from capray.reports.pages.plot_page import write_plot_page
from capray.reports.pages.stored_answer import digest_stamp
from capray.summaries.captions.display_names import add_display_names
from capray.summaries.curves.panels import ALL_LOST_WRITES, Curves, Metric, build_curves
from capray.summaries.points.plot_series import normalize_rows
from capray.sweep.grid import Variant
from capray.sweep.notes.anomalous_trials import has_lost_writes
from capray.sweep.results import Results

TITLE = "Probability that a network partition loses an acknowledged write"
LOST_A_WRITE = Metric("lost_a_write", "Trials that lost a write", "% of trials", "share")


def may_hide_loss(trial: Row) -> bool:
    """Return whether a trial showed no loss, but cannot rule one out."""
    return not has_lost_writes(trial) and read(trial, "lost_writes").exact is None


def first_loss_us(trials: Sequence[Row]) -> int:
    """Return the shortest partition in which one of these trials lost a write."""
    return min(int(trial["duration_us"]) for trial in filter(has_lost_writes, trials))


def format_first_loss(trials: Sequence[Row]) -> str:
    """Return that duration, with "or less" unless the trials of shorter partitions rule out a loss."""
    first_us = first_loss_us(trials)
    shorter = [trial for trial in trials if trial["duration_us"] < first_us]
    is_open = not shorter or any(map(may_hide_loss, shorter))
    return f"{first_us / 1e6:g} s{' or less' if is_open else ''}"


def lost_a_write(trial: Row) -> bool | None:
    """Return whether a trial lost a write, or None if it has no count, not even a lower bound."""
    if has_lost_writes(trial):
        return True
    return None if read(trial, "lost_writes").position is None else False


def loss_curves(results: Results) -> Curves:
    """Return the fraction of trials that lost a write against the duration of the partition."""
    rows = [row | {LOST_A_WRITE.column: lost_a_write(row)} for row in results.ordered()]
    named = normalize_rows(add_display_names(rows, results.manifest()))
    # capray does not know that our metric shows the losses, so its own caption would list them.
    caption = build_curves(named, results.manifest(), [ALL_LOST_WRITES]).caption
    caption = caption.replace(f" {GROWTH_NOTE}", "")  # This figure has no such marks.
    if at_risk := sum(map(may_hide_loss, rows)):
        caption += (
            f" The fractions are lower bounds, because {at_risk} of the trials without a loss"
            " could not rule one out."
        )
    return build_curves(named, results.manifest(), [LOST_A_WRITE], TITLE)._replace(caption=caption)


@dataclass(frozen=True)
class Report:
    """The study's answer, table and figure."""

    configurations: Mapping[str, Variant]  # The keys are the labels.

    def group_trials(self, results: Results) -> dict[str, list[Row]]:
        """Return the trials by their configuration's name, which has the size if there are several."""
        trials = list(results.ordered())
        has_sizes = len({trial["nodes"] for trial in trials}) > 1
        groups: dict[str, list[Row]] = {}
        for trial in trials:
            name = bracket_qualifier(self.configurations[trial["label"]].name)
            groups.setdefault(
                f"{name} on {trial['nodes']} nodes" if has_sizes else name, []
            ).append(trial)
        return groups

    def answer(self, results: Results) -> str:
        """Give each configuration's shortest partition in which any trial lost a write."""
        groups = self.group_trials(results)
        lossy = [name for name, own in groups.items() if any(map(has_lost_writes, own))]
        lossy.sort(key=lambda name: first_loss_us(groups[name]))
        sentences = []
        if firsts := [f"{format_first_loss(groups[name])} for {name}" for name in lossy]:
            sentences.append(
                f"The shortest partition that lost a write lasted {join_names(firsts)}."
            )
        for name in (name for name in groups if name not in lossy):
            own = groups[name]
            tried = f"in partitions of up to {max(trial['duration_us'] for trial in own) / 1e6:g} s"
            if undecided := sum(map(may_hide_loss, own)):
                reason = (
                    f"{undecided} of {format_count(len(own), 'trial')} could not rule out a loss"
                )
                sentences.append(
                    f"It is unknown whether {name} loses writes {tried}, because {reason}."
                )
            else:
                sentences.append(f"{name} lost no acknowledged write {tried}.")
        seeds = format_count(
            len({trial["seed"] for own in groups.values() for trial in own}), "seed"
        )
        return " ".join(
            [*sentences, f"With {seeds} for each duration, a rarer loss can go unseen."]
        )

    def table(self, results: Results) -> list[list[str]]:
        """Count each configuration's trials with a loss, and those that could still have had one."""
        rows = [["Configuration", "Partitions", "Trials", "With a loss", "Undecided"]]
        for name, own in self.group_trials(results).items():
            seconds = [trial["duration_us"] / 1e6 for trial in own]
            tried = " to ".join(f"{it:g}" for it in sorted({min(seconds), max(seconds)}))
            counts = len(own), sum(map(has_lost_writes, own)), sum(map(may_hide_loss, own))
            rows.append([name, f"{tried} s", *map(str, counts)])
        return rows

    def draw_plot(self, results: Results) -> str:
        """Return the figure as SVG."""
        return draw_curves_svg(loss_curves(results))

    def write_plots(self, results: Results) -> None:
        """Write the figure as SVG and HTML, unless no trial could count lost writes."""
        if all(lost_a_write(trial) is None for trial in results.ordered()):
            print("There is no plot, because no trial could count lost writes.", file=sys.stderr)
        else:
            svg = f"{self.draw_plot(results)}\n{digest_stamp(results.manifest())}"
            write_file("plot", results.path / "plot.svg", svg)
            print("Plot:", write_plot_page(results.path, loss_curves(results)), file=sys.stderr)
