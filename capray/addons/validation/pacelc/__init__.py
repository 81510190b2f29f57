"""The expected latencies, the metrics and the report of experiments/validation/pacelc.py."""
