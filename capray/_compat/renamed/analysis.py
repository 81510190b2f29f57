"""Renamed definitions of checkers, metrics and sweeps."""

RENAMED: dict[str, dict[str, str]] = {
    "capray.checkers.verdict": {"NEVER": "NEVER_US"},
    "capray.measures.inputs.history_columns": {"Asked": "HistoryColumns", "asked": "with_columns"},
    "capray.measures.inputs.phases": {"FOREVER": "NEVER_US"},
    "capray.sweep.compare": {"COORDINATES": "PLACES"},
    "capray.sweep.grid": {"asked": "with_interval"},
}
