"""The configurations, metrics and expected latencies of the PACELC study.

In the trials that measure slopes, every link has the same constant one-way delay d, and disks take
no time. A latency is therefore a whole multiple of d, plus any waiting. `PATTERNS` gives that
multiple for each configuration, counted along the protocol's messages, at the leader and at other
nodes. Each client runs beside its node. The module also fits the measured slopes and assigns the
PACELC classes.

Sources:

- Abadi, "Consistency tradeoffs in modern distributed database system design", IEEE Computer 2012,
  defines PACELC: in a partition a database chooses availability or consistency, and otherwise it
  chooses latency or consistency.
- Kleppmann, "A critique of the CAP theorem", 2015, defines delay sensitivity, which is whether
  latency grows with the network delay.
- Lipton and Sandberg, "PRAM: a scalable shared memory", 1988, prove that a read and a write
  together take at least d under sequential consistency.
- Attiya and Welch, "Sequential consistency versus linearizability", ACM TOCS 1994, prove that with
  delays in [d - u, d], a linearizable register needs at least u/4 per read and u/2 per write. A
  sequentially consistent register can make either reads or writes instantaneous.
"""

from collections.abc import Mapping, Sequence
from itertools import product
from math import inf
from typing import Any, NamedTuple

from capray.addons.validation.policy_presets import STORES
from capray.addons.validation.real_comparison import is_measured_scenario
from capray.common.plain_data import Row
from capray.measures.measure import measure
from capray.measures.reading_types import Reading
from capray.measures.readings import combine
from capray.record.record import Operation, Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.stats import Summary, summarize
from capray.sweep.study_framework.measured_vs_published import (
    FORMULA,
    PUBLICATION,
    Answer,
    answer_from_summary,
    clamp_summary_interval,
    with_readings,
)
from capray.sweep.study_framework.trial_readings import number_of, read_trial

NODES = 5
# Requests before AT_US are left out of the latencies, because the cluster is still starting.
AT_US = 4 * SECOND
# A pause of 1 us, whose only purpose is to record which node is the leader.
MARK = {"kind": "pause", "nodes": [], "at_us": AT_US, "for_us": 1}
KINDS, ROLES = ("read", "write"), ("leader", "other")
PLACES = {"leader": "the leader", "other": "other nodes"}
# A configuration is PA if its least available node has this availability during the partition.
WORST_AVAILABLE = 0.9
TOLERANCE = 0.1  # The tolerance of a slope, in units of d.
HEALTHY, CUT = "healthy", "cut"
KEPT = (  # The standard metrics that a row keeps.
    *("availability_during", "availability_worst_node_during", "provably_stale_read_fraction"),
    *("provably_stale_read_fraction_during", "staleness_max_us", "lost_writes", "divergence_area"),
    "convergence_us",
)


class MessagePattern(NamedTuple):
    """A configuration with the latencies that its protocol implies.

    `read` and `write` are the expected latencies in units of d, at the leader and at other nodes.
    `why` explains how they are counted, and `published` is Abadi's PACELC class.
    """

    name: str
    policy: str
    settings: dict[str, Any]
    read: tuple[int, int]
    write: tuple[int, int]
    why: str
    published: str | None = None

    def expected(self, kind: str, role: str) -> int:
        """Return the expected latency, in units of d, of a read or write at a node with this role."""
        return (self.read if kind == "read" else self.write)[ROLES.index(role)]

    def under(self, part: str) -> str:
        """Return the label of this configuration's trials in one part of the PACELC study.

        `part` is a constant network delay, as in the label `etcd | 10ms`. It can also be `healthy`
        or `cut`, for the trials on 10 ms links without or with a network partition.
        """
        return f"{self.name} | {part}"


# For each configuration, the latencies of reads and of writes in units of d, at the leader and at
# other nodes, and how they are counted.
_PATTERNS = (
    ("one server", (0, 2), (0, 2), "A request travels to the server and back."),
    (
        "zookeeper",
        (0, 0),
        (2, 4),
        (
            "Reads are local. A write is forwarded (d), proposed and acknowledged (2d), "
            "and committed (d) (Zab, DSN 2011)."
        ),
    ),
    (
        "zookeeper sync",
        (0, 2),
        (2, 4),
        (
            "A sync travels to the leader and back before the local read. "
            "The leader contacts no quorum."
        ),
    ),
    (
        "etcd",
        (2, 4),
        (2, 4),
        (
            "ReadIndex goes to the leader (d), waits for heartbeats (2d) and returns (d) "
            "(Raft thesis, 6.4). A write is forwarded (d), appended (2d) and committed (d)."
        ),
    ),
    ("etcd lease reads", (0, 2), (2, 4), "ReadIndex needs no heartbeats (Raft thesis, 6.4.1)."),
    ("etcd serializable", (0, 0), (2, 4), "Reads are served by the local member."),
    ("cassandra ONE", (0, 0), (0, 0), "Every node is a replica, so the local replica suffices."),
    ("cassandra QUORUM", (2, 2), (2, 2), "A request needs one round trip to a quorum."),
    (
        "cassandra SERIAL",
        (6, 6),
        (6, 6),
        (
            "Prepare, read and propose take 6d. A write's commit waits for one replica "
            "(ONE, as in cqlsh), which is the local node."
        ),
    ),
    (
        "dynamo, merging",
        (2, 2),
        (4, 4),
        "R = W = 2 needs one round trip. A merging client reads its context before it writes.",
    ),
    ("dynamo, last write wins", (2, 2), (2, 2), "R = W = 2 needs one round trip."),
    (
        "redis",
        (0, 2),
        (0, 2),
        "A request travels to the primary and back. Replication is asynchronous.",
    ),
    (
        "postgres, asynchronous standby",
        (0, 2),
        (0, 2),
        "A request travels to the primary and back. Replication is asynchronous.",
    ),
    (
        "postgres, synchronous standby",
        (0, 2),
        (2, 4),
        "A request travels to the primary and back, and a commit waits 2d for the standby.",
    ),
    ("crdt", (0, 0), (0, 0), "The local replica serves each request and gossips later."),
    ("abd", (4, 4), (4, 4), "Reads and writes both need two round trips to a majority."),
    ("write-all", (0, 0), (4, 4), "Reads are local. A write needs 2d to prepare and 2d to commit."),
)
# With these settings, every node stores every key, and every seed has the same ring.
_ALL: dict[str, Any] = {
    "cassandra": {"replication_factor": NODES, "token_seed": 0},
    "dynamo": {"n": NODES, "r": 2, "w": 2, "ring_seed": -1},
}
# The databases that Abadi classifies, with the digests of their healthy and partitioned scenarios.
ABADI_SCENARIOS = {
    "cassandra ONE": (
        *("0887508f0fb70fdcd5b6d2c60acf2278", "5aebe0539463e3c69c6c2a293d2b25b8"),
        # Stored results have these digests if they ran with Cassandra's former defaults.
        *("43b739f21ed4d9ee155467ce78ebd1f8", "b7574e53e7847d576aa58d577669c452"),
        *("2562cfb8dd5119f502b34e103bd530a1", "c2cf506df65ffebe9ef994a8d4962513"),
    ),
    "dynamo, merging": ("d8b9c673f0d20d0ebb829edfdb037a9d", "e7d4edc141707e4090ced7d99843bd41"),
    "dynamo, last write wins": (
        "28388bc5aa875bb8cb0bd5d7745dab72",
        "6694a7f9c5e17f9cc61fd947daccf272",
    ),
}
_ABADI = dict.fromkeys(ABADI_SCENARIOS, "PA/EL")


def _pattern(
    name: str, reads: tuple[int, int], writes: tuple[int, int], why: str
) -> MessagePattern:
    """Build the message pattern of a row of `_PATTERNS`."""
    policy, settings = STORES[name]
    settings = {**_ALL.get(policy, {}), **settings}
    return MessagePattern(name, policy, settings, reads, writes, why, _ABADI.get(name))


PATTERNS = tuple(_pattern(*line) for line in _PATTERNS)


# ---- Metrics of one trial ------------------------------------------------------------------------
def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's row, with the delay, the latency percentiles and the metrics in KEPT.

    The median and p99 latencies of reads and writes count the requests after AT_US. The medians are
    also given separately for the leader and for the other nodes.
    """
    measures = measure(record)
    marked = [window for window in record.faults if window.kind == "pause"]
    leader = next((window.nodes[0] for window in marked if not window.note), None)
    requests = [
        op
        for op in record.history
        if op.intended is not None and op.intended > AT_US and not op.final
    ]
    row: Row = {"record": record.digest(), "delay_us": scenario.lookahead_us}
    row |= {name: measures[name] for name in ("messages", "operations", "linearizable")}
    for kind in KINDS:
        of_kind = [op for op in requests if op.f == kind]
        for percent in (50, 99):
            row[f"latency_{kind}_p{percent}_us"] = quantile(of_kind, percent)
        for role in ROLES:
            at_role = [op for op in of_kind if (op.node == leader) == (role == "leader")]
            row[f"latency_{kind}_{role}_us"] = quantile(at_role, 50)
        row[f"availability_during_{kind}"] = measures.get(f"availability_during_{kind}")
    return {**row, **{name: measures.get(name) for name in KEPT}}


def quantile(ops: Sequence[Operation], percent: int) -> int | None:
    """Return a percentile of the latencies of successful operations, in microseconds.

    A latency is measured from the intended start. The result is the smallest latency with at least
    `percent` percent of the latencies at or below it, or None if no operation succeeded.
    """
    latencies = sorted(
        op.complete - op.intended
        for op in ops
        if op.type == "ok" and op.complete is not None and op.intended is not None
    )
    return latencies[max(0, -(-len(latencies) * percent // 100) - 1)] if latencies else None


# ---- Slopes and PACELC classes -------------------------------------------------------------------
class Slope(NamedTuple):
    """The fitted line of latency against delay for one configuration, request kind and role.

    `found` summarizes the slope over seeds, `base_us` is the fitted latency without any delay, and
    `expected` is the slope that the protocol implies.
    """

    pattern: MessagePattern
    kind: str
    role: str
    found: Summary
    base_us: float | None
    expected: int

    @property
    def within(self) -> bool | None:
        """Whether the measured slope is within TOLERANCE of the expected slope."""
        slope = self.found.mean
        return None if slope is None else abs(slope - self.expected) <= TOLERANCE


def pattern_rows(rows: Sequence[Row], pattern: MessagePattern, part: str = "") -> list[Row]:
    """Select the trials of one configuration of the PACELC study.

    `part` is `healthy` or `cut` for the trials on 10 ms links without or with a network partition.
    By default, the trials at the constant delays are selected.
    """
    if part:
        return [row for row in rows if row["label"] == pattern.under(part)]
    others = pattern.under(HEALTHY), pattern.under(CUT)
    matching = [row for row in rows if row["label"].startswith(pattern.under(""))]
    return [row for row in matching if row["label"] not in others]


def slopes(rows: Sequence[Row], patterns: Sequence[MessagePattern] = PATTERNS) -> list[Slope]:
    """Fit latency against delay for every configuration, request kind and role, once per seed.

    A combination is left out unless some seed has latencies at two or more delays.
    """
    fitted = []
    for pattern, kind, role in product(patterns, KINDS, ROLES):
        column, by_seed = f"latency_{kind}_{role}_us", dict[int, list[tuple[int, int]]]()
        for row in pattern_rows(rows, pattern):
            if row[column] is not None:
                by_seed.setdefault(row["seed"], []).append((row["delay_us"], row[column]))
        lines = [line for _, points in sorted(by_seed.items()) if (line := fit_line(points))]
        if lines:
            slope = summarize([slope for slope, _ in lines])
            base_us = sum(base for _, base in lines) / len(lines)
            expected = pattern.expected(kind, role)
            fitted.append(Slope(pattern, kind, role, slope, base_us, expected))
    return fitted


def fit_line(points: Sequence[tuple[int, int]]) -> tuple[float, float] | None:
    """Fit a line by least squares, and return its slope and intercept.

    Return None if there are fewer than two different delays.
    """
    if len({x for x, _ in points}) < 2:
        return None
    n = len(points)
    mean_x, mean_y = sum(x for x, _ in points) / n, sum(y for _, y in points) / n
    spread = sum((x - mean_x) ** 2 for x, _ in points)
    slope = sum((x - mean_x) * (y - mean_y) for x, y in points) / spread
    return slope, mean_y - slope * mean_x


class PacelcPoint(NamedTuple):
    """A configuration's healthy latencies and its availability and staleness in a partition.

    `broken` counts the healthy trials that were not linearizable. `together` is the sum of the
    steepest read slope and the steepest write slope. `undecided` counts the healthy trials without a
    verdict, and `readings` has what each trial shows about each field of `MEASURED`.
    """

    pattern: MessagePattern
    read_us: Summary
    write_us: Summary
    read_p99_us: Summary
    write_p99_us: Summary
    answered_read: Summary
    answered_write: Summary
    worst: Summary
    stale: Summary
    lost: Summary
    broken: int
    together: float | None
    undecided: int = 0
    readings: Mapping[str, Sequence[Reading]] = {}

    def reading(self, name: str) -> Reading:
        """Return what the trials show about the mean of a field of `MEASURED`."""
        return combine(self.readings.get(name, ()))

    @property
    def may_hide_anomalies(self) -> bool:
        """Whether a partitioned trial cannot rule out stale reads or lost writes."""
        return any(self.reading(name).doubts for name in ("stale", "lost"))

    @property
    def measured(self) -> str | None:
        """The measured PACELC class, such as `PA/EL`, or None if the availability is unknown.

        The class has PA if the least available node reaches WORST_AVAILABLE during the partition.
        Otherwise it has PC, even if reads are stale. The class has EL if a healthy trial was not
        linearizable, EC if all of them were, and otherwise `E?`.
        """
        if self.worst.mean is None:
            return None
        healthy = "EL" if self.broken else "E?" if self.undecided else "EC"
        return f"{'PA' if self.worst.mean >= WORST_AVAILABLE else 'PC'}/{healthy}"

    @property
    def within(self) -> bool | None:
        """Whether the measured class equals the published class.

        The result is None if the only difference is a published EL that no trial showed, because
        the absence of a violation does not prove consistency. The result is also None if either
        class is missing.
        """
        published = self.pattern.published
        if published is None or self.measured is None:
            return None
        no_l = published.endswith("EL") and self.measured[:2] == published[:2] and not self.broken
        return None if no_l else self.measured == published

    @property
    def below_bound(self) -> bool:
        """Whether the slowest read and the slowest write together take less than one delay.

        Such a database cannot be sequentially consistent (Lipton and Sandberg 1988).
        """
        return self.together is not None and self.together < 1


# For each field of PacelcPoint: the trials and the column that it comes from, its maximum, and the
# heading, divisor and number of decimals in the report.
MEASURED: dict[str, tuple[str, str, float, str, int, int]] = {
    "read_us": (HEALTHY, "latency_read_p50_us", inf, "read median (ms)", 1000, 1),
    "write_us": (HEALTHY, "latency_write_p50_us", inf, "write median (ms)", 1000, 1),
    "read_p99_us": (HEALTHY, "latency_read_p99_us", inf, "read p99 (ms)", 1000, 1),
    "write_p99_us": (HEALTHY, "latency_write_p99_us", inf, "write p99 (ms)", 1000, 1),
    "answered_read": (CUT, "availability_during_read", 1.0, "read availability", 1, 3),
    "answered_write": (CUT, "availability_during_write", 1.0, "write availability", 1, 3),
    "worst": (CUT, "availability_worst_node_during", 1.0, "worst node's availability", 1, 3),
    "stale": (CUT, "provably_stale_read_fraction_during", 1.0, "fraction of stale reads", 1, 3),
    "lost": (CUT, "lost_writes", inf, "lost writes", 1, 1),
}


def build_pacelc_points(
    rows: Sequence[Row], patterns: Sequence[MessagePattern] = PATTERNS
) -> list[PacelcPoint]:
    """Return a point for every configuration that has both healthy and partitioned trials."""
    lines, plane = slopes(rows, patterns), []
    for pattern in patterns:
        parts = {part: pattern_rows(rows, pattern, part) for part in (HEALTHY, CUT)}
        if not all(parts.values()):
            continue
        pattern_slopes = [line for line in lines if line.pattern is pattern]
        longest = [
            max(
                (line.found.mean or 0.0 for line in pattern_slopes if line.kind == kind),
                default=None,
            )
            for kind in KINDS
        ]
        readings = {
            name: [read_trial(row, column) for row in parts[part]]
            for name, (part, column, *_) in MEASURED.items()
        }
        summaries = {
            name: clamp_summary_interval(summarize(list(map(number_of, readings[name]))), most)
            for name, (_, _, most, *_) in MEASURED.items()
        }
        verdicts = [read_trial(row, "linearizable").exact for row in parts[HEALTHY]]
        digests = ABADI_SCENARIOS.get(pattern.name, ())
        is_classified = is_measured_scenario(digests, [*parts[HEALTHY], *parts[CUT]])
        together = None if None in longest else sum(x or 0.0 for x in longest)
        plane.append(
            PacelcPoint(
                pattern if is_classified else pattern._replace(published=None),
                **summaries,
                broken=verdicts.count(False),
                together=together,
                undecided=verdicts.count(None),
                readings=readings,
            )
        )
    return plane


def answers(rows: Sequence[Row], patterns: Sequence[MessagePattern] = PATTERNS) -> list[Answer]:
    """Return how steeply each configuration's request latency grows with the network delay,
    together with its PACELC class and metrics.

    The expected values are the slopes that the protocols imply, and Abadi's classes.
    """
    answers = [
        answer_from_summary(
            f"slope_{line.kind}_{line.role}",
            line.found,
            line.pattern.name,
            line.expected,
            line.within,
            expected_from=FORMULA,
            metric_title=f"delays per {line.kind} at {PLACES[line.role]}",
            label=line.pattern.name,
            trials=line.found.trials,
            base_us=line.base_us,
            source=line.pattern.why,
        )
        for line in slopes(rows, patterns)
    ]
    for place in build_pacelc_points(rows, patterns):
        name, trials = place.pattern.name, place.worst.trials
        about: dict[str, Any] = {"place": name, "about": {"label": name, "trials": trials}}
        comparison: dict[str, Any] = {"published": place.pattern.published, "within": place.within}
        if place.pattern.published:
            comparison["expected_from"] = PUBLICATION
            if place.within is None and place.undecided:
                comparison["undecided_because"] = "a trial without a partition has no verdict"
            elif place.within is None:
                comparison["undecided_because"] = "the trials showed no anomaly without a partition"
        answers += [
            Answer(measure="class", simulated=place.measured, **comparison, **about),
            Answer(measure="read_and_write", simulated=place.together, **about),
            *(
                with_readings(
                    answer_from_summary(
                        metric, getattr(place, metric), name, label=name, trials=trials
                    ),
                    place.readings[metric],
                )
                for metric in MEASURED
            ),
        ]
    return answers
