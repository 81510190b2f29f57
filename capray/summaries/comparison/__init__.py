"""The table and the sentences of `capray compare`."""
