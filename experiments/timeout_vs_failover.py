"""How does the failure-detection timeout determine the failover time?

    python experiments/timeout_vs_failover.py

The script partitions the leader of a 3-node cluster from the other two nodes, and varies the
timeout after which they consider the leader dead. It plots the time until the majority acknowledges
a write again. The plot is drawn with plotly from the table of trials, so that you can adapt it.

The script's default engine is `actors`, so every trial runs with one Ray actor for each node, and
all messages pass through a network actor, which applies the partition. Every engine gives identical
results, and `--engine local` needs no Ray.
"""

import sys
from pathlib import Path

import plotly.express as px
import polars as pl

import capray

# Each database's policy, and the name of its failure-detection timeout.
DATABASES = {
    "etcd": ("etcd", "election_timeout"),
    "Redis Sentinel": ("redis", "down_after"),
    "MongoDB": ("mongodb", "election_timeout"),
}


def build_sweep(small: bool) -> capray.Sweep:
    """Return the trials to run: databases x timeouts x seeds."""
    variants = tuple(
        capray.Variant(
            label=f"{database}, timeout {seconds} s",
            policy=policy,
            settings={setting: f"{seconds}s"},
            shape="isolate-leader",
            about={"database": database, "timeout_s": seconds},
        )
        for database, (policy, setting) in DATABASES.items()
        for seconds in ((3, 4) if small else (3, 5, 10, 15))
    )
    return capray.Sweep(
        name="timeout-vs-failover-ci" if small else "timeout-vs-failover",
        variants=variants,
        grids=(capray.Grid(nodes=(3,), durations=("15s" if small else "45s",)),),
        seeds=1 if small else 5,
        # The partition must begin after etcd's first election, which takes up to twice the timeout.
        at_us=9_000_000 if small else 35_000_000,
        after_us=1_000_000,
        base={"workload": {"rate": 5, "keys": 5}},  # The rate is in requests per second and node.
    )


def plot_failover_time(results: capray.Results, path: Path) -> None:
    """Plot the mean failover time against the timeout, with the range over the seeds."""
    sweep, trials = results.manifest()["spec"], results.frame("failover_write")
    timeouts = pl.DataFrame([{"label": it["label"], **it["about"]} for it in sweep["variants"]])
    seconds = pl.col("failover_write") / 1e6
    # The time is null if no failover happened. A mean skips such trials, so the title counts them.
    never = trials["failover_write"].null_count()
    title = f"Failover time after the leader is isolated (mean and range, n = {sweep['seeds']})"
    title += f"<br>{never} of {len(trials)} trials never failed over" if never else ""
    means = (
        trials.join(timeouts, on="label")
        .group_by("database", "timeout_s")
        .agg(
            failover_s=seconds.mean(),
            above=seconds.max() - seconds.mean(),
            below=seconds.mean() - seconds.min(),
        )
        .sort("database", "timeout_s")
    )
    figure = px.line(
        means,
        x="timeout_s",
        y="failover_s",
        error_y="above",
        error_y_minus="below",
        color="database",
        symbol="database",
        template="simple_white",
        title=title,
        labels={
            "timeout_s": "Failure-detection timeout (s)",
            "failover_s": "Time until the first acknowledged write (s)",
            "database": "Database",
        },
    )
    figure.update_xaxes(rangemode="tozero").update_yaxes(rangemode="tozero").write_html(path)


if __name__ == "__main__":
    results = capray.run_sweep_script(build_sweep, __doc__)
    plot = results.path / "plot.html"
    plot_failover_time(results, plot)
    print("Plot:", plot, file=sys.stderr)  # With --json, standard output has only JSON.
