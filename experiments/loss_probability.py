"""How long must a network partition last before a database loses acknowledged writes?

    python experiments/loss_probability.py --engine local

The script takes the five configurations that lose writes in the main experiment, with the same
partition and workload, and runs 16 seeds at every whole second around each one's failover. It plots
the fraction of the trials that lost a write. The answer depends on the seed, because a database's
timers and TCP's retransmissions are at a random phase when the partition begins.

Every engine gives identical results. `--engine local` takes about 7 minutes of CPU time, and the
default engine, which makes every node a Ray actor, takes several times as long.
"""

import sys

import polars as pl

import capray
from capray.report.curves import ALL_LOST_WRITES, Curves, Metric, build_curves
from capray.report.figures.static.curves_svg import draw_curves_svg
from capray.report.pages.sweep_page import add_display_names
from capray.report.plot_series import normalize_rows
from capray.report.prose.unsettled_trials import GROWTH_NOTE
from capray.studies.partition_sweep import SET_UPS
from capray.theme import bracket_qualifier, join_names

TITLE = "Probability that a network partition loses an acknowledged write"
LOST_A_WRITE = Metric("lost_a_write", "Trials that lost a write", "% of trials", "share")
# The shortest and the longest partition of each configuration, in seconds. Each range begins where
# no seed loses a write, and ends where the fraction of such seeds has stopped growing.
RANGES = {
    "kafka, leader confirms": (5, 10),
    "mongodb, w=1": (8, 21),
    "mysql, semisync": (13, 17),
    "patroni, primary in minority": (19, 35),
    "redis": (24, 34),
}
CONFIGURATIONS = {variant.label: variant for variant in SET_UPS if variant.label in RANGES}


def build_sweep(small: bool) -> capray.Sweep:
    """Return the trials to run: each configuration x its own partition durations x seeds."""
    ranges = {"mysql, semisync": (14, 16)} if small else RANGES
    return capray.Sweep(
        name="loss-probability-ci" if small else "loss-probability",
        variants=tuple(CONFIGURATIONS[label] for label in ranges),
        grids=tuple(
            capray.Grid(
                nodes=(5,),
                durations=tuple(f"{seconds}s" for seconds in range(shortest, longest + 1)),
                labels=(label,),
            )
            for label, (shortest, longest) in ranges.items()
        ),
        seeds=1 if small else 16,
        after="20s",
        base={"workload": {"rate": 5, "keys": 5}},  # The rate is in requests per second and node.
    )


def answer(trials: pl.DataFrame) -> str:
    """Give each configuration's shortest partition in which any trial lost a write."""
    lossy = trials.filter(pl.col("lost_writes") > 0).group_by("label").min()
    firsts = [
        f"{duration_us / 1e6:g} s for {name}"
        for duration_us, label in sorted(lossy.select("duration_us", "label").rows())
        for name in [bracket_qualifier(CONFIGURATIONS[label].name)]
    ]
    if not firsts:
        return "No trial lost an acknowledged write."
    ends = join_names(list(dict.fromkeys([firsts[0], firsts[-1]])))
    others = f" The others lie in between, with {join_names(firsts[1:-1])}." if firsts[2:] else ""
    return f"The shortest partition that lost a write lasted {ends}.{others}"


def loss_curves(results: capray.Results) -> Curves:
    """Return the fraction of trials that lost a write against the duration of the partition."""
    rows = [row | {LOST_A_WRITE.column: row["lost_writes"] > 0} for row in results.ordered()]
    named = normalize_rows(add_display_names(rows, results.manifest()))
    # capray does not know that our metric shows the losses, so its own caption would list them.
    caption = build_curves(named, results.manifest(), [ALL_LOST_WRITES]).caption
    caption = caption.replace(f" {GROWTH_NOTE}", "")  # This figure has no such marks.
    if at_risk := sum(bool(row.get("unsettled_loss")) for row in rows if not row["lost_writes"]):
        caption += (
            f" The fractions are lower bounds, because {at_risk} of the trials without a loss"
            " had not settled."
        )
    return build_curves(named, results.manifest(), [LOST_A_WRITE], TITLE)._replace(caption=caption)


def draw_plot(results: capray.Results) -> str:
    """Return the figure as SVG."""
    return draw_curves_svg(loss_curves(results))


if __name__ == "__main__":
    results = capray.run_sweep_script(build_sweep, __doc__)
    print(answer(results.frame()), file=sys.stderr)
    (results.path / "plot.svg").write_text(draw_plot(results), encoding="utf-8")
    print("Plot:", results.path / "plot.svg", file=sys.stderr)
