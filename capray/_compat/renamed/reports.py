"""Renamed definitions of reports and figures."""

RENAMED: dict[str, dict[str, str]] = {}
