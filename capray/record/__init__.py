"""What a trial leaves: the words that every later folder reads, and histories in and out of
files."""

from capray._compat.imports import offers

__getattr__ = offers("capray.record", "record")
