"""Convert histories that other tools and users wrote into capray's operations.

`capray.record.history_files` calls these modules in turn. Start with `read_any_format.py`, which
parses a file into a table. Then read `column_mapping.py`, which identifies the columns, and
`jepsen_events.py` and `interval_rows.py`, which build the operations.
"""
