"""Histograms of latencies that can be added across batches, modelled on HdrHistogram."""

OCTAVE = 256  # Histogram buckets per doubling of latency, so a bucket is at most 0.4% wide.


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
