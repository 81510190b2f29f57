"""Run one batch of samples for probabilistically bounded staleness (Bailis et al., VLDB 2012).

`Batch` runs a `Setup` (`cluster_setup.py`) on the `cassandra` policy and turns the samples into one
result row. `study.py` distributes the batches and compares them with published values.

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
"""

from collections import Counter
from heapq import heappush

from capray.addons.validation.pbs.cluster_setup import Setup, readers, scenario_of, writers
from capray.addons.validation.pbs.latency_histogram import latency_bucket, quantile
from capray.common.plain_data import Row
from capray.record.record import Operation
from capray.replica.random_streams import Stream
from capray.simulation.events import FIELD_NODE
from capray.simulation.trial import Trial
from capray.sweep.stats import round_significant

# The time between the writes of a trial. It only affects how many keys are in flight at once.
SPACING_US = 100
WARM_UP_US = 1_000
WRITES_A_KEY = 10  # For k-staleness, the number of versions written before the read.
# The node number of the batch's own events, which sort before all others at the same time.
DRIVER = -2
QUANTILES = (("50", 0.5), ("99", 0.99), ("999", 0.999))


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
        self.writers = writers(setup)
        self.readers = readers(setup)
        self.writes_a_key = WRITES_A_KEY if setup.counts_versions else 1
        self.times = setup.times_us
        # The number of operations that have not finished.
        self.unfinished_count = samples * (self.writes_a_key + (2 if self.times else 1))
        self.scheduled_count = 0  # The number of events that the batch has scheduled.
        self.written = [0] * (samples + 1)  # The number of versions written, by key.
        self.committed = [0] * (samples + 1)  # The commit time, by key.
        # The number of finished operations handled, by node.
        self.seen = [0] * len(self.trial.nodes)
        self.fresh = {t: [0, 0] for t in sorted({0, *self.times})}  # Fresh and total reads by t.
        self.behind = [0] * (self.writes_a_key + 1)  # Read counts by number of versions behind.
        self.latencies = {"read": Counter[int](), "write": Counter[int]()}  # Counts by bucket.
        self.unanswered = 0

    def run(self) -> None:
        """Run the trial's events and the batch's own until every operation has finished.

        The batch's events share the trial's queue, so that no second queue has to be compared with
        it before each event. `Trial.step` does not know them, so this loop takes its place.
        """
        trial = self.trial
        first_coordinator = self.setup.n
        self._schedule_request(WARM_UP_US, "write", 1)
        while self.unfinished_count:
            event = trial.pop_event()
            node = event[FIELD_NODE]
            if node >= 0:
                trial.nodes[node].handle(event)
                if node >= first_coordinator:
                    self._collect_finished(node)
            elif node == DRIVER:
                at, _, _, kind, key = event
                self._start_scheduled(at, kind, key)
            else:
                trial.network.handle_event(event)

    def _collect_finished(self, coordinator: int) -> None:
        """Handle the operations that a coordinator has finished since the last call."""
        history = self.trial.nodes[coordinator].client.history
        while len(history) > self.seen[coordinator]:
            operation = history[self.seen[coordinator]]
            self.seen[coordinator] += 1
            self._on_finished(self.trial.now, operation)

    def _start_scheduled(self, at: int, kind: str, key: int) -> None:
        """Start a request that has become due. A write also schedules the write of the next key."""
        self._start_request(at, kind, key)
        if kind == "write" and key < self.samples:
            self._schedule_request(at + SPACING_US, "write", key + 1)

    def _schedule_request(self, at: int, kind: str, key: int) -> None:
        """Schedule a read or a write of `key` at time `at`."""
        self.scheduled_count += 1
        heappush(self.trial.network_events, (at, DRIVER, self.scheduled_count, kind, key))

    def _start_request(self, at: int, kind: str, key: int) -> None:
        """Start a read of `key`, or a write of its next version."""
        nodes = self.readers
        value = None
        if kind == "write":
            nodes = self.writers
            value = 1 + (key - 1) * self.writes_a_key + self.written[key]
            self.written[key] += 1
        node = nodes[0] if len(nodes) == 1 else nodes[self.stream.below(len(nodes))]
        self.trial.nodes[node].call(at, kind, f"k{key}", value)

    def _on_finished(self, at: int, operation: Operation) -> None:
        """Record a finished operation, and start the operations that follow it."""
        self.unfinished_count -= 1
        key = int(str(operation.key)[1:])
        kind = operation.f
        answered = operation.type == "ok"
        if answered:
            self.latencies[kind][latency_bucket(at - operation.invoke)] += 1
        else:
            self.unanswered += 1
        if kind == "write" and self.written[key] < self.writes_a_key:
            self._start_request(at, "write", key)
        elif kind == "write":
            self.committed[key] = at
            self._start_request(at, "read", key)
            if self.times:
                self._schedule_request(at + self.times[key % len(self.times)], "read", key)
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
        return out | (self._version_columns() if setup.counts_versions else self._time_columns())

    def _version_columns(self) -> Row:
        """Return the columns that say how many versions behind the reads were."""
        out: Row = {"behind": list(self.behind)}
        for k in range(1, self.writes_a_key + 1):
            out[f"p_within_{k}"] = round_significant(sum(self.behind[:k]) / self.samples)
        return out

    def _time_columns(self) -> Row:
        """Return the columns for the fresh reads at each delay, and for the latencies."""
        out: Row = {"t_us": list(self.setup.t_us)}
        out["fresh"] = [[t, good, total] for t, (good, total) in self.fresh.items() if total]
        fresh_at_commit, reads_at_commit = self.fresh[0]
        out["p_fresh_0"] = (
            round_significant(fresh_at_commit / reads_at_commit) if reads_at_commit else None
        )
        for kind, counts in self.latencies.items():
            buckets = sorted(counts.items())
            out[f"{kind}_latencies"] = [[at, count] for at, count in buckets]
            for name, share in QUANTILES:
                out[f"{kind}_p{name}_us"] = (
                    round_significant(quantile(buckets, share)) if buckets else None
                )
        return out


def batch_row(setup: Setup, samples: int, seed: int) -> Row:
    """Run a batch of `samples` keys with one seed, and return its row."""
    batch = Batch(setup, samples, seed)
    batch.run()
    return batch.row(seed)
