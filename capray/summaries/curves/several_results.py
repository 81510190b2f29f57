"""Combine the trials of several results, so that the result becomes one more axis of a figure.

A trial keeps its label, its name and its settings. It only gains the column `RESULT`, which holds a
`ResultTag`. The tag names the trial's result and gives the trial a shared label. Configurations
from different results are drawn in the same panels if they have the same shared label.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from capray.common.plain_data import Row
from capray.common.theme import join_names
from capray.summaries.captions.display_names import add_display_names, variants_of
from capray.summaries.curves.axes import line_label, name_own_configurations, own_line_label
from capray.summaries.curves.panels import build_lines
from capray.summaries.curves.result_names import contrast_results, name_directories
from capray.summaries.points.curve_dimensions import RESULT, ResultTag
from capray.summaries.points.plot_series import LINE_NAME, normalize_rows, sort_rows
from capray.sweep.storage.manifest import Manifest
from capray.sweep.user_measures import AXIS_PREFIX


class PlottedResult(NamedTuple):
    """A result with the rows of `rows_for_plotting`. Without a `name`, capray chooses one."""

    rows: Sequence[Row]
    manifest: Manifest
    directory: Path | None = None
    name: str = ""


def rows_for_plotting(rows: Sequence[Row], manifest: Manifest) -> list[Row]:
    """Return one result's rows, prepared for a figure.

    The rows are sorted in the order in which the sweep lists its configurations. Each row gains its
    configuration's display name, and then passes through `normalize_rows`.
    """
    return normalize_rows(sort_and_name_rows(rows, manifest))


def sort_and_name_rows(rows: Sequence[Row], manifest: Manifest) -> list[Row]:
    """Return the rows with display names added, sorted as the sweep lists its configurations."""
    order = variants_of(manifest) or list(dict.fromkeys(str(row.get("label")) for row in rows))
    return add_display_names(sort_rows(rows, order), manifest)


def combine_results(
    results: Sequence[PlottedResult], pairs: Sequence[Mapping[str, str]] = ()
) -> list[Row]:
    """Return the rows of all results, each with its `ResultTag`.

    Configurations from different results share their panels if they have the same label, or if each
    result has only one configuration.

    `pairs` can also match configurations whose labels differ. It has one mapping for each result
    after the first, from a label in the first result to the matching label in that result.
    """
    groups = _group_pairs(results, pairs) if any(pairs) else _group_by_label(results)
    names = [{key: build_lines(rows)[0].name for key, rows in own.items()} for own in groups]
    contrasts = contrast_results(groups, names, [result.manifest for result in results])
    directories = name_directories([result.directory for result in results])
    headings = choose_headings(names)
    combined = []
    for result, own, contrast, directory in zip(results, groups, contrasts, directories):
        name = result.name or contrast.name or directory
        settings = [setting for setting in contrast.settings if setting not in name]
        for label, rows in own.items():
            tag = ResultTag(name, result.manifest, settings, label, headings[label])
            combined += [{**row, RESULT: tag} for row in rows]
    return combined


def separate_configurations(rows: Sequence[Row]) -> list[Row]:
    """Return copies of the rows in which differently labelled configurations share no panels.

    Each row's shared label is reset to the label of its own configuration. This is for a figure
    that gives each result its own panels.
    """
    by_tag: dict[ResultTag, list[Row]] = {}
    for row in rows:
        by_tag.setdefault(row[RESULT], []).append(row)
    headings = choose_headings(list(map(name_own_configurations, by_tag.values())))
    separated = []
    for tag, own in by_tag.items():
        label = own_line_label(own[0])
        own_tag = replace(tag, shared_label=label, shared_name=headings[label])
        separated += [{**row, RESULT: own_tag} for row in own]
    return separated


def _group_by_label(results: Sequence[PlottedResult]) -> list[dict[str, list[Row]]]:
    """Return a dictionary for each result, which maps each shared label to the rows that have it.

    The shared label is normally the configuration's own label. If every result has only one
    configuration, all get the same shared label, such as `etcd and redis`.
    """
    groups: list[dict[str, list[Row]]] = [{} for _ in results]
    for own, result in zip(groups, results):
        for row in result.rows:
            own.setdefault(line_label(row), []).append(row)
    if any(len(own) > 1 for own in groups):
        return groups
    shared = " and ".join(sorted({label for own in groups for label in own}))
    return [{shared: list(result.rows)} for result in results]


def _group_pairs(
    results: Sequence[PlottedResult], pairs: Sequence[Mapping[str, str]]
) -> list[dict[str, list[Row]]]:
    """Return a dictionary for each result, which maps each shared label to the rows that have it.

    `pairs` says which configurations share a label. It has a mapping for each result after the
    first, from a label in the first result to the matching label in that result. A configuration
    that is matched with several others appears under several shared labels.
    """
    groups: list[dict[str, list[Row]]] = [{} for _ in results]
    for partners in _find_partners(results, pairs):
        examples = [rows[0] for rows in partners if rows]
        # Points with different swept values lie on no common curve, so they get their own panels.
        is_apart = any(_swept_values(row) != _swept_values(examples[0]) for row in examples)
        labels = (row["label"] if is_apart else own_line_label(row) for row in examples)
        shared = " and ".join(dict.fromkeys(labels))
        for own, rows in zip(groups, partners):
            for row in rows:
                own.setdefault(shared, []).append(_without_axes(row) if is_apart else row)
    return groups


def _find_partners(
    results: Sequence[PlottedResult], pairs: Sequence[Mapping[str, str]]
) -> Iterator[list[list[Row]]]:
    """Yield the rows of each set of configurations that are compared with each other.

    Each item holds one list of rows for each result, which is empty if that result has no matching
    configuration. Configurations match if they have the same label, unless `pairs` maps a label of
    the first result to another label.

    The configurations of the first result come first, and then those that match none of them.
    """
    by_label: list[dict[str, list[Row]]] = [{} for _ in results]
    for own, result in zip(by_label, results):
        for row in result.rows:
            own.setdefault(row["label"], []).append(row)
    unpaired = list(map(dict, by_label))
    for label in by_label[0]:
        partners = [label, *(own.get(label, label) for own in pairs)]
        yield [own.get(partner, []) for own, partner in zip(by_label, partners, strict=True)]
        for own, partner in zip(unpaired, partners):
            own.pop(partner, None)
    for label in dict.fromkeys(label for own in unpaired for label in own):
        yield [own.get(label, []) for own in unpaired]


def _swept_values(row: Row) -> Row:
    columns = (it for it in row if it.startswith(AXIS_PREFIX) and it != f"{AXIS_PREFIX}label")
    return {column: row[column] for column in columns}


def _without_axes(row: Row) -> Row:
    return {it: row[it] for it in row if it != LINE_NAME and not it.startswith(AXIS_PREFIX)}


def choose_headings(names: Sequence[Mapping[str, str]]) -> dict[str, str]:
    """Return the heading for each shared label, given each result's configuration names by label.

    A heading is normally the common beginning of the names. If two labels would get the same
    heading, their headings list the full names instead.
    """
    by_label = {
        label: list(dict.fromkeys(it[label] for it in names if label in it))
        for own in names
        for label in own
    }
    short = {label: _name_together(own) for label, own in by_label.items()}
    uses = Counter(short.values())
    return {
        label: it if uses[it] == 1 else join_names(by_label[label]) for label, it in short.items()
    }


def _name_together(names: Sequence[str]) -> str:
    """Return the leading parts that all `names` share, or all the names if they share none.

    >>> _name_together(["etcd", "etcd (pre_vote=false)"]), _name_together(["etcd", "Redis"])
    ('etcd', 'etcd and Redis')
    """
    parts = (re.findall(r" \(.*?\)|.+?(?=, | \(|$)", name) for name in names)
    shared = takewhile(lambda own: len(set(own)) == 1, zip(*parts))
    return "".join(own[0] for own in shared) or join_names(names)
