"""The proven length and the upper bound of outages and of the RPO, computed with plain loops.

The rules are those of docs/measures.md, and no code is shared with capray. The callers choose the
requests that count.
"""

from collections import defaultdict
from itertools import pairwise
from math import inf
from typing import NamedTuple

SECOND_US = 1_000_000


class Request(NamedTuple):
    client: object
    shard: object
    kind: str
    sent: int
    over: int
    is_ok: bool


class Unit(NamedTuple):
    """The failed and the successful requests of one side or client, and when it last sent one."""

    bad: list
    good: list
    sent: list

    def of(self, shards):
        return Unit(*([it for it in part if it.shard in shards] for part in self))


class Faults(NamedTuple):
    """The start and end of each fault, and the time of the last request that counts."""

    spans: list
    last_request: int

    @property
    def begins(self):
        return min(start for start, _ in self.spans)

    @property
    def edges(self):
        return [at for span in self.spans for at in span]

    def separates(self, over, sent):
        """Return whether no fault was active at some time between two requests, and one followed."""
        ends = [end for _, end in self.spans if not any(a <= end < b for a, b in self.spans)]
        starts = [start for start, _ in self.spans]
        return any(over <= end < start <= sent for end in ends for start in starts)


def damage(replicas, struck, has_leader):
    """Return whether a shard has lost its leader, and how many replicas it has lost."""
    return has_leader and replicas[0] in struck, sum(node in struck for node in replicas)


def _runs(failures, faults):
    """Split (sent, over) pairs into runs between which every fault had healed."""
    runs = []
    for sent, over in sorted(failures):
        if runs and not faults.separates(runs[-1][1], sent):
            runs[-1][1] = max(runs[-1][1], over)
        else:
            runs.append([sent, over])
    return runs


def unit_bounds_us(unit, faults, vouched=(), watched=()):
    """Return both bounds of one unit. Other shards vouch for it at the times `vouched`.

    The time without a success counts in full during the periods `watched`.
    """
    marks = [at for at in vouched if not any(it.sent < at < it.over for it in unit.good)]
    times = sorted([faults.begins, *marks, *(it.over for it in unit.good)])
    lower = upper = 0
    for start, success in pairwise([*times, inf]):
        end = min(success, max([times[-1], *(it.sent for it in unit.sent)]))
        waits_from = max(start, min([end, *(it.sent for it in unit.good if it.over >= success)]))
        failed = [(it.sent, min(it.over, end)) for it in unit.bad if start <= it.sent < success]
        lower = max(lower, end - waits_from)
        upper = max(upper, end - (start if failed else waits_from))
        silent_until = max(end, faults.last_request) if success == inf and not failed else end
        for since, until in watched:
            if start < until:
                upper = max(upper, silent_until - max(start, since))
        for since, until in _runs(failed, faults):
            lower = max(lower, (end if waits_from - until <= end - waits_from else until) - since)
    # A late response to an earlier request does not interrupt a run of failures.
    sendings = sorted([faults.begins, *vouched, *(max(faults.begins, it.sent) for it in unit.good)])
    for start, success in pairwise([*sendings, inf]):
        failed = [(it.sent, it.sent) for it in unit.bad if start <= it.sent < success]
        lower = max([lower, *(until - since for since, until in _runs(failed, faults))])
    return lower, max(lower, upper)


def _group_outages(group, faults):
    """Return (start, end, is at a fault) for each time in which a group of shards was failing."""
    periods = []
    for start, end in pairwise([*sorted([faults.begins, *(it.over for it in group.good)]), inf]):
        failed = [it for it in group.bad if start <= it.sent < end]
        if periods and any(it.sent <= periods[-1][1] + SECOND_US for it in failed):
            periods[-1] = periods[-1][0], end, periods[-1][2] + failed
        elif failed:
            periods.append((start, end, failed))
    outages = []
    for start, end, failed in periods:
        is_at_fault = any(start - SECOND_US <= at <= end for at in faults.edges)
        is_shared = is_at_fault or len({it.shard for it in failed}) > 1
        if is_shared and end + SECOND_US <= faults.last_request:
            outages.append((start, end, is_at_fault))
    return outages


def _recoveries_with_group(own, outages):
    """Return the starts and ends of a group's outages, if they explain all failures of a shard."""
    shared = []
    for sent in sorted(it.sent for it in own.bad):
        if shared and sent < shared[-1][1]:
            continue
        around = [it for it in outages if it[0] <= sent < it[1]]
        if not around:
            return []
        outage = min(around, key=lambda it: it[1] - it[0])
        has_worked = not shared or any(shared[-1][1] <= it.over <= sent for it in own.good)
        if not (has_worked or outage[2]):
            return []
        shared.append(outage)
    return [at for start, end, _ in shared for at in (start, end)]


def bounds_us(unit, faults, strikes, vouched=(), is_group=True):
    """Return both bounds of the worst of a unit, its groups of shards and its single shards.

    `strikes` has a pair for each fault: its period, and the `damage` of each of the trial's shards.
    """
    periods = [period for period, _ in strikes] if is_group else []
    bounds = [unit_bounds_us(unit, faults, vouched, periods)]
    outages = defaultdict(list)
    for period, damages in strikes:
        for kind in set(damages.values()) if len(damages) > 1 else ():
            shards = {shard for shard in damages if damages[shard] == kind}
            watched = [period] if is_group and kind[1] else []
            bounds.append(unit_bounds_us(unit.of(shards), faults, vouched, watched))
            of_group = _group_outages(unit.of(shards), faults)
            for shard in shards:
                outages[shard] += of_group
    for shard in {it.shard for it in (*unit.sent, *unit.good)}:
        own = unit.of({shard})
        marks = [*vouched, *_recoveries_with_group(own, outages[shard])]
        bounds.append(unit_bounds_us(own, faults, marks))
    return worst(bounds)


def worst(bounds):
    return tuple(map(max, zip(*bounds)))


def lossy_gaps_us(writes, starts, last_request, untested=()):
    """Return the upper bound of the RPO of a trial with one leader.

    In `writes`, `is_ok` is false for the lost ones. `starts` has the start of each fault, and
    `untested` the periods in which a struck leader got no write.
    """
    losers = {it.client for it in writes if not it.is_ok}
    tests = [it.sent for it in writes if it.is_ok and it.client in losers]
    periods = list(untested)
    for lost in (it for it in writes if not it.is_ok):
        since = max((at for at in tests if at <= lost.sent), default=writes[0].sent)
        since = min((at for at in starts if since <= at <= lost.sent), default=since)
        until = min((at for at in tests if at > lost.sent), default=last_request)
        periods.append((since, max(until, lost.over)))
    total = counted_until = 0
    for since, until in sorted(periods):
        total += max(0, until - max(since, counted_until))
        counted_until = max(counted_until, until)
    return total
