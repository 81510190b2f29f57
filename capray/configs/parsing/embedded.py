"""Find settings inside command lines, connection strings, JavaScript and CQL.

These notations appear as files of their own and as values in Compose files, so each function
searches a text instead of parsing all of it. Nothing is executed.
"""

from __future__ import annotations

import re

from capray.configs.entries import Entry, unquote

_WORD = re.compile(r"""(?:"[^"\n]{0,2000}"|'[^'\n]{0,2000}'|\S)+""")
_FLAG = re.compile(r"(?:--|-D(?:\w+\.)?)([A-Za-z][\w.-]*)(?:[= ](.*))?")
_SENTINEL = re.compile(
    r"(?i)\bsentinel (monitor) +\S+ +(?:\$+\([^()\n]{0,200}\)|\S+) +\S+ +([^\s\"'\\;]+)"
    r"|\bsentinel (down-after-milliseconds|failover-timeout|parallel-syncs) +\S+ +([^\s\"'\\;]+)"
)
_URI = re.compile(r"mongodb(?:\+srv)?://([^\s\"']+)")
_MEMBERS = re.compile(r"\bmembers[\\\"']{0,2}\s*:\s*\[")
_FIELD = re.compile(r"\b(\w+)[\\\"']{0,2}\s*[:=]\s*(?:\w+\()?[\\\"']{0,2}([\w.$:-]+)")
_ADDED_MEMBER = re.compile(r"\brs\.add(Arb)?\(([^()]{0,500})")
_ASSIGNED_FIELD = re.compile(r"\bmembers\[(\d{1,2})\]\.(\w+)\s*=\s*([\w.]+)")
_SET_OPTION = re.compile(r"(?:election|heartbeat|catchUp|chaining|writeConcernMajority)[A-Z]\w+")
_KEYSPACE = re.compile(
    r"(?i)\bKEYSPACE\s+(?:IF NOT EXISTS\s+)?(\S{1,60})[^{};]{0,200}\{([^{}]{0,999})"
)
_FACTOR = re.compile(r"'([\w-]+)'\s*:\s*'?([\w$]+)")


def holds_flags(key: str) -> bool:
    """Return whether a key such as `REDIS_EXTRA_FLAGS` or `ExecStart` holds command-line flags."""
    return key.lower().endswith(("flags", "args", "opts", "options", "execstart"))


def parse_flags(command: str, depth: int = 0) -> list[Entry]:
    """Return the options of a command: `--k=v`, `--k v`, `-c k=v` and `--override k=v`.

    A flag without a value is true. Quoted commands, as in `sh -c "..."`, are searched too.
    """
    words = [unquote(word.strip("[],;")) for word in _WORD.findall(command)]
    entries = []
    is_value = False
    for word, following in zip(words, [*words[1:], "--"]):
        flag = _FLAG.fullmatch(word)
        if is_value:
            is_value = False
        elif word in ("-c", "--override", "--config", "--setParameter") and (
            pair := re.fullmatch(r"([\w.-]+)=(.*)", following)
        ):
            entries.append(Entry(pair[1], unquote(pair[2])))
            is_value = True
        elif flag and flag[2] is not None:
            entries.append(Entry(flag[1], unquote(flag[2])))
        elif flag:
            is_value = not following.startswith("--") and following != "-c"
            entries.append(Entry(flag[1], following.strip("\"'") if is_value else "true"))
        elif " " in word and depth < 2:
            entries += parse_flags(word, depth + 1)
    return entries


def parse_sentinel_directives(text: str) -> list[Entry]:
    """Return Sentinel's directives in a text. The value of `sentinel monitor` is the quorum."""
    return [
        Entry((match[1] or match[3]).lower(), match[2] or match[4], ("sentinel",))
        for match in _SENTINEL.finditer(text.replace("\t", " "))
    ]


def parse_connection_strings(text: str) -> list[Entry]:
    """Return the options of MongoDB connection strings, and their hosts under the key `seeds`."""
    entries = []
    for uri in _URI.findall(text):
        address, _, query = uri.rpartition("@")[2].partition("?")  # This drops the credentials.
        entries.append(Entry("seeds", address.partition("/")[0], ("mongodb",)))
        options = re.findall(r"\b(\w+)=([^&;]*)", query)
        entries += [Entry(key, value, ("mongodb",)) for key, value in options]
    return entries


def parse_replica_set(text: str) -> list[Entry]:
    """Return the members and settings in MongoDB's `rs.initiate({...})` or `rs.conf()` output.

    The fields of member number N have the parents `members` and `N`, as they would in YAML.
    """
    text = re.sub(r"(?m)(^|\s)//.*", "", text)
    start = _MEMBERS.search(text)
    if start is None and not re.search(r"\brs\.(?:initiate|add|reconfig)", text):
        return []
    members = [{"host": "self"}] if start is None and "rs.initiate" in text else []
    if start:
        listed = re.sub(r"\$\{\w+\}", "$X", text[start.end() :]).partition("]")[0]
        listed = re.sub(r"\b(?:tags|horizons)\W{1,9}\{[^{}]*\}", "", listed)
        members = [dict(_FIELD.findall(body)) for body in re.findall(r"\{([^{}]*)\}", listed)]
    for arbiter, argument in _ADDED_MEMBER.findall(text):
        fields = dict(_FIELD.findall(argument)) if "{" in argument else {}
        members.append({"host": "added", "arbiterOnly": str(bool(arbiter)), **fields})
    for number, key, value in _ASSIGNED_FIELD.findall(text):
        if int(number) < len(members):
            members[int(number)][key] = value
    entries = [
        Entry(key, value, ("members", str(number)))
        for number, member in enumerate(members)
        for key, value in {"host": "unnamed", **member}.items()
    ]
    options = [pair for pair in _FIELD.findall(text) if _SET_OPTION.fullmatch(pair[0])]
    return entries + [Entry(key, value, ("mongodb",)) for key, value in options]


def parse_keyspaces(text: str) -> list[Entry]:
    """Return the replication factor of each user keyspace that CQL statements define.

    With NetworkTopologyStrategy, the factor is that of the first data center. The
    gc_grace_seconds of tables are returned too.
    """
    text = re.sub(r"(?m)^[ \t]*(?:--|//).*", "", text)
    periods = re.findall(r"(?i)\b(?:WITH|AND) gc_grace_seconds ?= ?([\w$]+)", text)
    entries = [Entry("gc_grace_seconds", seconds, ("cassandra",)) for seconds in periods]
    for name, body in _KEYSPACE.findall(text):
        factors = [value for key, value in _FACTOR.findall(body) if key != "class"]
        if factors and not name.startswith("system"):
            entries.append(Entry("replication_factor", factors[0], ("cassandra",)))
            if len(factors) > 1:
                entries.append(Entry("NetworkTopologyStrategy", "true", ("cassandra",)))
    return entries


def parse_client_code(text: str) -> list[Entry]:
    """Return the connection strings, members, keyspaces and topics in a client or a script."""
    text = re.sub(r"(?m)^[ \t]*#.*", "", text)
    entries = [*parse_connection_strings(text), *parse_replica_set(text), *parse_keyspaces(text)]
    for factor in re.findall(r"--replication-factor[ =]([0-9]+)", text):  # from kafka-topics.sh
        entries += [Entry("partitions", "", ("topic",)), Entry("replicas", factor, ("topic",))]
    return entries
