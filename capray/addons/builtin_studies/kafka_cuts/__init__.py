"""The metrics and the real measurements of experiments/kafka_cuts.py."""
