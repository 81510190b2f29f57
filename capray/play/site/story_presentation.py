"""A story's file, or an incident, as pages tell it: its words, and its databases side by side.

Decides: which variants stand beside each other. One with steps of its own is another story.
May not know: how a story is drawn.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from capray.play.films.film import FilmRecorder
from capray.play.films.select_compared_policies import build_stage_from_dict
from capray.play.films.side_by_side_state import PlayerData, Stage, with_steps
from capray.play.site.incidents import incidents
from capray.play.site.mitigations import MitigationTable, build_mitigation_table
from capray.scenario.stories.story import Story, variants_of
from capray.scenario.toml_format import read_toml


class VariantGroup(NamedTuple):
    """Databases under the same steps, each with what its column is called."""

    columns: tuple[str, ...]
    shown: PlayerData


class StoryPresentation(NamedTuple):
    """All that a page tells of one story. `name`: by which `capray play` finds it; `title` may be
    empty; `line`: what happened, in a sentence; `shows`: when its picture's moments are, if the
    table of incidents says so; `story`: the file's own sentence; `helps`: of an incident."""

    name: str
    title: str
    line: str
    source: str
    policy: str
    sides: tuple[VariantGroup, ...]
    still: int | None = None  # the moment that its picture begins at, if not the worst
    shows: tuple[str, ...] = ()
    story: str = ""
    helps: MitigationTable | None = None


def load_presentation(file: Path, variant: str = "") -> StoryPresentation:
    """A story with its variants, or one `variant` alone. Raises InputError."""
    return presentation_from_dict(read_toml(file), file, variant)


def presentation_from_dict(raw: dict[str, Any], file: Path, variant: str = "") -> StoryPresentation:
    """The same from the plain data of a story; `file` is where it stood. Raises InputError."""
    incident = incidents().get(file.stem)
    variants = variants_of(raw)
    names = dict(zip(("", *variants), incident.columns)) if incident else {}
    if len(names) != 1 + len(variants) or (incident and len(incident.columns) != len(names)):
        names = {}  # one variant alone, as a command line has it
    beside = [name for name, one in variants.items() if "steps" not in one]
    alone = [name for name, one in variants.items() if "steps" in one]
    if variant:
        beside, alone = [], []
    shown = [_whole(build_stage_from_dict(raw, variant=name)) for name in (variant, *alone)]
    titles = [store["title"] for store in shown[0].stores]
    first = tuple(names.get(name, title) for name, title in zip((variant, *beside), titles))
    columns = [first, *((names.get(name, name),) for name in alone)]
    return StoryPresentation(
        name=file.stem if incident else str(file),
        title=incident.title if incident else "",
        line=incident.line if incident else str(raw.get("story") or file.stem),
        source=str(raw.get("source", "")),
        policy=str(raw.get("policy", "")),
        sides=tuple(VariantGroup(own, one) for own, one in zip(columns, shown)),
        shows=incident.shows if incident else (),
        story=str(raw.get("story", "")),
        helps=build_mitigation_table(file, raw) if incident else None,
    )


def build_player_data(told: StoryPresentation) -> PlayerData:
    """The films of the first side, their databases called as in its table."""
    side = told.sides[0]
    stores = [{**store, "title": name} for store, name in zip(side.shown.stores, side.columns)]
    opening = side.shown.opening or f"{told.story}."
    return msgspec.structs.replace(side.shown, title=told.line, stores=stores, opening=opening)


def split_source_url(source: str) -> tuple[str, str]:
    """A source's name and its address; the address is empty where there is none."""
    said, scheme, address = source.rpartition("https://")
    if not scheme:
        return source, ""
    said = said.strip().rstrip(":").removesuffix("as told at").rstrip(", ")
    return said or address, scheme + address


def _whole(stage: Stage) -> PlayerData:
    """The films to the end of the story: what is lost is known only then. A film goes on for a
    while after its last step; where others ask all the time it ends with the story, and counts as
    that."""
    ends = [_end(store.story) for store in stage.stores]
    shown = stage.show(until=max(ends))
    stores = list(shown.stores)
    for i, (store, end) in enumerate(zip(stage.stores, ends)):
        if store.story.asks_load() and end < shown.until:
            camera = FilmRecorder(with_steps(store.story, shown.scenes))
            camera.advance(end)
            stores[i] = {**stores[i], "film": camera.film()}
    until = max(store["film"].until for store in stores)
    return msgspec.structs.replace(shown, stores=stores, until=until)


def _end(story: Story) -> int:
    return story.scenario().duration_us if story.asks_load() else story.scenario().end_us
