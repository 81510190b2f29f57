"""A simulated node: its process, clocks, disk and client.

Start with `node.py`, which handles every event that is addressed to a node.
"""
