"""Draw the nodes of a database at one point in time as a small SVG picture.

Each node is a circle with its value. A star marks a leader, a dashed line marks a network
partition, and lock holders appear below the nodes. Colours are CSS variables for pictures in a
page, and literal values for standalone files.
"""

from collections.abc import Callable, Sequence
from html import escape

from capray.addons.play.animation.recorder import Animation
from capray.addons.play.animation.snapshot import KEEPS_NOTHING, Instant, has_locks
from capray.addons.play.site.bank_accounts_svg import draw_accounts
from capray.common.theme import DARK, LIGHT, LOOK, ValueColours

STEP, GAP, R = 50, 13, 20  # Node spacing, partition gap and node radius, in pixels.
HIGH, MIDDLE = 68, 27  # The height and the centre line of the row of nodes, in pixels.
OWNER = 88  # The width of a client's lock badge, in pixels.
# Maps a colour name of theme.toml, or one like "ann-edge", to a CSS colour.
Colours = Callable[[str], str]


def css_colour_variable(name: str) -> str:
    """Return a reference to the page's CSS variable for the colour `name`."""
    return f"var(--{name})"


def make_literal_colours(dark: bool = False) -> Colours:
    """Return a function that maps colour names to literal values, for standalone SVG files."""

    def colour(name: str) -> str:
        person, _, edge = name.partition("-")
        if person in LOOK.people:
            return LOOK.people[person][(2 if dark else 0) + (1 if edge else 0)]
        return (DARK if dark else LIGHT)[name]

    return colour


class MachinesDrawing:
    """An SVG picture of nodes that is built from left to right. `parts` collects the elements, and
    `x` and `high` are the width and the height so far.
    """

    def __init__(self, now: Instant, value_colours: ValueColours, colour: Colours) -> None:
        self.now, self.value_colours, self.colour = now, value_colours, colour
        self.x, self.high, self.parts = 4.0, 0.0, list[str]()

    def text(self, x: float, y: float, content: str, size: float, colour: str, bold: bool) -> None:
        """Draw the text `content`, centred horizontally at `x`."""
        weight = ' font-weight="700"' if bold else ""
        self.parts.append(
            f'<text x="{x:g}" y="{y:.4g}" font-size="{size:.3g}"{weight} '
            f'fill="{self.colour(colour)}">{escape(content)}</text>'
        )

    def machines(self, key: str, answered: Sequence[int] = ()) -> None:
        """Draw all machines, grouped by the partition. Each shows its value for `key`, or its
        number of successful requests if `answered` is given."""
        key = "" if answered else key
        held = self.now.held(key) if key else {}
        line = f'stroke="{self.colour("cut")}" stroke-width="2.5" stroke-dasharray="5 4"'
        middle = {}
        for i, group in enumerate(self.now.groups):
            if i:
                self.parts.append(f'<path d="M{self.x + 6:g} 1V66" {line}/>')
                self.x += GAP
            for node in group:
                self.machine(node, held.get(node, []), bool(key))
                if answered and self.now.look(node).up:
                    self.count(node, answered[node])
                middle[node] = self.x + STEP / 2
                self.x += STEP
        for a, b in self.now.links:
            over = f"M{middle[a]:g} 7V1.5H{middle[b]:g}V7"
            self.parts.insert(0, f'<path d="{over}" fill="none" {line}/>')
        self.high = HIGH

    def machine(self, node: int, values: list[str], shows: bool) -> None:
        """Draw one node with its name, up to three of its values and a star if it is a leader.

        A node that is down is labelled "off". If `shows` is true, a node without a value is drawn
        as an empty circle.
        """
        look, x = self.now.look(node), self.x + STEP / 2
        r, width = (7, 1.5) if look.role == KEEPS_NOTHING else (R, 2.5)
        who = self.value_colours(" + ".join(values)) if values else "free"
        filled = look.up and (values or not shows)
        fill, edge = (who, f"{who}-edge") if filled else ("", "missing")
        ground = self.colour(fill) if fill else "none"
        dashed = "" if look.up else ' stroke-dasharray="3 4"'
        self.parts.append(
            f'<circle cx="{x:g}" cy="{MIDDLE}" r="{r}" fill="{ground}" '
            f'stroke="{self.colour(edge)}" stroke-width="{width}"{dashed}/>'
        )
        lines = (values if look.up else ["off"])[:3]
        for i, line in enumerate(lines):
            size = min(17 if len(lines) < 2 else 11, 50 / max(1, len(line)))
            y = MIDDLE + size * 0.36 + 11 * (i - (len(lines) - 1) / 2)
            self.text(x, y, line, size, "ink" if look.up else "faint", bold=True)
        self.text(x, 62, self.now.animation.names[node], 12, "faint", bold=False)
        if self.now.animation.names[node] in self.now.leaders:
            ink, paper = self.colour("ink"), self.colour("paper")
            self.parts.append(
                f'<circle cx="{x + 15:g}" cy="11" r="8.5" fill="{ink}" stroke="{paper}" '
                'stroke-width="1.5"/>'
            )
            self.text(x + 15, 15, "★", 11, "paper", bold=False)

    def count(self, node: int, answered: int) -> None:
        """Write into the circle of `node` how many requests the node answered, unless the node
        holds no replica.
        """
        if self.now.look(node).role != KEEPS_NOTHING:
            x, number = self.x + STEP / 2, f"{answered:,}"
            colour = "answered" if answered else "faint"
            self.text(x, MIDDLE + 2, number, min(14, 44 / len(number)), colour, bold=True)
            self.text(x, MIDDLE + 14, "ok", 10, colour, bold=False)

    def owners(self) -> None:
        """Draw a badge for each client, which is filled if the client believes it holds a lock."""
        people, has, y = self.now.animation.people, self.now.owners, self.high + 6
        left = max(0.0, (self.x - OWNER * len(people)) / 2)
        for i, person in enumerate(people):
            x, name, mine = left + i * OWNER, person.name, person.name in has
            who = self.value_colours(name)
            fill, edge = (self.colour(who), f"{who}-edge") if mine else ("none", "missing")
            self.parts.append(
                f'<rect x="{x + 3:g}" y="{y:g}" width="{OWNER - 6}" height="26" rx="13" '
                f'fill="{fill}" stroke="{self.colour(edge)}" stroke-width="{2 if mine else 1.2}"/>'
            )
            if self.now.is_still(name):
                more = " is still"
            elif mine:
                more = " has it"
            else:
                more = ""
            self.text(x + OWNER / 2, y + 17.5, name + more, 13, "ink" if mine else "faint", mine)
        self.x, self.high = max(self.x, left + OWNER * len(people)), self.high + 36


def draw_machines(
    animation: Animation,
    key: str,
    at: int,
    value_colours: ValueColours,
    colour: Colours = css_colour_variable,
    answered: Sequence[int] = (),
) -> tuple[str, float, float]:
    """Draw a database's nodes, accounts or lock holders at time `at`, and return (SVG elements,
    width, height). The enclosing element must set `text-anchor="middle"`.
    """
    picture = MachinesDrawing(Instant(animation, at), value_colours, colour)
    parted = any(fault.groups for fault in animation.faults)
    if animation.bank:
        draw_accounts(picture, animation.bank)
    elif parted or not has_locks(animation):
        picture.machines(key, answered)
    if has_locks(animation):
        picture.owners()
    return "".join(picture.parts), picture.x + 4, picture.high


def machines_svg(
    animation: Animation,
    key: str,
    at: int,
    value_colours: ValueColours,
    answered: Sequence[int] = (),
) -> str:
    """Return an inline `<svg>` element that shows a database's nodes, accounts or lock holders at
    time `at`.
    """
    inside, wide, high = draw_machines(animation, key, at, value_colours, answered=answered)
    size = f'viewBox="0 0 {wide:g} {high:g}" width="{wide:g}" height="{high:g}"'
    kind = "machines low" if high < HIGH else "machines"
    if animation.bank:
        kind += " accounts"
    return f'<svg class="{kind}" {size} text-anchor="middle" aria-hidden="true">{inside}</svg>'
