"""Read the options of Cassandra's tables that decide how reads behave. The model has one table."""

import re

from capray.addons.configs.cluster import Draft
from capray.addons.configs.effective_keys.servers import meaning_of
from capray.addons.configs.entries import Entry, normalize
from capray.addons.configs.topology import drop_entries
from capray.addons.configs.values import keys_by_name

_MODELLED = ("speculative_retry", "read_repair")
_TABLE = "table"  # The first parent of a table's entries, and the key that marks its creation.
_STATEMENT = re.compile(
    r"(?i)\b(CREATE|ALTER)\s+(?:TABLE|COLUMNFAMILY|MATERIALIZED\s+VIEW)\s+"
    r"""(?:IF\s+(?:NOT\s+)?EXISTS\s+)?([\w."${}]+)((?:'[^'\n]{0,500}'|[^;])*)"""
)
# With a percentile below 99, a read retries sooner than the model's default, which is harmless.
_EARLIER_RETRY = re.compile(r"(?i)(?!99)[0-9]{1,2}(?:\.[0-9]+)?p(?:ercentile)?")
_OPTION = re.compile(
    r"(?i)\b(?:WITH|AND)\s+(speculative_retry|additional_write_policy|(?:dclocal_)?read_repair\w*)"
    r"\s*=\s*'?([\w.$]+)"
)


def parse_tables(text: str) -> list[Entry]:
    """Return the options that CQL statements give to tables, with the table as their parent."""
    entries = []
    for verb, name, body in _STATEMENT.findall(text):
        parents = (_TABLE, name.lower().replace('"', ""))
        if verb.upper() == "CREATE":
            entries.append(Entry(_TABLE, "", parents))
        entries += [Entry(key.lower(), value, parents) for key, value in _OPTION.findall(body)]
    return entries


def keep_one_table(draft: Draft) -> None:
    """Keep one value of each option, preferably not its default, and report tables that differ."""
    tables: dict[str, dict[str, Entry]] = {}
    full_names: dict[str, str] = {}  # After USE, a statement names a table without its keyspace.
    for entry in filter(_is_of_table, draft.entries):
        name = entry.parents[1]
        short = name.rpartition(".")[2]
        if entry.key == _TABLE:
            full_names[short] = name
        elif name not in tables:
            name = full_names.get(short, name)
        if not re.match(r"system\w*\.", name):
            tables.setdefault(name, {})[entry.key] = entry
    kept = [
        _choose_value(draft, key, [own.get(key) for own in tables.values()]) for key in _MODELLED
    ]
    drop_entries(draft.sections, lambda e: _is_of_table(e) and e.key in _MODELLED and e not in kept)


def _is_of_table(entry: Entry) -> bool:
    return entry.parents[:-1] == (_TABLE,)


def _choose_value(draft: Draft, key: str, entries: list[Entry | None]) -> Entry | None:
    """Return the entry to simulate, given that of each table or None for the default."""
    keys = keys_by_name("cassandra")[normalize(key)]
    values: dict[str, Entry | None] = {}
    for entry in entries:
        if entry and _EARLIER_RETRY.fullmatch(entry.value):
            draft.report(key, is_unsafe=False)
            values[""] = None
        else:
            values[meaning_of("cassandra", keys, entry.value if entry else None)] = entry
    if len(values) > 1 and key not in draft.overridden:
        draft.report(key, reason=f"the tables do not all have the same {key}")
        draft.disputed_settings.add(key)
    elif any(values):  # The conversion reports a value that it does not know.
        draft.reasons.setdefault(key, f"the model lacks a table's value of {key}")
    return values.get(max(values, default=""))
