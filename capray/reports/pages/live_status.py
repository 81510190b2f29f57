"""The status line of a live report, which says how far its sweep is and whether it still runs."""

from typing import Any

from capray.common.theme import format_count
from capray.sweep.storage.manifest import Manifest


def status_words(where: dict[str, Any], running: bool, manifest: Manifest) -> str:
    """Return a live report's status line as HTML, which says how many trials have finished.

    `where` is the sweep's progress, with the counts `done`, `total` and `failed`. If the sweep is
    no longer `running`, the line says how to resume it.
    """
    counts = f"<b>{where['done']:,} of {format_count(where['total'], 'trial')}</b>"
    counts += f", {where['failed']:,} failed" if where["failed"] else ""
    if running and where.get("missing"):
        return f"{counts}: the sweep is running, and this page updates as trials finish."
    if running:
        return (
            f"{counts}: the sweep is running. Every point has a trial, and more seeds will follow."
        )
    return f"{counts}: {describe_how_to_resume(manifest)}"


def describe_how_to_resume(manifest: Manifest) -> str:
    """Say in HTML that the sweep was stopped, and how to resume the sweep.

    The recorded command is not shown, because it omits private values and the path of a script.
    """
    is_fresh = "--fresh" in str(manifest.get("command", "")).split()
    without = ", but without <code>--fresh</code>" if is_fresh else ""
    return f"the sweep was stopped. To resume it, run the same command again{without}."
