"""The incidents that capray tells: their files by name, and the gallery's table of them.

May not know: how they are told.
"""

from __future__ import annotations

import tomllib
from difflib import get_close_matches
from functools import cache
from pathlib import Path

import msgspec

from capray.errors import invalid_value

PACKAGE = Path(__file__).parents[2]
# An installed package has them within it (setup.py); in a checkout they stand beside it.
PLACES = (
    PACKAGE / "experiments" / "incidents",
    PACKAGE.parent / "experiments" / "incidents",
)


class Incident(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A line of incidents.toml, which says what each field means."""

    file: str
    title: str
    line: str
    columns: tuple[str, ...]
    shows: tuple[str, ...] = ()


class Chapter(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Incidents that went wrong in one way."""

    title: str
    incidents: tuple[Incident, ...]


class IncidentCatalog(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """incidents.toml."""

    first: tuple[str, ...]
    chapters: tuple[Chapter, ...]


@cache
def _table() -> IncidentCatalog:
    plain = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))
    return msgspec.convert(plain, IncidentCatalog)


def chapters() -> tuple[Chapter, ...]:
    """The gallery's table."""
    return _table().chapters


def featured_incidents() -> tuple[str, ...]:
    """The incidents that the gallery shows before any is asked for."""
    return _table().first


def incidents() -> dict[str, Incident]:
    """All of them by name, in the gallery's order."""
    return {one.file: one for chapter in chapters() for one in chapter.incidents}


def file_of(name: str) -> Path:
    """The story's file of an incident."""
    return next(place for place in PLACES if place.is_dir()) / f"{name}.toml"


def story_file(given: Path | None) -> Path | None:
    """The file that a command line means: one that is there, or an incident by its name.
    Raises InputError."""
    if given is None or given.exists() or given.suffix:
        return given
    names = list(incidents())
    if given.name in names and str(given) == given.name:
        return file_of(given.name)
    near = get_close_matches(given.name, names, n=3, cutoff=0.4) or names[:3]
    raise invalid_value(
        "story", str(given), f"a story's file, or an incident's name: {', '.join(near)}"
    )
