"""Format a recommended change for the terminal, for `capray run --config` and `capray choose`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from capray.commands.terminal.wrap_and_progress import columns, wrap_line

if TYPE_CHECKING:
    from capray.addons.choose.recommended_settings import ConfigSnippet


def format_snippet(snippet: ConfigSnippet, width: int) -> list[str]:
    """Return the lines to paste, which are never wrapped, and then the notes on them."""
    lines = [*(f"  {line}" for line in snippet.code), ""]
    for heading, sentences in snippet.notes.items():
        lines += format_bullets(f"{heading}:", sentences, width)
    return [*lines, *wrap_line(snippet.testing, min(width, columns()))]


def format_bullets(heading: str, sentences: Sequence[str], width: int) -> list[str]:
    """Return a wrapped list under a heading, or nothing if the list is empty."""
    lines = [heading] if sentences else []
    for sentence in sentences:
        first, *rest = wrap_line(f"    {sentence}", min(width, columns()))
        lines += [f"  - {first.lstrip()}", *rest]
    return lines
