"""How do databases behave with the latencies and partition durations that were measured in
production?

The study runs the nine-database sweep with latency distributions that Bailis et
al. (PBS, VLDB 2012) fitted to databases at LinkedIn and Yammer and to a wide-area network. The
partitions last 43 s and 90 s, as in GitHub's incidents of 2018 and 2012. Further durations are
sampled from a lognormal fit of the repair times of software-related partitions in the CENIC network
(Turner et al. 2010, median 2.7 min). `--durations` also accepts the distributions `cenic-software`
and `incidents`.

To adapt a copy, edit the constants at its top.

    python experiments/production_latency.py --links ymmr wan --scale ci
"""

import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from typing import Any

from capray import Grid, Study, Sweep, Variant, plot_curves, run_sweep_script
from capray.addons.builtin_studies.production_latency import LINKS, ONE, QUORUM, answer, table

# Each configuration has a name, a policy, its settings and the partition's topology.
STORES: tuple[tuple[str, str, dict[str, Any], str], ...] = (
    ("cassandra ONE", "cassandra", {**ONE, "replication_factor": "nodes"}, "majority"),
    ("cassandra QUORUM", "cassandra", {**QUORUM, "replication_factor": "nodes"}, "majority"),
    ("zookeeper", "zookeeper", {}, "leader-minority"),
    ("rdbms", "rdbms", {}, "leader-minority"),
)
LINKS_OF = {
    "ci": ("lnkd-disk", "ymmr"),
    "default": ("lnkd-ssd", "lnkd-disk", "ymmr", "wan"),
    "full": ("lnkd-ssd", "lnkd-disk", "ymmr", "wan", "wan-3dc"),
}
NODES = 5
DURATIONS = {
    "ci": ("0s", "43s"),
    "default": ("0s", "43s", "90s", "cenic-software"),
    "full": ("0s", "43s", "90s", "cenic-software", "incidents"),
}
RATE = {"ci": 1.0, "default": 1.0, "full": 2.0}  # The requests per second and node.
KEYS = 5
NOTES = {
    "cassandra ONE": (
        "Theory predicts AP. Both sides stay available, reads become stale, and writes conflict. "
        "The replicas converge after the partition heals. Reads that are sent across the "
        "partition time out until the failure detector marks the other side down, after about 20 "
        "s."
    ),
    "cassandra QUORUM": (
        "Theory predicts CP. The minority has no quorum and is unavailable. The majority keeps "
        "accepting writes, but its reads all succeed only once they are no longer sent across "
        "the partition. No read is stale."
    ),
    "zookeeper": (
        "Theory predicts CP. The leader is in the minority. No server detects the partition for "
        "syncLimit x tickTime = 10 s, so writes stop on both sides. The majority then elects a "
        "leader and recovers, and the minority rejects requests. After a longer partition the "
        "minority recovers later, because TCP's retransmission timeouts have doubled more often."
    ),
    "rdbms": (
        "Theory predicts CA. The server is in the minority, and only the clients on its side are "
        "served, however many clients are on the other side."
    ),
    "all": (
        "The metrics latency_p50 and latency_p99 of the trials without a partition show how the "
        "link affects a healthy cluster."
    ),
}


def options(parser: ArgumentParser) -> None:
    """Add the option for the links."""
    help_text = "The link presets to use. The default depends on --scale."
    parser.add_argument("--links", nargs="+", choices=sorted(LINKS), default=None, help=help_text)


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = (NODES,)
) -> Sweep:
    """Build a sweep that runs the configurations in `STORES` on each selected link preset."""
    grid = Grid(
        nodes=tuple(nodes),
        durations=tuple(durations or DURATIONS[given.scale]),
        base={"workload": {"rate": RATE[given.scale], "keys": KEYS}},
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
                about={"database": label, "link": link},
                note=f"{NOTES.get(label, '')} {NOTES['all']}".lstrip(),
            )
            for link in given.links or LINKS_OF[given.scale]
            for label, policy, settings, shape in STORES
        ),
        grids=(grid,),
    )


STUDY = Study(
    question="How do databases behave with production latencies and partition durations?",
    sweep=sweep_of,
    options=options,
    answer=answer,
    table=table,
    seeds={"ci": 3, "default": 8, "full": 40},
)

if __name__ == "__main__":
    finished = run_sweep_script(STUDY, __doc__)
    print("Plot:", plot_curves(finished, finished.path / "plot.html"), file=sys.stderr)
