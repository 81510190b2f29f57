"""Define the record of a trial, and read and write histories of client operations.

Start with `record.py`, whose types the rest of capray shares. `history_files.py` reads and writes
history files, with the help of `importers/` for the formats of other tools.
"""
