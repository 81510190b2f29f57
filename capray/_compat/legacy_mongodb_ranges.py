"""The functions with which the MongoDB study of version 0.1.0 formatted a range of values."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from capray.sweep.study_framework.measured_vs_published import Answer


def span(values: Sequence[float], shown: Callable[[float], str] = "{:.3g}".format) -> str:
    """Format the range of `values` as `MIN to MAX`, or as one value if both look the same."""
    return " to ".join(dict.fromkeys((shown(min(values)), shown(max(values)))))


def simulated(answer: Answer) -> str:
    """Format the range of an answer's simulated trials, or `not observed` if none has a value."""
    ends = [round(answer[end], 1) for end in ("least", "most") if answer[end] is not None]
    return answer.with_left_out(span(ends)) if ends else "not observed"
