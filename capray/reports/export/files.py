"""Write figures as HTML pages that open offline, or as PNG, SVG or PDF files.

The file's extension selects the format. A figure is either a plotly figure or an SVG that capray
drew itself. Saving such an SVG needs no other software, and converting it needs the extra `png`.
A picture of a plotly figure also needs a local Chromium or Chrome, which kaleido starts. Nothing is
downloaded, because the installed plotly.js is used and MathJax is disabled.
"""

from collections.abc import Callable, Collection, Mapping
from html import escape
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.common.atomic_write import replace_file, write_file
from capray.common.install_advice import command_to_install_extra
from capray.common.theme import FONT
from capray.errors import InputError, invalid_value
from capray.reports.export.result_files import refuse_file_of_results
from capray.reports.export.svg_conversion import (
    POINT,
    SCALE,
    convert_svg,
    find_installed_font,
    has_svg_converter,
    resize_svg,
)
from capray.reports.pages.figure_html import figure_to_standalone_html

PICTURES = ("png", "svg", "pdf")
PAGES = ("html", "htm")
SVG_EXTRA = f"the extra `png` ({command_to_install_extra('png')})"
EXTRA = f"{SVG_EXTRA} and Chromium or Chrome"  # for a plotly figure
TOP = 14  # pixels above a plot without a title
HEADINGS = 44  # pixels above such a plot if its panels may have headings


class PictureFormat(NamedTuple):
    """The width in points and the font of an exported picture. 0 and "" keep the defaults."""

    width_pt: float = 0.0
    font: str = ""


AS_IT_IS = PictureFormat()


def resolve_file_format(path: Path, field: str = "figure", drawn_here: bool = False) -> str:
    """Return the format that the extension of a figure's file selects: html, png, svg or pdf.

    A path without an extension, or below `/dev/`, selects html.

    Raises InputError if the extension is unknown, or if the file would replace a file of stored
    results, such as their report.html. It is also raised if the format needs the extra `png` and
    that is not installed. Pass `drawn_here` for a figure that capray draws itself as SVG.
    """
    refuse_file_of_results(field, path, path)
    kind = path.suffix.lower().removeprefix(".")
    if kind in PAGES or not kind or str(path).startswith("/dev/"):
        return "html"
    if kind not in PICTURES:
        accepted = "a file that ends in " + ", ".join(
            f".{extension}" for extension in ("html", *PICTURES)
        )
        raise invalid_value(field, str(path), accepted)
    if not drawn_here and not has_kaleido():
        raise InputError(f"{field}: a .{kind} file needs {EXTRA}; .html needs nothing")
    if drawn_here and kind != "svg" and not has_svg_converter():
        raise InputError(f"{field}: a .{kind} file needs {SVG_EXTRA}; .svg and .html need nothing")
    return kind


def require_picture_options(formats: Collection[str], width_pt: float) -> None:
    """Raise InputError unless every format is png, svg or pdf and the width is valid.

    A valid width is 100 to 5000 points, or 0 for the default.
    """
    for kind in formats:
        if kind not in PICTURES:
            raise invalid_value("format", kind, "one of " + ", ".join(PICTURES))
    if width_pt and not (isinstance(width_pt, int | float) and 100 <= width_pt <= 5000):
        raise invalid_value("width", width_pt, "100 to 5000 points (72 points are an inch)")


def require_picture_extra(formats: Collection[str]) -> None:
    """Raise InputError if a format needs the extra `png` and the extra is not installed."""
    for kind in formats:
        if kind != "svg" and not has_svg_converter():
            raise InputError(f"figures: {kind} files need {SVG_EXTRA}; svg needs nothing")


def has_kaleido() -> bool:
    """Return whether kaleido, which converts plotly figures to pictures, can be imported."""
    try:
        import kaleido  # noqa: F401
    except ImportError:
        return False
    return True


def write_figure(
    figure: go.Figure, path: Path, field: str = "figure", narrow: go.Figure | None = None
) -> None:
    """Write a plotly figure in the format of the file's extension, or raise InputError.

    `narrow` is an optional second version of the figure, which an HTML page shows on a phone.
    """
    if resolve_file_format(path, field) != "html":
        if why := write_pictures({path: figure}):
            raise InputError(f"{field}: {why}")
        return
    write_file(field, path, figure_to_standalone_html(figure, narrow))


def write_svg_or_html(text: str, path: Path, field: str = "figure") -> None:
    """Write the HTML or SVG `text` to `path`, and convert an SVG if `path` names a PNG or a PDF.

    Raise InputError if the conversion fails.
    """
    if path.suffix.lower().removeprefix(".") in PICTURES:
        if why := write_pictures({path: text}):
            raise InputError(f"{field}: {why}")
        return
    write_file(field, path, text)


def write_pictures(
    drawn: Mapping[Path, go.Figure | str],
    look: PictureFormat = AS_IT_IS,
    write: Callable[[Path, str | bytes], None] = replace_file,
) -> str:
    """Write each figure in the format of its file's extension, with the function `write`.

    Return a message that says why some files could not be written, or "" if all were written.
    """
    own = [
        path for path, it in drawn.items() if isinstance(it, str) and path.suffix.lower() != ".svg"
    ]
    if own and not has_svg_converter():
        return f"{_name_files(own)}: needs {SVG_EXTRA}"
    to_convert: dict[Path, go.Figure] = {}
    for path, figure in drawn.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(figure, str):
            write(path, _render_svg(figure, path.suffix.lower()[1:], look))
        else:
            to_convert[path] = figure
    if not to_convert:
        return ""
    if not has_kaleido():
        return f"{_name_files(to_convert)}: needs {EXTRA}"
    import kaleido

    with TemporaryDirectory() as folder:  # kaleido does not write files atomically.
        drafts = {
            path: Path(folder, f"{index}{path.suffix.lower()}")
            for index, path in enumerate(to_convert)
        }
        requests = [_for_kaleido(figure, drafts[path], look) for path, figure in to_convert.items()]
        try:
            page = kaleido.PageGenerator(mathjax=False)
            # Chromium's default margins would push the bottom of a PDF off its only page.
            page.header += "<style>@page{margin:0}</style>"
            kaleido.write_fig_from_object_sync(requests, kopts={"page_generator": page})
            pictures = {path: draft.read_bytes() for path, draft in drafts.items()}
        except Exception as error:  # noqa: BLE001
            # kaleido's exception types differ between versions, and the remedy is always the same.
            reason = (str(error).strip().splitlines() or [type(error).__name__])[0][:160]
            return f"{_name_files(to_convert)}: needs Chromium or Chrome beside kaleido ({reason})"
    for path, picture in pictures.items():
        write(path, picture)
    return ""


def _name_files(paths: Collection[Path]) -> str:
    """Name the first file and count the others, as in `curves.pdf and 4 more`."""
    first, *others = (path.name for path in paths)
    return first + (f" and {len(others)} more" if others else "")


def apply_picture_format(svg: str, look: PictureFormat) -> str:
    """Return one of capray's own SVG figures with the requested width and font."""
    if look.font:
        svg = svg.replace(FONT, escape(f"{look.font}, {FONT}"), 1)
    return resize_svg(svg, look.width_pt, "pt") if look.width_pt else svg


def _render_svg(svg: str, kind: str, look: PictureFormat) -> str | bytes:
    """Return the content of the svg, png or pdf file for one of capray's own SVG figures."""
    if kind == "svg":
        return apply_picture_format(svg, look)
    in_font = apply_picture_format(svg, PictureFormat(font=find_installed_font(look.font)))
    return convert_svg(in_font, kind, look.width_pt)


def _for_kaleido(figure: go.Figure, path: Path, look: PictureFormat) -> dict[str, Any]:
    """Return kaleido's export request for one figure: its data, its path, its size and its
    scale.
    """
    kind = path.suffix[1:]
    plain = lay_out_picture(figure, look)
    size = {name: plain["layout"][name] for name in ("width", "height")}
    scale = SCALE if kind == "png" else 1.0
    if look.width_pt and kind == "png":
        scale = 3.0
    return {"fig": plain, "path": path, "opts": {"format": kind, "scale": scale, **size}}


def lay_out_picture(figure: go.Figure, look: PictureFormat) -> dict[str, Any]:
    """Return the Plotly figure that kaleido draws, with its final size and font."""
    plain = to_static_dict(figure)
    layout = plain["layout"]
    width, height = layout.get("width") or 1200, layout.get("height") or 450
    if look.width_pt:  # The text keeps its size, so the plot area shrinks.
        width = look.width_pt * POINT
        layout["title"] = {}  # In a paper, the caption replaces the title.
        margin = layout.setdefault("margin", {})
        top = HEADINGS if layout.get("annotations") else TOP
        height -= margin.get("t", top) - top
        margin["t"] = top
    if look.font:
        layout["font"] = {**layout.get("font", {}), "family": look.font}
    layout.update({"width": width, "height": height})
    return plain


def to_static_dict(figure: go.Figure) -> dict[str, Any]:
    """Convert a plotly figure to a dictionary without its drop-down menus."""
    plain: dict[str, Any] = figure.to_dict()
    plain["layout"].pop("updatemenus", None)
    return plain
