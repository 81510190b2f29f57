"""Linearizability checkers.

Start with `check.py`, which splits a history by key and chooses an algorithm for each key.
"""
