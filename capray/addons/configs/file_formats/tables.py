"""Read the tables of names and values that SQL clients print."""

import csv
import re
from itertools import pairwise

from capray.addons.configs.entries import Entry, Section

_NAME = re.compile(r"[A-Za-z][\w.]*")
_RULE = re.compile(r"[-+=|\s]*|\(\d+ rows?\)|\d+ rows? in set.*")
_RECORD = re.compile(r"\*+ \d+\. row \*+|-\[ RECORD \d+ \].*")


def parse_table(text: str, name: str, value: str) -> list[Entry]:
    """Return the rows of a table with the lower-case column headings `name` and `value`.

    The table may be aligned, have one line for each cell, or be separated by bars, tabs or commas.
    The result is empty if the text has no such table.
    """
    lines = text.replace("│", "|").split("\n")
    for separator in "|\t,":
        rows = _split(lines, separator)
        for number, row in enumerate(rows):
            headings = [cell.lower() for cell in row]
            if name in headings and value in headings:
                return _entries(rows[number + 1 :], headings.index(name), headings.index(value))
    return _records(lines, name, value)


def _records(lines: list[str], name: str, value: str) -> list[Entry]:
    """Return the rows of a table that has one line for each cell."""
    separator = "[:|]" if any(_RECORD.fullmatch(line.strip()) for line in lines) else "[|]"
    cells = re.findall(rf"(?im)^ *({name}|{value}) *{separator}(.*)$", "\n".join(lines))
    return [
        Entry(key.strip(), cell.strip())
        for (first, key), (second, cell) in pairwise(cells)
        if (first.lower(), second.lower()) == (name, value)
    ]


def output_section(entries: list[Entry], usual_key: str) -> list[Section]:
    """Return the section of a server's output. Only a complete output has the key `usual_key`."""
    is_whole = any(entry.key == usual_key for entry in entries)
    guesses = [] if is_whole else ["the settings that the output lacks have their defaults"]
    return [Section(entries, guesses=guesses)] if entries else []


def parse_bare_rows(text: str, separator: str) -> list[Entry]:
    """Return the rows of a table without headings, or no row unless every line is such a row."""
    rows = _split(text.split("\n"), separator)
    entries = _entries(rows, 0, 1)
    return entries if len(entries) == len(rows) else []


def _split(lines: list[str], separator: str) -> list[list[str]]:
    lines = [line for line in lines if not _RULE.fullmatch(line.strip())]
    try:
        rows = list(csv.reader(lines)) if separator == "," else [x.split(separator) for x in lines]
    except csv.Error:
        return []
    return [[cell.strip() for cell in row] for row in rows]


def _entries(rows: list[list[str]], name: int, value: int) -> list[Entry]:
    whole = (row for row in rows if len(row) > max(name, value))
    return [Entry(row[name], row[value]) for row in whole if _NAME.fullmatch(row[name])]
