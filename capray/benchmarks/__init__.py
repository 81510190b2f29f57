"""The benchmarks of `capray bench`, which compare capray's speed with baselines in the same run."""
