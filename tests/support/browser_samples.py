"""Sample policies and requests for the tests of the browser's worker."""

from __future__ import annotations

from capray.browser.course.exercise import OURS

SAMPLE = (OURS / "sample.py").read_text(encoding="utf-8")
ASKED = "self.waiting.add(request.id)"  # a line that every request passes
MENDED = SAMPLE.replace('"ok", self.peek(request.key))', '"fail")')


def line_of(text):
    return SAMPLE[: SAMPLE.index(text)].count("\n") + 1
