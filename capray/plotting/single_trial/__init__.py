"""The figures of one trial or history: its timeline, its messages and its violation."""
