"""The main job's question on latencies fitted to production stores, and on partitions as long as
the field's.

Links: the fits of Bailis et al. (PBS, VLDB 2012) to LinkedIn's and Yammer's stores and to a
wide-area one. Durations: 43 s and 90 s (GitHub 2018, 2012), and repair times drawn from the
lognormal fit of software-related isolating partitions in CENIC (Turner et al. 2010: median 2.7
min).

    python experiments/production_latency.py --links ymmr wan --scale ci
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from typing import Any

from capray.plain_tables import parse_named_entries
from capray.scenario.links import LINKS
from capray.scenario.policy_presets import ONE, QUORUM
from capray.studies.framework.study import Study
from capray.sweep.grid import Grid, Sweep, Variant

STORES: tuple[tuple[str, str, dict[str, Any], str], ...] = (
    ("cassandra ONE", "cassandra", {**ONE, "replication_factor": "nodes"}, "majority"),
    ("cassandra QUORUM", "cassandra", {**QUORUM, "replication_factor": "nodes"}, "majority"),
    ("zookeeper", "zookeeper", {}, "leader-minority"),
    ("rdbms", "rdbms", {}, "leader-minority"),
)
_NOTES = """
cassandra ONE: Theory, AP: both sides go on, their reads go stale, writes conflict, and after heal
  the replicas come together. Reads sent across the cut hang until the other side is convicted, some
  20 s after the cut.
cassandra QUORUM: Theory, CP: the minority has no quorum and answers nothing; the majority goes on,
  its reads only once they are no longer sent across the cut. Never stale.
zookeeper: Theory, CP, the leader in the minority: nobody notices for syncLimit x tickTime = 10 s,
  so writes stop on both sides; then the majority elects a leader and serves, and the minority
  refuses. The longer the cut, the later the minority returns after heal: retransmission time-outs
  have doubled.
rdbms: Theory, CA, the server in the minority: only its side is answered, however many are on the
  other.
all: The link shows in how long a healthy answer takes (latency_p50, latency_p99 of the trials
  without a cut), hardly in who is answered during a cut of tens of seconds.
"""
NOTES = dict(parse_named_entries(_NOTES))
LINKS_OF = {
    "ci": ("lnkd-disk", "ymmr"),
    "default": ("lnkd-ssd", "lnkd-disk", "ymmr", "wan"),
    "full": ("lnkd-ssd", "lnkd-disk", "ymmr", "wan", "wan-3dc"),
}
DURATIONS = {
    "ci": ("0s", "43s"),
    "default": ("0s", "43s", "90s", "cenic-software"),
    "full": ("0s", "43s", "90s", "cenic-software", "incidents"),
}
RATE = {"ci": 1.0, "default": 1.0, "full": 2.0}


def options(parser: ArgumentParser) -> None:
    """The links, the cuts, the size."""
    parser.add_argument("--links", nargs="+", choices=sorted(LINKS), default=None)
    parser.add_argument("--durations", nargs="+", help="with units, or cenic-software, incidents")
    parser.add_argument("--nodes", type=int, default=5)


def sweep_of(given: Namespace) -> Sweep:
    """Every store on every link."""
    grid = Grid(
        nodes=(given.nodes,),
        durations=tuple(given.durations or DURATIONS[given.scale]),
        base={"workload": {"rate": RATE[given.scale], "keys": 5}},
    )
    return Sweep(
        name="production-latency",
        variants=tuple(
            Variant(
                label=f"{label}, {link}",
                policy=policy,
                settings=settings,
                shape=shape,
                base={"link": link},
                note=f"{NOTES[label]} {NOTES['all']}",
            )
            for link in given.links or LINKS_OF[given.scale]
            for label, policy, settings, shape in STORES
        ),
        grids=(grid,),
    )


STUDY = Study(
    question="What do stores give up on the latencies and in the cuts of production?",
    sweep=sweep_of,
    options=options,
    seeds={"ci": 3, "default": 8, "full": 40},
)
