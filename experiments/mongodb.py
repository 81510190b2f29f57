"""Is MongoDB CP or AP? The answer depends on the write concern and the read concern.

    python experiments/mongodb.py --scale ci --engine local

The primary and one secondary of a five-member replica set are partitioned from the majority for 60
s, under four combinations of write concern and read concern. An election begins after 10 s, so a
partition of less than 20 s sees hardly any request after the failover.

`capray experiment real_mongodb` compares the model with real replica sets. To adapt a copy, edit the
constants at its top.
"""

import sys
from argparse import Namespace

import polars as pl

import capray

# Each configuration has a write concern, a read concern and a read preference.
CONCERNS = {
    "w: 1, read local": (1, "local", "primary"),
    "w: majority, read local": ("majority", "local", "primary"),
    "w: majority, read majority, from any member": ("majority", "majority", "nearest"),
    "w: majority, read linearizable": ("majority", "linearizable", "primary"),
}
WORKLOAD = {"rate": 5, "keys": 5}  # The workload of the nine-database sweep.
AVAILABLE = 0.95  # A side is available if it serves this fraction of its reads and of its writes.
SHORTEST_CONCLUSIVE_S = 20
WRITES, READS = "availability_during_minority_write", "availability_during_minority_read"
METRICS = {
    "linearizable": "Linearizable trials",
    "lost_writes": "Lost writes",
    "provably_stale_read_fraction_during": "Stale reads",
    WRITES: "Minority's writes served",
    READS: "Minority's reads served",
    "write_outage": "Write outage",
}


def build_sweep(options: Namespace, *, nodes=(5,), durations=("60s",)) -> capray.Sweep:
    """Return the trials to run: concerns x cluster sizes x partition durations."""
    if min(nodes) < 3:
        raise capray.InputError(f"nodes: {min(nodes)} is not accepted; it takes at least 3")
    for duration in durations:
        if not capray.duration_us(duration, "durations"):
            raise capray.InputError(
                f"durations: {duration!r} is not accepted; it takes a duration above 0"
            )
    variants = [
        capray.Variant(
            label=label,
            policy="mongodb",
            settings=dict(zip(("w", "read_concern", "read_preference"), concerns)),
            shape="leader-minority",
        )
        for label, concerns in CONCERNS.items()
    ]
    return capray.Sweep(
        name="mongodb",
        variants=variants,
        nodes=nodes,
        durations=durations,
        at="10s",
        after="25s",
        base={"workload": WORKLOAD},
    )


def classify(means: pl.DataFrame) -> str:
    """Return the class of the CAP theorem that the means of one configuration prove, and why."""
    verdicts = means.filter(metric="linearizable")
    served = means.filter(pl.col("metric").is_in([WRITES, READS]))["mean"]
    is_violated, is_unavailable = (verdicts["mean"] < 1).any(), (served < AVAILABLE).any()
    if is_violated and is_unavailable:
        return "neither CP nor AP (not linearizable, and its minority was unavailable)"
    if is_violated and not served.has_nulls():
        return "AP (available on the minority side, but not linearizable)"
    is_long = means["duration_s"].max() >= SHORTEST_CONCLUSIVE_S
    if is_unavailable and is_long and len(verdicts.filter(mean=1, omitted=0)) == len(verdicts):
        return "CP (linearizable in every trial, and unavailable on the minority side)"
    return "of no class that these trials can show"


def answer(results: capray.Results) -> str:
    """Say with which configurations MongoDB was CP, AP or neither."""
    labels: dict[str, list[str]] = {}
    for own in results.summary("linearizable", WRITES, READS).partition_by("label"):
        labels.setdefault(classify(own), []).append(f'"{own["label"][0]}"')
    return "\n".join(f"MongoDB was {kind} with {' or '.join(it)}." for kind, it in labels.items())


def table(results: capray.Results) -> pl.DataFrame:
    """Return the mean of each metric at each point."""
    means = results.summary(*METRICS)
    varied = [axis for axis in ("nodes", "duration") if means[axis].n_unique() > 1]
    cells = means.pivot("metric", index=["label", *varied], values="text")
    return cells.rename({"label": "Configuration"} | METRICS)


STUDY = capray.Study(
    question="Is MongoDB CP or AP?",
    sweep=build_sweep,
    answer=answer,
    table=table,
    seeds={"ci": 2, "default": 16, "full": 16},
)

if __name__ == "__main__":
    results = capray.run_sweep_script(STUDY, __doc__)
    plot = results.path / "plot.html"
    capray.plot_curves(results, plot, metrics=list(METRICS), title=STUDY.question)
    print("Plot:", plot, file=sys.stderr)
