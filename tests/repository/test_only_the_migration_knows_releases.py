"""Only the readers of results and of stories may treat the results of a release differently."""

import ast
import re

import pytest
from support.layers import FILES, place

MAY_KNOW_RELEASES = (
    *("sweep/storage/migration/", "scenario/former_", "common/stored_", "version.py"),
    *("sweep/storage/manifest.py", "sweep/storage/stored_scenarios.py"),
)
# These files name the versions of other programs that look like capray's.
HAVE_OTHER_VERSIONS = ("addons/browser/packaging/pinned_packages.py",)
RELEASE = re.compile(r"(?<![\w.])0\.\d+\.0(?![\w.]\w)")
REVISION = re.compile(
    r"(defaults|models|metrics)_revision|REVISION_FIELD|stored_format", re.IGNORECASE
)
FORMAT = re.compile(r"""(manifest|stored)\w*(\(\))?(\[|\.get\()['"]format""")


def find_knowledge(source):
    """Return the releases that `source` names, and its conditions on a revision or on the format."""
    found = RELEASE.findall(source)
    if REVISION.search(source) or FORMAT.search(source):
        for node in ast.walk(ast.parse(source)):
            is_condition = isinstance(node, ast.Compare | ast.BoolOp)
            test = node if is_condition else getattr(node, "test", getattr(node, "subject", None))
            text = ast.unparse(test) if test else ""
            found += [text] if REVISION.search(text) or FORMAT.search(text) else []
    return found


@pytest.mark.parametrize(
    "source",
    [
        "# Version 0.11.0 stored that.",
        "x = a if sweep.defaults_revision else b",
        "old = MODELS_REVISION not in manifest",
        "if manifest.get('format') == 1: pass",
    ],
)
def test_each_kind_of_knowledge_is_found(source):
    assert find_knowledge(source)


def test_no_other_file_names_a_release_or_branches_on_a_revision():
    others = [
        it for it in FILES if not place(it).startswith(MAY_KNOW_RELEASES + HAVE_OTHER_VERSIONS)
    ]
    found = {place(path): find_knowledge(path.read_text(encoding="utf-8")) for path in others}
    found = {name: texts for name, texts in found.items() if texts}
    assert not found


READERS = (
    *("sweep/storage/migration/", "scenario/former_", "scenario/stories/"),
    *(f"sweep/storage/{it}.py" for it in ("manifest", "stored_scenarios", "current_rows", "rows")),
    "sweep/storage/digest_check.py",
    "addons/validation/differential/predictions.py",  # It reads the verdicts of real trials.
)


def test_only_the_readers_of_results_and_stories_import_the_old_formats():
    old_formats = re.compile(
        r"(from|import) capray\.(sweep\.storage\b.*migration|scenario\b.*former_)"
    )
    importers = [place(it) for it in FILES if old_formats.search(it.read_text(encoding="utf-8"))]
    assert "sweep/storage/manifest.py" in importers
    assert [it for it in importers if not it.startswith(READERS)] == []
