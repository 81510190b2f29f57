"""The code that measures and reports the trials of experiments/validation/partial_partitions.py."""
