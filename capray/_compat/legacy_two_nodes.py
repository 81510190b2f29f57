"""The names that released versions had in `studies/two_nodes.py`, and that its script now holds."""

from __future__ import annotations

from capray.studies.two_nodes import _script

NAMES = _script.NAMES
PAUSE = _script.PAUSE
Seen = _script.Seen
format_client_view = _script.format_client_view
options = _script.options
print_stories = _script.print_stories
record_client_view = _script.record_client_view
story = _script.story
summarize_story = _script.summarize_story
sweep_of = _script.sweep_of
