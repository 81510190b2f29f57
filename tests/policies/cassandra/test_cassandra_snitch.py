"""The dynamic snitch and the latency percentile, beside floating-point twins of the real ones."""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import convert
from support.contention import contended

from capray.policies.cassandra.coordinator.snitch import (
    OFFSETS,
    DynamicSnitch,
    LatencyPercentile,
    Reservoir,
)
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.replica.testing import FakeLink
from capray.simulation.trial import simulate

S = 1_000_000
MS = 1_000


def snitch(nearest_first: bool = False, enabled: bool = True, badness: int = 100) -> DynamicSnitch:
    return DynamicSnitch(0, nearest_first, enabled, 100 * MS, 600 * S, badness, 0)


@given(st.lists(st.tuples(st.integers(0, 500_000), st.integers(0, 40)), min_size=1, max_size=60))
def test_the_reservoir_median_weights_samples_with_exponential_decay(
    gaps: list[tuple[int, int]],
) -> None:
    """ExponentiallyDecayingReservoir.update(value) passes currentTimeInSeconds(): samples of one
    second weigh alike."""
    reservoir, now, samples = Reservoir(), 5 * S, []
    for gap, value in gaps:
        now += gap
        reservoir.add(now, value)
        samples.append((value, math.exp(0.75 * (now // S - 5))))
    total, reached = sum(w for _, w in samples), 0.0
    below = {}
    for value, weight in sorted(samples):
        reached += weight
        below[value] = reached / total
    median = reservoir.median()
    assert below[median] > 0.5 - 0.02
    smaller = [share for value, share in below.items() if value < median]
    assert not smaller or max(smaller) < 0.5 + 0.02


@given(
    st.lists(
        st.tuples(st.integers(0, 90 * S), st.integers(-2, 12), st.booleans()),
        min_size=1,
        max_size=60,
    )
)
def test_querying_the_median_does_not_change_later_medians(
    samples: list[tuple[int, int, bool]],
) -> None:
    asked, silent, now = Reservoir(), Reservoir(), 0
    for gap, value, ask in samples:
        now += gap
        asked.add(now, value)
        silent.add(now, value)
        if ask:
            asked.median()
    assert asked.median() == silent.median()


def test_samples_within_the_same_second_have_equal_weight() -> None:
    """currentTimeInSeconds(): by finer time the last would weigh 2.08 times a first one, and be the
    median."""
    reservoir = Reservoir()
    for at, value in ((5_000_000, 1), (5_000_001, 1), (5_990_000, 9)):
        reservoir.add(at, value)
    assert reservoir.median() == 1


def test_a_single_recent_timeout_outweighs_latency_samples_from_5_s_earlier() -> None:
    reservoir = Reservoir()
    for i in range(30):
        reservoir.add(i * S // 10, 2)
    reservoir.add(8 * S, 5000)
    assert reservoir.median() == 5000


def test_a_reservoir_survives_an_hour_between_samples() -> None:
    reservoir = Reservoir()
    reservoir.add(0, 7)
    reservoir.add(3600 * S, 3)
    assert reservoir.median() == 3 and len(reservoir.weights) == 1


def test_without_samples_simple_snitch_keeps_ring_order_and_property_file_prefers_local() -> None:
    assert snitch().order(0, [3, 0, 2]) == [3, 0, 2]
    assert snitch(nearest_first=True).order(0, [3, 0, 2], {3: 1}) == [0, 2, 3]


def test_the_dynamic_snitch_reorders_replicas_only_above_twice_the_score() -> None:
    """dynamic_snitch_badness_threshold 1.0: up to twice the score is tolerated."""
    for worse, expected in ((4, [1, 2]), (5, [2, 1])):
        s = snitch()
        s.sample(0, 1, worse)
        s.sample(0, 2, 2)
        assert s.order(S, [1, 2]) == expected


def test_a_badness_threshold_of_10_percent_demotes_a_slightly_slower_replica() -> None:
    s = snitch(badness=10)
    s.sample(0, 1, 23)
    s.sample(0, 2, 20)
    assert s.order(S, [1, 2]) == [2, 1]


def test_scores_are_updated_each_100_ms_and_forgotten_each_10_minutes() -> None:
    s = snitch()
    s.sample(10 * MS, 1, 5000)
    assert s.order(99 * MS, [1, 2]) == [1, 2]
    assert s.order(100 * MS, [1, 2]) == [2, 1]
    assert s.order(599 * S, [1, 2]) == [2, 1]
    assert s.order(600 * S, [1, 2]) == [1, 2]


def test_a_replica_without_latency_samples_scores_best() -> None:
    """DynamicEndpointSnitch: a missing score counts as 0.0."""
    s = snitch()
    s.sample(0, 1, 2)
    assert s.order(S, [1, 2]) == [2, 1]


def test_a_disabled_dynamic_snitch_keeps_the_static_order() -> None:
    s = snitch(enabled=False)
    s.sample(0, 1, 5000)
    assert s.order(S, [1, 2]) == [1, 2]


@given(st.lists(st.integers(100, 5_000_000), min_size=1, max_size=400))
def test_the_p99_estimate_is_the_histogram_bucket_of_the_exact_p99(latencies: list[int]) -> None:
    p = LatencyPercentile(2_500_000, 5 * S, 0)
    for latency in latencies:
        p.add(S, latency)
    true = sorted(latencies)[math.ceil(len(latencies) * 0.99) - 1]
    found = p.threshold(5 * S)
    assert true <= found <= true * 1.2 + 2 and found in OFFSETS


@given(
    st.lists(
        st.tuples(st.integers(0, 900 * S), st.integers(100, 5_000_000)), min_size=1, max_size=40
    )
)
def test_querying_the_percentile_does_not_change_later_percentiles(
    latencies: list[tuple[int, int]],
) -> None:
    asked, silent = (LatencyPercentile(2_500_000, 5 * S, 3 * S) for _ in range(2))
    now = 0
    for gap, latency in latencies:
        now += gap
        asked.threshold(now)
        asked.add(now, latency)
        silent.add(now, latency)
    for later in (0, S, 5 * S):
        assert silent.threshold(now + later) == asked.threshold(now + later)


def test_the_speculative_retry_threshold_starts_at_half_the_timeout_and_updates_every_5_s() -> None:
    p = LatencyPercentile(2_500_000, 5 * S, 0)
    p.add(S, 1000)
    assert p.threshold(4_999_999) == 2_500_000
    first = p.threshold(5 * S)
    assert first < 1300
    for _ in range(10):
        p.add(5 * S, 5_000_000)
    assert p.threshold(9_999_999) == first
    assert p.threshold(10 * S) >= 5 * S


@pytest.mark.parametrize(
    "age_s, weight", [(0, 1), (34, 1), (36, 2), (60, 2), (120, 4), (600, 1024)]
)
def test_latency_sample_weights_double_every_minute(age_s: int, weight: int) -> None:
    """DecayingEstimatedHistogramReservoir: round(e**(t / (60 s / ln 2)))."""
    p = LatencyPercentile(0, 5 * S, 0)
    p.add(age_s * S, 1000)
    assert p.total == weight


def test_latency_sample_weights_are_rescaled_after_half_an_hour() -> None:
    p = LatencyPercentile(0, 5 * S, 0)
    p.add(1799 * S, 1000)
    heavy = p.total
    p.add(1801 * S, 1000)
    assert heavy > 2**29 and p.total <= 3


# ---- what a driver's connecting leaves -----------------------------------------------------------
@pytest.mark.parametrize("endpoint_snitch", ["simple", "gossiping_property_file"])
@pytest.mark.parametrize("own_reads, hangs", [(3, True), (0, False)])
def test_driver_system_reads_make_a_coordinator_prefer_remote_replicas_over_itself(
    own_reads: int, hangs: bool, endpoint_snitch: str
) -> None:
    """Our own runs of 5.0.4, its snitch just reset: of three reads of system tables the
    coordinator's own score was 1 ms, its reads at ONE went to replicas across the cut until they
    timed out at 5 s, and a node cut off alone answered .19 of its clients' reads, of the .6 that it
    holds."""
    raw = {
        "past_reads": 0,
        "partitioner": "key_number",
        "num_tokens": 1,
        "endpoint_snitch": endpoint_snitch,
        "driver_own_reads": own_reads,
        "stage_latency_us": 0,
        "speculative_retry": "never",
    }
    link = FakeLink(Cassandra, 5, convert(raw, CassandraSettings))
    link.run_for(2 * S)
    snitch = link.replica(1).reads.snitch
    link.wait(link.request(1, "read", "k1", None))
    assert snitch.scores.get(1, 0) == (1 if own_reads else 0)
    link.cut([[1], [0, 2, 3, 4]])
    began = link.now
    assert link.wait(link.request(1, "read", "k1", None)).outcome == ("fail" if hangs else "ok")
    assert (link.now - began >= 5 * S) is hangs


@pytest.mark.parametrize("first, again", [("60ms", False), ("0ms", True)])
def test_a_peer_whose_first_read_was_slow_is_avoided_while_other_peers_are_faster(
    first: str, again: bool
) -> None:
    """Fresh 5.0.4 servers, asked over JMX 20 s after their start: of one peer each had 20 to 50
    latencies with a median of 0 or 1 ms, of two others one of 3 to 124 ms."""
    raw = {
        "past_reads": 0,
        "partitioner": "key_number",
        "num_tokens": 1,
        "first_read_latency_us": int(first.removesuffix("ms")) * MS,
        "stage_latency_us": 0,
        "speculative_retry": "never",
    }
    link = FakeLink(Cassandra, 5, convert(raw, CassandraSettings))
    for _ in range(60):
        link.wait(link.request(0, "read", "k1"))  # replicas 1, 2, 3, in the ring's order
        link.run_for(200 * MS)
    asked = [sum(f"0 -> {peer} ReadRequest(" in line for line in link.log) for peer in (1, 2, 3)]
    assert sum(asked) == 60
    assert sorted(asked) == [1, 1, 58] if not again else asked[0] == 60


def test_fast_coordinators_send_reads_across_a_partition_despite_a_local_replica() -> None:
    """SimpleSnitch.sortedByProximity leaves the ring's order, and DynamicEndpointSnitch scores by
    whole milliseconds: only a coordinator whose peers take longer than itself reads itself."""
    cut = {"kind": "partition", "shape": "0,1|2,3,4", "at": "5s", "for": "5s"}
    answered = {}
    for latency in ("800us", "8ms"):
        settings = {
            "replication_factor": 5,
            "past_reads": 0,
            "num_tokens": 1,
            "stage_latency": latency,
        }
        scenario = {"policy": "cassandra", "settings": settings, "faults": [cut], "duration": "10s"}
        reads = [
            op
            for op in simulate(contended(scenario), 1).history
            if op.f == "read" and 5 * S <= op.invoke < 9 * S
        ]
        answered[latency] = sum(op.type == "ok" for op in reads) / len(reads)
    assert answered["800us"] < 0.9 and answered["8ms"] > 0.99
