"""Render a story as an HTML page or as a picture, depending on the output file's extension."""

from pathlib import Path

from capray.addons.play.site.share_card import render_share_card
from capray.addons.play.site.story_page import story_page
from capray.addons.play.site.story_presentation import StoryPresentation

PICTURES = (".svg", ".png", ".pdf")


def render_story_for_path(presentation: StoryPresentation, path: Path) -> str:
    """Return the story's share card as SVG if `path` has an image extension, and otherwise its HTML
    page. The caller converts the SVG to PNG or PDF.
    """
    return (
        render_share_card(presentation)
        if path.suffix.lower() in PICTURES
        else story_page(presentation)
    )
