"""The code that measures and reports the trials of experiments/validation/raft_elections.py."""
