"""The HTML pages and the exported files of results."""
