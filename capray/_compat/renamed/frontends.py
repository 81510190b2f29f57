"""Renamed definitions of the command line, the player and the browser engine."""

RENAMED: dict[str, dict[str, str]] = {
    "capray.commands.support.live_page_process": {"told": "status_words"},
}
