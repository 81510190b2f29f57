"""The lesson and the section about a story, which the player adds to reports."""

from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

from capray.reports.pages.run_page import StorySection
from capray.sweep.storage.stored_scenarios import accept_units_of_story


@cache
def render_lesson() -> str:
    """Return the page of the lesson, with a link back to the report beside it."""
    from capray.addons.play.animation.select_compared_policies import build_session_from_file
    from capray.addons.play.player_page import render_player_page

    return render_player_page(
        build_session_from_file(None, [], [], {}).show(), {"report.html": "See it measured"}
    )


def build_story_section(told: Mapping[str, Any]) -> StorySection:
    """Build the report section for the story that a manifest stores in its field `told`.

    The table of steps is omitted if the story has a busy workload.
    """
    from capray.addons.play.player_page import read_web_asset
    from capray.addons.play.site.story_events import animations_of, is_busy
    from capray.addons.play.site.story_page import render_story_tables
    from capray.addons.play.site.story_presentation import presentation_from_dict

    with accept_units_of_story(told["story"]):
        presentation = presentation_from_dict(told["story"], Path(told["name"]))
    busy = any(
        is_busy(animation)
        for group in presentation.groups
        for animation in animations_of(group.player_data)
    )
    steps = (
        ""
        if busy
        else f"<style>{read_web_asset('story.css')}</style>{render_story_tables(presentation)}"
    )
    return StorySection(presentation.title, presentation.summary, steps)
