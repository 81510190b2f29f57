"""The tables of docs/mongodb.md, from a results directory.

Decides: their rows and columns.  May not know: how trials are run.

    capray experiment mongodb
    python -m capray.studies.mongodb.beside results/mongodb
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

from capray.studies.answers import Answer, grouped
from capray.studies.mongodb.measured import MEASURES, SOURCES
from capray.studies.mongodb.study import answer_table, answers, simulated
from capray.sweep.results import Results

COLUMNS = ("elected", "writable", "steps_down", "longest", "lost")


def markdown(heads: Sequence[str], lines: Sequence[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in (heads, ["---"] * len(heads), *lines))


def own_runs(found: Sequence[Answer]) -> str:
    """A line for each fault; a cell has the real median, then the range of the trials."""
    own = [one for one in found if one.about.get("source") == "ours" and one.measure in COLUMNS]
    lines = []
    for place, group in grouped(own, lambda one: one.place).items():
        cells = {one.measure: f"{one.published:g}; {simulated(one)}" for one in group}
        lines.append([place.partition(": ")[2], *(cells.get(name, "") for name in COLUMNS)])
    return markdown(["what happens", *(MEASURES[name] for name in COLUMNS)], lines)


def by_source(found: Sequence[Answer]) -> str:
    """How many values of each source lie among the trials, and why the others do not."""
    lines = []
    for name, source in SOURCES.items():
        own = [one for one in found if one.about.get("source") == name]
        why = dict.fromkeys(one["why"] or "not explained" for one in own if not one.within)
        met = f"{sum(one.within is True for one in own)} of {len(own)}"
        lines.append([source.says, met, "<br>".join(why)])
    return markdown(["whose runs", "in the trials' range", "why not"], lines)


if __name__ == "__main__":
    rows = Results(sys.argv[1]).rows()
    told = answers(None, rows)
    print(markdown(*answer_table(rows)), own_runs(told), by_source(told), sep="\n\n")
