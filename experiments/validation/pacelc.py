"""How much latency does consistency cost in a healthy network, and what happens in a partition
(PACELC)?

The study makes two measurements for each configuration.

1. Every link has the same constant one-way delay d, disks take no time, and d is varied. The study
fits the slope of the median latency against d, for reads and for writes, at the leader and at other
nodes. It compares each slope with the number of consecutive messages that the protocol needs
(capray/addons/validation/pacelc/trials.py). In a sequentially consistent database, a read and a write
together take at least d (Lipton and Sandberg 1988).

2. Links take 10 ms + Exp(1 ms). The study reports the median latency of the healthy cluster, and
the availability and the fraction of stale reads during a network partition of 20 s. The partition
puts the leader (or node 0) and one other node in the minority (Abadi 2012).

In the JSON output, `published` is the slope that the protocol implies, or Abadi's PACELC class, and
`expected_from` tells them apart. `within` allows a slope to differ by 0.1 d.

To adapt a copy, edit the constants at its top.

    python experiments/validation/pacelc.py --scale ci --engine local
    python experiments/validation/pacelc.py --policy etcd "etcd lease reads" --delay 1ms 10ms 50ms --json
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from typing import Any

from capray import Grid, Study, Sweep, Variant, duration_us, run_sweep_script
from capray.addons.validation.pacelc.report import PlaneSetup, Report
from capray.addons.validation.pacelc.trials import (
    AT_US,
    CUT,
    HEALTHY,
    MARK,
    NODES,
    PATTERNS,
    answers,
    row_of,
)
from capray.errors import invalid_value
from capray.sweep.study_framework.table_rows import select_table_rows

# PATTERNS has each configuration's settings, beside the latencies that its protocol implies with five
# nodes. To add a configuration, append a MessagePattern to CONFIGURATIONS.
COMPARED = (
    *("one server", "zookeeper", "zookeeper sync", "etcd", "etcd lease reads", "etcd serializable"),
    *("cassandra ONE", "cassandra QUORUM", "cassandra SERIAL"),
    *("dynamo, merging", "dynamo, last write wins", "redis"),
    *(
        "postgres, asynchronous standby",
        "postgres, synchronous standby",
        "crdt",
        "abd",
        "write-all",
    ),
)
CONFIGURATIONS = [{it.name: it for it in PATTERNS}[name] for name in COMPARED]
# The first measurement varies a constant one-way delay.
DELAYS = {
    "ci": ("2ms", "10ms", "40ms"),
    "default": ("1ms", "2ms", "5ms", "10ms", "20ms", "50ms"),
    "full": ("1ms", "2ms", "3ms", "5ms", "7ms", "10ms", "15ms", "20ms", "30ms", "40ms", "50ms"),
}
# The request rate is so low that the median operation overlaps no other operation. This matters
# because a ZooKeeper sync waits for outstanding proposals, which it would usually find at 20
# requests per second and a delay of 50 ms.
SLOPES: dict[str, Any] = {
    "disk": "memory",
    "quiet_us": 1_000_000,
    "workload": {"rate": 1, "keys": 100},
    "faults": [MARK],
}
# The second measurement has links with jitter, once with a partition and once without.
SETUP = PlaneSetup(floor_ms=10, jitter_ms=1, topology="leader-minority", partition_s=20)
CUT_AT_US, CUT_US = 8_000_000, round(SETUP.partition_s * 1_000_000)
JITTER = {"shape": "exponential", "mean_us": round(SETUP.jitter_ms * 1000)}
PLANE: dict[str, Any] = {
    "link": {"floor_us": round(SETUP.floor_ms * 1000), "latency": JITTER},
    "workload": {"rate": 5, "keys": 5},
}
# SERIAL takes 6 d, and that time must fit into the clients' timeout of 1 s twice.
LONGEST_US = 50_000


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the delays."""
    help_text = (
        "Two or more one-way delays with units, for example 1ms 10ms. The default depends on "
        "--scale."
    )
    parser.add_argument("--delay", nargs="+", help=help_text)


def sweep_of(given: Namespace, *, policy: Sequence[str] = ()) -> Sweep:
    """Build the sweep of the PACELC study for the selected configurations.

    Each configuration runs without a partition at every constant delay. It also runs on links of
    about 10 ms, both with and without a network partition. Raise InputError for an unknown
    configuration or an invalid delay.
    """
    delays = list(dict.fromkeys(given.delay or DELAYS[given.scale]))
    for delay in delays:
        if not 0 < duration_us(delay, "delay") <= LONGEST_US:
            raise invalid_value("delay", delay, "a duration above 0 and up to 50ms")
    if len(set(map(duration_us, delays))) < 2:
        raise invalid_value("delay", " ".join(delays), "at least two different delays")
    cut = {"kind": "partition", "shape": SETUP.topology, "at_us": CUT_AT_US, "for_us": CUT_US}
    parts = {
        delay: {
            **SLOPES,
            "link": {"latency": {"shape": "constant", "value_us": duration_us(delay)}},
        }
        for delay in delays
    }
    parts[HEALTHY] = {**PLANE, "faults": [MARK]}
    parts[CUT] = {**PLANE, "faults": [MARK, cut], "until_settled": True}
    variants = [
        Variant(
            label=pattern.under(part),
            policy=pattern.policy,
            settings=pattern.settings,
            shape="none",
            base=base,
            note=pattern.why,
            about={"store": pattern.name, "part": part},
        )
        for pattern in CONFIGURATIONS
        for part, base in parts.items()
    ]
    sweep = Sweep(
        name="pacelc",
        variants=tuple(variants),
        grids=(Grid(nodes=(NODES,), durations=("0s",)),),
        at_us=AT_US,
        after_us=CUT_AT_US + CUT_US + 5_000_000 - AT_US,
    )
    return select_table_rows(sweep, policy)


REPORT = Report(patterns=CONFIGURATIONS, setup=SETUP)
QUESTION = "How much latency does consistency cost in a healthy network?"
STUDY = Study(
    question=QUESTION,
    sweep=sweep_of,
    options=options,
    fixed={
        "durations": "the question is about a healthy network, whose latency --delay varies",
        "nodes": "the expected numbers of messages are counted for five replicas",
    },
    row_of=row_of,
    answers=lambda sweep, rows: answers(rows, CONFIGURATIONS),
    page=REPORT.page,
    seeds={"ci": 3, "default": 8, "full": 30},
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
