"""Sequential specifications of data types, such as registers, counters and queues.

A checker compares a history with a specification. Start with `base.py`, which defines `Model`.
"""
