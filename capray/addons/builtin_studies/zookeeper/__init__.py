"""The code that measures and reports the trials of experiments/zookeeper_minority.py."""
