"""Turn a scripted scenario into an animation, which is the data that the player animates.

Start with `recorder.py`, which records the state of every node and the messages in flight.
"""
