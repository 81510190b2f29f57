"""capray's own figures become PNG and PDF files without a browser."""

import os
import re
import struct
import subprocess
import sys

import pytest
from support.curve_rows import trials

import capray
from capray.errors import InputError

ROWS = [*trials("mine", 3, 4), *trials("mine", 3, 8)]
WITHOUT_FONTS = """
import sys
from capray.common.theme import LIGHT
from capray.plotting.drawing.canvas import Drawing
from capray.reports.export.svg_conversion import convert_svg
drawing = Drawing(100, dict(LIGHT))
drawing.y = 20
drawing.text(0, "Stale reads")
sys.stdout.buffer.write(convert_svg(drawing.svg(""), "pdf"))
"""


@pytest.fixture(autouse=True)
def without_kaleido(monkeypatch):
    monkeypatch.setitem(sys.modules, "kaleido", None)


def fonts_of(pdf):
    return {name.decode() for name in re.findall(rb"/BaseFont\s*/\w+\+([A-Za-z]+)", pdf)}


@pytest.mark.parametrize(("width_pt", "pixels", "points"), [(0, 1350, 675), (252, 1008, 252)])
def test_a_picture_has_the_requested_width(width_pt, pixels, points, tmp_path):
    figure = capray.plot_curves(ROWS, width=width_pt)
    png = figure.save(tmp_path / "a.png").read_bytes()
    assert struct.unpack(">I", png[16:20]) == (pixels,)
    assert f"/MediaBox [0 0 {points} ".encode() in figure.save(tmp_path / "a.pdf").read_bytes()


def test_the_font_applies_and_a_missing_font_is_an_error(tmp_path):
    pdf = capray.plot_curves(ROWS, tmp_path / "a.pdf", font="Liberation Sans").read_bytes()
    assert fonts_of(pdf) == {"LiberationSans"}
    with pytest.raises(InputError, match="^font: 'No Such Font' .* installed on this machine"):
        capray.plot_curves(ROWS, tmp_path / "b.pdf", font="No Such Font")


@pytest.mark.extended
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux finds its fonts with fontconfig")
def test_text_survives_on_a_machine_without_fonts(tmp_path):
    config = tmp_path / "fonts.conf"
    config.write_text(f"<fontconfig><dir>{tmp_path}</dir></fontconfig>")
    environment = os.environ | {"FONTCONFIG_FILE": str(config)}
    pdf = subprocess.check_output([sys.executable, "-c", WITHOUT_FONTS], env=environment)
    assert fonts_of(pdf) == {"LiberationSans"}


def test_the_error_for_a_missing_converter_names_the_extra_but_no_browser(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "vl_convert", None)
    with pytest.raises(InputError, match=r"needs the extra `png` \([^;]*\); \.svg and \.html need"):
        capray.plot_curves(ROWS, tmp_path / "a.png")
