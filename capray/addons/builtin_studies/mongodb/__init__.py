"""The study of whether MongoDB is CP or AP, with a comparison against real replica sets.

Start with `study.py`.
"""
