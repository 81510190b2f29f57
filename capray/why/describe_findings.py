"""Why a trial ended badly, in a few sentences.

Decides: the words.
May not know: how it was found out.
"""

from __future__ import annotations

from capray.theme import percent
from capray.why.bad_outcomes import ENDS
from capray.why.decisive_moment import BranchPoint, Why
from capray.why.narrate_events import FAULT

MOST = 2  # events of a longer time that are named
LONG_US = 100_000
FAULTS = {
    "partition": "cut",
    "crash-process": "crash",
    "crash-host": "loss of power",
    "pause": "pause",
}


def explain_bad_outcome(why: Why) -> list[str]:
    """What happened, when it was decided, which of several faults it took, and how sure that is."""
    return [_what(why), _when(why), *_needed(why), _how_sure(why)]


def _what(why: Why) -> str:
    end, seeds = ENDS[why.end], why.seeds
    again = f"{seeds.ended} of {seeds.runs} repetitions {end.did}"
    if why.by_luck:
        return f"{end.said(why.count)}. Chance decided it: under the same faults {again}."
    if why.turn is None:
        return f"{end.said(why.count)}, and not by chance: {again}, too."
    one = FAULTS.get(why.kinds[0], "fault") if len(why.kinds) == 1 else "faults"
    return f"{end.said(why.count)}. The {one} decided it: {again}, too."


def _needed(why: Why) -> list[str]:
    """Nothing where there was one fault, or the one that it took is named already."""
    said = [f"at {format_moment(fault.at)} {fault.said}" for fault in why.needed]
    if len(said) > 1:
        return [f"It took {len(said)} faults, and none can be left out: {'; '.join(said)}."]
    if said and why.needed[0].said not in _when(why):
        return [f"It would not have happened without one fault: {said[0]}."]
    return []


def _when(why: Why) -> str:
    if why.turn is None:
        if why.by_luck:
            return "No single moment decided: it grew more likely bit by bit."
        return "No fault decided: without any it happened too."
    before, after = why.turn
    sure = "certain" if after.share == 1 else "likely"
    events = _events(why)
    if after.at - before.at <= 1 or len({event.at for event in why.events}) == 1:
        return f"It was {sure} from {format_moment(after.at)} on: {events}."
    span = f"between {format_moment(before.at)} and {format_moment(after.at)}"
    return f"It became {sure} {span}{', when ' + events if events else ''}."


def _events(why: Why) -> str:
    """The events that tell most, in their order."""
    # the schedule's faults come whatever the luck; over a longer time one may have begun it
    is_long = why.turn is not None and why.turn[1].at - why.turn[0].at > LONG_US
    by_luck = why.by_luck and not is_long
    there = [event for event in why.events if not (by_luck and event.weight == FAULT)]
    there = there or why.events
    most = max((event.weight for event in there), default=0)
    chosen = list(dict.fromkeys(event.said for event in there if event.weight == most))
    more = f"; and {len(chosen) - MOST:,} more" if len(chosen) > MOST else ""
    return "; ".join(chosen[:MOST]) + more


def _how_sure(why: Why) -> str:
    did = f" runs {ENDS[why.end].did}"
    if why.turn is None:
        first = why.points[0]
        return f"Repeated from {format_moment(first.at)} on, {_share(first, did)}."
    before, after = why.turn
    return f"Repeated from just before that, {_share(before, did)}; from just after it, {_share(after)}."


def _share(point: BranchPoint, did: str = "") -> str:
    """`3 of 10 (11% to 60%)`: the range holds the true share at 95 %. `did`: what so many did."""
    if not point.runs:
        return "all"
    low, high = point.range
    sure = f"{percent(low)} to {percent(high)}"
    if point.ended in (0, point.runs):
        sure = f"at least {percent(low)}" if point.ended else f"at most {percent(high)}"
    return f"{point.ended} of {point.runs}{did} ({sure})"


def format_moment(us: int) -> str:
    """A moment: `10 s`, `0.305111 s`."""
    return "the start" if us < 0 else f"{us / 1_000_000:g} s"
