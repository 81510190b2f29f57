"""Single trials on the page: one database second by second, its messages, and why it was wrong.

Decides: which trial is shown first, and how many fit (TRIAL_BYTES: what each operation was is left
out first, then whole trials, and so said).
May not know: how a trial is drawn.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from html import escape
from itertools import chain, repeat
from math import log
from typing import Any, NamedTuple

from capray.record.record import Record
from capray.report.figures.interactive.spacetime import build_spacetime_dict
from capray.report.figures.interactive.timeline import build_timeline_dict
from capray.report.figures.static.canvas import PAGE
from capray.report.figures.static.request_strips import draw_trial
from capray.report.figures.violation import draw_violation, explain_record_violation
from capray.report.pages.figure_html import adapt_for_phone, split_off_title
from capray.report.pages.html import as_json, embed_json, height_of
from capray.report.prose.trial import TrialSummary, summarize_trial
from capray.report.prose.trial_faults import UNASKED, FaultDetails

TRIAL_BYTES = 4_000_000
KEPT = 32  # trials: the pages of a sweep under way show the same again and again
SECTION = """
<section id=single><h2>{heading}</h2>{notes}
<div class=controls{hidden}><label>Show <select id=trial-pick>{options}</select></label></div>
<div class=desk id=strips>{wide}</div><div class=phone id=strips-narrow>{narrow}</div>
{closer}{note}{data}</section>"""
CLOSER = """
<details id=closer><summary>The same trial node by node, with its messages</summary>
<p class=caption>The first plot shows each request at the node that received it, and below that how
far the replicas diverged. Point at a request to see its details. The second plot shows the messages
around the start of the fault. Each line goes from the sender to the receiver, and a crossed or open
end marks a message that was dropped or delayed.</p>{boxes}
<div class=desk id=evidence>{wide}</div><div class=phone id=evidence-narrow>{narrow}</div>
{words}</details>"""
BOX = """
<div class=scroll><p class=caption></p><div class='plot two' id={kind}
style='--high:{high}px;--high-narrow:{low}px'></div></div>"""
NOTE = "<p class='check bad'>{note}.</p>"
EVIDENCE = {"evidence": True, "evidence-narrow": False}  # places in the page: are they wide?
LEFT = "<p class=faint>These trials are left out to keep the page small: {titles}.</p>"
WHY = """
<details><summary>Why {title} was not linearizable, as text</summary><pre>{text}</pre></details>"""


@dataclass(frozen=True)
class DisplayedTrial:
    """A trial that is shown: what was drawn of it once is known by its title and digest. `asked`:
    what its scenario says of its fault; `alone`: the page's heading has its name and its words;
    `among`: the runs of its point."""

    title: str
    digest: str
    record: Record = field(compare=False)
    asked: FaultDetails = UNASKED
    alone: bool = False
    among: int = 1


def trial_section(
    trials: Sequence[tuple[str, Record]],
    light: bool = False,
    notes: Sequence[str] = (),
    asked: Sequence[FaultDetails] = (),
    alone: bool = False,
    among: Mapping[str, int] = {},
) -> str:
    """The section; empty without trials. `light`: only the one that tells most, without what is
    behind it. `notes`: what must be known of their faults; `asked`: what their scenarios say of
    them, a trial each. `alone`: it is the page's only trial, which its heading tells. `among`: how
    many runs the point of a trial has, by the digest of its record."""
    if not trials:
        return ""
    shown = [
        DisplayedTrial(title, digest := record.digest(), record, own, alone, among.get(digest, 1))
        for (title, record), own in zip(trials, chain(asked, repeat(UNASKED)))
    ]
    first = max(range(len(shown)), key=lambda i: (outcome_entropy(_told_trial(shown[i])), -i))
    if light:
        shown, first = [shown[first]], 0
    pages = _pages(shown, first, light)
    strips = pages[first].strips
    words = "".join(pages[i].words for i in sorted(pages))
    left = [one.title for i, one in enumerate(shown) if i not in pages]
    return SECTION.format(
        heading="Request by request" if alone else "One trial, request by request",
        options="".join(
            f"<option value={i}{' selected' * (i == first)}>{escape(shown[i].title)}</option>"
            for i in sorted(pages)
        ),
        hidden=" hidden" if len(pages) == 1 else "",
        notes="".join(NOTE.format(note=escape(note)) for note in notes),
        wide=strips["strips"],
        narrow=strips["strips-narrow"],
        closer="" if light else _closer(pages[first], words),
        note=LEFT.format(titles=escape("; ".join(left))) if left else "",
        data="".join(page.data for page in pages.values()),
    )


class TrialPage(NamedTuple):
    """What a page holds of one trial: the strips and why it was not one truth, by the id of their
    places; the figures behind them (packed), and their heights; the formal evidence as text."""

    strips: dict[str, str]
    data: str
    heights: dict[str, int]
    words: str


def _pages(shown: Sequence[DisplayedTrial], first: int, light: bool) -> dict[int, TrialPage]:
    """As many trials as fit, by their number; the first one always."""
    out: dict[int, TrialPage] = {}
    spent, most = 0, TRIAL_BYTES // len(shown) // 110  # operations whose hover text fits
    for i in sorted(range(len(shown)), key=lambda i: i != first):
        trial, strips = shown[i], draw_request_strips(shown[i])
        figures: dict[str, SerializedFigure] = {}
        why = ""
        if not light:
            figures = plot_trial_details(trial, len(trial.record.history) <= most)
            drawn, why = draw_trial_violation(trial)
            strips = {**strips, **drawn}
        data = "".join(embed_json(f"{kind}-{i}", one.json) for kind, one in figures.items())
        data += embed_json(f"strips-{i}", strips) if len(shown) > 1 else ""
        if spent + len(data) > TRIAL_BYTES and i != first:
            continue
        spent += len(data)
        words = WHY.format(title=escape(trial.title), text=escape(why)) if why else ""
        heights = {kind: one.height for kind, one in figures.items()}
        out[i] = TrialPage(strips, data, heights, words)
    return out


def _closer(page: TrialPage, words: str) -> str:
    high = page.heights
    boxes = "".join(
        BOX.format(kind=kind, high=high.get(kind, 0), low=high.get(f"narrow-{kind}", 0))
        for kind in ("timeline", "spacetime")
    )
    wide, narrow = (page.strips[place] for place in EVIDENCE)
    return CLOSER.format(boxes=boxes, words=words, wide=wide, narrow=narrow)


class SerializedFigure(NamedTuple):
    """A figure as it stands in the page."""

    json: str
    height: int


@lru_cache(maxsize=KEPT)
def draw_request_strips(trial: DisplayedTrial) -> dict[str, str]:
    """Every request of a trial as a stroke, by the id of the place in the page."""
    told, name = _told_trial(trial), "" if trial.alone else trial.title
    return {
        "strips": draw_trial(told, name, True, PAGE, trial.among),
        "strips-narrow": draw_trial(told, name, False, PAGE, trial.among),
    }


@lru_cache(maxsize=KEPT)
def plot_trial_details(trial: DisplayedTrial, hover: bool) -> dict[str, SerializedFigure]:
    """A trial's timeline and its messages, each for a narrow window too."""
    record, title = trial.record, trial.title
    drawn: dict[str, Any] = {
        "timeline": build_timeline_dict(record, title, hover, _told_trial(trial).wrong)
    }
    if record.trace:
        drawn["spacetime"] = build_spacetime_dict(record, title=title)
    figures = {}
    for kind, figure in drawn.items():
        made, *said = split_off_title(figure)
        made["layout"]["meta"] = ": ".join(said)  # the page writes it above, in lines that fit
        for name, one in ((kind, made), (f"narrow-{kind}", adapt_for_phone(made) or made)):
            figures[name] = SerializedFigure(as_json(one), height_of(one))
    return figures


@lru_cache(maxsize=KEPT)
def draw_trial_violation(trial: DisplayedTrial) -> tuple[dict[str, str], str]:
    """Why a trial was not one truth: the requests that show it, as `capray check` draws them, by
    the id of the place in the page; and as text. Empty where it was."""
    explained = explain_record_violation(trial.record)
    if explained is None:
        return dict.fromkeys(EVIDENCE, ""), ""
    told, text = explained
    count = len(trial.record.history)
    drawn = {
        place: draw_violation(told, trial.title, count, is_wide, PAGE)
        for place, is_wide in EVIDENCE.items()
    }
    return drawn, text


@lru_cache(maxsize=KEPT)
def _told_trial(trial: DisplayedTrial) -> TrialSummary:
    return summarize_trial(trial.record, trial.asked)


def outcome_entropy(trial: TrialSummary) -> float:
    """How much there is to see of a fault: the entropy of what became of the requests due in it."""
    since, until = trial.during
    seen = Counter(one.mark for one in trial.requests if since <= one.at < until)
    total = seen.total()
    return -sum(count / total * log(count / total) for count in seen.values())
