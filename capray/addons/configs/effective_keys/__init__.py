"""Decide which of the parsed keys take effect on which servers.

These steps of `cluster_from_files.py` select a product, compare its servers, convert its keys, and
account for the keys that no parser has read.
"""
