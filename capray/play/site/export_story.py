"""A told story as a file: its page, or its picture to share.

Decides: what a file's ending means for a story.
May not know: who asked for it, how a picture becomes a PNG.
"""

from __future__ import annotations

from pathlib import Path

from capray.play.site.share_card import render_share_card
from capray.play.site.story_page import story_page
from capray.play.site.story_presentation import StoryPresentation

PICTURES = (".svg", ".png", ".pdf")


def render_story_for_path(told: StoryPresentation, path: Path) -> str:
    """The SVG of the card for a file that is a picture, else the page."""
    return render_share_card(told) if path.suffix.lower() in PICTURES else story_page(told)
