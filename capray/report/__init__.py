"""Rows and records as figures, and as one page that opens offline."""

from capray._compat.imports import offers

__getattr__ = offers("capray.report", "pages.sweep_page", "pages.comparison_page")
