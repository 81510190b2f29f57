"""The metrics, the verdicts and the report of experiments/validation/ladder.py."""
