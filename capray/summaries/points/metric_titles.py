"""Derive the title of any result column from the parts of its name.

A column consists of a metric and, optionally, a phase, a side of the partition and a kind of
request. The metric's own words come from its definition.
"""

from collections.abc import Iterable, Sequence

from capray.common.plain_data import Row
from capray.common.theme import join_names
from capray.measures.definition import Definition
from capray.measures.descriptions import Description
from capray.measures.measure import definition_of
from capray.sweep.storage.manifest import Manifest

OWN_TITLES = "titles of metrics"  # The column with a result's `stored_descriptions`.
QUALIFIERS = {  # in the order in which they follow the title
    "read": " for reads",
    "write": " for writes",
    "before": " before the partition",
    "during": " during the partition",
    "after": " after the heal",
    "minority": ", minority side",
    "majority": ", majority side",
    "largest": ", largest side",
}


def stored_descriptions(manifest: Manifest) -> dict[str, Description]:
    """Return the title and the unit that a study or a custom metric declares for each column."""
    units = manifest.get("metric_units", {})
    titles = manifest.get("metric_titles", {})
    return {column: Description(title, units.get(column, "")) for column, title in titles.items()}


def declared_description(column: str, rows: Iterable[Row]) -> Description:
    """Return the title and the unit that these trials' result declares, or else empty texts."""
    declared = (row[OWN_TITLES][column] for row in rows if column in row.get(OWN_TITLES, ()))
    return next(declared, Description(""))


def title_of(column: str, rows: Iterable[Row] = ()) -> str:
    """Return the title of a result column, for a panel of a figure of the trials in `rows`.

    >>> title_of("stale_read_fraction_after"), title_of("messages_per_op")
    ('Stale reads after the heal', 'Messages per operation')
    >>> title_of("latency_p99_during_majority_write_us")
    'p99 latency for writes during the partition, majority side'
    """
    if declared := declared_description(column, rows).title:
        return _capitalize(declared)
    name, definition = column.removesuffix("_us"), definition_of(column)
    if definition is None:
        return _capitalize(name.replace("_", " "))
    parts = name.removeprefix(definition.measure).split("_")[1:]
    stem = "_".join([definition.measure, *(part for part in parts if part not in QUALIFIERS)])
    own = definition.title
    titles = {definition.measure: own} if isinstance(own, str) else own
    title = titles.get(stem) or _label_of(definition, stem)
    return _capitalize(title) + "".join(text for part, text in QUALIFIERS.items() if part in parts)


def join_titles(titles: Sequence[str]) -> str:
    """Return one title for a figure of several metrics.

    >>> join_titles(["Time to converge", "Stale reads"])
    'Time to converge and stale reads'
    """
    first, *others = titles
    return join_names([first, *map(uncapitalize, others)])


def title_against(titles: Sequence[str], horizontal: str) -> str:
    """Return the title of a figure that plots metrics against another metric.

    >>> title_against(["Availability"], "Stale reads")
    'Availability against stale reads'
    """
    return f"{join_titles(titles)} against {uncapitalize(horizontal)}"


def _label_of(definition: Definition, stem: str) -> str:
    """Return the label under which `capray run` prints a metric.

    `stem` is the metric's column name without `_us`. If the definition has no label for it, return
    `stem` with spaces instead of underscores.
    """
    for label, column in definition.lines.items():
        if column.replace("*", "").removesuffix("_us") == stem and not label.startswith(" "):
            return label
    return stem.replace("_", " ")


def _capitalize(text: str) -> str:
    return text if text[1:2].isdigit() else text[:1].upper() + text[1:]


def uncapitalize(text: str) -> str:
    """Return a title for use inside a sentence. An abbreviation such as `RPO` keeps its capitals."""
    return text if text[:2].isupper() else text[:1].lower() + text[1:]
