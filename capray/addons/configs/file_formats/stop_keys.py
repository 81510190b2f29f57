"""Find the grace period and the hooks with which a deployment stops its servers."""

import re
from collections.abc import Sequence

from capray.addons.configs.entries import Section
from capray.addons.configs.file_formats.containers import is_tool
from capray.addons.configs.file_formats.yaml_cursor import Cursor

POD_GRACE, COMPOSE_GRACE = "30s", "10s"  # the defaults of Kubernetes and of Docker Compose
CHART_HOOK = ("the chart's preStop hook", "")
OPERATOR_HOOK = ("the operator's preStop hook", "")
KILL_AT_ONCE = "1us"  # A grace period of 0 would mean that SIGKILL never comes.
LEAST_POD_GRACE_S = 2  # The kubelet's killContainer always allows this long after SIGTERM.
_SIGNAL = re.compile(r"stop_signal|stopSignal")
_GRACE = re.compile(r"terminationGracePeriod(?:Seconds)?|stop_grace_period")
_HOOK = re.compile(r"preStop\w{0,20}|pre_stop")


def read_pod_stop(section: Section, grace: Cursor, default: str = POD_GRACE) -> None:
    """Give some servers the grace period in the field `grace`, or else their pods' default."""
    section.stop_keys.append(_grace_period(grace) if grace else ("", default))


def read_nonzero_pod_stop(section: Section, grace: Cursor) -> None:
    """Read the grace period of an operator that replaces 0 with the default of Kubernetes."""
    if grace.text == "0":
        section.stop_keys.append((grace.key, POD_GRACE))
    else:
        read_pod_stop(section, grace)


def _grace_period(value: Cursor) -> tuple[str, str]:
    is_brief = value.text in map(str, range(LEAST_POD_GRACE_S))
    return value.key, str(LEAST_POD_GRACE_S) if is_brief else value.text


def read_stop_signal(key: str, signal: str) -> list[tuple[str, str]]:
    """Return the stop keys for a signal. One other than SIGTERM and SIGKILL counts as unread."""
    name = signal.upper().removeprefix("SIG")
    if name in ("", "TERM", "15"):
        return []
    return [(key, KILL_AT_ONCE if name in ("KILL", "9") else "")]


def read_stop_keys(section: Section, *values: Cursor) -> None:
    """Add the grace periods and hooks in and below `values` to the section of some servers.

    Disabled blocks are skipped, and so are those of tools and probes, which stop no server.
    """
    for value in filter(None, values):
        if value["enabled"].text.lower() == "false":
            continue
        if _GRACE.fullmatch(value.key):
            section.stop_keys.append(_grace_period(value))
        elif _SIGNAL.fullmatch(value.key):
            section.stop_keys += read_stop_signal(value.key, value.text)
        elif _HOOK.fullmatch(value.key):
            section.stop_keys.append((value.key, ""))
            words = [word.text.strip() for word in value["exec.command"].children()]
            section.stop_commands.append((value.key, " ".join(words)))
        else:
            parts = [one for one in value.children() if one]
            read_stop_keys(
                section,
                *(one for one in parts if not (is_tool(one.key) or "probe" in one.key.lower())),
            )


def read_other_stop_keys(sections: Sequence[Section], values: Cursor) -> None:
    """Add the stop keys in a chart's or an operator's values that its reader has not taken.

    If the reader knows where the servers take their grace period, any other one has no effect.
    """
    if not sections:
        return
    found = Section()
    read_stop_keys(found, values)
    sections[0].stop_commands += found.stop_commands
    taken = {pair for section in sections for pair in section.stop_keys}
    for key, text in found.stop_keys:
        if not (taken and _GRACE.fullmatch(key)):
            sections[0].stop_keys.append((key, text))
        # An operator may have taken the key, but replaced its value of 0 with the default.
        elif (key, text) not in taken and (key, POD_GRACE) not in taken:
            note = (
                f"A {key} has no effect, because the simulated servers do not take it from there."
            )
            sections[0].notes.append(note)
