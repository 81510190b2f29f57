"""Split configuration files of every supported format into sections of keys and values.

Start with `parse_file.py`, which recognizes the format and calls the parser for that format.
`loader.py` reads the files and enforces the limits on their size.
"""
