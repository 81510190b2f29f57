"""The metrics, the real measurements and the plot of experiments/mongodb.py."""
