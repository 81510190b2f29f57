"""Which mechanisms make Cassandra's replicas converge after a network partition?

The study turns hinted handoff, read repair and anti-entropy repair on and off in all combinations.
It also tries hint windows that are too short.

Both sides of the partition accept writes at ONE. Reads use QUORUM, because a read at ONE contacts
one replica and finds no mismatch to repair. Five nodes hold three replicas of each of 60 keys. Key
popularity is Zipfian, so hot keys are read and written again after the heal but cold keys are not.
Clients continue for 20 s after the heal. After a quiet period, every node reads every key.

A trial has converged if no replica was behind any more before those final reads (the metric
`convergence` of docs/measures.md). The final reads do not count, because they trigger read
repair. `divergence_final` is the fraction of (key, replica pair) combinations that differ even
after the final reads, and `stale_reads_final` counts the stale final reads. Anti-entropy repair
converges in about one interval. The study runs it every 20 s, whereas operators usually run it
weekly. To adapt a copy, edit the constants at its top.

    python experiments/repair_ablation.py --scale ci --engine local
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from itertools import product
from typing import Any

from msgspec.structs import replace

from capray import (
    Grid,
    Study,
    Sweep,
    Variant,
    duration_us,
    run_sweep_script,
)
from capray.addons.builtin_studies.repair_ablation import (
    FIRST,
    NOTHING,
    Report,
    invalid_value,
    only_value,
)
from capray.replica import SECOND

HINTS = "hints"
READ_REPAIR = "read repair"
ANTI_ENTROPY = "anti-entropy"
PARTS = (HINTS, READ_REPAIR, ANTI_ENTROPY)
WINDOWS = {
    "ci": ("10s", "3h"),
    "default": ("5s", "15s", "30s", "60s", "3h"),
    "full": ("2s", "5s", "10s", "15s", "30s", "60s", "120s", "300s", "3h"),
}
REPLICAS = 3
LEVELS = {"write_consistency": "ONE", "read_consistency": "QUORUM"}
NODES = 5
PARTITION = "majority"  # This topology separates the largest minority from the other nodes.
CUTS = {
    "ci": ("20s", "60s"),
    "default": ("2s", "10s", "20s", "60s", "120s"),
    "full": ("1s", "2s", "5s", "10s", "20s", "43s", "60s", "90s", "120s", "300s"),
}
WORKLOAD = {"rate": 4, "keys": 60, "key_distribution": "zipfian", "read_share": 0.7}
# Clients continue for AFTER_US after the heal, and the final reads follow QUIET_US later.
AFTER_US, QUIET_US = 20_000_000, 60_000_000
WATCHED_S = (AFTER_US + QUIET_US) // SECOND  # The time from the heal to the final reads.


def options(parser: ArgumentParser) -> None:
    """Add the options for the hint windows and the repair interval."""
    help_text = (
        "A hint window to test. Repeat the option for several values. The default depends on "
        "--scale."
    )
    parser.add_argument("--window", action="append", default=[], help=help_text)
    parser.add_argument(
        "--repair-every",
        default="20s",
        help="The interval of anti-entropy repair in the variants that use it.",
    )


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = (NODES,)
) -> Sweep:
    """Build a sweep of all combinations of the mechanisms, and of hints alone with each window.

    Raise InputError for an invalid duration or size.
    """
    size = only_value("nodes", nodes, "the figures compare the mechanisms in one cluster")
    if size < REPLICAS:
        raise invalid_value("nodes", size, f"at least {REPLICAS}, which is the replication factor")
    cuts = tuple(durations) or CUTS[given.scale]
    windows = tuple(given.window) or WINDOWS[given.scale]
    every = given.repair_every
    for field, lengths in (("durations", cuts), ("window", windows), ("repair_every", (every,))):
        for length in lengths:
            if not duration_us(length, field):
                raise invalid_value(field, length, "a duration above 0")
    combinations = (
        tuple(part for part, on in zip(PARTS, switches) if on)
        for switches in product((False, True), repeat=3)
    )
    return Sweep(
        name="repair-ablation",
        variants=(
            *(variant(" + ".join(parts) or NOTHING, parts, every) for parts in combinations),
            *(
                replace(
                    variant(f"hint window {length}", (HINTS,), every, max_hint_window=length),
                    about={"window": length, "mechanisms": [HINTS]},
                )
                for length in windows
            ),
        ),
        grids=(Grid(nodes=(size,), durations=cuts),),
        after_us=AFTER_US,
        base={"quiet_us": QUIET_US, "workload": WORKLOAD},
    )


def variant(label: str, parts: Sequence[str], repair_every: str, **more: Any) -> Variant:
    """Build a Cassandra variant in which only the repair mechanisms in `parts` are enabled."""
    settings = {
        **LEVELS,
        "replication_factor": REPLICAS,
        "hinted_handoff": HINTS in parts,
        "read_repair": "blocking" if READ_REPAIR in parts else "none",
        "anti_entropy_interval": repair_every if ANTI_ENTROPY in parts else "0s",
    }
    return Variant(
        label=label,
        policy="cassandra",
        settings={**settings, **more},
        shape=PARTITION,
        about={"mechanisms": list(parts)},
    )


REPORT = Report(watched_s=WATCHED_S)
STUDY = Study(
    question="Which mechanisms make Cassandra's replicas converge after a network partition?",
    sweep=sweep_of,
    options=options,
    answers=REPORT.answers,
    page=REPORT.page,
    seeds={"ci": 6, "default": 5, "full": 30},
    columns=(*FIRST, "label", "cut", "trials"),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
