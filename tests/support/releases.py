"""Read the files of released versions from the git history."""

import subprocess

import pytest
from generators.doc_pages import ROOT


def git_grep(release, options, paths):
    """Return the output of `git grep` on a release. Skip the test if the release is unavailable."""
    command = ["git", "grep", *options, release, "--", *paths]
    try:
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        pytest.skip("git is not installed")
    if done.stderr:
        pytest.skip(f"this clone lacks the commit {release}")
    return done.stdout
