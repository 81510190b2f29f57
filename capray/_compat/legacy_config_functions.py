"""A reader of configuration files that only programs written for released versions call."""

from __future__ import annotations

from capray.addons.configs.entries import Section
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.parse_file import parse_files


def parse_file(loader: Loader) -> list[Section]:
    """Return the sections of the loader's file. Raises InputError if the file cannot be parsed."""
    return parse_files([loader])[loader]
