"""What happened to people, told by the policies: every story of experiments/incidents comes as it expects."""

import re
import tomllib
from pathlib import Path

import pytest
from support.extended import extended

from capray.commands.support.trials.narrate_story import narrate_story
from capray.measures.measure import measure
from capray.scenario.stories.story import read_story
from capray.simulation.trial import simulate

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
FILES = sorted((ROOT / "experiments/incidents").glob("*.toml"))
TOLD = [
    (file, variant)
    for file in FILES
    for variant in ("", *tomllib.loads(file.read_text()).get("variants", {}))
]
# Plain `pytest` runs one story of each policy, and the extended tests run the others.
FIRST_OF_POLICY = {
    tomllib.loads(file.read_text()).get("policy"): (file, "") for file in reversed(FILES)
}


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("file", "variant"),
    [case if case in FIRST_OF_POLICY.values() else extended(*case) for case in TOLD],
    ids=[f"{file.stem} {variant}".strip() for file, variant in TOLD],
)
def test_every_incident_story_meets_its_expectations(file: Path, variant: str) -> None:
    story = read_story(file, variant)
    assert story.expect or any(step.expect for step in story.steps)
    record = simulate(story.scenario(), story.seed)
    told = narrate_story(story, record, measure(record))
    assert told.lines or told.expect
    assert not told.failed(), told.complaint()


def test_every_incident_cites_a_source_and_is_listed_in_the_docs() -> None:
    page = (ROOT / "docs/incidents.md").read_text()
    assert len(FILES) >= 24
    for file in FILES:
        source = re.match(r'source = ".*(https://[^ "]+)"\n', file.read_text())
        assert source, file.name
        assert f"[`{file.stem}`]({source[1]})" in page, file.name
    rows = set(re.findall(r"^\| \[`([^`]+)`", page, re.MULTILINE))
    assert rows == {file.stem for file in FILES}
