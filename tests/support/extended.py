"""Choose the cases of a parametrized test that plain `pytest` runs."""

import pytest


def extended(*values):
    """Return a case that runs only with the extended tests."""
    return pytest.param(*values, marks=pytest.mark.extended)


def first_of_each(cases, group):
    """Return all `cases`, and mark as extended all but the first with each value of `group(case)`."""
    first = {}
    return [
        case if first.setdefault(group(case), number) == number else extended(case)
        for number, case in enumerate(cases)
    ]
