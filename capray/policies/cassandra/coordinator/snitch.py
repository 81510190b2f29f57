"""Cassandra's dynamic snitch, and the latency percentile that triggers a speculative retry.

The snitch orders a read's replicas by the latencies that the coordinator has measured. The rules
come from these classes of Cassandra 5.0:

- A replica's score is its median latency, updated every 100 ms. The badness threshold decides
  whether the scores override the static order (locator.DynamicEndpointSnitch).
- Old latencies lose weight as in Codahale's ExponentiallyDecayingReservoir(100, 0.75). The median
  here covers all samples, whereas the real reservoir keeps 100 of them.
- The percentile's histogram has buckets that grow by a factor of 1.2, and halves its weights every
  60 s (metrics.DecayingEstimatedHistogramReservoir).
- The p99 is recomputed once per read timeout (ColumnFamilyStore.updateSpeculationThreshold).

All arithmetic uses integers, to be identical on every CPU. The weight e**(0.75 t) is computed as
2**(t / half-life) from a table of 64 steps. As in the real reservoir, t counts whole seconds.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from functools import lru_cache
from itertools import accumulate
from math import isqrt

from mypy_extensions import mypyc_attr

from capray.replica import NEVER_US

HALF_LIFE_US = 924_196  # ln 2 / DynamicEndpointSnitch.ALPHA, in microseconds


def _halving(steps: int, scale: int) -> tuple[int, ...]:
    """Return scale * 2**(-i / steps) for each i below `steps`, using only integer square roots.

    `steps` must be a power of two.
    """
    table = [scale]
    while len(table) < steps:
        following = [*table[1:], scale // 2]
        table = [
            entry for a, b in zip(table, following, strict=True) for entry in (a, isqrt(a * b))
        ]
    return tuple(table)


STEPS = 64
GROWTH = tuple((1 << 80) // fall for fall in _halving(STEPS, 1 << 40))  # 2**40 * 2**(i / 64)
RESCALE_AT = 64  # half-lives


@lru_cache(maxsize=1024)
def _growth(second: int) -> tuple[int, int]:
    """Return the weight of a latency sample taken at the time `second`, as (n, factor).

    Weights grow exponentially with time, so that recent samples count more.

    The weight is factor * 2**n. `n` is the number of whole half-lives up to `second`, and `factor`
    lies between 2**40 and 2**41.
    """
    whole, step = divmod(second * 1_000_000 * STEPS // HALF_LIFE_US, STEPS)
    return whole, GROWTH[step]


class Reservoir:
    """One replica's latencies in milliseconds, weighted so that recent samples count more.

    A sample from second t of the clock has the weight e**(0.75 t).
    """

    __slots__ = ("base", "below", "middle", "total", "weights")

    def __init__(self) -> None:
        self.weights: dict[int, int] = {}  # milliseconds -> weight of all samples of that latency
        self.total = 0  # the sum of all weights
        self.middle = 0  # the last median
        self.below = 0  # the weight of the samples below that median
        self.base = NEVER_US  # the half-life at which a weight is 2**40

    def add(self, at: int, milliseconds: int) -> None:
        """Add a latency sample that was measured at time `at`, in microseconds."""
        whole, growth = _growth(at // 1_000_000)
        age = whole - self.base
        if not 0 <= age <= RESCALE_AT:
            self._rebase(whole)
            age = 0
        weight = growth << age
        self.weights[milliseconds] = self.weights.get(milliseconds, 0) + weight
        self.total += weight
        if milliseconds < self.middle:
            self.below += weight

    def _rebase(self, whole: int) -> None:
        """Scale the samples' weights down to keep them small, and drop those that become zero.

        `whole` is the current time, counted in half-lives of a weight. A clock that was set back or
        is negative changes nothing.
        """
        if self.base == NEVER_US:
            self.base = whole if whole >= 0 else NEVER_US
        elif whole > self.base:
            shift = whole - self.base
            self.weights = {
                value: weight >> shift for value, weight in self.weights.items() if weight >> shift
            }
            self.total = sum(self.weights.values())
            self.below = sum(w for value, w in self.weights.items() if value < self.middle)
            self.base = whole

    def median(self) -> int:
        """Return the weighted median latency, as WeightedSnapshot defines it.

        The previous median is checked first, because the median rarely changes.
        """
        weights = self.weights
        total = self.total
        middle = self.middle
        if 2 * self.below <= total < 2 * (self.below + weights.get(middle, 0)):
            return middle
        reached = 0
        for value in sorted(weights):
            weight = weights[value]
            if 2 * (reached + weight) > total:
                self.middle = value
                self.below = reached
                return value
            reached += weight
        return max(weights)


@lru_cache(maxsize=65536)
def _by_score(
    replicas: tuple[int, ...], scores: tuple[int, ...], badness_percent: int
) -> tuple[int, ...]:
    """Sort `replicas` by latency score, unless their given order is nearly as good.

    The given order, which follows the topology, stays if no replica is more than `badness_percent`
    slower than the replica that would take its position
    (DynamicEndpointSnitch.sortedByProximityWithBadness).
    """
    for score, best in zip(scores, sorted(scores), strict=True):
        if score * 100 > best * (100 + badness_percent):
            score_of = dict(zip(replicas, scores, strict=True))
            return tuple(sorted(replicas, key=score_of.__getitem__))
    return replicas


@mypyc_attr(allow_interpreted_subclasses=True)
class DynamicSnitch:
    """A coordinator's ranking of replicas by their measured read latency.

    Scores are recomputed every `update_us`, and all samples are discarded every `reset_us`.
    """

    def __init__(
        self,
        node: int,
        nearest_first: bool,
        enabled: bool,
        update_us: int,
        reset_us: int,
        badness_percent: int,
        phase_us: int,
        reset_phase_us: int = 0,
    ) -> None:
        """Create a snitch without samples.

        With `nearest_first`, the order of replicas before any latency is measured (the static
        order) prefers this node and its data centre (GossipingPropertyFileSnitch). Otherwise it is
        the ring's order (SimpleSnitch). `phase_us` and `reset_phase_us` say how long ago the last
        update of the scores and the last reset of the samples were due.
        """
        self.node = node
        self.nearest_first = nearest_first
        self.enabled = enabled
        self.update_us = update_us
        self.reset_us = reset_us
        self.badness_percent = badness_percent
        self.phase_us = phase_us
        self.reset_phase_us = reset_phase_us
        self.reservoirs: dict[int, Reservoir] = {}
        # The latencies from before the trial, which enter a reservoir with its first new sample.
        self.earlier: dict[int, int] = {}
        self.changed: dict[int, Reservoir] = {}  # the reservoirs with new samples
        # The scores are medians in milliseconds. Cassandra divides them all by the largest, which
        # does not change their order.
        self.scores: defaultdict[int, int] = defaultdict(int)
        self.slot = 0
        self.epoch = 0
        self.since = self.until = 0  # No update or reset is due between these two times.

    def sample(self, now: int, peer: int, milliseconds: int) -> None:
        """Record the latency of a read from `peer`, or the time after which it timed out."""
        if self.enabled:
            if not self.since <= now < self.until:
                self._tick(now)
            reservoir = self.reservoirs.get(peer)
            if reservoir is None:
                reservoir = self.reservoirs[peer] = Reservoir()
                if peer in self.earlier:
                    reservoir.add(0, self.earlier[peer])
            reservoir.add(now, milliseconds)
            self.changed[peer] = reservoir

    def past(self, age_us: int, latencies: dict[int, int]) -> None:
        """Score each replica with a latency in milliseconds from `age_us` before the trial.

        Nothing remains of these latencies if the samples have been discarded since then.
        """
        if self.enabled and age_us <= self.reset_phase_us:
            self._tick(0)
            self.earlier = latencies
            self.scores.update(latencies)

    def _tick(self, now: int) -> None:
        """Recompute the replicas' latency scores, or discard all samples, if either is due."""
        slot = (now + self.phase_us) // self.update_us
        if slot != self.slot:
            self.slot = slot
            for peer, reservoir in self.changed.items():
                self.scores[peer] = reservoir.median()
            self.changed.clear()
        epoch = (now + self.reset_phase_us) // self.reset_us
        if epoch != self.epoch:
            self.epoch = epoch
            self.reservoirs.clear()
            self.earlier = {}
            self.changed.clear()
            self.scores.clear()
        self.since = slot * self.update_us - self.phase_us
        self.until = self.since + self.update_us
        reset = epoch * self.reset_us - self.reset_phase_us
        if self.since < reset:
            self.since = reset
        elif self.until > reset + self.reset_us:
            self.until = reset + self.reset_us

    def order(
        self, now: int, replicas: Sequence[int], distance: dict[int, int] | None = None
    ) -> list[int]:
        """Return the replicas in the order in which a read should ask them.

        The order follows the topology, unless the replicas' latency scores differ by more than the
        badness threshold. `distance` gives each node's distance in the topology, where 0 is
        nearest.
        """
        if len(replicas) < 2:
            return list(replicas)
        if self.nearest_first:
            near = distance or {}
            replicas = sorted(replicas, key=lambda n: -1 if n == self.node else near.get(n, 0))
        if not self.enabled:
            return list(replicas)
        if not self.since <= now < self.until:
            self._tick(now)
        scores = tuple(map(self.scores.__getitem__, replicas))
        return list(_by_score(tuple(replicas), scores, self.badness_percent))


def _offsets() -> tuple[int, ...]:
    """Return the bucket bounds of Cassandra's EstimatedHistogram, which grow by a factor of 1.2."""
    bounds = [1]
    while bounds[-1] < 100_000_000_000:
        bounds.append(max(bounds[-1] + 1, (bounds[-1] * 12 + 5) // 10))
    return tuple(bounds)


OFFSETS = _offsets()
# DecayingEstimatedHistogramReservoir.LANDMARK_RESET_INTERVAL: 30 min
LANDMARK_RESET_US = 1_800_000_000


@lru_cache(maxsize=2048)
def _weight(step: int) -> int:
    """Return a latency sample's weight in the histogram, which doubles for each later minute.

    `step` is the sample's time since the histogram was last rescaled, in 64ths of a minute.
    """
    return ((GROWTH[step % 64] << (step // 64)) + (1 << 39)) >> 40


class LatencyPercentile:
    """The p99 of recent request latencies, after which a coordinator asks one more replica.

    The value is refreshed every `update_us`, but computed only when it is needed.
    """

    def __init__(self, initial_us: int, update_us: int, phase_us: int) -> None:
        self.value_us = initial_us
        self.update_us = update_us
        self.phase_us = phase_us
        self.buckets = [0] * (len(OFFSETS) + 1)
        self.landmark = 0
        self.latencies: list[tuple[int, int]] = []  # (when, microseconds), not yet weighed
        self.slot = 0
        self.since = self.until = 0  # the start and end of the current refresh period
        # the number of latencies that the last refresh covers, or -1 if already computed
        self.refreshed = -1

    def add(self, now: int, latency_us: int) -> None:
        """Record the latency of a request, whether the request succeeded or not."""
        if not self.since <= now < self.until:
            self._tick(now)
        self.latencies.append((now, latency_us))

    def _tick(self, now: int) -> None:
        """Note how many latencies have been recorded, if a periodic refresh of the p99 is due.

        The p99 is computed from those latencies later, and only if it is needed.
        """
        slot = (now + self.phase_us) // self.update_us
        self.since = slot * self.update_us - self.phase_us
        self.until = self.since + self.update_us
        if slot != self.slot:
            self.slot = slot
            self.refreshed = len(self.latencies)

    def _weigh(self, count: int) -> None:
        """Move the first `count` recorded latencies into the histogram's buckets."""
        for at, latency_us in self.latencies[:count]:
            age = at - self.landmark
            if age > LANDMARK_RESET_US:
                self._rescale(at)
                age = 0
            self.buckets[bisect_left(OFFSETS, latency_us)] += _weight(max(0, age) // 937_500)
        del self.latencies[:count]

    @property
    def total(self) -> int:
        """The number of recorded latencies, weighted so that recent ones count more."""
        self.threshold(self.since)
        self._weigh(len(self.latencies))
        return sum(self.buckets)

    def past(self, age_us: int, counts: dict[int, int]) -> None:
        """Add latencies from `age_us` before the trial, and refresh the p99 with them.

        `counts` maps microseconds to a count.
        """
        self.landmark = -age_us
        for latency_us, count in counts.items():
            self.buckets[bisect_left(OFFSETS, latency_us)] += count
        self.refreshed = 0

    def _rescale(self, now: int) -> None:
        """Halve the histogram's weights once for each minute since they were last rescaled."""
        halvings = (now - self.landmark) // 60_000_000
        self.buckets = [(count + (1 << halvings >> 1)) >> halvings for count in self.buckets]
        self.landmark = now

    def _percentile(self) -> int:
        """Return the upper bound of the histogram bucket that contains the p99 (getValue(0.99))."""
        reached = list(accumulate(self.buckets))
        index = bisect_left(reached, -(-reached[-1] * 99 // 100))
        return OFFSETS[min(index, len(OFFSETS) - 1)]

    def threshold(self, now: int) -> int:
        """Return the p99 latency in microseconds, as of the last refresh."""
        if not self.since <= now < self.until:
            self._tick(now)
        if self.refreshed >= 0:
            self._weigh(self.refreshed)
            self.refreshed = -1
            if any(self.buckets):
                self.value_us = self._percentile()
        return self.value_us
