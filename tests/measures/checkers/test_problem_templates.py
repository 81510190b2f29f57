"""The display code recovers the fields with which a checker filled in a template."""

from string import Formatter

import pytest

from capray.explaining.violation.proof import describe_evidence
from capray.measures.checkers import problem_templates
from capray.measures.checkers.problem_templates import NEVER_WRITTEN, parse_problem

TEMPLATES = [
    text
    for name, text in vars(problem_templates).items()
    if name.isupper() and isinstance(text, str) and "{" in text
]


@pytest.mark.parametrize("template", TEMPLATES)
def test_parsing_returns_the_fields_of_a_filled_template(template):
    names = [name for _, name, _, _ in Formatter().parse(template) if name]
    fields = {name: "" if name == "any_state" else str(i) for i, name in enumerate(names)}
    assert parse_problem(template, template.format_map(fields)) == fields


def test_other_text_does_not_match_a_template():
    assert parse_problem(NEVER_WRITTEN, "read 1: something else") is None


def test_value_with_braces_and_backslashes_is_shown_unchanged():
    read = r"read {'a': '\1'}"
    sentence = describe_evidence(NEVER_WRITTEN.format(read=read))
    assert sentence == f"The {read} returned a value that was never written."
