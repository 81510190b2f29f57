"""Test the lines of a recommended change before they are printed.

A rerun of the faults confirms the settings, but the user pastes lines. The lines therefore go into
a copy of the user's files, and the reader must find the promised settings on every server of that
copy. Otherwise the change is described in words. Commands, and lines for files that the user did
not give, cannot be tried in this way, so the result says that they were not tested. If the
servers are too old for one of the settings, the whole change gets no lines.

The lines keep the old key names that the files use, such as Cassandra's
`commitlog_sync_period_in_ms`. If the servers' version lacks a setting, `capray run` does not
recommend it, and `capray choose` prints the reason. DataStax Enterprise gets the lines of Cassandra
3.11.
"""

import warnings
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Literal, NamedTuple

from capray.addons.configs.advice import Change, Settings, advice_of
from capray.addons.configs.advice.paste import CannotPaste, EditedFiles
from capray.addons.configs.advice.placed_lines import (
    format_change,
    group_lines,
    key_value_pairs,
    place_changes,
)
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.cluster_from_files import read_edited
from capray.addons.configs.source import Source, source_of
from capray.errors import InputError, InputWarning
from capray.policies import load
from capray.scenario.parse_settings import settings_of

IN_WORDS = "on every server, wherever your deployment defines these settings"
NO_LINES = "no lines, because your servers do not support this change"
Check = Literal["passed", "untested", "failed"]


class CheckedLines(NamedTuple):
    """The lines of a change under their headings, and the result of their test.

    If `check` is `failed`, the lines are sentences under the heading `IN_WORDS` or `NO_LINES`.
    """

    lines: dict[str, list[str]]
    check: Check


def checked_lines(config: ClusterConfig, settings: Settings) -> CheckedLines:
    """Return the lines that give a cluster these settings, or sentences if the lines do not."""
    if reasons := describe_unsupported_settings(config, settings):
        return CheckedLines({NO_LINES: reasons}, "failed")
    changes, source = place_changes(config, settings), source_of(config)
    lines = [format_change(config.policy, change) for change in changes]
    promised = {change.setting: change.value for change in changes if change.place}
    if source is None or not promised:
        return CheckedLines(group_lines(changes, lines), "untested")
    files = EditedFiles(source.texts)
    try:
        lines = [
            files.paste(change.place, own) if change.place else own
            for change, own in zip(changes, lines)
        ]
    except CannotPaste:
        return _in_words(config, changes)
    scripts = {Path(change.script): "\n".join(change.lines) for change in changes if change.script}
    paths = list(dict.fromkeys([*source.paths, *scripts]))
    edited = replace(source, paths=paths, texts=files.texts() | scripts)
    if not _keeps_promise(config.policy, source, edited, promised):
        return _in_words(config, changes)
    examples = [name for name in advice_of(config.policy).example_names if name in str(lines)]
    is_literal = all(any(name in text for text in source.texts.values()) for name in examples)
    is_tested = is_literal and all(change.place or change.script for change in changes)
    return CheckedLines(group_lines(changes, lines), "passed" if is_tested else "untested")


def describe_unsupported_settings(config: ClusterConfig, settings: Settings) -> list[str]:
    """Return a sentence for each setting whose lines the cluster's servers would not accept."""
    advice = advice_of(config.policy)
    reasons = (advice.describe_unsupported(name, settings[name], config) for name in settings)
    return list(filter(None, reasons))


def _keeps_promise(policy: str, source: Source, edited: Source, promised: Settings) -> bool:
    """Return whether the edited files give every server the promised settings, and no others."""
    if not source.unread_settings.isdisjoint(promised):
        return False  # The mention that was not read may override the pasted line.
    overrides = {k: v for k, v in source.overrides.items() if k.removesuffix("_us") not in promised}
    try:
        with warnings.catch_warnings():  # The first reading has already printed its notes.
            warnings.simplefilter("ignore", InputWarning)
            before = read_edited(policy, replace(source, overrides=overrides | dict(promised)))
            after = read_edited(policy, replace(edited, overrides=overrides))
            wanted, found = (settings_of(load(policy), one.settings) for one in (before, after))
    except InputError:
        return False
    disputed = (source_of(after) or edited).disputed_settings
    return (before.nodes, wanted) == (after.nodes, found) and disputed.isdisjoint(promised)


def _in_words(config: ClusterConfig, changes: Sequence[Change]) -> CheckedLines:
    """Describe the edits of files in sentences, and keep the commands as they are."""
    sentences = [
        f"Set {key} to {value}."
        for change in changes
        if change.place
        for key, value in key_value_pairs(config.policy, change) or [(change.setting, change.value)]
    ]
    commands = [change for change in changes if not change.place]
    kept = group_lines(commands, [list(change.lines) for change in commands])
    return CheckedLines({IN_WORDS: list(dict.fromkeys(sentences)), **kept}, "failed")
