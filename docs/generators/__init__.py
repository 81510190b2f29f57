"""The generators of the README and the manual, which `python docs/generate.py` runs.

The tests call the same functions, and fail if a committed page or picture is out of date.
"""
