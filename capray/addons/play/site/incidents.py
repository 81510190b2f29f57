"""The catalog of the incidents that ship with capray.

Each incident is a story file in `experiments/incidents`. `incidents.toml` groups the incidents into
chapters and gives their titles for the gallery. Commands use this module to resolve an incident's
name to its file.
"""

import tomllib
from difflib import get_close_matches
from functools import cache
from pathlib import Path

import msgspec

from capray.errors import invalid_value

PACKAGE = Path(__file__).parents[3]
# setup.py copies the incidents into an installed package. In a checkout they are beside the
# package.
PLACES = (
    PACKAGE / "experiments" / "incidents",
    PACKAGE.parent / "experiments" / "incidents",
)


class Incident(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of incidents.toml. That file documents the fields."""

    file: str
    title: str
    line: str
    columns: tuple[str, ...]
    shows: tuple[str, ...] = ()


class Chapter(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A group of incidents with the same kind of failure."""

    title: str
    incidents: tuple[Incident, ...]


class IncidentCatalog(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The contents of incidents.toml: the featured incidents (`first`) and all chapters."""

    first: tuple[str, ...]
    chapters: tuple[Chapter, ...]


@cache
def _table() -> IncidentCatalog:
    plain = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))
    return msgspec.convert(plain, IncidentCatalog)


def chapters() -> tuple[Chapter, ...]:
    """Return the gallery's chapters, each with its incidents."""
    return _table().chapters


def featured_incidents() -> tuple[str, ...]:
    """Return the names of the incidents that the gallery shows before the visitor expands the
    list.
    """
    return _table().first


def incidents() -> dict[str, Incident]:
    """Return all incidents keyed by name, in the order of the gallery."""
    return {incident.file: incident for chapter in chapters() for incident in chapter.incidents}


def file_of(name: str) -> Path:
    """Return the path of the story file of the incident `name`."""
    return next(place for place in PLACES if place.is_dir()) / f"{name}.toml"


def story_file(given: Path | None) -> Path | None:
    """Resolve a command-line argument that is either a story file or the name of an incident.

    None, an existing path and a path with an extension are returned unchanged. For an unknown name,
    raise InputError with the most similar incident names.
    """
    if given is None or given.exists() or given.suffix:
        return given
    names = list(incidents())
    if given.name in names and str(given) == given.name:
        return file_of(given.name)
    near = get_close_matches(given.name, names, n=3, cutoff=0.4) or names[:3]
    raise invalid_value(
        "story", str(given), f"a story's file, or an incident's name: {', '.join(near)}"
    )
