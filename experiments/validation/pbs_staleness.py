"""How soon after a write is a read with a partial quorum fresh?

This script reproduces Table 4 and the curves of "Probabilistically Bounded Staleness" (Bailis et al.,
VLDB 2012) with the `cassandra` policy.

It estimates the probability that a read returns a write that was committed a time t earlier, if
R + W <= N. The coordinators store no data and send each read to all replicas. Read repair, hinted
handoff and anti-entropy are off, and the latencies are those that the paper fitted to production.
By default, the script runs every setup with published values. `--fit` selects a single setup, which
gets more samples. The batches of samples run in Ray tasks, or without Ray with `--engine local`.

    python experiments/validation/pbs_staleness.py --scale ci
    python experiments/validation/pbs_staleness.py --fit wan --nodes 3 --r 1 --w 1 --t 50 --t 113

A result agrees with the paper (`within`) if its 99.9% confidence interval overlaps the accepted
range. That range is 3% around a published p99.9 latency, and 0.5 percentage points around the
probability of a fresh read at t = 0. At the published t, it is 0.9985 to 0.9992, because the paper
reports where its estimate first crossed 0.999. With the 2 million samples of the full scale, the
interval adds almost nothing. With the 3,000 samples of `--scale ci`, it adds up to 3 percentage
points at t = 0, and most p99.9 latencies stay undecided, because their intervals have no upper bound.
"""

from capray.commands import pbs_staleness

FIXED = pbs_staleness.FIXED

if __name__ == "__main__":
    pbs_staleness.run_script(__doc__)
