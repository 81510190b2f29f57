"""Warn in a report or a plot if this version of capray did not compute its values."""

from collections.abc import Iterable

from capray.common.theme import join_names
from capray.errors import warn_input
from capray.summaries.curves.panels import Curves
from capray.sweep.storage.digest_check import describe_digest_mismatch
from capray.sweep.storage.manifest import Manifest
from capray.version import VERSION


def describe_other_origin(manifests: Iterable[Manifest]) -> str:
    """Return a sentence that names the other releases that stored some of the results, or else "".

    Rows that do not match their digest get another warning instead, because they may not be capray's
    results at all.
    """
    versions = []
    for manifest in manifests:
        directory = getattr(manifest, "directory", None)  # See `StoredManifest`.
        if directory and describe_digest_mismatch(directory):
            return f"The trials of {manifest['name']} do not match their digest, so they were edited or merged."
        versions.append(str(manifest.get("version", VERSION)))
    if others := [it for it in dict.fromkeys(versions) if it != VERSION]:
        return (
            f"Values from capray {join_names(others)} may differ from those of version {VERSION}."
        )
    return ""


def note_other_origin(curves: Curves, manifests: Iterable[Manifest]) -> Curves:
    """Return the figure with the sentence of `describe_other_origin` in its caption.

    The sentence is also printed, because a figure for a paper has no caption.
    """
    line = describe_other_origin(manifests)
    if line in curves.caption:
        return curves
    warn_input(line)
    return curves._replace(
        caption=f"{curves.caption} {line}".strip(),
        caption_of_lines=f"{curves.caption_of_lines} {line}".strip(),
    )
