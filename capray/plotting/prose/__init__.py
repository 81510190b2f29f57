"""Describe results in sentences. The terminal and the HTML reports use the same sentences."""
