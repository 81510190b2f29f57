"""The metrics, the verdicts and the report of experiments/ladder.py."""
