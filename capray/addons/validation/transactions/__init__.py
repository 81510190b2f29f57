"""The scenarios, the metrics and the real measurements of experiments/validation/transactions.py."""
