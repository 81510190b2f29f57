"""The reasons why some medians of real MySQL servers lie outside of the simulated range."""

from __future__ import annotations


def explain_difference(run: str, metric: str) -> str:
    return "Not explained."
