"""Is MongoDB CP or AP? The answer depends on the write concern and the read concern.

The primary and one secondary of a five-member replica set are partitioned from the majority for 60
s, under four combinations of write concern and read concern. `--durations` and `--nodes` change
this comparison, and leave out the real measurements unless `--only` names them.

The study also repeats failover measurements of real replica sets, both our own and published ones.
In the JSON output, `within` says whether the real value agrees with the simulated trials under the
rule in docs/validation.md. If it does not, `why` gives the cause if it is known.

To adapt a copy, edit the constants at its top.

    python experiments/mongodb.py --scale ci --engine local
    python experiments/mongodb.py --only ours --json
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from itertools import product

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.builtin_studies.mongodb import (
    AT_S,
    MEASURES,
    REAL,
    SOURCES,
    ConcernConfig,
    Report,
    invalid_value,
    partition_seconds,
    repeat_real_run,
    require_two_sides,
    row_of,
)
from capray.replica import SECOND

CHOICES = (
    ConcernConfig(1, "local", "primary", "AP until the old primary steps down"),
    ConcernConfig(
        "majority", "local", "primary", "CP for writes, but reads may be rolled back (the default)"
    ),
    ConcernConfig("majority", "majority", "nearest", "CP for writes, AP for reads"),
    ConcernConfig("majority", "linearizable", "primary", "CP"),
)
NODES = 5

PARTITION = "leader-minority"
PARTITION_TEXT = "The primary is on the minority side of a network partition"
CUT_S, AFTER_S = 60, 25  # The partition's duration, and how long the clients continue after it.
WORKLOAD = {"rate": 5, "keys": 5}  # The workload of the nine-database sweep.
QUESTION = "question"


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the parts of the study."""
    parser.add_argument(
        "--only",
        nargs="+",
        help=(
            f"Run only these parts. `{QUESTION}` is the comparison of write and read "
            f"concerns, and {', '.join(SOURCES)} are sources of real measurements. The "
            "default is all parts, or question and real-rock at scale ci."
        ),
    )


def concern_variant(choice: ConcernConfig) -> Variant:
    """Return the configuration with one combination of concerns."""
    settings = dict(zip(("w", "read_concern", "read_preference"), choice))
    return Variant(
        label=choice.name,
        policy="mongodb",
        settings=settings,
        shape=PARTITION,
        base={"workload": WORKLOAD},
    )


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = ()
) -> Sweep:
    """Build a sweep of the selected parts of the MongoDB study: the four combinations of write
    concern and read concern, and the measurements of real replica sets.
    """
    parts = (QUESTION, *SOURCES)
    stock = (QUESTION, "real-rock") if given.scale == "ci" else parts
    only = given.only or ((QUESTION,) if durations or nodes else stock)
    for name in only:
        if name not in parts:
            raise invalid_value("only", name, f"one of {', '.join(parts)}")
    if (durations or nodes) and QUESTION not in only:
        accepted = f"{QUESTION}, because --durations and --nodes cannot change a real measurement"
        raise invalid_value("only", " ".join(only), accepted)
    require_two_sides(nodes)
    choices = CHOICES if QUESTION in only else ()
    reals = [real for real in REAL if real.source in only]
    lengths = list(map(partition_seconds, durations)) or [float(CUT_S)]
    sizes = {
        size: [choice.name for choice in choices]
        for size in product(nodes or [NODES], lengths)
        if choices
    }
    for real in reals:
        size = 5 if real.fault == "two" else 3, real.lasts_s + 1
        sizes.setdefault(size, []).append(real.name)
    return Sweep(
        name="mongodb",
        variants=(*map(concern_variant, choices), *map(repeat_real_run, reals)),
        grids=tuple(
            Grid(nodes=(count,), durations=(f"{lasts}s",), labels=tuple(labels))
            for (count, lasts), labels in sizes.items()
        ),
        at_us=AT_S * SECOND,
        after_us=AFTER_S * SECOND,
    )


REPORT = Report(choices=CHOICES, partition_text=PARTITION_TEXT)
STUDY = Study(
    question="Is MongoDB CP or AP?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    titles=MEASURES,
    answers=REPORT.answers,
    page=REPORT.page,
    seeds={"ci": 2, "default": 16, "full": 16},
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
