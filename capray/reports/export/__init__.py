"""Write figures to files. Start with `for_print.py`, which collects the figures of a sweep."""
