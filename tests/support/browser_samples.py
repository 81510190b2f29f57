"""Sample policies and requests for the tests of the browser's worker."""

from capray.addons.browser.course.exercise import OURS

SAMPLE = (OURS / "sample.py").read_text(encoding="utf-8")
REQUEST_HANDLER_LINE = "self.waiting.add(request.id)"  # Every request executes this line.
# The sample policy with its bug fixed: a read that could be stale fails instead.
FIXED_SAMPLE = SAMPLE.replace('"ok", self.peek(request.key))', '"fail")')


def line_of(text):
    """Return the number of the line of the sample policy on which `text` first appears."""
    return SAMPLE[: SAMPLE.index(text)].count("\n") + 1
