"""The `actors` engine, in which every node and the network are Ray actors.

Start with `network_actor.py`, because every message between two node actors passes through it.
"""
