"""Simulate a story file or an incident, and collect everything that the static pages show of it.

Variants that share the story's steps form one group and are shown side by side. A variant with its
own steps forms a separate group.
"""

from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from capray.addons.play.animation.player_session import PlayerData, PlayerSession, with_steps
from capray.addons.play.animation.recorder import AnimationRecorder
from capray.addons.play.animation.select_compared_policies import build_session_from_dict
from capray.addons.play.site.incidents import incidents
from capray.addons.play.site.mitigations import MitigationTable, build_mitigation_table
from capray.scenario.stories.story import Story, variants_of
from capray.scenario.toml_format import read_toml


class VariantGroup(NamedTuple):
    """The animations of databases that ran the same steps, with a column heading for each."""

    columns: tuple[str, ...]
    player_data: PlayerData


class StoryPresentation(NamedTuple):
    """The texts and animations from which the pages of one story are rendered.

    Attributes:
        name: The argument with which `capray play` finds the story.
        title: The incident's title, or "" for a story that is not an incident.
        summary: A sentence that summarizes what happened.
        groups: The groups of databases that ran the same steps.
        key_event_index: The index of an event that replaces the worst one on the share card.
        key_event_times: The times of the events on the share card, if incidents.toml specifies them.
        story: The `story` field of the file.
        mitigations: The incident's table of mitigations, if it has one.
    """

    name: str
    title: str
    summary: str
    source: str
    policy: str
    groups: tuple[VariantGroup, ...]
    key_event_index: int | None = None
    key_event_times: tuple[str, ...] = ()
    story: str = ""
    mitigations: MitigationTable | None = None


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
    all_variants = ("", *variants)  # The empty name stands for the story itself.
    headings: dict[str, str] = {}
    if incident and len(incident.columns) == len(all_variants):
        headings = dict(zip(all_variants, incident.columns))
    others = {} if variant else variants
    with_same_steps = [variant, *(name for name in others if "steps" not in others[name])]
    with_own_steps = [name for name in others if "steps" in others[name]]

    first = _record_to_end(build_session_from_dict(raw, variant=variant))
    columns = (
        headings.get(name, store["title"]) for name, store in zip(with_same_steps, first.stores)
    )
    groups = [VariantGroup(tuple(columns), first)]
    for name in with_own_steps:
        player_data = _record_to_end(build_session_from_dict(raw, variant=name))
        groups.append(VariantGroup((headings.get(name, name),), player_data))
    return StoryPresentation(
        name=file.stem if incident else str(file),
        title=incident.title if incident else "",
        summary=incident.line if incident else str(raw.get("story") or file.stem),
        source=str(raw.get("source", "")),
        policy=str(raw.get("policy", "")),
        groups=tuple(groups),
        key_event_times=incident.shows if incident else (),
        story=str(raw.get("story", "")),
        mitigations=build_mitigation_table(file, raw) if incident else None,
    )


def build_player_data(presentation: StoryPresentation) -> PlayerData:
    """Return the player's data for a story's first group of databases, titled as in its table."""
    group = presentation.groups[0]
    stores = [
        {**store, "title": name} for store, name in zip(group.player_data.stores, group.columns)
    ]
    opening = group.player_data.opening or f"{presentation.story}."
    return msgspec.structs.replace(
        group.player_data, title=presentation.summary, stores=stores, opening=opening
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
    recorded = session.show(until=max(ends))
    stores = list(recorded.stores)
    for i, (store, end) in enumerate(zip(session.stores, ends)):
        if store.story.asks_load() and end < recorded.until:
            recorder = AnimationRecorder(with_steps(store.story, recorded.scenes))
            recorder.advance(end)
            stores[i] = {**stores[i], "animation": recorder.animation()}
    until = max(store["animation"].until for store in stores)
    return msgspec.structs.replace(recorded, stores=stores, until=until)


def _story_end_us(story: Story) -> int:
    return story.scenario().duration_us if story.asks_load() else story.scenario().end_us
