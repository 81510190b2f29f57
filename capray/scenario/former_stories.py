"""Read the stories that earlier releases saved, as far as `former_defaults.py` does not cover them."""

from collections.abc import Mapping
from typing import Any

from capray.scenario.scenario import extend_fields


def change_field_of_story(story: Mapping[str, Any], name: str, value: Any) -> dict[str, Any]:
    """Return a story's plain data with a variant's value for one field.

    A partial link extends the story's preset, except in the stories of versions up to 0.14.0.
    """
    if story.get("defaults_revision") == 0:
        return {**story, name: value}
    return extend_fields(story, {name: value})
