"""How do hinted handoff and read repair make Cassandra's replicas converge after a partition?

    python experiments/cassandra_repair.py

The script splits 5 nodes into groups of 2 and 3, and turns each mechanism on and off. Every node
stores every key. Each of 40 keys is written once during the partition, at consistency level ONE, so
one side misses that write. Nothing is written after the partition heals, because a new write would
bring a key's replicas together and hide whether a mechanism did. Clients read at QUORUM throughout,
because a read at ONE asks a single replica and so finds nothing to repair. The clients stop
60 s after the heal. `capray experiment repair_ablation` adds anti-entropy repair and hint windows.

The script's default engine is `actors`, so every trial runs with one Ray actor for each node, and
all messages pass through a network actor, which applies the partition. Every engine gives identical
results, and `--engine local` needs no Ray.
"""

import sys

import polars as pl

import capray

NODES, KEYS, START_US = 5, 40, 2_000_000
TITLE = f"Repair of {KEYS} keys that were written during a network partition"
METRICS = ["convergence", "stale_read_fraction_after"]
# For each configuration, whether it has hinted handoff and whether it has read repair.
MECHANISMS = {
    "Hints and read repair": (True, True),
    "Hints only": (True, False),
    "Read repair only": (False, True),
    "Neither": (False, False),
}


def cassandra(label: str, hints: bool, read_repair: bool) -> capray.Variant:
    """Return Cassandra with the given repair mechanisms."""
    settings = {
        "replication_factor": NODES,
        "write_consistency": "ONE",
        "read_consistency": "QUORUM",
        "hinted_handoff": hints,
        "read_repair": "blocking" if read_repair else "none",
    }
    return capray.Variant(label=label, policy="cassandra", settings=settings)


def writes_during(seconds: int) -> list[dict]:
    """Return one write for each key, spread evenly over the nodes and the partition."""
    step_us = seconds * 1_000_000 // (KEYS + 1)
    return [
        {
            "at_us": START_US + (key + 1) * step_us,
            "node": key % NODES,
            "f": "write",
            "key": f"k{key}",
            "value": "new",
        }
        for key in range(KEYS)
    ]


def build_sweep(small: bool) -> capray.Sweep:
    """Return the trials to run: mechanisms x partition durations x seeds."""
    # Each duration has its own grid, because the times of the writes depend on it.
    grids = tuple(
        capray.Grid(
            nodes=(NODES,), durations=(f"{seconds}s",), base={"requests": writes_during(seconds)}
        )
        for seconds in ((3, 5) if small else (5, 10, 20, 40))
    )
    return capray.Sweep(
        name="cassandra-repair-ci" if small else "cassandra-repair",
        variants=tuple(cassandra(label, *both) for label, both in MECHANISMS.items()),
        grids=grids,
        seeds=1 if small else 3,
        at_us=START_US,
        after="2s" if small else "60s",
        base={"workload": {"rate": 5, "keys": KEYS, "read_share": 1}},
    )


def answer(trials: pl.DataFrame) -> str:
    """Say how many trials converged with each mechanism, how fast, and how many reads were stale."""
    counts, stale = [], []
    for label in MECHANISMS:
        own = trials.filter(label=label)
        converged = own["convergence"].count()  # The time is null if a trial did not converge.
        counts.append(f"{converged} of {len(own)} trials with {label.lower()}")
        stale.append(f"{own['stale_read_fraction_after'].mean():.1%} with {label.lower()}")
    sentences = [f"Replicas converged in {counts[0]}, and in {counts[-1]}."]
    if others := counts[1:-1]:
        sentences.append(f"They converged in {', and in '.join(others)}.")
    if longest_us := trials["convergence"].max():
        sentences.append(f"Convergence took at most {longest_us / 1e6:.0f} s.")
    fractions = f"{', '.join(stale[:-1])} and {stale[-1]}"
    return " ".join([*sentences, f"After the heal, the fraction of stale reads was {fractions}."])


if __name__ == "__main__":
    results = capray.run_sweep_script(build_sweep, __doc__)
    print(answer(results.frame(*METRICS)), file=sys.stderr)
    plot = results.path / "plot.html"
    print("Plot:", capray.plot_curves(results, plot, metrics=METRICS, title=TITLE), file=sys.stderr)
