"""Convert capray's own SVG figures to PNG and PDF with `vl-convert-python`, which needs no browser.

The package has the font Liberation Sans built in, so text survives on a machine without fonts.
"""

import re
import shutil
import subprocess
from functools import cache
from html import escape
from importlib.util import find_spec

from capray.errors import invalid_value

POINT = 4 / 3  # pixels per point
SCALE = 1.5  # the factor by which a PNG is enlarged for screens
CARD = 1200  # An SVG that is at least this many pixels wide is a social card, and keeps its size.
PRINT_PPI = 288  # the resolution of a PNG that has a width in points
PROBE = (
    '<svg xmlns="http://www.w3.org/2000/svg" width="16" height="16">'
    '<text y="12" font-family="{family}">{text}</text></svg>'
)


def has_svg_converter() -> bool:
    """Return whether `vl-convert-python` is installed."""
    return find_spec("vl_convert") is not None


def convert_svg(svg: str, kind: str, width_pt: float = 0) -> bytes:
    """Return one of capray's SVG figures as a `png` or a `pdf`, optionally with a width in points."""
    import vl_convert

    width, _ = svg_size(svg)
    if kind == "pdf":  # The converter makes each unit of the SVG's size one point.
        return vl_convert.svg_to_pdf(resize_svg(svg, width_pt or width / POINT))
    if width_pt:
        return vl_convert.svg_to_png(resize_svg(svg, width_pt), ppi=PRINT_PPI)
    return vl_convert.svg_to_png(svg, scale=SCALE if width < CARD else 1)


def svg_size(svg: str) -> tuple[float, float]:
    """Return the width and the height of one of capray's own SVG figures, in pixels."""
    match = re.search(r'viewBox="0 0 (\S+) (\S+)"', svg)
    assert match is not None
    return float(match[1]), float(match[2])


def resize_svg(svg: str, new_width: float, unit: str = "") -> str:
    """Return one of capray's own SVG figures, scaled as a whole to `new_width` in `unit`."""
    width, height = svg_size(svg)
    size = f'width="{new_width:g}{unit}" height="{new_width * height / width:.5g}{unit}"'
    return svg.replace(f'width="{width:g}" height="{height:g}"', size, 1)


@cache
def find_installed_font(font: str) -> str:
    """Return the value of `font-family` under which the converter finds `font`, or "" for "".

    The converter knows only exact names, so fontconfig is asked for an equivalent, such as
    Liberation Serif for Times. Raises InputError if this machine has no such font.
    """
    if not font or _can_draw(font):
        return font
    if _can_draw(quoted := f"'{font}'"):  # A name with a number needs quotes.
        return quoted
    if shutil.which("fc-match"):
        equivalent = _match_font(font)
        # fontconfig answers every unknown name with the default font.
        is_known = equivalent != _match_font("unknown") or equivalent.lower() == font.lower()
        if is_known and _can_draw(quoted := f"'{equivalent}'"):
            return quoted
    raise invalid_value("font", font, "a font family that is installed on this machine")


def _can_draw(family: str) -> bool:
    import vl_convert

    drawn, blank = (PROBE.format(family=escape(family), text=text) for text in ("x", ""))
    return vl_convert.svg_to_png(drawn) != vl_convert.svg_to_png(blank)


def _match_font(font: str) -> str:
    command = ["fc-match", "--format=%{family[0]}", "--", font]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout
