"""Turn a scripted scenario into a film, which is the data that the player animates.

Start with `film.py`, which records the state of every node and the messages in flight.
"""
