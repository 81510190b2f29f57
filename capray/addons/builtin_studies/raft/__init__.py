"""The code that measures and reports the trials of experiments/raft_elections.py."""
