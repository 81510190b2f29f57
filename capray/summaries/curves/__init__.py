"""The contents of the curves figure, which plots each metric against an axis of a sweep.

Start with `panels.py`, which computes the values. `caption_notes.py` assembles the caption, and
`metric_paths.py` has the variant whose horizontal axis is another metric.
"""
