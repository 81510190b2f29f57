"""Notes on the user's settings that have no effect in a search.

Generated scenarios are parsed without notes, because the user did not write them. The user's own
scenario cannot decide the notes either, because a search adds workloads that use more settings. For
example, PostgreSQL's `isolation` matters in the schedules that run transactions. A setting therefore
gets a note only if it is also unused in a sample of generated schedules.
"""

import warnings
from collections.abc import Iterator
from contextlib import contextmanager

from capray.addons.searching.generate import (
    LENGTHS_S,
    SearchSpace,
    generate_schedule,
    parse_scenario_quietly,
)
from capray.errors import InputWarning, warn_input
from capray.replica.random_streams import Stream
from capray.scenario.scenario import Scenario
from capray.scenario.unused_settings import NO_EFFECT, describe_unused_settings

SAMPLE_SIZE = 64  # The rarest workloads occur in about one of ten schedules.


def note_unused_settings(base: Scenario, space: SearchSpace) -> None:
    """Print one note for each setting of `base` that no sampled schedule of `space` uses."""
    notes = list(describe_unused_settings(base))
    for number in range(SAMPLE_SIZE):
        if not notes:
            return
        schedule = generate_schedule(Stream(0, "notes", number), space, LENGTHS_S[0])
        repeated = describe_unused_settings(parse_scenario_quietly(schedule.raw))
        unused = {note.partition(NO_EFFECT)[0] for note in repeated}
        notes = [note for note in notes if note.partition(NO_EFFECT)[0] in unused]
    for note in notes:
        warn_input(note)


@contextmanager
def ignore_unused_setting_notes() -> Iterator[None]:
    """Suppress notes on unused settings while a command reads the scenario for a search."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", f".*{NO_EFFECT}", InputWarning)
        yield
