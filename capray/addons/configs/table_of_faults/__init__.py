"""Simulate the usual faults on a cluster, and report the worst. Start with `fault_table.py`."""
