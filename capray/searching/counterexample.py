"""A find: what was broken, made small, and written as a story with its decisive moment drawn.

Decides: what a find's files hold.
May not know: how it was found.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path

import msgspec

from capray.atomic_write import replace_file
from capray.errors import InputError, show_us
from capray.guarantees.trial_levels import LEVELS
from capray.measures.story_expectations import ExpectationResult
from capray.scenario.stories.story import LETTERS, Story, read_story, story_toml
from capray.searching.claims import (
    CLAIMS,
    INVARIANTS,
    OWN,
    check_consistency_level,
    checkable_history,
    claim_named,
    is_importable_name,
    needs_quiescence,
)
from capray.searching.evaluate import REST_US, RUNS, ClaimChecker, run, run_and_check_claim
from capray.searching.finished_trial import SETTLED_US, FinishedTrial
from capray.searching.generate import EVENT, MS, SECOND, Raw, Schedule
from capray.searching.generate import parse_scenario_quietly as parse_scenario_quietly  # noqa: PLC0414 (others take it from here)
from capray.searching.shrink import shrink
from capray.searching.story_conversion import (
    drop_request_chunks,
    humanize_durations,
    make_requests_explicit,
    name_nodes_by_letter,
    story_of,
)
from capray.sweep.replay_command import format_toml

ENOUGH = 8  # messages in the figure
WINDOWS_US = (20 * MS, 100 * MS, 500 * MS, 5_000 * MS)  # of time that it may show
FEW, SEEDS_TRIED = (6, 12), 60  # requests of a race, and seeds for each
KEYS_TRIED = 3  # alone, beside those that a complaint names


class Counterexample(msgspec.Struct, frozen=True, kw_only=True):
    """A claim that a schedule breaks.

    `scenario` is the smallest that shows it, as plain data, with its `seed`; `number` is the schedule
    of the search in which it was found. `story` is its file, `figure` the messages at the moment that
    decided. It is not `small` where the search's time was over before that was done."""

    policy: str
    claim: str
    complaint: str
    number: int
    scenario: Raw
    seed: int
    story: str = ""
    figure: str = ""
    small: bool = True

    def __str__(self) -> str:
        raw = self.scenario
        asked = len(raw["requests"]) if "requests" in raw else 0
        parts = [
            f"{len(raw['faults'])} fault{'s' * (len(raw['faults']) != 1)}",
            f"{raw['nodes']} node{'s' * (raw['nodes'] != 1)}",
            f"{asked} request{'s' * (asked != 1)}"
            if asked
            else f"{show_us(raw['duration_us'])} of load",
        ]
        return f"{self.policy}: {name_nodes_by_letter(self.complaint)}\n  {', '.join(parts)}, seed {self.seed}"


def make_counterexample(schedule: Schedule, claim: str, said: str, number: int) -> Counterexample:
    """The find of a schedule as it is."""
    raw, seed = schedule
    policy = raw["policy"]
    return Counterexample(
        policy=policy,
        claim=claim,
        complaint=said,
        number=number,
        scenario=raw,
        seed=seed,
        small=False,
    )


def minimize_counterexample(
    judge: ClaimChecker,
    schedule: Schedule,
    claim: str,
    said: str,
    number: int,
    in_time: Callable[[], bool] = lambda: True,
) -> Counterexample:
    """The smallest find of a schedule that breaks a claim, as far as it gets `in_time`. `said`: how,
    as it was found."""
    tried = ShrinkPredicate(
        judge,
        claim,
        needs_quiescence(claim, parse_scenario_quietly(schedule.raw).keeps_logs),
        in_time,
    )
    small = shrink(tried.settled(schedule), tried.breaks, (drop_request_chunks, _as_it_struck))
    if claim != RUNS and tried.in_time():
        small = _few_requests(small, tried, tried.complaint(small))
    complaint = tried.complaint(small) or said
    return msgspec.structs.replace(
        make_counterexample(small, claim, complaint, number), small=not tried.late
    )


class ShrinkPredicate:
    """Whether smaller schedules break a claim too. One that is to hold `at_the_end` is told after a
    short rest, and must still be broken after a long one."""

    def __init__(
        self, judge: ClaimChecker, claim: str, at_the_end: bool, in_time: Callable[[], bool]
    ) -> None:
        self.judge, self.claim, self.at_the_end, self.in_time = judge, claim, at_the_end, in_time
        self.late = False  # whether one was not tried, for want of time

    def complaint(self, schedule: Schedule) -> str:
        """What it has against the claim; nothing where that is not promised of it."""
        try:
            scenario = parse_scenario_quietly(schedule.raw)
        except InputError:  # two parts that do not go together
            return ""
        owed = self.claim == RUNS or self.claim in self.judge.owed(scenario)
        return self.judge.complaint(scenario, schedule.seed, self.claim) if owed else ""

    def breaks(self, schedule: Schedule) -> bool:
        self.late = self.late or not self.in_time()
        if self.late or not self.complaint(schedule):
            return False
        if not self.at_the_end:
            return True
        return _rest_us(schedule.raw) >= SETTLED_US and bool(self.complaint(_rested(schedule)))

    def settled(self, schedule: Schedule) -> Schedule:
        """The same with a short rest, where that shows it."""
        sooner = schedule._replace(raw={**schedule.raw, "quiet_us": SETTLED_US})
        return sooner if self.at_the_end and self.breaks(sooner) else schedule


def _still_from(raw: Raw) -> int:
    """When the last fault has ended, and the last change was asked."""
    asked = [one for one in raw.get("requests", ()) if one["f"] not in ("read", "poll")]
    return max((one["at_us"] + one.get("for_us", 0) for one in (*raw["faults"], *asked)), default=0)


def _rest_us(raw: Raw) -> int:
    """How long all is still in the end."""
    has_load = raw["workload"].get("rate", 1)
    return int(raw["quiet_us"] + (0 if has_load else raw["duration_us"] - _still_from(raw)))


def _rested(schedule: Schedule) -> Schedule:
    """The same with as long a rest as any store needs, before the last reads."""
    raw = schedule.raw
    more_us = max(0, REST_US - _rest_us(raw))
    if raw["workload"].get("rate", 1):
        return schedule._replace(raw={**raw, "quiet_us": raw["quiet_us"] + more_us})
    last = _still_from(raw) + SETTLED_US
    asked = [
        {**it, "at_us": it["at_us"] + more_us * (it["at_us"] >= last)} for it in raw["requests"]
    ]
    longer = {"requests": asked, "duration_us": raw["duration_us"] + more_us}
    return schedule._replace(raw={**raw, **longer})


def _as_it_struck(schedule: Schedule) -> Iterator[Schedule]:
    """A fault that waits for an event, at the time at which that came: a step can say so."""
    faults = schedule.raw["faults"]
    waiting = [at for at, fault in enumerate(faults) if "on" in fault]
    try:
        struck = (
            run(parse_scenario_quietly(schedule.raw), schedule.seed).record.faults
            if waiting
            else []
        )
    except (Exception, SystemExit):  # noqa: BLE001 (a policy's own, which is the find)
        return
    timed = {fault["at_us"] for fault in faults if "on" not in fault}
    for at in waiting:
        plain = {name: value for name, value in faults[at].items() if name not in EVENT}
        for window in struck:
            if window.at not in timed and window.kind == plain.get("kind", "partition"):
                fixed = [*faults[:at], {**plain, "at_us": window.at}, *faults[at + 1 :]]
                yield schedule._replace(raw={**schedule.raw, "faults": fixed})


def _few_requests(schedule: Schedule, tried: ShrinkPredicate, said: str) -> Schedule:
    """The same with a few requests in place of a load, where that breaks the claim too."""
    if not schedule.raw["workload"].get("rate", 1):
        return schedule
    history = run(parse_scenario_quietly(schedule.raw), schedule.seed).record.history
    keys = list(dict.fromkeys(op.key for op in history))
    named = [key for key in keys if key in re.findall(r"\w+", said)]
    for key in (*(named or keys[:KEYS_TRIED]), None):
        asked = make_requests_explicit(schedule, history, key)
        if asked is not None and tried.breaks(asked):
            small = shrink(asked, tried.breaks, (drop_request_chunks,))
            others = _other_luck(small, tried.claim)
            if again := next(filter(tried.breaks, others), None):
                small = shrink(again, tried.breaks, (drop_request_chunks,))
            return _with_last_read(small, tried)
    return schedule


def _other_luck(schedule: Schedule, claim: str) -> Iterator[Schedule]:
    """The last requests before it was decided, under other seeds. In a race no request can be left
    out by itself, for each changes what all later messages take."""
    requests = schedule.raw["requests"]
    if len(requests) <= FEW[-1]:
        return
    at_us = _still_from({**schedule.raw, "faults": []})
    if claim in LEVELS:
        at_us = _decisive(claim, run(parse_scenario_quietly(schedule.raw), schedule.seed))
    before = [one for one in requests if one["at_us"] <= at_us]
    last = [one for one in requests if one["at_us"] >= at_us + SETTLED_US]
    for count, seed in product(FEW, range(SEEDS_TRIED)):
        yield Schedule({**schedule.raw, "requests": [*before[-count:], *last]}, seed)


def _with_last_read(schedule: Schedule, tried: ShrinkPredicate) -> Schedule:
    """The same with a read in the end, beside which a story shows what each replica holds."""
    raw = schedule.raw
    last_us = _still_from(raw) + SETTLED_US
    if not tried.at_the_end or any(one["at_us"] >= last_us for one in raw["requests"]):
        return schedule
    words = re.findall(r"\w+", tried.complaint(schedule))
    key = next((one["key"] for one in raw["requests"] if one["key"] in words), None)
    logs = any(one["f"] == "append" for one in raw["requests"])
    at_us = -(-max(last_us, raw["duration_us"] + raw["quiet_us"] - SECOND) // SECOND) * SECOND
    ask = {"at_us": at_us, "node": 0, "key": key, "f": "poll" if logs else "read"}
    more = {"requests": [*raw["requests"], {**ask, "value": 0 if logs else None}], "quiet_us": 0}
    shown = schedule._replace(raw={**raw, **more, "duration_us": at_us + SECOND})
    return shown if key is not None and tried.complaint(shown) else schedule


# ---- files ---------------------------------------------------------------------------------------
def write_counterexample(find: Counterexample, folder: Path, drawn: bool = True) -> Counterexample:
    """Write a find's story, and its figure where that is to be `drawn`; in place of what was written
    of it before.  Raises InputError where they cannot be written."""
    said = name_nodes_by_letter(find.complaint.splitlines()[0])
    # The story needs no claim if the policy raises an error, and it cannot name a lambda.
    is_anonymous = find.claim in OWN and not is_importable_name(find.claim)
    claim = "" if find.claim == RUNS or is_anonymous else find.claim
    text = ""
    try:
        story = story_of(Schedule(find.scenario, find.seed), said, (), claim)
        text = (
            story_toml(story)
            if run_and_check_claim(story.scenario(), find.seed, find.claim)
            else ""
        )
    except InputError:
        pass  # what steps cannot say
    name = f"{find.number}-{_in_a_name(find.claim)}"
    file, figure = folder / f"{name}.toml", folder / f"{name}.html"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        replace_file(file, text or _plain(find, said, claim))
    except OSError as error:
        raise InputError(f"out: {str(file)!r} cannot be written ({error.strerror})") from None
    drawn = drawn and find.claim != RUNS and _draw(find, said, figure)
    return msgspec.structs.replace(find, story=str(file), figure=str(figure) if drawn else "")


def judge_story_claim(story: Story, seed: int) -> ExpectationResult:
    """Whether the trial of a find's story keeps its claim.  Raises InputError for one that is none."""
    claim, invariant = claim_named(story.claim)
    said = claim(run(story.scenario(), seed, {} if invariant is None else {story.claim: invariant}))
    names = story.node_names()
    found = re.sub(r"(?<=node )\d+", lambda number: names[int(number[0])], said)
    return ExpectationResult(expect=story.claim, holds=not said, found=found or "kept")


def recheck_counterexamples(folder: Path) -> Iterator[tuple[Path, str]]:
    """The stories of a folder's earlier finds, and what each shows today: it still breaks, is mended,
    or does not run. Those whose claims nothing names are left out."""
    claims = {_in_a_name(claim): claim for claim in (*CLAIMS, *INVARIANTS, RUNS)}
    for file in sorted(folder.glob("*-*.toml")):
        try:
            story = read_story(file)
            asked = story.scenario(), story.seed or 0
            claim = story.claim or claims.get(file.stem.partition("-")[2], "")
            if claim != RUNS:
                claim_named(claim)
        except InputError:  # it does not fit the policy's settings, or is no find
            continue
        if claim != RUNS and (raised := run_and_check_claim(*asked, RUNS)):
            yield file, f"does not run: {raised}"
        else:
            yield file, "still breaks" if run_and_check_claim(*asked, claim) else "is mended"


def _in_a_name(claim: str) -> str:
    """A claim in letters that any shell and file system take as they are."""
    for sign, word in (("<", "below"), (">", "above"), (":", ".")):
        claim = claim.replace(sign, word)
    return re.sub(r"[^\w.=]+", "-", claim)


def _plain(find: Counterexample, said: str, claim: str) -> str:
    """A scenario's file."""
    own = {"story": said, "seed": find.seed, **({"claim": claim} if claim else {})}
    return format_toml({**own, **humanize_durations(find.scenario)})


def _decisive(claim: str, ended: FinishedTrial) -> int:
    """When it was decided: the first operation that contradicts others began, or the last fault."""
    last = max((fault.at for fault in ended.record.faults), default=0)
    if claim in LEVELS and claim in CLAIMS:
        evidence = check_consistency_level(ended, claim).evidence
        if evidence is not None and evidence.offending:
            return max(checkable_history(ended)[at].invoke for at in evidence.offending)
    return last


def _draw(find: Counterexample, said: str, file: Path) -> bool:
    """Draw who sent what to whom when it was decided.  Returns whether there was anything to draw."""
    from capray.report.figures.files import write_figure
    from capray.report.figures.interactive.spacetime import spacetime

    scenario = parse_scenario_quietly(find.scenario)
    ended = run(msgspec.structs.replace(scenario, trace_us=(0, scenario.end_us)), find.seed)
    record, at_us = ended.record, _decisive(find.claim, ended)
    names = [*LETTERS[: scenario.nodes], *Story(setup=find.scenario).people()]
    sent = [one.sent for one in record.trace]
    if not sent:
        return False
    near_us = min(sent, key=lambda us: abs(us - at_us))
    windows = [(max(0, near_us - us // 2), near_us + us // 2) for us in WINDOWS_US]
    # the narrowest that has enough of them, or as many as any
    window = max(windows, key=lambda it: min(ENOUGH, sum(it[0] <= us < it[1] for us in sent)))
    write_figure(spacetime(record, window, said[0].upper() + said[1:], names), file)
    return True
