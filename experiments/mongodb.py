"""Is MongoDB CP or AP? The answer depends on the write concern and the read concern.

The primary and one secondary of a five-member replica set are partitioned from the majority for 60
s, under four combinations of write concern and read concern. `--durations` and `--nodes` change
this comparison, and leave out the real measurements unless `--only` names them.

The study also repeats failover measurements of real replica sets, both our own and published ones.
In the JSON output, `within` says whether the real value agrees with the simulated trials under the
rule in docs/validation.md. If it does not, `why` gives the cause if it is known.

To adapt a copy, edit the constants at its top.

    python experiments/mongodb.py --scale ci --engine local
    python experiments/mongodb.py --only ours --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from html import escape
from itertools import product
from typing import NamedTuple

from capray import Answer, Grid, Page, Part, Study, Sweep, Variant, answer_from, run_sweep_script
from capray.addons.builtin_studies.mongodb.concern_report import (
    TITLES,
    count_linearizable,
    describe_classes,
    format_losses,
    format_mean_share,
    format_outages,
    plot_concerns,
    size_and_duration,
)
from capray.addons.builtin_studies.mongodb.real_data import AT_S, MEASURES, REAL, SOURCES
from capray.addons.builtin_studies.mongodb.real_runs import (
    compare_with_real,
    repeat_real_run,
    tabulate_real_vs_simulated,
)
from capray.addons.builtin_studies.mongodb.trial_metrics import COMPARED_METRICS, SHARES, row_of
from capray.addons.builtin_studies.real_comparison import (
    describe_real_agreement,
    plot_real_comparison,
    tabulate_verdicts,
)
from capray.common.plain_data import Row
from capray.errors import invalid_value
from capray.replica import SECOND
from capray.sweep.study_framework.measured_vs_published import group_by, render_html_table
from capray.sweep.study_framework.partition_options import (
    describe_partitions,
    partition_seconds,
    require_two_sides,
)
from capray.sweep.study_framework.study import all_answers_section
from capray.sweep.study_framework.text_table import TextTable
from capray.sweep.study_framework.trial_readings import read_trial


class ConcernConfig(NamedTuple):
    """A combination of write concern, read concern and read preference, with its CAP
    classification.
    """

    w: int | str
    read_concern: str
    read_preference: str
    verdict: str

    @property
    def name(self) -> str:
        where = "" if self.read_preference == "primary" else ", from any member"
        return f"w: {self.w}, read {self.read_concern}{where}"


CHOICES = (
    ConcernConfig(1, "local", "primary", "AP until the old primary steps down"),
    ConcernConfig(
        "majority", "local", "primary", "CP for writes, but reads may be rolled back (the default)"
    ),
    ConcernConfig("majority", "majority", "nearest", "CP for writes, AP for reads"),
    ConcernConfig("majority", "linearizable", "primary", "CP"),
)
NODES = 5

PARTITION = "leader-minority"
PARTITION_TEXT = "The primary is on the minority side of a network partition"
CUT_S, AFTER_S = 60, 25  # The partition's duration, and how long the clients continue after it.
WORKLOAD = {"rate": 5, "keys": 5}  # The workload of the nine-database sweep.
# An election begins after 10 s, so a shorter partition sees hardly any request after the failover.
SHORTEST_CONCLUSIVE_S = 20
QUESTION = "question"


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the parts of the study."""
    parser.add_argument(
        "--only",
        nargs="+",
        help=(
            f"Run only these parts. `{QUESTION}` is the comparison of write and read "
            f"concerns, and {', '.join(SOURCES)} are sources of real measurements. The "
            "default is all parts, or question and real-rock at scale ci."
        ),
    )


def concern_variant(choice: ConcernConfig) -> Variant:
    """Return the configuration with one combination of concerns."""
    settings = dict(zip(("w", "read_concern", "read_preference"), choice))
    return Variant(
        label=choice.name,
        policy="mongodb",
        settings=settings,
        shape=PARTITION,
        base={"workload": WORKLOAD},
    )


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = ()
) -> Sweep:
    """Build a sweep of the selected parts of the MongoDB study: the four combinations of write
    concern and read concern, and the measurements of real replica sets.
    """
    parts = (QUESTION, *SOURCES)
    stock = (QUESTION, "real-rock") if given.scale == "ci" else parts
    only = given.only or ((QUESTION,) if durations or nodes else stock)
    for name in only:
        if name not in parts:
            raise invalid_value("only", name, f"one of {', '.join(parts)}")
    if (durations or nodes) and QUESTION not in only:
        accepted = f"{QUESTION}, because --durations and --nodes cannot change a real measurement"
        raise invalid_value("only", " ".join(only), accepted)
    require_two_sides(nodes)
    choices = CHOICES if QUESTION in only else ()
    reals = [real for real in REAL if real.source in only]
    lengths = list(map(partition_seconds, durations)) or [float(CUT_S)]
    sizes = {
        size: [choice.name for choice in choices]
        for size in product(nodes or [NODES], lengths)
        if choices
    }
    for real in reals:
        size = 5 if real.fault == "two" else 3, real.lasts_s + 1
        sizes.setdefault(size, []).append(real.name)
    return Sweep(
        name="mongodb",
        variants=(*map(concern_variant, choices), *map(repeat_real_run, reals)),
        grids=tuple(
            Grid(nodes=(count,), durations=(f"{lasts}s",), labels=tuple(labels))
            for (count, lasts), labels in sizes.items()
        ),
        at_us=AT_S * SECOND,
        after_us=AFTER_S * SECOND,
    )


def _group_concern_trials(rows: Sequence[Row]) -> dict[str, list[Row]]:
    """Group the trials of the concerns by a name that includes any size or duration that varies."""
    trials = [row for choice in CHOICES for row in rows if row["label"] == choice.name]
    trials.sort(key=size_and_duration)
    varies = {axis: len({row[axis] for row in trials}) > 1 for axis in ("nodes", "duration")}

    def name_point(row: Row) -> str:
        size = f", {row['nodes']} nodes" if varies["nodes"] else ""
        length = f", {partition_seconds(row['duration']):g} s" if varies["duration"] else ""
        return f"{row['label']}{size}{length}"

    return group_by(trials, name_point)


def answers(sweep: Sweep | None, rows: Sequence[Row]) -> list[Answer]:
    """Return the metrics of each combination of concerns, followed by the real comparisons."""
    groups = group_by(rows, lambda row: str(row["label"]))
    measured = [
        answer_from(
            measure,
            [read_trial(row, measure) for row in trials],
            name,
            metric_title=TITLES[measure],
        )
        for name, trials in _group_concern_trials(rows).items()
        for measure in COMPARED_METRICS
    ]
    return measured + [
        compare_with_real(real, measure, groups[real.name])
        for real in REAL
        if real.name in groups
        for measure in real.measured
    ]


def tabulate_concerns(rows: Sequence[Row]) -> tuple[Sequence[str], list[Sequence[str]]]:
    """Return the headings and rows of the table that compares the write and read concerns."""
    heads = ["configuration", "class by design", "linearizable", "lost writes", "stale reads"]
    heads += ["minority writes served", "minority reads served", "write outage (s)"]
    classes = {choice.name: choice.verdict for choice in CHOICES}
    return heads, [
        (
            name,
            classes[trials[0]["label"]],
            count_linearizable(trials),
            format_losses(trials),
            *(format_mean_share(trials, share) for share in SHARES),
            format_outages(trials),
        )
        for name, trials in _group_concern_trials(rows).items()
    ]


def page(sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
    """Build the report: the concerns, followed by the comparisons with real servers."""
    parts = []
    for name, source in SOURCES.items():
        (heads, lines), (whose, _, how) = (
            tabulate_real_vs_simulated(found, name),
            source.description.partition(": "),
        )
        if lines:
            parts.append(Part(whose, f"<p>{escape(how)}.</p>{render_html_table(heads, lines)}"))
    table: TextTable
    if groups := _group_concern_trials(rows):
        scenarios = [size_and_duration(trials[0]) for trials in groups.values()]
        conditions = f"{PARTITION_TEXT} ({describe_partitions(scenarios)})."
        conclusive = {
            name: trials
            for name, trials in groups.items()
            if size_and_duration(trials[0])[1] >= SHORTEST_CONCLUSIVE_S
        }
        finding = describe_classes(conclusive)
        if len(conclusive) < len(groups):
            finding += (
                f" A partition of less than {SHORTEST_CONCLUSIVE_S} s is too short to tell, "
                "because a failover and enough requests after it take that long."
            )
        heads, lines = tabulate_concerns(rows)
        parts.insert(0, Part("Write and read concerns", render_html_table(heads, lines)))
        table = [(name, *measured) for name, _, *measured in (heads, *lines)]
        plot = plot_concerns(groups, conditions)
    else:
        finding = conditions = ""
        table = tabulate_verdicts(found)
        plot = plot_real_comparison(found, "MongoDB")
    details = f"{conditions} {describe_real_agreement(found)}"
    return Page(
        answer="<br>".join(filter(None, (finding.strip(), details.strip()))),
        table=table,
        figures={"mongodb": plot.draw()},
        narrow={"mongodb": plot.draw(narrow=True)},
        parts=[*parts, all_answers_section(found)],
    )


STUDY = Study(
    question="Is MongoDB CP or AP?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    titles=MEASURES,
    answers=answers,
    page=page,
    seeds={"ci": 2, "default": 16, "full": 16},
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
