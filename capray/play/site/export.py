"""A told story as a file: its page, or its picture to share.

Decides: what a file's ending means for a story.
May not know: who asked for it, how a picture becomes a PNG.
"""

from __future__ import annotations

from pathlib import Path

from capray.play.site.share_card import card
from capray.play.site.story_page import story_page
from capray.play.site.story_presentation import Telling

PICTURES = (".svg", ".png", ".pdf")


def drawn_as(told: Telling, path: Path) -> str:
    """The SVG of the card for a file that is a picture, else the page."""
    return card(told) if path.suffix.lower() in PICTURES else story_page(told)
