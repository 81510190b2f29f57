"""The code that measures and reports the trials of experiments/real_servers.py."""
