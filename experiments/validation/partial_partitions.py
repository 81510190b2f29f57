"""Which leader-based databases stay available in a partial network partition?

In a partial partition, some links fail although no node is down. The study applies five such
topologies for 60 s each, and places them relative to the current leader. Three topologies come from
"Omni-Paxos" by Ng, Haridi and Carbone (EuroSys 2023). Two come from "Raft does not Guarantee
Liveness in the face of Network Faults" by Howard and Abraham (2020).

In the JSON output, `published` is the outcome that these sources report, and `within` says whether
the simulation had the same outcome. An edited scenario is not compared with them. The report names
the protocol rule that decides each outcome.

To adapt a copy, edit the constants at its top.

    python experiments/validation/partial_partitions.py --scale ci --engine local
    python experiments/validation/partial_partitions.py --policy Raft ZooKeeper --shape quorum-loss --json
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.validation.partial_partition.outcomes import COLUMNS, Shape, row_of
from capray.addons.validation.partial_partition.report import QUESTION, Policy, Report
from capray.addons.validation.partial_partition.rules import (
    BOTH,
    CHECK_QUORUM,
    OMNI,
    PAPER,
    POSTGRES,
    PRE_VOTE,
    RAFT,
    SENTINEL,
    ZAB,
)
from capray.addons.validation.policy_presets import ZOOKEEPER_3_8
from capray.errors import show_us
from capray.sweep.study_framework.study import select_names
from capray.sweep.study_framework.table_rows import select_table_rows

# The deciding rules belong to these names, so rename a row that you change.
POLICIES = (
    Policy(OMNI, "omnipaxos", {}),
    Policy(PAPER, "omnipaxos", {"election": "paper"}),
    Policy(RAFT, "etcd", {"version": "3.4", "pre_vote": False, "check_quorum": False}),
    Policy(PRE_VOTE, "etcd", {"version": "3.4", "pre_vote": True, "check_quorum": False}),
    Policy(CHECK_QUORUM, "etcd", {"version": "3.4"}),
    Policy(BOTH, "etcd", {"version": "3.5"}),
    Policy(ZAB, "zookeeper", ZOOKEEPER_3_8),
    Policy(SENTINEL, "redis", {}),
    Policy(POSTGRES, "postgres", {"standby": 2, "promotion": "automatic", "rejoin": "never"}),
)
SHAPES = (
    Shape("quorum-loss", "quorum loss", 5),
    Shape("constrained-election", "constrained election", 5),
    Shape("chain", "chain", 3),
    Shape("hanging-leader", "hanging leader", 5),
    Shape("hanging-followers", "hanging followers", 5),
)
CUT_US = 60_000_000  # The Omni-Paxos artifact uses partitions of 60, 120 and 240 s.

# The workload has only evenly spaced writes, so that some writes fall into each half second in
# which a hub loses its leader.
WRITES = {"rate": 4, "read_share": 0.0, "arrivals": "even", "keys": 5}
LOAD = {"quiet_us": 2_000_000, "workload": WRITES}


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the partition topologies."""
    names = "; ".join(shape.name for shape in SHAPES)
    help_text = f"Run only these. The default is all of them: {names}."
    parser.add_argument("--shape", nargs="+", help=help_text)


def sweep_of(given: Namespace, *, policy: Sequence[str] = ()) -> Sweep:
    """Build a sweep with one variant per configuration and topology.

    Raise InputError for an unknown name.
    """
    names = select_names("shape", given.shape, [shape.name for shape in SHAPES])
    shapes = [shape for shape in SHAPES if shape.name in names]
    variants = [
        Variant(
            label=row.under(shape),
            policy=row.policy,
            settings=row.settings,
            shape=shape.name,
            about={"store": row.name, "shape": shape.name},
        )
        for shape in shapes
        for row in POLICIES
    ]
    grids = [
        Grid(
            nodes=(shape.nodes,),
            durations=(show_us(CUT_US),),
            labels=tuple(variant.label for variant in variants if variant.shape == shape.name),
        )
        for shape in shapes
    ]
    sweep = Sweep(
        name="partial-partitions",
        variants=tuple(variants),
        grids=tuple(grids),
        at_us=10_000_000,
        after_us=10_000_000,
        base=LOAD,
    )
    return select_table_rows(sweep, policy)


REPORT = Report(policies=POLICIES, shapes=SHAPES, partition_us=CUT_US)
STUDY = Study(
    question=QUESTION,
    sweep=sweep_of,
    options=options,
    fixed={
        "durations": "the outcomes and their explanations are defined for a partition of 60 s",
        "nodes": "each topology has the size that its paper gives it",
    },
    row_of=row_of,
    answers=REPORT.answers,
    page=REPORT.page,
    seeds={"ci": 1, "default": 10, "full": 50},
    columns=COLUMNS,
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
