"""The code that measures and reports the trials of experiments/partial_partitions.py."""
