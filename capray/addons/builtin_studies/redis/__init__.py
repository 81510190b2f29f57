"""The code that measures and reports the trials of experiments/redis_failover.py."""
