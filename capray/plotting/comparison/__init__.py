"""The table, the figure and the sentences of `capray compare`. Start with `comparison_table.py`."""
