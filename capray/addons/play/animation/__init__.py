"""Run a scripted scenario, and record what the player needs to animate it.

Start with `recorder.py`, which records the state of every node and the messages in flight.
"""
