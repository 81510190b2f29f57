"""An animated SVG of the introductory lesson, for the manual.

The animation is built only from the data that `capray play` shows: the requests, their results, the
blocked messages and the value on each node. It opens with the outcome, for readers who only glance
at it, and then shows the steps from the start of the partition until it heals. A browser that
prefers reduced motion shows only the last frame.
"""

import re
from collections.abc import Mapping, Sequence
from html import escape
from textwrap import wrap
from typing import Any, NamedTuple

from capray.common.theme import DARK, FONT, LIGHT, LOOK, ValueColours, join_names
from capray.plotting.drawing.canvas import Drawing

CLOSING = "One truth, or an answer for everybody. Not both."
# The duration of each kind of frame, in seconds.
FIRST_S, CUT_S, REQUEST_FRAME_S, RESPONSE_FRAME_S, LAST_S = 4.0, 1.5, 0.9, 2.0, 3.0
EDGE = 20  # The card's padding, in pixels.
R, LINE = 35, 126  # A node's radius, and the y coordinate of the row of nodes.
LEFT, RIGHT = 62, 46  # The margins for the labels above the outermost nodes.
# A message belongs to a request if it is sent within SOON_US, and counts as blocked if it arrives
# after LATE_US.
SOON_US, LATE_US = 2_000, 1_000_000
TELLS = {"ok": ("✓ ok", "answered"), "fail": ("✗ refused", "cut"), "info": ("no answer", "cut")}
STILL = "@media (prefers-reduced-motion: reduce) { .frame { display: none } .last { opacity: 1 !important } }"

AnimationData = Mapping[str, Any]
ResponseLabels = tuple[
    str, str, str
]  # The request's label, the response's label and the response's colour.


class LessonFrame(NamedTuple):
    """One frame of the lesson's animation.

    It lasts `seconds`, has the caption `words` and shows the simulated time `at`. For each
    database, `responses` holds the labels above its nodes, `asks` the request whose messages are
    animated, and `ends` the outcome line with its colour.
    """

    seconds: float
    words: str
    at: int
    responses: Sequence[Mapping[int, ResponseLabels]]
    asks: Sequence[Mapping[str, Any] | None] = ()
    ends: Sequence[tuple[str, str]] = ()


def draw_lesson(
    shown: Mapping[str, Any], wide: bool = True, colours: Mapping[str, str] = LIGHT
) -> str:
    """Render the lesson as an animated SVG. `shown` is the story data that `capray play`
    displays.
    """
    loop = LessonAnimation(shown, wide, colours)
    for picture in build_lesson_frames(shown):
        loop.add(picture)
    return loop.svg(str(shown["title"]))


# ---- which pictures ------------------------------------------------------------------------------
def build_lesson_frames(shown: Mapping[str, Any]) -> list[LessonFrame]:
    """Build the lesson's animation frames from the start of the partition until it heals.

    Each request gets one frame while it is pending and another with its response. An additional
    first and last frame show the outcome.
    """
    animations = [store["animation"] for store in shown["stores"]]
    kinds = [scene["do"] for scene in shown["scenes"]]
    first, healed = kinds.index("partition"), kinds.index("heal") if "heal" in kinds else len(kinds)
    scenes = shown["scenes"][first:healed]
    ends = [scene["at"] for scene in shown["scenes"][first + 1 : healed + 1]]
    labels: list[dict[int, ResponseLabels]] = [{} for _ in animations]
    writes: list[dict[int, ResponseLabels]] = [{} for _ in animations]
    frames: list[LessonFrame] = []
    settled = int(shown["until"])
    for scene, end in zip(scenes, [*ends, shown["until"]]):
        settled = end - 1
        asks = [_request_of(animation, scene) for animation in animations]
        if any(asks):
            question = _question(scene, asks)
            for words, ask in zip(labels, asks):
                if ask:
                    words[ask["node"]] = (question, "…", "faint")
            before = [dict(words) for words in labels]
            frames.append(
                LessonFrame(REQUEST_FRAME_S, _caption(scene), scene["at"] - 1, before, asks)
            )
            for words, kept, animation, ask in zip(labels, writes, animations, asks):
                if ask:
                    words[ask["node"]] = _reply(animation, ask, question)
                    if ask["f"] == "write":
                        kept[ask["node"]] = words[ask["node"]]
        lasts = RESPONSE_FRAME_S if any(asks) else CUT_S
        frames.append(
            LessonFrame(lasts, _caption(scene), settled, [dict(words) for words in labels])
        )
    outcomes = [_outcome(animation) for animation in animations]
    last = LessonFrame(LAST_S, CLOSING, settled, writes, ends=outcomes)
    return [last._replace(seconds=FIRST_S, words=str(shown["title"])), *frames, last]


def _request_of(animation: AnimationData, scene: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the request that a story step made, or None if the step is not a request."""
    requests = (
        op for op in animation["asked"] if op["at"] == scene["at"] and op["f"] == scene["do"]
    )
    return next(requests, None)


def _question(scene: Mapping[str, Any], asks: Sequence[Mapping[str, Any] | None]) -> str:
    """Label a request, as in "seat = ann" for a write and "whose seat?" for a read."""
    value = next(ask.get("value") for ask in asks if ask)
    return f"whose {scene['key']}?" if value is None else f"{scene['key']} = {value}"


def _caption(scene: Mapping[str, Any]) -> str:
    """Return a step's remark or description, up to its first `,`, `.`, `;` or `:`."""
    return re.split(r"[,.;:]", scene["remark"] or scene["words"])[0] + "."


def _reply(animation: AnimationData, ask: Mapping[str, Any], question: str) -> ResponseLabels:
    """Return the labels and the colour to show above a node after it has responded."""
    if ask["f"] == "read" and ask["type"] == "ok":
        result = str(ask.get("result"))
        return (
            (f"{question} {result}'s", "out of date", "said")
            if ask.get("stale")
            else (question, result, "answered")
        )
    conflicts = any(
        (earlier["f"], earlier["type"], earlier["key"]) == ("write", "ok", ask["key"])
        and earlier["at"] < ask["at"]
        and earlier.get("side") not in (None, ask.get("side"))
        for earlier in animation["asked"]
    )
    if ask["type"] == "ok" and conflicts:  # The other side has already acknowledged a write.
        return question, "✓ ok, too", "said"
    return question, *TELLS[ask["type"]]


def _outcome(animation: AnimationData) -> tuple[str, str]:
    """Return a sentence on which writes were acknowledged during the partition, and its colour."""
    writes = [op for op in animation["asked"] if op.get("side") and op["f"] == "write"]
    acknowledged = [str(op["value"]) for op in writes if op["type"] == "ok"]
    if len(acknowledged) < 2:
        return (
            f"Only {acknowledged[0]} was told ok" if acknowledged else "Nobody was told ok",
            "ink",
        )
    names = join_names(acknowledged)
    return (
        f"{names[0].upper()}{names[1:]} were {'both' if len(acknowledged) == 2 else 'all'} told ok",
        "said",
    )


def _holds(animation: AnimationData, node: int, key: str, at: int) -> list[str]:
    """Return a node's values for a key at the time `at`. There are several if it keeps siblings."""
    look = [snapshot for snapshot in animation["looks"][node] if snapshot[0] <= at][-1]
    value = look[4].get(key, [])
    return sorted(map(str, value if isinstance(value, list) else [value]))


# ---- how they are drawn --------------------------------------------------------------------------
class LessonAnimation:
    """A builder of the SVG card that shows the lesson's frames in a loop."""

    def __init__(self, shown: Mapping[str, Any], wide: bool, colours: Mapping[str, str]) -> None:
        self.stores, self.key, self.colours = shown["stores"], shown["keys"][0], dict(colours)
        self.wide = wide
        self.panel, self.high, self.top = (366, 198, 48) if wide else (332, 204, 50)
        self.total = sum(picture.seconds for picture in build_lesson_frames(shown))
        self.begun = 0.0
        self.cast, self.dark = ValueColours(), self.colours["paper"] == DARK["paper"]
        self.frames: list[str] = []

    def add(self, picture: LessonFrame) -> None:
        """Append a frame to the animation."""
        lines = [picture.words] if self.wide else wrap(picture.words, 30)
        out = Drawing(self.panel, self.colours)
        for i, line in enumerate(lines):
            down = (24 if len(lines) == 1 else 16) + 23 * i
            out.text(0, line, 24 if self.wide else 18, weight=700, down=down)
        for i in range(len(self.stores)):
            x, y = (i * (self.panel + 44), self.top) if self.wide else (0, self.top + i * self.high)
            out.parts.append(f'<g transform="translate({x} {y})">{self._store(picture, i)}</g>')
        start, end = self.begun / self.total, (self.begun + picture.seconds) / self.total
        last = picture.words == CLOSING
        times, values = (f"0;{start:.4f};{end:.4f}", "0;1;0")
        if last:
            times, values = f"0;{start:.4f}", "0;1"
        elif not self.begun:
            times, values = f"0;{end:.4f}", "1;0"
        motion = _animated("opacity", self.total, times, values, 'calcMode="discrete"')
        kind = "last" if last else "frame"
        self.frames.append(
            f'<g class="{kind}" opacity="{int(last)}">{motion}{"".join(out.parts)}</g>'
        )
        self.begun += picture.seconds

    def _store(self, picture: LessonFrame, number: int) -> str:
        """Draw the nodes of one database in a row, grouped by their side of the partition."""
        configuration = self.stores[number]
        animation, out = configuration["animation"], Drawing(self.panel, self.colours)
        xs, cut = _places(animation, self.panel)
        if not any(fault["groups"] and fault["at"] <= picture.at for fault in animation["faults"]):
            cut = None
        out.text(0, configuration["title"], 17 if self.wide else 15.5, weight=700, down=20)
        if cut is None:
            out.path(f"M{xs[0]:.0f} {LINE}H{xs[-1]:.0f}", "missing", 3)
        else:
            left = max(x for x in xs if x < cut) + R
            out.path(f"M{left:.0f} {LINE}H{cut - 12:.0f}", "missing", 3)
            out.path(f"M{cut + 12:.0f} {LINE}H{xs[-1]:.0f}", "missing", 3)
            out.text(cut, "cut", 13, "cut", 600, "middle", 42)
            out.path(f"M{cut:.0f} 49V{LINE + 38}", "cut", 3, 'stroke-dasharray="7 6"')
        ask = picture.asks[number] if picture.asks else None
        out.parts += self._messages(animation, ask, xs, cut, picture.seconds) if ask else []
        for node, x in enumerate(xs):
            self._machine(out, animation, node, x, picture.at)
            if node in picture.responses[number]:
                request_label, answer, colour = picture.responses[number][node]
                out.text(x, request_label, 14, "faint", anchor="middle", down=48)
                out.text(x, answer, 18, colour, 700, "middle", 70)
        stopped = ask is not None and cut is not None and self._is_stopped(animation, ask)
        if stopped and not picture.ends:
            out.text(0, "● a message that the cut stops", 14, "cut", down=185)
        if picture.ends:
            outcome, colour = picture.ends[number]
            out.text(0, outcome, 16 if self.wide else 15, colour, 700, down=185)
        return "".join(out.parts)

    def _machine(
        self, out: Drawing, animation: AnimationData, node: int, x: float, at: int
    ) -> None:
        """Draw a node with its name and its value, in the colour of that value."""
        value = "+".join(_holds(animation, node, self.key, at))
        fill, edge = self.colours["paper"], self.colours["missing"]
        if value:
            fill, edge = LOOK.people[self.cast(value)][2 * self.dark :][:2]
        ink = self.colours["ink"]
        out.parts.append(
            f'<circle cx="{x:.0f}" cy="{LINE}" r="{R}" fill="{fill}" stroke="{edge}" stroke-width="3"/>'
        )
        for down, label, size, colour in (
            (-14, animation["names"][node], 15, ink),
            (9, value, 20, ink),
        ):
            look = f'font-size="{size}" font-weight="700" fill="{colour}" text-anchor="middle"'
            out.parts.append(f'<text x="{x:.0f}" y="{LINE + down}" {look}>{escape(label)}</text>')

    def _is_stopped(self, animation: AnimationData, ask: Mapping[str, Any]) -> bool:
        """Return whether the partition blocks a message that a node sends for this request."""
        return any(
            arrived is None or arrived > ask["at"] + LATE_US
            for sent, arrived, src, *_ in animation["messages"]
            if src == ask["node"] and ask["at"] <= sent < ask["at"] + SOON_US
        )

    def _messages(
        self,
        animation: AnimationData,
        ask: Mapping[str, Any],
        xs: Sequence[float],
        cut: float | None,
        seconds: float,
    ) -> list[str]:
        """Return animated SVG dots for the messages that a node sends right after a request.

        Only the first message to each destination within `SOON_US` gets a dot. The dot moves to
        that destination, or stops at the partition's line if the message is blocked.
        """
        src, at = ask["node"], ask["at"]
        sent = [
            message
            for message in animation["messages"]
            if message[2] == src and at <= message[0] < at + SOON_US
        ]
        out = []
        for dst, (_, arrived, *_) in {message[3]: message for message in reversed(sent)}.items():
            stopped = cut is not None and (arrived is None or arrived > at + LATE_US)
            to = xs[dst]
            if stopped and cut is not None:
                to = cut + (9 if xs[src] > cut else -9)
            start, end = self.begun / self.total, (self.begun + 0.8 * seconds) / self.total
            values = f"{xs[src]:.0f};{xs[src]:.0f};{to:.0f};{to:.0f}"
            motion = _animated("cx", self.total, f"0;{start:.4f};{end:.4f};1", values)
            colour = self.colours["cut" if stopped else "ink"]
            out.append(f'<circle cx="{to:.0f}" cy="{LINE}" r="7" fill="{colour}">{motion}</circle>')
        return out

    def svg(self, title: str) -> str:
        """Return the complete SVG document."""
        many = len(self.stores)
        inside = many * (self.panel + 44) - 44 if self.wide else self.panel
        width, high = (
            inside + 2 * EDGE,
            self.top + self.high * (1 if self.wide else many) + EDGE + (4 if self.wide else -2),
        )
        card, rule = self.colours["card"], self.colours["rule"]
        return (
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {high}" width="{width}" '
            f'height="{high}" font-family="{FONT}" role="img"><title>{escape(title)}</title>'
            f'<style>{STILL}</style><rect x=".5" y=".5" width="{width - 1}" height="{high - 1}" rx="10" '
            f'fill="{card}" stroke="{rule}"/>'
            f'<g transform="translate({EDGE} {EDGE - 4})">{"".join(self.frames)}</g></svg>'
        )


def _places(animation: AnimationData, width: int) -> tuple[list[float], float | None]:
    """Return the x coordinates of the nodes, and of the first partition's line if there is one."""
    cut = next((fault for fault in animation["faults"] if fault["groups"]), None)
    groups = cut["groups"] if cut else [range(len(animation["names"]))]
    step = (width - LEFT - RIGHT) / (len(animation["names"]) - 1 + 0.55 * (len(groups) - 1))
    xs, x, line = [0.0] * len(animation["names"]), float(LEFT), None
    for i, group in enumerate(groups):
        if i:
            x += 0.55 * step
            line = x - 0.775 * step
        for node in group:
            xs[node], x = x, x + step
    return xs, line


def _animated(what: str, total: float, times: str, values: str, more: str = "") -> str:
    """Return an SVG `<animate>` element that changes an attribute in every loop."""
    when = f' keyTimes="{times}"' if times else ""
    more = f" {more}" if more else ""
    return f'<animate attributeName="{what}"{more} dur="{total:g}s" repeatCount="indefinite"{when} values="{values}"/>'
