"""Print Markdown tables that compare a real Kafka cluster with the results of `kafka_cuts`.

Run the study first, and then pass its results directory to this module:

    capray experiment kafka_cuts
    python -m capray.addons.validation.kafka_cuts.comparison_table results/kafka-cuts
"""

import sys
from collections.abc import Iterable, Sequence

from capray.addons.validation.kafka_cuts.real_data import EVENTS, SETTINGS
from capray.addons.validation.kafka_cuts.trial_metrics import answers
from capray.summaries.study_ranges import format_range
from capray.sweep.results import Results
from capray.sweep.study_framework.measured_vs_published import (
    UNKNOWN_CAUSE,
    Answer,
    describe_agreement,
    group_by,
)

# The table shows a selection, because all faults and configurations would need 74 rows.
SHOWN = ("acks1", "all_mi2")
ALL_SHOWN = ("last_50",)
SHOWN_EVENTS = (
    *("follower_60", "kill_10", "leader_10", "leader_30", "leader_30_controller", "leader_60"),
    *("unplug_30", "links_60", "last_50", "five_alone_60"),
)
COLUMNS = {
    "new_leader": "new leader (s)",
    "gap_out": "write outage, remote client (s)",
    "gap_min": "write outage, minority side (s)",
    "gap_maj": "write outage, majority side (s)",
    "lost": "lost writes",
    "news_out": "consumer stall (s)",
    "in_sync": "ISR restored (s)",
}


def format_comparison_table(found: Iterable[Answer]) -> str:
    """Format the real medians and the simulated ranges as a Markdown table.

    The table has only the faults in `SHOWN_EVENTS`, and for most of them only two configurations.
    """
    lines = [("fault", "client", *COLUMNS.values()), ("---",) * (2 + len(COLUMNS))]
    last = ""
    for (event, setting), group in group_by(
        found, lambda answer: (answer["event"], answer["setting"])
    ).items():
        if event in SHOWN_EVENTS and (setting in SHOWN or event in ALL_SHOWN):
            by_metric = {answer.measure: answer for answer in group}
            fault_name = EVENTS[event].description if event != last else ""
            cells = [_cell(by_metric[name]) if name in by_metric else "" for name in COLUMNS]
            lines.append((fault_name, SETTINGS[setting].description, *cells))
            last = event
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _cell(answer: Answer) -> str:
    """Format the real median and the simulated range, or one number if they are all equal."""
    real = f"{round(answer.published, 1):g}"
    if answer.bound:
        return f"{real}; {format_range(answer)}"
    least, most = (f"{round(value, 1):g}" for value in _ends(answer))
    simulated = least if least == most else f"{least} to {most}"
    return real if simulated == real else f"{real}; {simulated}"


def _ends(answer: Answer) -> tuple[float, float]:
    return answer["least"], answer["most"]


def format_mismatch_table(found: Iterable[Answer]) -> str:
    """Format a Markdown table that counts the differing medians by their cause."""
    outside = group_by(
        [answer for answer in found if answer.within is False],
        lambda answer: answer["why"] or UNKNOWN_CAUSE,
    )
    lines = [("faults", "medians", "explanation"), ("---",) * 3]
    for why, group in outside.items():
        events = dict.fromkeys(EVENTS[answer["event"]].description for answer in group)
        lines.append(("; ".join(events), str(len(group)), why))
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def main(places: Sequence[str]) -> None:
    """Print both tables for the combined trials of the results directories in `places`."""
    rows = [row for place in places for row in Results(place).rows()]
    results = [answer for answer in answers(None, rows) if answer.published is not None]
    print(format_comparison_table(results), format_mismatch_table(results), sep="\n\n")
    print(f"\n{describe_agreement(results)}")


if __name__ == "__main__":
    main(sys.argv[1:])
