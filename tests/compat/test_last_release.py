"""Every module, function and class of the last release imports under the name that it had there."""

import re
from importlib import import_module

import pytest
from support.releases import git_grep

RELEASE = "e2e06731"


def search_release(pattern):
    """Return the lines of the release's modules that match `pattern`, each as `path:line`."""
    found = git_grep(RELEASE, ["-E", pattern], ["capray/*.py", ":!*/exercises/*"])
    return [line.removeprefix(f"{RELEASE}:") for line in found.splitlines()]


@pytest.mark.extended
def test_every_module_function_and_class_imports():
    lines = search_release(r'^("""|(def|class) [A-Za-z])')
    assert len(lines) > 3000
    missing = []
    for line in lines:
        path, _, text = line.partition(".py:")
        if path in ("capray/__main__", "capray/_old_names"):
            continue  # One starts the command line, and the other was the import hook itself.
        module = import_module(path.removesuffix("/__init__").replace("/", "."))
        definition = re.match(r"(?:def|class) (\w+)", text)
        if definition and not callable(getattr(module, definition[1], None)):
            missing.append(f"{path}: {definition[1]}")
    assert not missing
