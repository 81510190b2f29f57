"""The code that measures and reports the trials of experiments/members.py."""
