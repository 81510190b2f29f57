"""Split configuration files of every supported format into sections of keys and values.

Start with `parse_file.py`, which recognizes the format and calls the parser for that format.
A syntax that only one database has belongs to that database's folder.
`loader.py` reads the files and enforces the limits on their size.
"""
