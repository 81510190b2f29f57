"""Decide how the rows on planned stops treat the servers of a deployment.

A grace period that the files give plainly ends each stop with SIGKILL. A hook is a script, which
capray does not interpret, so it is only reported unless a chart's reader has a setting for it.

A pod always gets at least 2 s, and `stop_signal: SIGKILL` gives no time at all.
"""

import re
from typing import Any

from capray.addons.configs.cluster import Draft
from capray.addons.configs.file_formats.stop_keys import KILL_AT_ONCE, read_stop_signal
from capray.addons.configs.values import format_exact_duration
from capray.errors import UNITS_US

_PART = re.compile(r"([0-9]{1,9}) ?(us|ms|s|sec|m|min|h|) ?")  # as in `1m30s` and `1min 30s`
_UNITS_US = {**UNITS_US, "": UNITS_US["s"], "sec": UNITS_US["s"], "m": UNITS_US["min"]}


def read_planned_stops(draft: Draft) -> tuple[dict[str, Any], list[str]]:
    """Return the settings of the fault `rolling-restart`, and the keys that were not read.

    If the servers have several grace periods, the shortest applies to all of them.
    """
    given = [pair for section in draft.sections for pair in section.stop_keys]
    unit_limit = draft.value("TimeoutStopSec", "TimeoutSec")
    if unit_limit not in ("", "0", "infinity"):  # The last two values lift systemd's limit.
        given.append(("TimeoutStopSec", unit_limit))
    # Units send SIGINT for the prompt shutdown that a model's clean stop already stands for.
    if (signal := draft.value("KillSignal")) != "SIGINT":
        given += read_stop_signal("KillSignal", signal)
    periods = [(key, _parse_period_us(text)) for key, text in given]
    unread = sorted({key for key, us in periods if us is None})
    settings: dict[str, Any] = {}
    if known := [(us, key) for key, us in periods if us is not None]:
        grace_us, key = min(known)
        settings["grace"] = grace = format_exact_duration(max(grace_us, 1))  # 0 would mean never.
        if grace == KILL_AT_ONCE:
            draft.notes.append(f"A planned stop kills the server at once, because of {key}.")
        elif key:
            draft.notes.append(f"Planned stops have grace={grace}, from {key}.")
    if any(section.switches_over for section in draft.sections):
        settings["switchover_first"] = True
        draft.notes.append(
            "In a rolling restart, the operator switches over before it stops the leader."
        )
    return settings, unread


def _parse_period_us(text: str) -> int | None:
    """Return a period in microseconds, or None for a hook, a placeholder or any other text.

    >>> _parse_period_us("1m30s"), _parse_period_us("45"), _parse_period_us("$GRACE")
    (90000000, 45000000, None)
    """
    parts = _PART.findall(text)
    if not parts or _PART.sub("", text):
        return None
    return sum(int(number) * _UNITS_US[unit] for number, unit in parts)
