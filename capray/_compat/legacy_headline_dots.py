"""The dot figure with which released versions began a report, before the bars replaced it."""

from __future__ import annotations

from collections.abc import Mapping

from capray.common.theme import LIGHT
from capray.plotting.headline_figure.dots import GAP, NARROW, WIDE, DotsDrawing
from capray.plotting.headline_figure.sentences import format_partition_duration, headline
from capray.plotting.headline_figure.summary_by_database import HEADINGS, PartitionSummary

FEW = 4  # configurations on the first screen of a phone
TITLE_WITHOUT_PARTITION = "Outcomes of requests"
TITLE = f"{TITLE_WITHOUT_PARTITION} during the network partition"


def draw_headline_dots(
    cut: PartitionSummary,
    wide: bool = True,
    colours: Mapping[str, str] = LIGHT,
    titled: bool = True,
    clicks: bool = True,
) -> str:
    """Return the dot figure as SVG.

    `titled` adds the headline, for a picture that is used alone. With `clicks`, a click on a
    configuration in the report shows one of its trials.
    """
    figure = DotsDrawing(cut, WIDE if wide else NARROW, colours)
    figure.clicks = clicks and figure.in_page
    if titled:
        figure.title(headline(cut)[0], wide)
    figure.legend()
    if cut.length:
        figure.before()
    top = figure.y - 4
    if cut.length and wide:
        x = figure.cut_at or figure.form.left
        figure.text(
            x + GAP,
            f"network partition for {format_partition_duration(cut.length)}",
            12,
            "cut",
            600,
            down=10,
        )
    figure.draw_configurations()
    if cut.length and wide and figure.cut_at:
        figure.y -= 6
        figure.line(figure.cut_at, top)
    if cut.shows_theorem:
        figure.last_line()
    if cut.workload:
        figure.caption()
    return figure.svg(TITLE if cut.length else TITLE_WITHOUT_PARTITION)


def draw_narrow(cut: PartitionSummary, colours: Mapping[str, str]) -> tuple[str, str]:
    """Split the dot figure for phones into a short figure and a figure with the remaining rows.

    If there are more than four configurations, the short figure has up to two of each group, from
    different policies if possible. The second figure is "" if no configuration remains.
    """
    first = list(cut.stores)
    if len(first) > FEW:
        first = []
        for heading in HEADINGS:
            members = [store for store in cut.stores if store.group == heading]
            leaders = {store.policy: store for store in reversed(members)}.values()
            first += sorted(members, key=lambda store: store not in leaders)[: FEW // 2]
    # The second figure stands below the first, so it does not repeat the workload.
    others = tuple(store._replace(workload="") for store in cut.stores if store not in first)
    parts = cut._replace(stores=tuple(first)), cut._replace(stores=others, forced=False)
    drawn = [
        draw_headline_dots(part, False, colours, titled=False) if part.stores else ""
        for part in parts
    ]
    return drawn[0], drawn[1]
