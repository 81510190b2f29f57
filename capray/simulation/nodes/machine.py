"""The state of a node's host and process: crashes, pauses, slowdowns, clocks and the disk.

`Machine` is the base class of `Process` and `Node`, and it holds everything that faults change. The
clock has an integer offset and drift relative to virtual time. The disk performs one sync at a
time, and all syncs requested in the meantime share the next one (group commit, as in ZooKeeper,
etcd and PostgreSQL).
"""

from __future__ import annotations

from collections.abc import Iterator
from copy import copy
from functools import lru_cache
from itertools import chain, islice, tee
from typing import Any

from capray.replica.random_streams import ALONE, IN_BLOCKS, Stream
from capray.replica.replica import VERSION, Replica
from capray.replica.tcp import kernel_phase
from capray.scenario.latency.distributions import inverse_cdf_table
from capray.scenario.latency.inverse_cdf import InverseCdf
from capray.scenario.scenario import Scenario
from capray.simulation.batched_random import sample_time_batches
from capray.simulation.events import Entry
from capray.simulation.nodes.peers import Peers


class Machine:
    """The part of a simulated node that faults act on: its process state, clock and disk."""

    __slots__ = (
        *("away", "busy", "disk", "drift_ppm", "fresh", "generation", "host_up", "id", "ignored"),
        *("kernel_phase", "least_service_us", "offset_us", "own_offset_us", "paused", "peers"),
        *("plain", "replica", "scenario", "service_us", "skews", "slow", "slow_service_us"),
        *("slowness", "stash", "stopped", "stream", "tcp", "timers", "touched", "true_clock", "up"),
        *("seed", "unplugged"),
    )

    def __init__(self, scenario: Scenario, node: int, seed: int) -> None:
        self.scenario = scenario
        self.id = node
        self.seed = seed
        self.unplugged = 0  # how many faults cut this node off from its outside client
        self.stream = Stream(seed, "replica", node)
        self.disk = Disk(sync_times(inverse_cdf_table(scenario.storage), seed, node))
        self.service_us = scenario.service_us
        self.kernel_phase = kernel_phase(seed, node, scenario.link_used.one_kernel)
        # Remote clients have no clock offset or drift.
        self.own_offset_us = (*scenario.clock_offset_us, 0)[
            min(node, len(scenario.clock_offset_us))
        ]
        self.offset_us = self.own_offset_us
        self.drift_ppm = (*scenario.clock_drift_ppm, 0)[min(node, len(scenario.clock_drift_ppm))]
        self.true_clock = not (self.offset_us or self.drift_ppm)
        self.replica: Replica = self._boot()
        self.generation = 0  # Counts crashes, so that events from before a crash can be ignored.
        # A node that is not a member runs no process and no client.
        self.away = node in scenario.outsiders
        self.fresh = ""  # `join` or `wipe` if the disk was erased since the last boot.
        # Whether a crash fault is active. This is False if the process exited by itself.
        self.stopped = False
        self.up = not self.away
        self.host_up = True
        self.paused: list[int] = []  # The indexes of the active pause faults.
        self.stash: list[Entry] = []
        self.tcp = scenario.transport == "tcp"
        strangers = range(scenario.hosts) if self.away else scenario.outsiders
        self.peers = Peers(scenario.hosts, set(strangers) - {node} if self.tcp else set())
        self.timers: dict[Any, int] = {}
        self.busy = 0  # The time at which all queued messages will have been served.
        self.slow = 1
        self.slow_service_us = 0
        self.least_service_us = self.service_us  # If this is 0, messages never queue.
        self.touched: dict[int, dict[str, int]] = {}
        self.slowness: dict[int, tuple[int, int]] = {}  # (factor, minimum service time) by fault.
        self.skews: dict[int, int] = {}  # The clock offset of each active skew fault.
        self.ignored: dict[str, int] = {}
        self.plain = False
        self._update_plain()

    def _update_plain(self) -> None:
        """Recompute `plain`, which says that the node is healthy and can use the fast path.

        Call this after changing any of the fields that it reads.
        """
        self.plain = (
            self.up
            and self.true_clock
            and not (self.paused or self.busy or self.least_service_us or self.unplugged)
        )

    def _boot(self) -> Replica:
        replica = self.scenario.replica_on(self.id, self.stream)
        replica.kernel_phase = self.kernel_phase
        replica.first_members = self.scenario.first_members
        replica.trial_seed = self.seed
        replica.workload_keys = self.scenario.workload.keys if any(self.scenario.rates) else 0
        replica.clock_set_us = self.offset_us
        return replica

    def clock(self, t: int) -> int:
        """Return this node's wall clock reading at virtual time `t`."""
        return t if self.true_clock else clock_reading(t, self.offset_us, self.drift_ppm)

    # ---- Slowdowns and clock skew ----------------------------------------------------------------
    def _set_pace(self, index: int, factor: int, service_us: int) -> None:
        """Apply a slowdown, or remove it if `factor` is 0. Of several slowdowns, the worst
        applies.
        """
        self.slowness.pop(index, None)
        if factor:
            self.slowness[index] = factor, service_us
            self.touched.setdefault(index, {"slowed": 0})
        self.slow = max([1, *(factor for factor, _ in self.slowness.values())])
        self.slow_service_us = max([0, *(service for _, service in self.slowness.values())])
        self.least_service_us = self.service_us or self.slow_service_us

    def _set_clock(self, index: int, offset_us: int) -> None:
        """Apply a fault's clock offset, or remove it with 0. Offsets of several faults add up."""
        self.skews.pop(index, None)
        if offset_us:
            self.skews[index] = offset_us
            self.touched.setdefault(index, {"nodes": 1})
        self.offset_us = self.own_offset_us + sum(self.skews.values())
        self.true_clock = not (self.offset_us or self.drift_ppm)
        self.replica.clock_set_us = self.offset_us

    def _slowed(self) -> None:
        """Count one slowed message or disk sync for each active slowdown fault."""
        for index in self.slowness:
            counts = self.touched[index]
            counts["slowed"] = counts.get("slowed", 0) + 1

    # ---- paused ----------------------------------------------------------------------------------
    def _pause(self, index: int) -> None:
        self.paused += [index] if self.up else []
        self.touched.setdefault(index, {"held": 0})

    def _resume(self, index: int) -> list[Entry]:
        """End one pause, and return the held events in order if no other pause is active."""
        if index not in self.paused:
            return []
        self.paused.remove(index)
        if self.paused:
            return []
        waiting, self.stash = self.stash, []
        return waiting

    def _hold(self, event: Entry) -> None:
        self.stash.append(event)
        self.touched[self.paused[-1]]["held"] += 1

    def _ignore(self, why: str) -> None:
        self.ignored[why] = self.ignored.get(why, 0) + 1

    # ---- down ------------------------------------------------------------------------------------
    def _crash(self, host: bool) -> int:
        """Crash the process or the whole host, and return the number of unsynced records lost."""
        if host and self.scenario.torn_writes:  # The disk had written some of the pending records.
            self.disk.synced += self.stream.below(len(self.disk.journal) - self.disk.synced + 1)
        unsynced = self.disk.crash(host)
        self.host_up = self.host_up and not host
        self.up = self.plain = False
        self.stopped = True
        self.generation += 1
        self.timers, self.stash, self.paused, self.busy = {}, [], [], 0
        if self.tcp:
            self.peers.lose(set(range(self.scenario.hosts)) - {self.id})
        self.replica.effects = []
        return unsynced

    def _restart(self, t: int) -> bool:
        """Boot a new replica from the journal. Returns False if the node is up or is no member."""
        by_itself = not self.stopped
        self.host_up, self.stopped = True, False
        if self.up or self.away:
            return False
        self.up = True
        self.replica = self._boot()
        self.replica.now = self.clock(t)
        if self.disk.forgot:
            self.disk.forgot = False
            self.replica.effects.append(_restart_marker(forgot=True))
        if self.fresh:
            wiped, self.fresh = self.fresh == "wipe", ""
            self.replica.on_join(wiped)
        else:
            self.replica.on_restart(self.disk.recover())
            effects = self.replica.effects
            if by_itself:  # No fault ends here, so the record needs a restart marker.
                tells = any(effect[0] == VERSION for effect in effects)
                effects.insert(0, _restart_marker(forgot=tells))
        return True


def _restart_marker(forgot: bool) -> tuple[Any, ...]:
    """Build the effect that marks a restart in the record.

    With `forgot`, only the versions that the replica reports from now on count as held.
    """
    return VERSION, "", None, (0,), "apply" if forgot else "late", ()


PPM = 1_000_000


def clock_reading(t: int, offset_us: int, drift_ppm: int) -> int:
    """Return the reading, in microseconds, of a clock with offset and drift at virtual time `t`."""
    return t + offset_us + t * drift_ppm // PPM


def true_delay(t: int, delay: int, drift_ppm: int) -> int:
    """Return the virtual time from `t` until a drifting clock has advanced by `delay`.

    The result is rounded up. Otherwise a replica could find that its deadline has not come yet, and
    keep setting timers of zero length.
    """
    due = clock_reading(t, 0, drift_ppm) + delay
    true = delay * PPM // (PPM + drift_ppm)
    while clock_reading(t + true, 0, drift_ppm) < due:
        true += 1
    return true


def _draws(times: InverseCdf, stream: Stream) -> Iterator[int]:
    while True:  # mypyc would turn a generator expression into a list.
        yield times.least if times.constant else times.drawn(stream.word())


@lru_cache(maxsize=128)
def _drawn_times(times: InverseCdf, seed: int, node: int) -> Iterator[int]:
    stream = Stream(seed, "disk", node)
    drawn = _draws(times, stream)
    if IN_BLOCKS and not times.constant:
        drawn = chain(islice(drawn, ALONE), chain.from_iterable(sample_time_batches(times, stream)))
    return tee(drawn, 1)[0]  # A tee can be copied, so each trial reads from the start.


def sync_times(times: InverseCdf, seed: int, node: int) -> Iterator[int]:
    """Return the durations of a disk's successive syncs.

    Trials with the same seed get the same durations, so the samples are cached in the process.
    """
    return copy(_drawn_times(times, seed, node))


class Disk:
    """A node's journal and its sync queue. The first `synced` records survive a host crash."""

    def __init__(self, times: Iterator[int]) -> None:
        """Create an empty disk whose successive syncs take the durations in `times`."""
        self.times = times
        self.journal: list[Any] = []
        self.synced = 0
        self.forgot = False  # Whether a crash has lost records or left the journal empty.
        self.filled: list[int] = []  # The indexes of the active disk-full faults.
        self.busy = 0  # The time at which the current sync completes.
        self.next = 0  # The time at which the next sync completes, or 0 if none is queued.

    def sync(self, t: int, factor: int) -> int:
        """Request a sync at time `t`, slowed by `factor`, and return the time when it completes."""
        cost = factor * next(self.times)
        if cost == 0:
            self.synced = len(self.journal)
            return t
        if self.next and t >= self.busy:
            self.busy, self.next = self.next, 0  # The queued sync has become the current one.
        if t >= self.busy:
            self.busy = t + cost
            return self.busy
        if not self.next:
            self.next = self.busy + cost
        return self.next

    def last_sync(self, t: int) -> int:
        """Return when the last requested sync completes, or 0 if it completed before `t`."""
        last = self.next or self.busy
        return last if last >= t else 0

    def completed(self, t: int, records: int) -> None:
        """Mark the first `records` records of the journal as synced."""
        if records > self.synced:
            self.synced = records

    def crash(self, host: bool) -> int:
        """Cancel pending syncs, and return how many records are lost.

        Only a host crash loses records, namely those that were not synced.
        """
        self.busy = self.next = 0
        lost = len(self.journal) - self.synced if host else 0
        if host:
            del self.journal[self.synced :]
        self.forgot = self.forgot or lost > 0 or not self.journal
        return lost

    def erase(self) -> None:
        """Delete the whole journal."""
        self.journal, self.synced, self.forgot = [], 0, True

    def recover(self) -> list[Any]:
        """Return the journal for a restart, and mark it as synced, as PostgreSQL's recovery
        does.
        """
        self.synced = len(self.journal)
        return list(self.journal)
