"""The README's main command runs on Ray actors, and gives the README's first figure and numbers."""

import pytest
from generators.doc_pages import IMAGES, ROOT
from generators.quick_start import describe_examples, draw_examples, run_main_command

pytestmark = [pytest.mark.ray, pytest.mark.extended, pytest.mark.timeout(900)]
ADVICE = "run: python docs/generate.py readme"


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    return run_main_command(tmp_path_factory.mktemp("quick-start"))


def test_every_trial_has_one_actor_for_each_node(results):
    manifest = results.manifest()
    assert manifest["ran_on"] == {"actors": 54, "tasks": 0, "local": 0}
    assert manifest["nodes_per_actor"] == {"3": 1, "21": 1}


def test_the_readme_shows_the_numbers_and_the_figure_of_that_run(results):
    assert describe_examples(results) in (ROOT / "README.md").read_text(), ADVICE
    for name, svg in draw_examples(results).items():
        assert (IMAGES / name).read_text() == svg, ADVICE
