"""Run one batch of samples for probabilistically bounded staleness (Bailis et al., VLDB 2012).

A `Setup` names a latency fit and the values N, R and W. `Batch` runs that setup on the `cassandra`
policy and turns the samples into one result row. `study.py` distributes the batches and compares
them with published values.

The batch follows the paper's WARS model (section 4):

- A coordinator that holds no replica sends each request to all N replicas. A write commits at the
  W-th acknowledgement, and a read returns at the R-th response.
- A read that starts t after the commit is stale if and only if none of those R replicas had the
  write.
- Each sample uses a new key, which is written once and read at t = 0. If the setup lists later
  times, the key is read again at one of them.
- Read repair, hinted handoff and anti-entropy are off, and datagrams are unordered. The samples are
  therefore independent and may overlap in one trial.
- The first read starts at the exact time of the commit, usually on another node. No message could
  signal the commit that quickly, so the batch drives the trial's event loop itself, in one process.

For k-staleness (section 3), a write must never reach the replicas that its writer did not choose.
There is therefore one writer for each set of W replicas and one reader for each set of R replicas,
with a latency of one day to all other replicas. Each request goes to a random writer or reader.
"""

from __future__ import annotations

from collections import Counter
from heapq import heappush
from itertools import combinations
from math import comb
from typing import Any

import msgspec

from capray.errors import invalid_value
from capray.plain_data import Row
from capray.record.record import Operation
from capray.replica import majority
from capray.replica.random_streams import Stream
from capray.scenario.latency.distributions import AnyDistribution, Exponential
from capray.scenario.links import DISK_WRITE_FIT, LINKS, SSD_FIT, Link
from capray.scenario.scenario import Scenario
from capray.scenario.workload import Workload
from capray.simulation.trial import Trial
from capray.sweep.stats import round_significant

VERSIONS = "k-staleness"  # The `fit` of setups that measure staleness in versions.
FAR_US = 75_000  # The one-way latency to a remote replica in the WAN fit.
DAY_US = 86_400_000_000
# The time between the writes of a trial. It only affects how many keys are in flight at once.
SPACING_US = 100
WARM_UP_US = 1_000
DEADLINE_US = 60_000_000
MOST_COORDINATORS = 60
WRITES_A_KEY = 10  # For k-staleness, the number of versions written before the read.
# The node number of the batch's own events, which sort before all others at the same time.
DRIVER = -2
OCTAVE = 256  # Histogram buckets per doubling of latency, so a bucket is at most 0.4% wide.
LEVELS = {1: "ONE", 2: "TWO", 3: "THREE"}


class Setup(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One configuration of the PBS study: a latency fit, N, R, W and the times of the reads.

    `fit` is a link preset, `k-staleness` or `exp-M`. With `exp-M`, write messages take Exp(mean M
    ms) and all other messages take Exp(mean 1 ms). Each key is read at its commit. If `t_us` or
    `curve_us` lists delays, each key is read once more after one of them. If both list delays, half
    of the keys cycle through each list.
    """

    fit: str
    n: int = 3
    r: int = 1
    w: int = 1
    t_us: tuple[int, ...] = ()
    curve_us: tuple[int, ...] = ()

    @property
    def times_us(self) -> tuple[int, ...]:
        """The delays in microseconds after which keys are read again, following the read at their
        commit.

        Successive keys use successive delays. If both `t_us` and `curve_us` are set, their entries
        alternate.
        """
        if not (self.t_us and self.curve_us):
            return self.t_us or self.curve_us
        turns = len(self.t_us) * len(self.curve_us)
        return tuple(
            times[i % len(times)] for i in range(turns) for times in (self.t_us, self.curve_us)
        )

    @property
    def label(self) -> str:
        """The setup's name in tables and figures."""
        return f"{self.fit} N={self.n} R={self.r} W={self.w}"

    @property
    def counts_versions(self) -> bool:
        """Whether this setup measures staleness in versions instead of time."""
        return self.fit == VERSIONS


def consistency_level_for(count: int, n: int, field: str) -> str:
    """Return the Cassandra consistency level that waits for `count` of `n` replicas.

    Raise InputError for the input `field` if there is no such level.
    """
    named = {**LEVELS, majority(n): "QUORUM", n: "ALL"}
    if not 1 <= count <= n or count not in named:
        counts = ", ".join(str(number) for number in sorted(named) if number <= n)
        raise invalid_value(
            field,
            count,
            f"a number that a consistency level can wait for with {n} replicas: {counts}",
        )
    return named[count]


def miss_probability(k: int, n: int, r: int, w: int) -> float:
    """Return the probability that a read misses the newest k versions, (C(N - W, R) / C(N, R))**k.

    Each write reaches exactly W replicas (Bailis et al., section 3, equation 2).
    """
    return (comb(n - w, r) / comb(n, r)) ** k


# ---- The cluster ---------------------------------------------------------------------------------


def writers(setup: Setup) -> list[int]:
    """Return the nodes that coordinate writes. None of them holds a replica."""
    n = setup.n
    if setup.counts_versions:
        return list(range(n, n + comb(n, setup.w)))
    return list(range(n, 2 * n)) if setup.fit == "wan" else [n]


def readers(setup: Setup) -> list[int]:
    """Return the nodes that coordinate reads.

    In the WAN fit, there is one coordinator beside each replica for both reads and writes. The
    write and the read of a key therefore each have an independently chosen local replica.
    """
    first = writers(setup)[-1] + 1
    if setup.counts_versions:
        return list(range(first, first + comb(setup.n, setup.r)))
    return writers(setup) if setup.fit == "wan" else [first]


def link_of(setup: Setup) -> Link:
    """Return a setup's datagram link. Raise InputError for an unknown fit."""
    if setup.counts_versions:
        return Link(floor_us=1_000, regions=_chosen_alone(setup), transport="datagram")
    if setup.fit == "wan":
        nodes = range(setup.n)
        apart = tuple(tuple(0 if a == b else FAR_US for b in nodes) for a in nodes)
        disk: dict[str, AnyDistribution] = {"write": DISK_WRITE_FIT}
        return Link(latency=SSD_FIT, by_class=disk, regions=apart, transport="datagram")
    if setup.fit.startswith("exp-"):
        writes: dict[str, AnyDistribution] = {"write": Exponential(_mean_us(setup.fit))}
        return Link(latency=Exponential(1_000), by_class=writes, transport="datagram")
    if setup.fit not in LINKS:
        named = ", ".join(LINKS)
        accepts = (
            f"one of {named}, or exp-M for write messages with a mean latency of M ms "
            "(such as exp-10)"
        )
        raise invalid_value("fit", setup.fit, accepts)
    return msgspec.structs.replace(LINKS[setup.fit], transport="datagram")


def _mean_us(fit: str) -> int:
    try:
        mean_us = round(float(fit.removeprefix("exp-")) * 1_000)
    except (ValueError, OverflowError):
        mean_us = 0
    if not 1 <= mean_us <= 1_000_000:
        raise invalid_value("fit", fit, "exp-M with M from 0.001 to 1000 ms")
    return mean_us


def _chosen_alone(setup: Setup) -> tuple[tuple[int, ...], ...]:
    """Return the latency matrix for k-staleness, in which each coordinator reaches only its
    replicas.

    All other replicas are one day away, which is beyond the end of the trial.
    """
    n = setup.n
    sets = [*combinations(range(n), setup.w), *combinations(range(n), setup.r)]
    every = range(n + len(sets))

    def reaches(a: int, b: int) -> bool:
        low, high = min(a, b), max(a, b)
        return high < n or low >= n or low in sets[high - n]

    return tuple(tuple(0 if reaches(a, b) else DAY_US for b in every) for a in every)


def scenario_of(setup: Setup) -> Scenario:
    """Build a setup's scenario: Cassandra without the features that the WARS model leaves out.

    Raise InputError if the setup is invalid.
    """
    if not 1 <= setup.n <= 100:
        raise invalid_value("n", setup.n, "a number of replicas from 1 to 100")
    settings: dict[str, Any] = {
        "read_consistency": consistency_level_for(setup.r, setup.n, "r"),
        "write_consistency": consistency_level_for(setup.w, setup.n, "w"),
        "replication_factor": setup.n,
        "reads_sent_to": "all",
        "read_repair": "none",
        "hinted_handoff": False,
        "speculative_retry": "never",
        "dynamic_snitch": False,
        "partitioner": "key_number",
        "read_request_timeout_us": DEADLINE_US,
        "write_request_timeout_us": DEADLINE_US,
        "internode_timeout": False,
        "stage_latency_us": 0,
        "local_stage_latency_us": 0,  # Only the dynamic snitch would use this latency.
        "coordinator_only": len({*writers(setup), *readers(setup)}),
    }
    if setup.counts_versions and settings["coordinator_only"] > MOST_COORDINATORS:
        accepts = f"a number with at most {MOST_COORDINATORS} sets of W and of R replicas"
        raise invalid_value("n", setup.n, f"for k-staleness, {accepts}")
    if any(not 0 < t <= DEADLINE_US for t in setup.times_us):
        accepts = f"times above 0 and up to {DEADLINE_US // 1_000_000} s"
        raise invalid_value("t", list(setup.times_us), accepts)
    return Scenario(
        policy="cassandra",
        settings=settings,
        nodes=setup.n + settings["coordinator_only"],
        link=link_of(setup),
        disk="memory",
        workload=Workload(rate=0, keys=1, deadline_us=2 * DEADLINE_US),
        duration_us=4 * 3_600_000_000,
    ).resolved()


# ---- Running one batch ---------------------------------------------------------------------------


class Batch:
    """One trial that collects PBS samples.

    The keys are k1, k2 and so on. A written value encodes the key's number and, for k-staleness,
    the version.
    """

    def __init__(self, setup: Setup, samples: int, seed: int) -> None:
        self.setup = setup
        self.samples = samples
        self.trial = Trial(scenario_of(setup), seed)
        self.stream = Stream(seed, "pbs", setup.n, setup.r, setup.w)
        self.writers, self.readers = writers(setup), readers(setup)
        self.writes_a_key = WRITES_A_KEY if setup.counts_versions else 1
        self.times = setup.times_us
        # The number of operations that have not finished.
        self.left = samples * (self.writes_a_key + (2 if self.times else 1))
        self.asked = 0  # The number of events that the batch has scheduled.
        self.written = [0] * (samples + 1)  # The number of versions written, by key.
        self.committed = [0] * (samples + 1)  # The commit time, by key.
        # The number of finished operations handled, by node.
        self.seen = [0] * len(self.trial.nodes)
        self.fresh = {t: [0, 0] for t in sorted({0, *self.times})}  # Fresh and total reads by t.
        self.behind = [0] * (self.writes_a_key + 1)  # Read counts by number of versions behind.
        self.latencies = {"read": Counter[int](), "write": Counter[int]()}  # Counts by bucket.
        self.unanswered = 0

    def run(self) -> None:
        """Run the trial's event loop until every operation has finished."""
        trial, first = self.trial, self.setup.n
        self._later(WARM_UP_US, "write", 1)
        while self.left:
            event = trial.pop_event()
            at, node = event[0], event[1]
            if node >= first:
                trial.nodes[node].handle(event)
                done = trial.nodes[node].client.history
                while len(done) > self.seen[node]:
                    self.seen[node] += 1
                    self._over(at, done[self.seen[node] - 1])
            elif node >= 0:
                trial.nodes[node].handle(event)
            elif node == DRIVER:
                self._ask(at, event[3], event[4])
                if event[3] == "write" and event[4] < self.samples:
                    self._later(at + SPACING_US, "write", event[4] + 1)
            else:
                trial.network.handle_event(event)
            trial.now = at

    def _later(self, at: int, kind: str, key: int) -> None:
        """Schedule a read or a write of `key` at time `at`."""
        self.asked += 1
        heappush(self.trial.network_events, (at, DRIVER, self.asked, kind, key))

    def _ask(self, at: int, kind: str, key: int) -> None:
        """Start a read of `key`, or a write of its next version."""
        nodes, value = self.readers, None
        if kind == "write":
            nodes, value = self.writers, 1 + (key - 1) * self.writes_a_key + self.written[key]
            self.written[key] += 1
        node = nodes[0] if len(nodes) == 1 else nodes[self.stream.below(len(nodes))]
        self.trial.nodes[node].call(at, kind, f"k{key}", value)

    def _over(self, at: int, operation: Operation) -> None:
        """Record a finished operation, and start the operations that follow it."""
        self.left -= 1
        key, kind, answered = int(str(operation.key)[1:]), operation.f, operation.type == "ok"
        if answered:
            self.latencies[kind][latency_bucket(at - operation.invoke)] += 1
        else:
            self.unanswered += 1
        if kind == "write" and self.written[key] < self.writes_a_key:
            self._ask(at, "write", key)
        elif kind == "write":
            self.committed[key] = at
            self._ask(at, "read", key)
            if self.times:
                self._later(at + self.times[key % len(self.times)], "read", key)
        elif answered and self.setup.counts_versions:
            newest = key * self.writes_a_key
            behind = self.writes_a_key if operation.result is None else newest - operation.result
            self.behind[behind] += 1
        elif answered:
            counts = self.fresh[operation.invoke - self.committed[key]]
            counts[0] += operation.result is not None
            counts[1] += 1

    def row(self, seed: int) -> Row:
        """Return the batch's row, with its own estimates and the raw counts that the study pools."""
        scenario = self.trial.scenario
        record = self.trial.build_record(self.trial.now)
        setup = self.setup
        out: Row = {
            "key": f"{setup.label}|{scenario.nodes}|0s|{seed:06d}",
            "label": setup.label,
            "policy": "cassandra",
            "shape": "none",
            "nodes": scenario.nodes,
            "duration": "0s",
            "duration_us": 0,
            "seed": seed,
            "scenario": scenario.digest(),
            "record": record.digest(),
            "fit": setup.fit,
            "n": setup.n,
            "r": setup.r,
            "w": setup.w,
            "samples": self.samples,
            "unanswered": self.unanswered,
            "messages": record.counters["messages"],
        }
        if setup.counts_versions:
            out["behind"] = list(self.behind)
            for k in range(1, self.writes_a_key + 1):
                out[f"p_within_{k}"] = round_significant(sum(self.behind[:k]) / self.samples)
            return out
        out["t_us"] = list(setup.t_us)
        out["fresh"] = [[t, good, total] for t, (good, total) in self.fresh.items() if total]
        out["p_fresh_0"] = (
            round_significant(self.fresh[0][0] / self.fresh[0][1]) if self.fresh[0][1] else None
        )
        for kind, counts in self.latencies.items():
            buckets = sorted(counts.items())
            out[f"{kind}_latencies"] = [[at, count] for at, count in buckets]
            for name, share in QUANTILES:
                out[f"{kind}_p{name}_us"] = (
                    round_significant(quantile(buckets, share)) if buckets else None
                )
        return out


QUANTILES = (("50", 0.5), ("99", 0.99), ("999", 0.999))


def batch_row(setup: Setup, samples: int, seed: int) -> Row:
    """Run a batch of `samples` keys with one seed, and return its row."""
    batch = Batch(setup, samples, seed)
    batch.run()
    return batch.row(seed)


# ---- Latency histograms, modelled on HdrHistogram ------------------------------------------------


def latency_bucket(latency_us: int) -> int:
    """Return the histogram bucket of a latency.

    Latencies below OCTAVE have a bucket each. Above that, each doubling has OCTAVE buckets.
    """
    if latency_us < OCTAVE:
        return latency_us
    shift = latency_us.bit_length() - OCTAVE.bit_length()
    return shift * OCTAVE + (latency_us >> shift)


def bucket_bounds_us(at: int) -> tuple[int, int]:
    """Return a bucket's inclusive lower and exclusive upper latency bound, in microseconds."""
    shift = max(0, at // OCTAVE - 1)
    mantissa = at - shift * OCTAVE
    return mantissa << shift, (mantissa + 1) << shift


def quantile(counts: list[tuple[int, int]], share: float) -> float:
    """Return a quantile of a latency histogram in microseconds, interpolated within its bucket.

    `counts` must be sorted by bucket and must not be empty.
    """
    wanted = share * sum(count for _, count in counts)
    reached = 0
    for at, count in counts:
        if reached + count >= wanted:
            low, high = bucket_bounds_us(at)
            return low + (high - low) * max(0.0, wanted - reached) / count
        reached += count
    return float(bucket_bounds_us(counts[-1][0])[1])
