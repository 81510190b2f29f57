"""A node's machine in one trial: its host and its process, its clock, its disk.

Decides: what is up, paused, slow or skewed; what a crash loses and what a restart finds; what a
node's clock shows, and how long a timer on it takes; how long a synced write waits.
May not know: events and their order (capray.simulation.nodes.node), links, other nodes, what a
record in the journal says, Ray.

The clock is an offset and a drift against virtual time, in integers. The disk is one queue: syncs
that come while one is under way share the next (group commit, as ZooKeeper, etcd and PostgreSQL
do).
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
    """What faults change of a node, and what they leave."""

    __slots__ = (
        *("away", "busy", "disk", "drift_ppm", "fresh", "generation", "host_up", "id", "ignored"),
        *("kernel_phase", "least_service_us", "offset_us", "own_offset_us", "paused", "peers"),
        *("plain", "replica", "scenario", "service_us", "skews", "slow", "slow_service_us"),
        *("slowness", "stash", "stopped", "stream", "tcp", "timers", "touched", "true_clock", "up"),
        "unplugged",
    )

    def __init__(self, scenario: Scenario, node: int, seed: int) -> None:
        self.scenario = scenario
        self.id = node
        self.unplugged = 0  # how many faults cut this node off from its outside client
        self.stream = Stream(seed, "replica", node)
        self.disk = Disk(sync_times(inverse_cdf_table(scenario.storage), seed, node))
        self.service_us = scenario.service_us
        self.kernel_phase = kernel_phase(seed, node, scenario.link_used.one_kernel)
        # visitors' clocks are right
        self.own_offset_us = (*scenario.clock_offset_us, 0)[
            min(node, len(scenario.clock_offset_us))
        ]
        self.offset_us = self.own_offset_us
        self.drift_ppm = (*scenario.clock_drift_ppm, 0)[min(node, len(scenario.clock_drift_ppm))]
        self.true_clock = not (self.offset_us or self.drift_ppm)
        self.replica: Replica = self._boot()
        self.generation = 0  # of the process: a crash ends all that was under way
        # it is no member (an outsider): it has no process, and no clients
        self.away = node in scenario.outsiders
        self.fresh = ""  # its disk is empty, and it has not booted since: by `join` or `wipe`
        # a crash is under way, even if it met no process; not so where a process has ended by itself
        self.stopped = False
        self.up = not self.away
        self.host_up = True
        self.paused: list[int] = []  # the pauses under way
        self.stash: list[Entry] = []
        self.tcp = scenario.transport == "tcp"
        strangers = range(scenario.hosts) if self.away else scenario.outsiders
        self.peers = Peers(scenario.hosts, set(strangers) - {node} if self.tcp else set())
        self.timers: dict[Any, int] = {}
        self.busy = 0  # until when a message is being served
        self.slow = 1
        self.slow_service_us = 0
        self.least_service_us = self.service_us  # 0: messages are served at once
        self.touched: dict[int, dict[str, int]] = {}
        self.slowness: dict[int, tuple[int, int]] = {}  # fault -> factor, least service
        self.skews: dict[int, int] = {}  # fault -> by how much it set the clock
        self.ignored: dict[str, int] = {}
        self.plain = False
        self._update_plain()

    def _update_plain(self) -> None:
        """Note in `plain` whether nothing is wrong here, so that messages can be handled at once. To be
        called after any change to these."""
        self.plain = (
            self.up
            and self.true_clock
            and not (self.paused or self.busy or self.least_service_us or self.unplugged)
        )

    def _boot(self) -> Replica:
        replica = self.scenario.replica_on(self.id, self.stream)
        replica.kernel_phase = self.kernel_phase
        replica.first_members = self.scenario.first_members
        replica.clock_set_us = self.offset_us
        return replica

    def clock(self, t: int) -> int:
        """This node's clock at virtual time `t`."""
        return t if self.true_clock else clock_reading(t, self.offset_us, self.drift_ppm)

    # ---- slow, skewed ----------------------------------------------------------------------------
    def _set_pace(self, index: int, factor: int, service_us: int) -> None:
        """A fault slows this machine, or no longer (factor 0); several at once: the worst counts."""
        self.slowness.pop(index, None)
        if factor:
            self.slowness[index] = factor, service_us
            self.touched.setdefault(index, {"slowed": 0})
        self.slow = max([1, *(factor for factor, _ in self.slowness.values())])
        self.slow_service_us = max([0, *(service for _, service in self.slowness.values())])
        self.least_service_us = self.service_us or self.slow_service_us

    def _set_clock(self, index: int, offset_us: int) -> None:
        """A fault sets this machine's clock, or back (0); several at once add up."""
        self.skews.pop(index, None)
        if offset_us:
            self.skews[index] = offset_us
            self.touched.setdefault(index, {"nodes": 1})
        self.offset_us = self.own_offset_us + sum(self.skews.values())
        self.true_clock = not (self.offset_us or self.drift_ppm)
        self.replica.clock_set_us = self.offset_us

    def _slowed(self) -> None:
        """Count a service or a sync for every slow fault under way."""
        for index in self.slowness:
            counts = self.touched[index]
            counts["slowed"] = counts.get("slowed", 0) + 1

    # ---- paused ----------------------------------------------------------------------------------
    def _pause(self, index: int) -> None:
        self.paused += [index] if self.up else []
        self.touched.setdefault(index, {"held": 0})

    def _resume(self, index: int) -> list[Entry]:
        """The process goes on, unless another pause is under way: what waited, in the order in
        which it came."""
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
        """The process is gone, or the whole host. Returns how many records that were not synced went
        with it."""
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
        """The process boots again and is told what its disk kept; False where it is up already."""
        by_itself = not self.stopped
        self.host_up, self.stopped = True, False
        if self.up or self.away:
            return False
        self.up = True
        self.replica = self._boot()
        self.replica.now = self.clock(t)
        if self.disk.forgot:
            self.disk.forgot = False
            self.replica.effects.append(_back(forgot=True))
        if self.fresh:
            wiped, self.fresh = self.fresh == "wipe", ""
            self.replica.on_join(wiped)
        else:
            self.replica.on_restart(self.disk.recover())
            effects = self.replica.effects
            if by_itself:  # no fault's end says in the record that it is back
                tells = any(effect[0] == VERSION for effect in effects)
                effects.insert(0, _back(forgot=tells))
        return True


def _back(forgot: bool) -> tuple[Any, ...]:
    """A marker in the record: the process is back. `forgot`: what it held before no longer counts, only
    what it tells from now on. Else it still holds that."""
    return VERSION, "", None, (0,), "apply" if forgot else "late", ()


PPM = 1_000_000


def clock_reading(t: int, offset_us: int, drift_ppm: int) -> int:
    """What the clock shows at virtual time `t`, microseconds."""
    return t + offset_us + t * drift_ppm // PPM


def true_delay(t: int, delay: int, drift_ppm: int) -> int:
    """How much virtual time passes from `t` until the clock has advanced by `delay`: never a
    microsecond less, or a replica that looks at its clock would find its deadline not yet come, and
    set the timer again for no time at all."""
    due = clock_reading(t, 0, drift_ppm) + delay
    true = delay * PPM // (PPM + drift_ppm)
    while clock_reading(t + true, 0, drift_ppm) < due:
        true += 1
    return true


def _draws(times: InverseCdf, stream: Stream) -> Iterator[int]:
    while True:  # a function: of a generator expression mypyc makes a whole list
        yield times.least if times.constant else times.drawn(stream.word())


@lru_cache(maxsize=128)
def _drawn_times(times: InverseCdf, seed: int, node: int) -> Iterator[int]:
    stream = Stream(seed, "disk", node)
    drawn = _draws(times, stream)
    if IN_BLOCKS and not times.constant:
        drawn = chain(islice(drawn, ALONE), chain.from_iterable(sample_time_batches(times, stream)))
    return tee(drawn, 1)[0]  # which can be copied: so each trial reads them from the first


def sync_times(times: InverseCdf, seed: int, node: int) -> Iterator[int]:
    """What a disk's syncs take, one after another. Trials that share a seed have the same disks:
    what one of them drew the others of this process read."""
    return copy(_drawn_times(times, seed, node))


class Disk:
    """`journal` holds every record written, oldest first; the first `synced` of them would survive
    the host."""

    def __init__(self, times: Iterator[int]) -> None:
        """`times`: what each sync takes."""
        self.times = times
        self.journal: list[Any] = []
        self.synced = 0
        self.forgot = False  # since the last boot: a crash took records, or none was written
        self.filled: list[int] = []  # by which faults it is full
        self.busy = 0  # until when a sync is under way
        self.next = 0  # when the sync after that is complete (0: none is wanted)

    def sync(self, t: int, factor: int) -> int:
        """When a sync asked for at `t`, `factor` times as slow as usual, is complete; `t` where it
        takes no time."""
        cost = factor * next(self.times)
        if cost == 0:
            self.synced = len(self.journal)
            return t
        if self.next and t >= self.busy:
            self.busy, self.next = self.next, 0  # the awaited sync is the one under way now
        if t >= self.busy:
            self.busy = t + cost
            return self.busy
        if not self.next:
            self.next = self.busy + cost
        return self.next

    def last_sync(self, t: int) -> int:
        """When the last sync asked for so far is complete; 0 where that was before `t`."""
        last = self.next or self.busy
        return last if last >= t else 0

    def completed(self, t: int, records: int) -> None:
        """At `t`, the first `records` of the journal are synced."""
        if records > self.synced:
            self.synced = records

    def crash(self, host: bool) -> int:
        """The process is gone, or with `host` all that was not synced too. Returns how many records
        that was."""
        self.busy = self.next = 0
        lost = len(self.journal) - self.synced if host else 0
        if host:
            del self.journal[self.synced :]
        self.forgot = self.forgot or lost > 0 or not self.journal
        return lost

    def erase(self) -> None:
        """The disk is empty."""
        self.journal, self.synced, self.forgot = [], 0, True

    def recover(self) -> list[Any]:
        """What a booting process reads, and syncs as it reads it (as PostgreSQL's recovery does)."""
        self.synced = len(self.journal)
        return list(self.journal)
