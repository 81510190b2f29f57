"""The steps of `reader.py` that follow parsing: selecting a product, and converting its keys."""
