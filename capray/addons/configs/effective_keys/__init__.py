"""The steps of `reader.py` that follow parsing: selecting a product, comparing its servers,
converting its keys, and accounting for the keys that no parser has read.
"""
