"""The incidents of released versions end as they did, by their own files.

They are kept beside this file, since a clone may lack the commits. One that is still the same trial
with the same expectations is run by tests/commands/test_incidents.py, and not again here.
"""

import tomllib
from collections import defaultdict
from pathlib import Path

import pytest
from generators.doc_pages import ROOT, code_blocks
from support.releases import git_grep

from capray.commands.support.trials.narrate_story import narrate_story
from capray.measures.measure import measure
from capray.scenario.stories.story import apply_variant, story_from_dict
from capray.simulation.trial import simulate

RELEASED = {
    one.file: one.text for one in code_blocks(Path(__file__).with_name("released_stories.md"))
}
INCIDENTS = "experiments/incidents"
WORDS = ("story", "source", "helps")


def tellings(text: str) -> dict[str, dict]:
    """A story and its variants, by name, without the words that decide nothing."""
    raw = {k: v for k, v in tomllib.loads(text).items() if k not in WORDS}
    variants = {name: apply_variant(raw, name) for name in raw.get("variants", {})}
    return {"": {k: v for k, v in raw.items() if k != "variants"}, **variants}


TODAY = [
    told
    for file in (ROOT / INCIDENTS).glob("*.toml")
    for told in tellings(file.read_text()).values()
]
CHANGED_SINCE = {
    f"{file} {variant}".strip(): told
    for file, text in RELEASED.items()
    for variant, told in tellings(text).items()
    if told not in TODAY
}


@pytest.mark.repeats
@pytest.mark.parametrize("name", CHANGED_SINCE)
def test_a_released_incident_scenario_still_meets_its_expectations(name):
    story = story_from_dict(CHANGED_SINCE[name])
    record = simulate(story.scenario(), story.seed)
    told = narrate_story(story, record, measure(record))
    assert not told.failed(), told.complaint()


@pytest.mark.parametrize("version", ["06f9115", "437b333", "c73122d", "56f84b6"])
def test_every_released_incident_file_is_archived_unchanged(version):
    left = git_grep(version, ["-h", "-e", ""], [f"{INCIDENTS}/*.toml"])
    for text in sorted(RELEASED.values(), key=len, reverse=True):
        left = left.replace(text, "")
    assert not left


def test_incident_scenarios_of_the_last_release_still_meet_their_expectations():
    files = defaultdict(str)
    for line in git_grep("e2e06731", ["-e", ""], [f"{INCIDENTS}/*.toml"]).splitlines():
        _, path, text = line.split(":", 2)
        files[path] += text + "\n"
    assert len(files) >= 65
    for path, text in files.items():
        for variant, fields in tellings(text).items():
            if fields not in TODAY:
                story = story_from_dict(fields)
                record = simulate(story.scenario(), story.seed)
                assert not narrate_story(story, record, measure(record)).failed(), (path, variant)
