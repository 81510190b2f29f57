"""A find: what was broken, made small, and written as a story with its decisive moment drawn.

Decides: what a find's files hold.
May not know: how it was found.
"""

from __future__ import annotations

import warnings
from collections.abc import Iterator
from pathlib import Path

import msgspec

from capray.errors import InputError, Note, show_us
from capray.files import replace_file
from capray.measures import expectations
from capray.record.record import Record
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.story import read_story, story_toml
from capray.searching.claims import (
    CLAIMS,
    INVARIANTS,
    Ended,
    is_of_the_end,
    judge,
    not_as_expected,
)
from capray.searching.draw import MS, SECOND, Raw, Schedule
from capray.searching.examine import RUNS, Judge, complaint_of, run
from capray.searching.shrink import Breaks, shrink
from capray.searching.story import as_requests, fewer, story_of, with_letters, written
from capray.studies.ladder.trial import LEVELS
from capray.sweep.replay import toml

# what a story expects -> the claim that it stands for
SENTENCES = {
    "no-lost-writes": "no acknowledged write is lost",
    "converges": "divergence_final = 0",
    "answers": "every node answers in the end",
    "answers-with-a-majority": "every node answers in the end",
    "fresh-in-the-end": "stale_reads_final = 0",
}
# claims that look at the last reads as such, which a story with requests of its own has not
OF_LAST_READS = ("eventual", "fresh-in-the-end", "answers", RUNS)
SETTLED_US = 30 * SECOND  # of rest, where something is to hold in the end
ENOUGH = 8  # messages in the figure


class Find(msgspec.Struct, frozen=True, kw_only=True):
    """A claim that a schedule breaks.

    `scenario` is the smallest that shows it, as plain data, with its `seed`; `number` is the schedule
    of the search in which it was found. `story` is its file, `figure` the messages at the moment that
    decided."""

    policy: str
    claim: str
    complaint: str
    number: int
    scenario: Raw
    seed: int
    story: str = ""
    figure: str = ""

    def __str__(self) -> str:
        raw = self.scenario
        asked = len(raw["requests"]) if "requests" in raw else 0
        parts = [
            f"{len(raw['faults'])} fault{'s' * (len(raw['faults']) != 1)}",
            f"{raw['nodes']} nodes",
            f"{asked} requests" if asked else f"{show_us(raw['duration_us'])} of load",
        ]
        return (
            f"{self.policy}: {with_letters(self.complaint)}\n  {', '.join(parts)}, seed {self.seed}"
        )


def read(raw: Raw) -> Scenario:
    """A schedule's scenario, without notes: nobody wrote it.  Raises InputError."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", Note)
        return from_dict(raw)


def make_small(judge: Judge, schedule: Schedule, claim: str, said: str, number: int) -> Find:
    """The smallest find of a schedule that breaks a claim. `said`: how, as it was found."""

    at_the_end = is_of_the_end(claim, read(schedule.raw).keeps_logs)
    least_us = schedule.raw["quiet_us"] if at_the_end else 0

    def breaks(candidate: Schedule) -> bool:
        return candidate.raw["quiet_us"] >= least_us and bool(complaint(candidate))

    def complaint(candidate: Schedule) -> str:
        try:
            return judge.complaint(read(candidate.raw), candidate.seed, claim)
        except InputError:  # two parts that do not go together
            return ""

    small = shrink(schedule, breaks)
    if claim not in OF_LAST_READS:
        small = _few_requests(small, breaks)
    sooner = small._replace(raw={**small.raw, "quiet_us": SETTLED_US})
    if at_the_end and complaint(sooner):  # what is so for ever shows by then
        small = sooner
    return Find(
        policy=small.raw["policy"],
        claim=claim,
        complaint=complaint(small) or said,
        number=number,
        scenario=small.raw,
        seed=small.seed,
    )


def _few_requests(schedule: Schedule, breaks: Breaks) -> Schedule:
    """The same with a few requests in place of a load, where that breaks the claim too."""
    history = run(read(schedule.raw), schedule.seed).record.history
    keys = dict.fromkeys(op.key for op in history)
    for key in (*keys, None):
        asked = as_requests(schedule, history, key)
        if asked is not None and breaks(asked):
            return shrink(asked, breaks, (fewer,))
    return schedule


# ---- files ---------------------------------------------------------------------------------------
def write(find: Find, folder: Path) -> Find:
    """Write a find's story and figure.  Raises InputError where they cannot be written."""
    scenario = read(find.scenario)
    ended = None if find.claim == RUNS else run(scenario, find.seed)
    said = find.complaint.splitlines()[0]
    expect = [] if ended is None else _expected(find.claim, ended.record)
    text = ""
    try:
        story = story_of(Schedule(find.scenario, find.seed), said, expect)
        text = story_toml(story) if complaint_of(story.scenario(), find.seed, find.claim) else ""
    except InputError:
        pass  # what steps cannot say
    name = f"{find.number}-{_in_a_name(find.claim)}"
    file, figure = folder / f"{name}.toml", folder / f"{name}.html"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        replace_file(file, text or _plain(find, said))
    except OSError as error:
        raise InputError(f"out: {str(file)!r} cannot be written ({error.strerror})") from None
    drawn = ended is not None and _draw(find, scenario, _decisive(find.claim, ended), figure)
    return msgspec.structs.replace(find, story=str(file), figure=str(figure) if drawn else "")


def earlier(folder: Path) -> Iterator[tuple[Path, str]]:
    """The stories of a folder's earlier finds, and what each shows today: it still breaks, is mended,
    or does not run. Those whose claims files do not name are left out."""
    claims = {_in_a_name(claim): claim for claim in (*CLAIMS, *INVARIANTS, RUNS)}
    for file in sorted(folder.glob("*-*.toml")):
        claim = claims.get(file.stem.partition("-")[2])
        if claim is None:
            continue
        try:
            story = read_story(file)
            asked = story.scenario(), story.seed or 0
        except InputError:  # it does not fit the policy's settings
            continue
        if claim != RUNS and (raised := complaint_of(*asked, RUNS)):
            yield file, f"does not run: {raised}"
        else:
            yield file, "still breaks" if complaint_of(*asked, claim) else "is mended"


def _in_a_name(claim: str) -> str:
    return claim.replace(":", ".").replace(" ", "-").replace("/", "-")


def _plain(find: Find, said: str) -> str:
    """A scenario's file."""
    return f"# {said}\n" + toml({**written(find.scenario), "story": said, "seed": find.seed})


def _expected(claim: str, record: Record) -> list[str]:
    """The sentence that `capray run` finds not to hold, where a story has one for the claim."""
    sentence = SENTENCES.get(claim, claim)
    if not any(form.fullmatch(sentence) for form, _ in expectations.FORMS):
        return []
    return [sentence] if not_as_expected(record, sentence) else []


def _decisive(claim: str, ended: Ended) -> int:
    """When it was decided: the first operation that contradicts others began, or the last fault."""
    last = max((fault.at for fault in ended.record.faults), default=0)
    if claim in LEVELS and claim in CLAIMS:
        evidence = judge(ended, claim).evidence
        if evidence is not None and evidence.offending:
            return max(ended.record.history[at].invoke for at in evidence.offending)
    return last


def _draw(find: Find, scenario: Scenario, at_us: int, file: Path) -> bool:
    """Draw who sent what to whom around an instant.  Returns whether there was anything to draw."""
    from capray.report.figures.files import write_figure
    from capray.report.figures.spacetime import spacetime

    traced = msgspec.structs.replace(scenario, trace_us=(0, scenario.end_us))
    record = run(traced, find.seed).record
    for wide_us in (20 * MS, 100 * MS, 500 * MS, 5_000 * MS):
        window = max(0, at_us - wide_us // 2), at_us + wide_us // 2
        many = sum(window[0] <= one.sent < window[1] for one in record.trace)
        if many >= ENOUGH or (many and wide_us == 5_000 * MS):
            title = f"{find.policy}, {find.complaint.partition(':')[0]}"
            write_figure(spacetime(record, window, title), file)
            return True
    return False
