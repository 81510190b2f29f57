"""The code that measures and reports the trials of experiments/validation/real_servers.py."""
