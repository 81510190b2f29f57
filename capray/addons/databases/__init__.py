"""For each database, the parts that only add-ons use.

A folder has the reader of the database's configuration files, its advice, its documented guarantees,
its invariants and its driver for real servers. The model itself is in `capray/policies/`.
"""
