"""Find MongoDB's settings in connection strings and in scripts for its shell.

These notations appear as files of their own and as values in Compose files, so each function
searches a text instead of parsing all of it. Nothing is executed.
"""

import re

from capray.addons.configs.entries import Entry, Section

ADDS_MEMBERS = "rs.add"  # This is the hint of a script that extends the replica set of another.
_URI = re.compile(r"mongodb(?:\+srv)?://([^\s\"']+)")
_MEMBERS = re.compile(r"\bmembers[\\\"']{0,2}\s*:\s*\[")
_FIELD = re.compile(r"\b(\w+)[\\\"']{0,2}\s*[:=]\s*(?:\w+\()?[\\\"']{0,2}([\w.$:-]+)")
_ADDED_MEMBER = re.compile(r"\brs\.add(Arb)?\(([^()]{0,500})")
_COMPUTED_MEMBER = re.compile(r"\brs\.add(?:Arb)?\(\s*[A-Za-z_]")
_ASSIGNED_FIELD = re.compile(r"\bmembers\[(\d{1,2})\]\.(\w+)\s*=\s*([\w.]+)")
_SET_OPTION = re.compile(r"(?:election|heartbeat|catchUp|chaining|writeConcernMajority)[A-Z]\w+")
_DEFAULT_CONCERN = re.compile(r"\bdefault(Write|Read)Concern[\\\"']{0,2}\s*:\s*\{([^{}]{0,200})")
# `rs.conf()` prints these values if nobody has set getLastErrorDefaults.
_UNSET_DEFAULTS = re.compile(r"getLastErrorDefaults\W{1,30}w\W{1,5}1\W{1,30}wtimeout\W{1,5}0\b")


def find_in_scripts(text: str) -> list[Section]:
    """Return a section for each connection string, each replica set and the default concerns."""
    sections = [
        Section(parse_connection_strings(uri[0]), role="client") for uri in _URI.finditer(text)
    ]
    text = re.sub(r"(?m)(^|\s)//.*", "", text)
    first, *others = re.split(r"(?=\brs\.initiate\(\s*\{)", text)
    for part in [first, *others] if _MEMBERS.search(first) else others or [first]:
        if _COMPUTED_MEMBER.search(part):  # Only running the script would reveal the members.
            sections.append(Section(unsafe=["rs.add"], hints="replset"))
        elif entries := parse_replica_set(part):
            is_config = re.search(r"configsvr\W{1,5}true", part)
            sections.append(
                Section(entries, role="members", hints="configsvr" if is_config else "")
            )
            if not _MEMBERS.search(part) and "rs.initiate" not in part:
                sections[-1].hints = ADDS_MEMBERS
            sections[-1].inactive += _UNSET_DEFAULTS.findall(part)
    if _ASSIGNED_FIELD.search(text) and not _MEMBERS.search(text) and "rs.initiate" not in text:
        sections.append(Section(unsafe=["rs.reconfig"]))  # It changes another file's members.
    concerns = []
    for kind, body in _DEFAULT_CONCERN.findall(text):
        names = (
            {"w": "w", "wtimeout": "wtimeout"} if kind == "Write" else {"level": "readConcernLevel"}
        )
        concerns += [
            Entry(names[key], value) for key, value in _FIELD.findall(body) if key in names
        ]
    return [*sections, *([Section(concerns, role="default")] if concerns else [])]


def parse_connection_strings(text: str) -> list[Entry]:
    """Return the options of MongoDB connection strings, and their hosts under the key `seeds`."""
    entries = []
    for uri in _URI.findall(text):
        address, _, query = uri.rpartition("@")[2].partition("?")  # This drops the credentials.
        entries.append(Entry("seeds", address.partition("/")[0]))
        options = re.findall(r"\b(\w+)=([^&;]*)", query)
        entries += [Entry(key, value) for key, value in options]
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
        fields = (
            dict(_FIELD.findall(argument))
            if "{" in argument
            else {"host": argument.strip("\\\"' ")}
        )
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
    return entries + [Entry(key, value) for key, value in options]
