"""The real measurements and the metrics of experiments/validation/real_mongodb.py."""
