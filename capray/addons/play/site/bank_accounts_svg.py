"""Draw the bank accounts of an animation at one point in time as SVG.

Each server gets one line of boxes with the balances and their sum. A locked row has a padlock and
the name of the lock holder. `machines_svg.py` uses this drawing for stories with transactions.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.addons.play.animation.bank_accounts import AccountsSnapshot, Bank

if TYPE_CHECKING:
    from capray.addons.play.site.machines_svg import MachinesDrawing

NAME, BOX, GAP, HEAD, LINE = 34, 58, 5, 16, 40  # pixels
PADLOCK = "M-4 0v-3a4 4 0 0 1 8 0v3M-5.5 0h11v7h-11z"


def draw_accounts(picture: MachinesDrawing, bank: Bank) -> None:
    """Draw the accounts of every server into `picture`, with a dashed line between the sides of a
    network partition. Server names are omitted if there is only one server.
    """
    now = picture.now
    groups = [[node for node in group if bank.sheets[node]] for group in now.groups]
    servers = [node for group in groups for node in group]
    left = NAME if len(servers) > 1 else 0
    has_sum = bool(bank.sheet(servers[0], now.at).total)
    heads = [*bank.rows, "sum"] if has_sum else bank.rows
    picture.x, y = left + len(heads) * (BOX + GAP) + (18 if bank.on_call else 0), HEAD
    for i, head in enumerate(heads):
        wide = 18 if bank.on_call and i == len(bank.rows) else 0
        x, size = left + i * (BOX + GAP) + (BOX + wide) / 2, 14 if len(head) < 8 else 12
        picture.text(x, 12, head[:10], size, "faint", False)
    for i, group in enumerate(filter(None, groups)):
        if i:
            line = f'stroke="{picture.colour("cut")}" stroke-width="2.5" stroke-dasharray="5 4"'
            picture.parts.append(f'<path d="M0 {y + 2}H{picture.x:g}" {line}/>')
            y += 9
        for node in group:
            name = now.animation.names[node]
            if left:
                label = f"{name[:4]}★" if name in now.leaders else name[:4]
                picture.text(NAME / 2 - 2, y + 20, label, 12, "faint", False)
            if now.look(node).up:
                y += _draw_server(picture, bank, bank.sheet(node, now.at), left, y)
            else:
                picture.text(left + BOX / 2, y + 20, "off", 15, "faint", True)
                y += LINE - GAP
    picture.high = y


def _draw_server(
    picture: MachinesDrawing, bank: Bank, sheet: AccountsSnapshot, left: int, y: int
) -> int:
    """Draw the balances, row locks and sum of one server, and return the height in pixels."""
    for i, (value, holder) in enumerate(zip(sheet.values, sheet.holders)):
        x = left + i * (BOX + GAP)
        text = ("home", "on call")[bool(value)] if bank.on_call else str(value)
        _draw_box(picture, x, y, BOX, text, value < 0)
        if holder:
            edge = picture.colour(f"{picture.value_colours(holder)}-edge")
            picture.parts.append(
                f'<path d="{PADLOCK}" transform="translate({x + 9} {y + 40})" fill="none" '
                f'stroke="{edge}" stroke-width="2"/>'
            )
            picture.text(x + BOX / 2 + 8, y + 46, holder[:6], 12, "ink", True)
    if sheet.total:
        x = left + len(sheet.values) * (BOX + GAP)
        _draw_box(
            picture, x, y, BOX + 18 if bank.on_call else BOX, sheet.total, sheet.is_wrong, "card"
        )
    return LINE - GAP + (16 if any(sheet.holders) else 0)


def _draw_box(
    picture: MachinesDrawing, x: int, y: int, wide: int, text: str, wrong: bool, fill: str = "paper"
) -> None:
    ground, edge = map(picture.colour, ("warn", "stale") if wrong else (fill, "missing"))
    picture.parts.append(
        f'<rect x="{x + 1}" y="{y + 1}" width="{wide - 2}" height="28" rx="7" fill="{ground}" '
        f'stroke="{edge}" stroke-width="{2.5 if wrong else 1.2}"/>'
    )
    size = min(17, 1.5 * wide / len(text))
    picture.text(x + wide / 2, y + 15 + size * 0.36, text, size, "said" if wrong else "ink", True)
