"""Format and plot the trials that compare MongoDB's write and read concerns."""

from collections.abc import Mapping, Sequence
from html import escape

from msgspec.structs import replace

from capray.addons.builtin_studies.mongodb.trial_metrics import SHARES
from capray.common.plain_data import Row
from capray.common.theme import format_count, join_names, percent
from capray.measures.readings import combine
from capray.plotting.study_reports.trial_ranges import RangePlot
from capray.replica import SECOND
from capray.summaries.headline.summary_by_database import ALL as AVAILABLE
from capray.summaries.study_ranges import format_range, summarize_range
from capray.sweep.study_framework.measured_vs_published import answer_from, group_by, word_answer
from capray.sweep.study_framework.partition_options import partition_seconds
from capray.sweep.study_framework.trial_readings import read_trial

TITLES = {
    "lost_writes": "lost acknowledged writes",
    "provably_stale_read_fraction_during": "stale reads (fraction)",
    "availability_during_minority_write": "minority write availability (fraction)",
    "availability_during_minority_read": "minority read availability (fraction)",
    "write_outage_us": "write outage (microseconds)",
}
# What the trials must show for each class. The empty key stands for too little evidence.
CLASSES = {
    "CP": "every trial was linearizable and the minority side was unavailable",
    "AP": "the minority side stayed available and linearizability was violated",
    "neither CP nor AP": (
        f"linearizability was violated and the minority side served less than {AVAILABLE:.0%} of "
        "its reads or writes"
    ),
    "": "",
}


def size_and_duration(row: Row) -> tuple[int, float]:
    """Return a trial's cluster size and the seconds of its partition."""
    return row["nodes"], partition_seconds(row["duration"])


def format_mean_share(trials: Sequence[Row], column: str) -> str:
    """Format a column's mean as a percentage, with a note on the trials that lack a value."""
    answer = answer_from(column, [read_trial(row, column) for row in trials])
    if answer.simulated is None and not answer.bound:
        return "not observed"
    return answer.with_left_out(word_answer(answer, percent))


def classify(trials: Sequence[Row]) -> str:
    """Return the key of `CLASSES` that describes the trials of one configuration."""
    verdicts = [read_trial(row, "linearizable").exact for row in trials]
    served = [combine(read_trial(row, share) for row in trials).exact for share in SHARES[1:]]
    is_unavailable = any(share is not None and share < AVAILABLE for share in served)
    if False in verdicts and is_unavailable:
        return "neither CP nor AP"
    if False in verdicts and None not in served:
        return "AP"
    return "CP" if all(verdicts) and is_unavailable else ""


def describe_classes(groups: Mapping[str, Sequence[Row]]) -> str:
    """Say with which of the configurations in `groups` MongoDB was CP, AP or neither."""
    by_class = group_by(groups, lambda name: classify(groups[name]))
    sentences = []
    if len(by_class.keys() - {""}) > 1:
        sentences.append("MongoDB's CAP class depends on the configuration.")
    for kind, meaning in CLASSES.items():
        if names := by_class.get(kind):
            listed = join_names([f'"{escape(name, quote=False)}"' for name in names])
            if len(names) > 1:
                listed = f"{len(names)} of the {len(groups)} configurations"
            sentence = f"MongoDB was <b>{kind}</b> with {listed}, because {meaning}."
            sentences.append(sentence if kind else f"The trials do not show a class for {listed}.")
    return " ".join(sentences)


def count_linearizable(trials: Sequence[Row]) -> str:
    """Say how many of the trials were linearizable."""
    verdicts = [read_trial(row, "linearizable").exact for row in trials]
    unknown = verdicts.count(None)
    counted = f"{verdicts.count(True)} of {format_count(len(trials), 'trial')}"
    return f"{counted} ({unknown} unknown)" if unknown else counted


def format_losses(trials: Sequence[Row]) -> str:
    """Format the range of the trials' lost writes."""
    return format_range(summarize_range("lost", [read_trial(row, "lost_writes") for row in trials]))


def format_outages(trials: Sequence[Row]) -> str:
    """Format the range of the trials' longest write outages, in seconds."""
    gaps = [read_trial(row, "write_outage_us", scale=1 / SECOND) for row in trials]
    return format_range(summarize_range("outage", gaps))


def plot_concerns(groups: Mapping[str, Sequence[Row]], caption: str) -> RangePlot:
    """Return the plot of each combination's lost writes, stale reads and minority availability."""
    marks = []
    for point, trials in groups.items():
        name = f"{point} (linearizable in {count_linearizable(trials)})"
        losses = [read_trial(row, "lost_writes") for row in trials]
        marks.append(summarize_range("lost_writes", losses, name))
        for share in SHARES:
            mark = summarize_range(
                share, [read_trial(row, share, scale=100) for row in trials], name
            )
            marks.append(replace(mark, high=mark.high and min(mark.high, 100)))
    headings = {mark.measure: TITLES[mark.measure].replace("fraction", "%") for mark in marks}
    return RangePlot(
        marks, headings, "MongoDB's consistency and availability by write and read concern", caption
    )
