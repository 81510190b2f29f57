"""The output of every configuration parser: entries (a key and its value), grouped in sections."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

UNRESOLVED = "$UNRESOLVED"  # This replaces a template expression such as `{{ ttl }}`.
# The prefixes that container images put before a key to form an environment variable.
_PREFIX = re.compile(
    r"(?i)(?:REDIS_SENTINEL|KAFKA|ZOOKEEPER|ZOO|ETCD|CASSANDRA|REDIS|VALKEY|SENTINEL|POSTGRESQL"
    r"|POSTGRES|PATRONI|REPMGR|MONGODB|MYSQL)(?:_CFG)?_"
)
_DEFAULTED = re.compile(r"\$\{\w{1,100}:?[-=]([^${}\n]{0,500})\}")
_EXPRESSION = re.compile(r"\{\{[^{}\n]{0,500}\}\}|<%=[^<\n]{0,500}%>")
_STATEMENT = re.compile(r"\{%[^{\n]{0,500}%\}|\{#[^{\n]{0,500}#\}|<%[^<\n]{0,500}%>")
_ONLY_EXPRESSIONS = re.compile(rf"(?m)^[ \t]*(?:{re.escape(UNRESOLVED)}[ \t]*)+$")
_SECRET = re.compile(r"(?i)pass|pwd|secret|token|credential|auth|cert|private|jaas|keyfile|\.key")


class Entry(NamedTuple):
    """One key of a file with its value. The value may be a secret and must never be shown.

    Attributes:
        key: The key as the file spells it.
        value: The text of the value, without quotes.
        parents: The keys or the `[heading]` under which the key stands, from the outermost.
        file: The name of the file, without its directory.
    """

    key: str
    value: str
    parents: tuple[str, ...] = ()
    file: str = ""

    @property
    def names(self) -> tuple[str, str]:
        """The normalized key, with and without a prefix such as `KAFKA_CFG_`."""
        prefix = _PREFIX.match(self.key)
        return normalize(self.key), normalize(self.key[prefix.end() if prefix else 0 :])

    @property
    def parent(self) -> str:
        """The normalized key directly above this key, or "" at the top level."""
        return normalize(self.parents[-1]) if self.parents else ""


@dataclass
class Section:
    """The entries of one file, one Compose service or one Kubernetes resource.

    Attributes:
        entries: The entries in the order in which they apply.
        product: The name of the policy that the entries belong to, or "" if that is unknown.
        nodes: The number of servers that the section starts. A plain file starts none.
        role: Words that reveal the role of those servers, such as the name of the service.
        image: The container image, if there is one.
    """

    entries: list[Entry] = field(default_factory=list)
    product: str = ""
    nodes: int = 0
    role: str = ""
    image: str = ""


def normalize(name: str) -> str:
    """Reduce a key to lower-case letters and digits, so that `tickTime` equals `TICK_TIME`."""
    return re.sub("[^a-z0-9]", "", name.lower())


def last_value(entries: Iterable[Entry], *keys: str) -> str:
    """Return the last non-empty value of any of `keys` in any spelling, or "" if there is none."""
    wanted = set(map(normalize, keys))
    values = [entry.value for entry in entries if entry.value and wanted.intersection(entry.names)]
    return values[-1] if values else ""


def apply_placeholder_defaults(text: str) -> str:
    """Replace `${NAME:-3}` with `3`. The process environment is never consulted."""
    for _ in range(3):  # A default may itself be a placeholder with a default.
        text = _DEFAULTED.sub(r"\1", text)
    return text


def blank_out_templates(text: str) -> str:
    """Make a Jinja, Go or ERB template parsable, and keep its line numbers.

    Expressions become `UNRESOLVED`. Control statements are removed, so all branches are read.
    """
    return _ONLY_EXPRESSIONS.sub("", _STATEMENT.sub("", _EXPRESSION.sub(UNRESOLVED, text)))


def unquote(text: str) -> str:
    """Remove surrounding white space and one pair of matching quotes."""
    text = text.strip()
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"" else text


def is_secret_key(key: str) -> bool:
    """Return whether the name of a key suggests that everything below the key is a secret."""
    return bool(_SECRET.search(key))
