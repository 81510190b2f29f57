"""Backward compatibility with released versions of capray.

Programs that were written for a release keep working, although modules have moved and definitions
have been renamed since. Start with `imports.py`, which makes the old names importable.
"""
