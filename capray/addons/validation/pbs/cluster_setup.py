"""Describe one configuration of the PBS study, and build the Cassandra cluster that runs it.

The sections are those of Bailis et al., VLDB 2012.

For k-staleness (section 3), a write must never reach the replicas that its writer did not choose.
There is therefore one writer for each set of W replicas and one reader for each set of R replicas,
with a latency of one day to all other replicas. Each request goes to a random writer or reader.
"""

from itertools import combinations
from math import comb
from typing import Any

import msgspec

from capray.addons.validation.policy_presets import AS_MEASURED
from capray.errors import invalid_value
from capray.replica import majority
from capray.scenario.latency.distributions import AnyDistribution, Exponential
from capray.scenario.links import DISK_WRITE_FIT, LINKS, SSD_FIT, Link
from capray.scenario.scenario import Scenario
from capray.scenario.workload import Workload

VERSIONS = "k-staleness"  # The `fit` of setups that measure staleness in versions.
FAR_US = 75_000  # The one-way latency to a remote replica in the WAN fit.
DAY_US = 86_400_000_000
DEADLINE_US = 60_000_000
MOST_COORDINATORS = 60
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
        return Link(floor_us=1_000, regions=_k_staleness_latencies_us(setup), transport="datagram")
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
    except ValueError, OverflowError:
        mean_us = 0
    if not 1 <= mean_us <= 1_000_000:
        raise invalid_value("fit", fit, "exp-M with M from 0.001 to 1000 ms")
    return mean_us


def _k_staleness_latencies_us(setup: Setup) -> tuple[tuple[int, ...], ...]:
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
        **AS_MEASURED["cassandra"],
        "read_consistency": consistency_level_for(setup.r, setup.n, "r"),
        "write_consistency": consistency_level_for(setup.w, setup.n, "w"),
        "replication_factor": setup.n,
        "reads_sent_to": "all",
        "read_repair": "none",
        "hinted_handoff": False,
        "speculative_retry": "never",
        "dynamic_snitch": False,
        "partitioner": "key_number",
        "strategy": "simple",  # The paper has N replicas in all, and not N in each data centre.
        "read_request_timeout_us": DEADLINE_US,
        "write_request_timeout_us": DEADLINE_US,
        "internode_timeout": False,
        "stage_latency_us": 0,
        "local_stage_latency_us": 0,  # Only the dynamic snitch would use this latency.
        "coordinator_only": len({*writers(setup), *readers(setup)}),
    }
    del settings["hint_timers_drift"]  # Without hints, this setting would only cause a note.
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
