"""The sentences in which `capray why` explains a failure, in the terminal and in its figure."""

from capray.addons.why.bad_outcomes import FAILURES
from capray.addons.why.narrate_events import FAULT
from capray.addons.why.root_cause_search import SYSTEMATIC_FRACTION, ForkResult, Why
from capray.common.theme import format_count, percent
from capray.scenario.fault_kinds import kind_named

MOST = 2  # At most this many events of the decisive interval are named.
LONG_US = 100_000


def explain_bad_outcome(why: Why) -> list[str]:
    """Describe a failure, the event that caused it, the faults that it needs, and the evidence."""
    return [
        _describe_failure(why),
        _describe_cause(why),
        *_describe_necessary_faults(why),
        _describe_evidence(why),
    ]


def _describe_failure(why: Why) -> str:
    end, seeds = FAILURES[why.end], why.seeds
    again = f"{seeds.ended} of {seeds.runs} trials with other seeds {end.did}"
    failure = f"{end.describe(why.count)}.{_describe_details(why)}"
    if why.by_luck:
        return f"{failure} The cause was random timing: with the same faults, {again}."
    if why.turn is None:
        return f"{failure} The failure is systematic: {again} too."
    cause = (
        kind_named(why.kinds[0]).wording.of(why.kinds[0]).noun if len(why.kinds) == 1 else "faults"
    )
    return f"{failure} The {cause} caused the failure: {again} too."


def _describe_details(why: Why) -> str:
    """Name one violation of linearizability, or the failed requests that were not counted."""
    if why.violation:
        return f" For example, {why.violation}."
    if why.uncounted:
        more = format_count(why.uncounted, "failed request")
        total = why.count + why.uncounted
        return f" This does not count {more} at nodes that were down ({total:,} in all)."
    return ""


def _describe_necessary_faults(why: Why) -> list[str]:
    """Name the faults that the failure needs, unless the only such fault was already named."""
    faults = [f"at {format_event_time(fault.at)} {fault.description}" for fault in why.needed]
    if len(faults) > 1:
        return [f"The failure needs all of these {len(faults)} faults: {'; '.join(faults)}."]
    if faults and why.needed[0].description not in _describe_cause(why):
        return [f"The failure needs this fault: {faults[0]}."]
    return []


def _describe_cause(why: Why) -> str:
    if why.turn is None:
        if why.by_luck:
            return "No single event was decisive. The failure became more likely gradually."
        if why.points[0].share > SYSTEMATIC_FRACTION and why.by_settings:
            kind = why.by_settings[0]
            return (
                f"The failure also occurs with only the {kind_named(kind).wording.of(kind).noun} "
                f"that a setting schedules. To examine that event, use the fault {kind} instead."
            )
        if why.points[0].share > SYSTEMATIC_FRACTION:
            return "No fault is needed, because the failure also occurs without any."
        return "No single fault was found to be decisive."
    before, after = why.turn
    likelihood = "certain" if after.share == 1 else "likely"
    events = _describe_events(why)
    if after.at - before.at <= 1 or len({event.at for event in why.events}) == 1:
        return f"The failure became {likelihood} at {format_event_time(after.at)}, when {events}."
    span = f"between {format_event_time(before.at)} and {format_event_time(after.at)}"
    return f"The failure became {likelihood} {span}{', when ' + events if events else ''}."


def _describe_events(why: Why) -> str:
    """Describe the most informative events of the decisive interval, in their order."""
    # Scheduled faults occur under every seed, so they cannot explain a random failure. In a long
    # interval, however, a fault may have started the chain of events.
    is_long = why.turn is not None and why.turn[1].at - why.turn[0].at > LONG_US
    by_luck = why.by_luck and not is_long
    events = [event for event in why.events if not (by_luck and event.weight == FAULT)]
    events = events or why.events
    top_weight = max((event.weight for event in events), default=0)
    chosen = list(
        dict.fromkeys(event.description for event in events if event.weight == top_weight)
    )
    more = f"; and {len(chosen) - MOST:,} more events" if len(chosen) > MOST else ""
    return "; ".join(chosen[:MOST]) + more


def _describe_evidence(why: Why) -> str:
    did = f" forks {FAILURES[why.end].did}"
    if why.turn is None:
        first = why.points[0]
        start = format_event_time(first.at)
        return (
            f"The trial was forked at {start} with new seeds, and {_format_fraction(first, did)}."
        )
    before, after = why.turn
    return (
        f"The trial was forked with new seeds. From just before that point, {_format_fraction(before, did)}. "
        f"From just after it, {_format_fraction(after, ' did')}."
    )


def _format_fraction(point: ForkResult, did: str = "") -> str:
    """Say how many of the forks from one instant reproduced the failure, as in "3 of 10 did (95%
    CI: 11% to 60%)".
    """
    if not point.runs:
        return f"all{did}"
    low, high = point.range
    interval = f"{percent(low)} to {percent(high)}"
    if point.ended in (0, point.runs):
        interval = f"at least {percent(low)}" if point.ended else f"at most {percent(high)}"
    return f"{point.ended} of {point.runs}{did} (95% CI: {interval})"


def format_event_time(us: int) -> str:
    """Format a time in microseconds as seconds, or as "the start" if it is negative."""
    return "the start" if us < 0 else f"{us / 1_000_000:g} s"
