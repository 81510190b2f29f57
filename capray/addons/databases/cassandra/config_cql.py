"""Read the replication of keyspaces from CQL statements, in the order in which they would run."""

import re
from dataclasses import dataclass, field

from capray.addons.configs.entries import Entry
from capray.addons.configs.file_formats.comments import without_comments
from capray.addons.databases.cassandra.config_tables import parse_tables

KEYSPACE = re.compile(
    r"(?i)\b(ALTER\s{1,9})?KEYSPACE\s+(?:IF (NOT )?EXISTS\s+)?([^\s;]{1,60})[^{};]{0,200}"
    r"\{([^{}]{0,999})\}?([^;]{0,99})"
)
UNKNOWN_FACTORS = "keyspace.unknown_factors"  # Marks an ALTER whose result the file does not show.
_DROP = re.compile(r"(?i)\bDROP\s+KEYSPACE\s+(?:IF EXISTS\s+)?([^\s;]{1,60})")
_FACTOR = re.compile(r"'([\w-]+)'\s*:\s*'?([\w$]+)")
_DEFAULT = "replication_factor"  # The factor of the data centers that a statement does not name.


@dataclass
class _Keyspace:
    """A keyspace after the statements so far. A factor is text, because it may be a placeholder."""

    is_known: bool
    is_simple: bool = True
    is_durable: bool = True
    factors: dict[str, str] = field(default_factory=dict)

    def apply(self, replication: str, other_options: str) -> None:
        """Change the keyspace as NetworkTopologyStrategy.prepareOptions of Cassandra 5.0 does.

        With that strategy, `replication_factor` applies only to data centers without replicas.
        """
        given = {key: value for key, value in _FACTOR.findall(replication) if key != "class"}
        is_simple = "SimpleStrategy" in replication
        if is_simple or _DEFAULT not in given:
            self.is_known = True
        elif not self.is_simple:
            earlier = {dc: given[_DEFAULT] if n == "0" else n for dc, n in self.factors.items()}
            given = earlier | given | {_DEFAULT: earlier.get(_DEFAULT, given[_DEFAULT])}
        self.factors = given or self.factors
        self.is_simple = is_simple
        if durable := re.search(r"(?i)durable_writes\s*=\s*'?(\w+)", other_options):
            self.is_durable = durable[1].lower() != "false"

    @property
    def replicas(self) -> dict[str, int]:
        """The factor of each data center that has replicas, with 0 for a placeholder."""
        return {
            dc: int(factor[:3]) if factor.isdecimal() else 0
            for dc, factor in self.factors.items()
            if factor != "0"
        }

    def to_entries(self) -> list[Entry]:
        """Return the smallest factor, and the keys that describe the data centers."""
        replicas = self.replicas
        own = {_DEFAULT: self.factors[min(replicas, key=replicas.__getitem__)]}
        named = "all" if _DEFAULT in replicas else str(len(replicas))
        own["keyspace.datacenters"] = "none" if self.is_simple else named
        if not self.is_simple:
            own["keyspace.names"] = " ".join(dc for dc in replicas if dc != _DEFAULT)
        if len({self.factors[dc] for dc in replicas}) > 1:
            own["keyspace.factors"] = ",".join(f"{dc}:{count}" for dc, count in replicas.items())
        if not self.is_durable:
            own["durable_writes"] = "false"
        return [Entry(key, value) for key, value in own.items()]


def parse_keyspaces(text: str) -> list[Entry]:
    """Parse CQL statements, and return the replication settings of one user keyspace.

    If there are several keyspaces, the one with the fewest replicas is chosen.

    With NetworkTopologyStrategy, the factor is the smallest of the data centers' factors, and
    `keyspace.factors` lists them if they differ. The options of tables are returned too.
    """
    text = re.sub(r"(?m)^[ \t]*--.*", "", without_comments(text))
    periods = re.findall(r"(?i)\b(?:WITH|AND) gc_grace_seconds ?= ?([\w$]+)", text)
    entries = [Entry("gc_grace_seconds", seconds) for seconds in periods]
    tables = parse_tables(text)
    # Otherwise, the statements may be another database's SQL.
    if KEYSPACE.search(text) or any(entry.value for entry in tables):
        entries += tables
    if keyspaces := _run_statements(text):
        entries += min(keyspaces, key=lambda it: sorted(it.replicas.values())).to_entries()
    if not all(keyspace.is_known for keyspace in keyspaces):
        entries.append(Entry(UNKNOWN_FACTORS, "true"))
    return entries


def _run_statements(text: str) -> list[_Keyspace]:
    """Return the user's keyspaces that have replicas after all statements."""
    keyspaces: dict[str, _Keyspace] = {}
    existing: set[str] = set()  # A script that cleans up after itself still shows its keyspace.
    for match in sorted([*KEYSPACE.finditer(text), *_DROP.finditer(text)], key=re.Match.start):
        if match.re is _DROP:
            existing.discard(_fold_name(match[1]))
            continue
        alter, if_not_exists, spelling, replication, other_options = match.groups()
        name = _fold_name(spelling)
        if name.startswith("system") or (if_not_exists and name in existing):
            continue
        if not alter or name not in existing:
            keyspaces[name] = _Keyspace(is_known=not alter)
        existing.add(name)
        keyspaces[name].apply(replication, other_options)
    return [keyspace for keyspace in keyspaces.values() if keyspace.replicas]


def _fold_name(name: str) -> str:
    return name.strip('"') if name.startswith('"') else name.lower()
