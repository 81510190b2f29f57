"""Draw a few requests, messages and faults of a trial as a sequence diagram in SVG.

Each node has a column, and time runs downwards. Events are spaced by their order, so that a
microsecond and a minute are both legible, and every label has a row of its own, so that labels never
overlap, even on a phone. `capray.addons.searching.diagram` chooses the events of a counterexample.
"""

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from itertools import pairwise
from math import atan2, degrees
from typing import NamedTuple

from capray.common.theme import LIGHT
from capray.explaining.trial.headline import is_partial_partition, name_fault
from capray.plotting.drawing.canvas import Drawing, wrap_evenly
from capray.record.record import FaultWindow, TraceEvent
from capray.scenario.fault_kinds import kind_named

ROW, THIN_ROW = 21, 7  # The heights of an event with a label and without one, in pixels.
BAR = 9  # The width of a request's bar.
LETTER = 0.58  # The mean width of a character, as a fraction of the font size.
# The order of events at the same instant. A node reacts to what arrives, and answers last.
FAULT, ARRIVAL, BEGIN, SEND, END, NOTICE, RECOVERY = 1, 2, 3, 4, 5, 6, 0
DROPPED = {"cut": "blocked", "loss": "lost", "crashed": "node down", "closed": "connection closed"}
LEGEND = (
    "Bars are requests, and arrows are messages. Orange bars conflict with each other. Red marks "
    "a fault. Time runs downwards and is not to scale."
)
Event = tuple[int, int, int]  # The time, the kind, and the index among the items of that kind.


class RequestBar(NamedTuple):
    """A request on a node. `end_us` is None if the request has no known end.

    A request is marked as part of the violation if it has a `remark`, such as "lost".
    """

    node: int
    begin_us: int
    end_us: int | None
    invocation: str
    outcome: str
    has_succeeded: bool
    remark: str = ""


class TrialExcerpt(NamedTuple):
    """The content of a diagram. `noticed_us` is when a violation without requests occurred."""

    title: str
    names: Sequence[str]
    requests: Sequence[RequestBar]
    messages: Sequence[TraceEvent]
    faults: Sequence[FaultWindow]
    caption: str = ""
    noticed_us: int | None = None


def draw_sequence_diagram(
    excerpt: TrialExcerpt, is_wide: bool = True, colours: Mapping[str, str] = LIGHT
) -> str:
    """Return the diagram as SVG, in the layout for a desktop or a phone."""
    figure = Drawing(840 if is_wide else 372, dict(colours))
    for line in wrap_evenly(excerpt.title, 72 if is_wide else 40):
        figure.y += 25 if is_wide else 20
        figure.text(0, line, 19 if is_wide else 15, weight=700)
    figure.y += 4
    for line in textwrap.wrap(f"{LEGEND} {excerpt.caption}", 125 if is_wide else 58):
        figure.y += 17
        figure.text(0, line, 12.5, "faint")
    figure.y += 28
    _SequenceLayout(figure, excerpt, is_wide).draw()
    return figure.svg(excerpt.title)


def _list_events(excerpt: TrialExcerpt) -> Iterator[Event]:
    for index, request in enumerate(excerpt.requests):
        yield request.begin_us, BEGIN, index
        if request.end_us is not None:
            yield request.end_us, END, index
    for index, message in enumerate(excerpt.messages):
        yield message.sent, SEND, index
        if message.arrived is not None and message.arrived > message.sent:
            yield message.arrived, ARRIVAL, index
    for index, fault in enumerate(excerpt.faults):
        yield fault.at, FAULT, index
        if fault.until is not None and fault.until > fault.at:
            yield fault.until, RECOVERY, index
    if excerpt.noticed_us is not None:
        yield excerpt.noticed_us, NOTICE, 0


class _SequenceLayout:
    """The positions of a diagram's columns and rows, and the methods that draw at them."""

    def __init__(self, figure: Drawing, excerpt: TrialExcerpt, is_wide: bool) -> None:
        self.figure, self.excerpt = figure, excerpt
        self.size = 13 if is_wide else 11.5
        self.left = 78 if is_wide else 56  # The times are to the left of this.
        self.column = (figure.width - self.left) / len(excerpt.names)
        self.top = y = figure.y + 8
        self.events = sorted(_list_events(excerpt))
        self.rows: dict[tuple[int, int], float] = {}
        for _, kind, index in self.events:
            y += THIN_ROW if kind == ARRIVAL else ROW
            self.rows[kind, index] = y
        self.bottom = y + ROW
        self.bar_x = self._place_bars()

    def x_of(self, node: int) -> float:
        return self.left + self.column * (node + 0.5)

    def draw(self) -> None:
        """Draw all parts, with the labels on top, and move the figure's `y` below them."""
        figure, excerpt = self.figure, self.excerpt
        for index, fault in enumerate(excerpt.faults):
            self._shade_fault(index, fault)
        for node, name in enumerate(excerpt.names):
            figure.text(self.x_of(node), name, self.size + 2, weight=700, anchor="middle")
            figure.path(f"M{self.x_of(node):g} {self.top:g}V{self.bottom:g}", "rule", 1.5)
        for index, message in enumerate(excerpt.messages):
            self._draw_arrow(index, message)
        for index, x in enumerate(self.bar_x):
            self._draw_bar(index, x)
        shown_time = ""
        for at_us, kind, index in self.events:
            figure.y = self.rows[kind, index]
            if kind != ARRIVAL and (time := f"{at_us / 1e6:.3f} s") != shown_time:
                figure.text(self.left - 6, time, self.size - 1.5, "faint", anchor="end", down=4)
                shown_time = time
            self._label_event(kind, index)
        figure.y = self.bottom + 6

    def _shade_fault(self, index: int, fault: FaultWindow) -> None:
        """Shade the columns of the nodes that a fault affects, for the fault's period.

        A partition is instead drawn as a dashed line between neighbouring columns that it
        separates.
        """
        top = self.rows[FAULT, index]
        end = top + 4 if fault.until == fault.at else self.rows.get((RECOVERY, index), self.bottom)
        if fault.kind == "partition":
            side = {node: group for group in fault.groups for node in group}
            for a, b in pairwise(range(len(self.excerpt.names))):
                is_split = a in side and b in side and b not in side[a]
                if {(a, b), (b, a)} & set(fault.blocked) if fault.blocked else is_split:
                    wall = f"M{self.x_of(a) + self.column / 2:g} {top + 9:g}V{end - 9:g}"
                    self.figure.path(wall, "cut", 2, 'stroke-dasharray="6 4"')
            return
        for node in fault.nodes:
            place = f'x="{self.x_of(node) - 14:g}" y="{top:g}" width="28" height="{end - top:g}"'
            look = f'fill="{self.figure.colours["cut"]}" opacity="0.2"'
            self.figure.parts.append(f'<rect class="fault" {place} {look}/>')

    def _draw_arrow(self, index: int, message: TraceEvent) -> None:
        x, y, to_x = self.x_of(message.src), self.rows[SEND, index] + 4, self.x_of(message.dst)
        if message.arrived is None:
            to_x -= min(24, self.column / 2) * (1 if to_x > x else -1)
            self.figure.path(f"M{x:g} {y:g}H{to_x:g}", "cut", 1.2, 'stroke-dasharray="3 3"')
            self.figure.path(f"M{to_x - 4:g} {y - 4:g}l8 8m0 -8l-8 8", "cut", 1.8)
            return
        to_y = self.rows.get((ARRIVAL, index), y - 4) + 4
        to_x -= BAR / 2 * (1 if to_x > x else -1)  # A request's bar must not cover the tip.
        turn = f'transform="rotate({degrees(atan2(to_y - y, to_x - x)):.1f} {to_x:g} {to_y:g})"'
        self.figure.path(f"M{x:g} {y:g}L{to_x:g} {to_y:g}", "missing", 1.1)
        self.figure.path(f"M{to_x - 9:g} {to_y - 3.5:g}l8 3.5l-8 3.5", "missing", 1.3, turn)

    def _span(self, index: int) -> tuple[float, float]:
        return self.rows[BEGIN, index], self.rows.get((END, index), self.bottom)

    def _place_bars(self) -> list[float]:
        """Return the x of each request's bar. Concurrent requests of a node stand side by side."""
        bar_x = [0.0] * len(self.excerpt.requests)
        busy_until: dict[tuple[int, int], float] = {}
        for index in sorted(range(len(bar_x)), key=self._span):
            node, slot, (top, end) = self.excerpt.requests[index].node, 0, self._span(index)
            while busy_until.get((node, slot), 0) > top:
                slot += 1
            busy_until[node, slot] = end
            bar_x[index] = self.x_of(node) + self._inwards(node) * slot * (BAR + 2)
        return bar_x

    def _inwards(self, node: int) -> int:
        """Return 1 if a node's column has more room for labels on its right, and otherwise -1."""
        return 1 if 2 * node < len(self.excerpt.names) else -1

    def _draw_bar(self, index: int, x: float) -> None:
        request, (top, end) = self.excerpt.requests[index], self._span(index)
        if request.remark:
            colour = "stale"
        elif request.has_succeeded:
            colour = "answered"
        else:
            colour = "missing"
        look = 'class="request" stroke-linecap="round"'
        if request.end_us is None:
            look += ' stroke-dasharray="1 13"'
        self.figure.path(f"M{x:g} {top:g}V{end:g}", colour, BAR, look)

    def _label_event(self, kind: int, index: int) -> None:
        excerpt = self.excerpt
        if kind in (BEGIN, END):
            request = excerpt.requests[index]
            text = request.invocation if kind == BEGIN else request.outcome
            if kind == BEGIN and request.end_us is None:
                text += f", {request.outcome}"
            if request.remark and (kind == END or request.end_us is None):
                text += f" ({request.remark})"
            side, colour = self._inwards(request.node), "said" if request.remark else "ink"
            self._label(self.bar_x[index] + 10 * side, side, text, colour, 700)
        elif kind == SEND:
            message = excerpt.messages[index]
            side = 1 if message.dst >= message.src else -1
            why = "" if message.arrived is not None else DROPPED.get(message.dropped or "", "lost")
            text, colour = (f"{message.label} ({why})", "cut") if why else (message.label, "faint")
            self._label(self.x_of(message.src) + 10 * side, side, text, colour, 400, down=0)
        elif kind in (FAULT, RECOVERY):
            fault = excerpt.faults[index]
            nodes = () if fault.kind == "partition" else fault.nodes
            side = self._inwards(nodes[0]) if nodes else 1
            x = self.x_of(nodes[0]) + 19 * side if nodes else self.left + 4
            text = _describe_fault(fault, excerpt.names) if kind == FAULT else _describe_end(fault)
            self._label(x, side, text, "cut", 600)
        elif kind == NOTICE:
            line = f"M{self.left:g} {self.figure.y + 8:g}H{self.figure.width:g}"
            self.figure.path(line, "stale", 2.5)
            self._label(self.left + 4, 1, "The violation occurs here", "said", 700, down=2)

    def _label(
        self, x: float, side: int, text: str, colour: str, weight: int, down: float = 4
    ) -> None:
        """Write a label to the right of `x` if `side` is 1, or to the left if it is -1.

        A label that would not fit into the figure is moved or shortened.
        """
        figure, letter = self.figure, LETTER * self.size
        most = int((figure.width - self.left) / letter)
        shown = text if len(text) <= most else text[: most - 1] + "\u2026"
        room = len(shown) * letter
        x = min(x, figure.width - room) if side > 0 else max(x, self.left + room)
        figure.text(x, shown, self.size, colour, weight, "start" if side > 0 else "end", down)
        # An outline in the background's colour keeps the label legible above lines.
        outline = f'stroke="{figure.colours["paper"]}" stroke-width="4" paint-order="stroke"'
        tooltip = "" if shown == text else f"<title>{escape(text)}</title>"
        figure.parts[-1] = f'<g {outline} stroke-linejoin="round">{tooltip}{figure.parts[-1]}</g>'


def _describe_fault(fault: FaultWindow, names: Sequence[str]) -> str:
    def listed(nodes: Sequence[int]) -> str:
        return ", ".join(names[node] for node in nodes if node < len(names))

    if is_partial_partition(fault):
        links = sorted({(min(link), max(link)) for link in fault.blocked if max(link) < len(names)})
        return f"{name_fault(fault)} of {', '.join(f'{names[a]}-{names[b]}' for a, b in links)}"
    if fault.kind == "partition":
        return f"{name_fault(fault)} {' | '.join(map(listed, fault.groups))}".rstrip()
    return f"{name_fault(fault)} of {listed(fault.nodes)}" if fault.nodes else name_fault(fault)


def _describe_end(fault: FaultWindow) -> str:
    if fault.kind == "partition":
        return "the partition heals"
    is_restart = kind_named(fault.kind).restarts_from_disk
    return "restart" if is_restart else f"the {name_fault(fault)} ends"
