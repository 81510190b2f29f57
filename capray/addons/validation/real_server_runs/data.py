"""Load the measurements of the study `real_servers` from real_servers.toml.

Cassandra's reads vary between runs of one configuration, because coordinators remember earlier
reads. The snitch keeps each replica's latency until its reset every 10 min, and speculative retry
uses all latencies. Further runs of Cassandra 5.0.4 showed the following:

- The majority's read availability at ONE was 0.91 to 1.0 in the first partitions of five new
  clusters (simulated: 0.92), and 1.0 in the next partitions 45 s later (simulated: 1.0). It was
  0.73 to 0.89 in seven runs on servers that were an hour old, with the snitch reset before each
  run. The simulation gives 0.74 to 0.87 with the policy's default, `--set stage_latency=800us`. The
  recorded runs are simulated with 2 ms.
- The minority's read availability was 0.61 to 0.73 in a new cluster's first partition (simulated:
  0.76, and 0.69 to 0.87 in single trials). In a new cluster the first read from each peer is slow,
  and that peer is not used again while another peer is faster. With `--set
  first_read_latency=40ms`, the simulation gives 0.74, and 0.62 to 0.85 in single trials.
- At SERIAL, with 4 requests per second per client, two nodes were partitioned for 10 s, and then
  one of the other nodes. The read/write availability of the two sides was 0.39/0.32 (simulated:
  0.33/0.36) and 0.58/0.63 (0.59/0.61). In the second partition it was 0.86/0.84 (0.87/0.84) on the
  majority side, and the node was back after 3.6 s (3.6 s). At 20 requests per second CPU time
  matters, because slower transactions contend more. Five servers on two busy cores then served 0.6
  of the reads without any partition.
- After an earlier long partition, the failure detector needs more than 30 s to mark a node down,
  and internode_tcp_user_timeout matters. After a partition of 90 s, the cluster recovered from a
  partition of 30 s at ALL 0.6 s after the heal (simulated: 0.6 s, or 23 s without that timeout).
- The maximum staleness depends on the timing of the writes. Given the requests of a real run, the
  simulation reproduces that run's maximum staleness and number of stale reads.
"""

from typing import NamedTuple

from capray.addons.validation.real_measurements import Measurement, load_measurements

MEASUREMENTS = load_measurements("capray.addons.validation", "real_servers.toml")
LONGER_PARTITIONS = load_measurements("capray.addons.validation", "longer_partitions.toml")
REPEATED = "-again"  # The ending of the sources that hold additional runs.


class Spread(NamedTuple):
    """The median, minimum and maximum of a metric over the real runs of one system and partition."""

    median: float
    least: float
    most: float


def index_measurements(repeated: bool = False) -> dict[tuple[str, str], Measurement]:
    """Return the first measurements, or else the additional runs, by their system and variant."""
    return {
        (measurement.scenario["system"], measurement.scenario["variant"]): measurement
        for measurement in MEASUREMENTS.measurements
        if measurement.source.endswith(REPEATED) == repeated
    }


def measured_servers() -> dict[tuple[str, str], dict[str, Spread]]:
    """Return the real measurements by (system, variant) and metric. Times are in s, but p50 in ms."""
    return {
        key: {metric: Spread(*spread) for metric, spread in measurement.spreads.items()}
        for key, measurement in index_measurements().items()
    }


def repeat_measurement(system: str, variant: str, measure: str) -> tuple[int, Spread] | None:
    """Return the number and the spread of the additional real runs, or None if there were none."""
    again = index_measurements(repeated=True).get((system, variant))
    if again is None or measure not in again.values:
        return None
    return again.runs or 0, Spread(*again.spreads[measure])
