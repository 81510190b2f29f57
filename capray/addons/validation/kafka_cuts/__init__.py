"""The metrics and the real measurements of experiments/validation/kafka_cuts.py."""
