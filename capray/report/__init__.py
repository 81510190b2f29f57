"""Rows and records as figures, and as one page that opens offline."""
