"""Assemble HTML reports that open offline. Start with `sweep_page.py`, the report of a sweep."""
