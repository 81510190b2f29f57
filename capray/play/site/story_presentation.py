"""Simulate a story file or an incident, and collect everything that the static pages show of it.

Variants that share the story's steps form one group and are shown side by side. A variant with its
own steps forms a separate group.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from capray.play.animation.player_session import PlayerData, PlayerSession, with_steps
from capray.play.animation.recorder import AnimationRecorder
from capray.play.animation.select_compared_policies import build_session_from_dict
from capray.play.site.incidents import incidents
from capray.play.site.mitigations import MitigationTable, build_mitigation_table
from capray.scenario.stories.story import Story, variants_of
from capray.scenario.toml_format import read_toml


class VariantGroup(NamedTuple):
    """The animations of databases that ran the same steps, with a column heading for each."""

    columns: tuple[str, ...]
    shown: PlayerData


class StoryPresentation(NamedTuple):
    """The texts and animations from which the pages of one story are rendered.

    Attributes:
        name: The argument with which `capray play` finds the story.
        title: The incident's title, or "" for a story that is not an incident.
        line: A sentence that summarizes what happened.
        sides: The groups of databases that ran the same steps.
        shows: The times of the events on the share card, if incidents.toml specifies them.
        story: The `story` field of the file.
        helps: The incident's table of mitigations, if it has one.
    """

    name: str
    title: str
    line: str
    source: str
    policy: str
    sides: tuple[VariantGroup, ...]
    still: int | None = None  # The index of an event that replaces the worst on the share card.
    shows: tuple[str, ...] = ()
    story: str = ""
    helps: MitigationTable | None = None


def load_presentation(file: Path, variant: str = "") -> StoryPresentation:
    """Read a story file and simulate it with all its variants, or only with `variant`. Raise
    InputError if the story is invalid.
    """
    return presentation_from_dict(read_toml(file), file, variant)


def presentation_from_dict(raw: dict[str, Any], file: Path, variant: str = "") -> StoryPresentation:
    """Simulate a story that was parsed from `file` with all its variants, or only with `variant`.
    Raise InputError if the story is invalid.
    """
    incident = incidents().get(file.stem)
    variants = variants_of(raw)
    names = dict(zip(("", *variants), incident.columns)) if incident else {}
    if len(names) != 1 + len(variants) or (incident and len(incident.columns) != len(names)):
        names = {}  # The incident's column names do not match this story's variants.
    beside = [name for name, fields in variants.items() if "steps" not in fields]
    alone = [name for name, fields in variants.items() if "steps" in fields]
    if variant:
        beside, alone = [], []
    shown = [
        _record_to_end(build_session_from_dict(raw, variant=name)) for name in (variant, *alone)
    ]
    titles = [store["title"] for store in shown[0].stores]
    first = tuple(names.get(name, title) for name, title in zip((variant, *beside), titles))
    columns = [first, *((names.get(name, name),) for name in alone)]
    return StoryPresentation(
        name=file.stem if incident else str(file),
        title=incident.title if incident else "",
        line=incident.line if incident else str(raw.get("story") or file.stem),
        source=str(raw.get("source", "")),
        policy=str(raw.get("policy", "")),
        sides=tuple(VariantGroup(own, player_data) for own, player_data in zip(columns, shown)),
        shows=incident.shows if incident else (),
        story=str(raw.get("story", "")),
        helps=build_mitigation_table(file, raw) if incident else None,
    )


def build_player_data(presentation: StoryPresentation) -> PlayerData:
    """Return the player's data for a story's first group of databases, titled as in its table."""
    side = presentation.sides[0]
    stores = [{**store, "title": name} for store, name in zip(side.shown.stores, side.columns)]
    opening = side.shown.opening or f"{presentation.story}."
    return msgspec.structs.replace(
        side.shown, title=presentation.line, stores=stores, opening=opening
    )


def split_source_url(source: str) -> tuple[str, str]:
    """Split a citation into its text and its trailing https URL, which is "" if there is none."""
    citation, scheme, address = source.rpartition("https://")
    if not scheme:
        return source, ""
    citation = citation.strip().rstrip(":, ")
    return citation or address, scheme + address


def _record_to_end(session: PlayerSession) -> PlayerData:
    """Record the animations to the end of the story, because lost writes are known only then.

    An animation normally continues beyond the last step. With a background workload it stops at the
    story's end instead, so that its counts match those of a normal run.
    """
    ends = [_story_end_us(store.story) for store in session.stores]
    shown = session.show(until=max(ends))
    stores = list(shown.stores)
    for i, (store, end) in enumerate(zip(session.stores, ends)):
        if store.story.asks_load() and end < shown.until:
            recorder = AnimationRecorder(with_steps(store.story, shown.scenes))
            recorder.advance(end)
            stores[i] = {**stores[i], "film": recorder.animation()}
    until = max(store["film"].until for store in stores)
    return msgspec.structs.replace(shown, stores=stores, until=until)


def _story_end_us(story: Story) -> int:
    return story.scenario().duration_us if story.asks_load() else story.scenario().end_us
