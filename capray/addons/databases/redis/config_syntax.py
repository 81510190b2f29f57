"""The syntax of redis.conf and sentinel.conf, and the output of `CONFIG GET` and `SENTINEL MASTER`.

The tests compare the parser with `redis-server`.
"""

import re
from pathlib import Path

from capray.addons.configs.entries import Entry, Section, printable, unquote
from capray.addons.configs.file_formats.line_files import without_templates
from capray.addons.configs.file_formats.loader import Loader

_VALUE = r"([^\s\"'\\;]+)"
_SENTINEL = re.compile(
    rf"(?i)\bsentinel +(monitor) +(\S+) +(?:\$+\([^()\n]{{0,200}}\)|\S+) +\S+ +{_VALUE}"
    r"|\bsentinel +(down-after-milliseconds|failover-timeout|parallel-syncs|known-sentinel"
    rf"|known-replica|known-slave) +(\S+) +{_VALUE}"
)
_NUMBERED = re.compile(r'(?m)^ *\d+\) +"(.*)"$')
_MAPPED = re.compile(r'(?m)^ *\d+# +"([^"\n]*)" +=> +"(.*)"$')
_TYPICAL_KEYS = {"appendonly", "min-replicas-to-write", "repl-timeout", "maxmemory", "quorum"}


def parse_directives(text: str, loader: Loader, path: Path | None) -> list[Entry]:
    """Return the entries of a file, with those of included files in place of each include."""
    entries = []
    for line in without_templates(text).split("\n"):
        loader.count_item()
        key, *arguments = line.split() or ["#"]
        if key.startswith("#"):
            continue
        value = unquote(" ".join(arguments).partition(" #")[0])
        if key.lower() == "include":
            for included in loader.included_files("include", value, path):
                entries += parse_directives(loader.read(included), loader, included)
        else:
            # A quoted word stays one word, so that a value with a space is refused.
            words = re.sub(r"""(["'])(.*?)\1""", lambda one: one[2].replace(" ", "_") or '""', line)
            own = parse_sentinel_directives(words) or [Entry(key.lower(), value)]
            entries += [entry._replace(file=printable(path.name) if path else "") for entry in own]
    return entries


def parse_sentinel_directives(text: str) -> list[Entry]:
    """Return Sentinel's directives in a text, with the name of their primary as the parent.

    The value of `sentinel monitor` is the quorum.
    """
    entries = []
    for match in _SENTINEL.finditer(text.replace("\t", " ")):
        key, primary, value = filter(None, match.groups())
        name = unquote(primary) if re.fullmatch(r"[\w.-]{1,60}", unquote(primary)) else "NAME"
        entries.append(Entry(key.lower(), value, ("sentinel", name)))
    return entries


def find_directives(text: str) -> list[Section]:
    """Return the Sentinel directives in a shell script or in a container's command.

    If the text runs `redis-cli --cluster create`, the result also has `cluster-enabled yes`.
    """
    entries = parse_sentinel_directives(text)
    if re.search(r"(?:redis|valkey)-cli .{0,200}--cluster create", text):
        entries.append(Entry("cluster-enabled", "yes"))
    return [Section(entries, role="lines")] if entries else []


def parse_pairs(text: str) -> list[Section]:
    """Read a reply of names and values, as redis-cli prints it to a terminal or to a pipe."""
    text = "\n".join(line.rstrip() for line in text.split("\n"))
    words = [word for pair in _MAPPED.findall(text) for word in pair] or _NUMBERED.findall(text)
    words = words or text.removesuffix("\n").split("\n")
    keys, values = words[::2], [*words[1::2], ""]
    if _TYPICAL_KEYS.isdisjoint(keys) or not all(re.fullmatch(r"[\w.-]*", key) for key in keys):
        return []
    parents = ("sentinel", "NAME") if "quorum" in keys else ()
    return [Section([Entry(key, value, parents) for key, value in zip(keys, values)])]
