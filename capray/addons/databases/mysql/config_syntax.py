"""The syntax of MySQL's option files, and the output of `SHOW VARIABLES` and `SET PERSIST`.

Python's configparser follows neither the includes nor the comments, so the tests compare this parser
with `my_print_defaults`.
"""

import re
from pathlib import Path

import msgspec

from capray.addons.configs.entries import Entry, Section, printable, unquote
from capray.addons.configs.file_formats.line_files import without_templates
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.tables import output_section, parse_bare_rows, parse_table
from capray.policies.common.render_config_files import ConfigKey

_SERVER_GROUP = re.compile(r"|mysqld|server|mysqld-\d+\.\d+|galera|mariadbd?(?:-[\d.]+)?")
_BEFORE_COMMENT = re.compile(r"""(?:"(?:\\.|[^"\\])*"?|'(?:\\.|[^'\\])*'?|[^#])*""")
_OWN_SKIP = (
    "(?:replica|slave).start|networking|grant.tables|name.resolve|show.database|new|stack.trace"
)
_MODIFIER = re.compile(rf"(?:loose[-_])?(?:(skip(?!.(?:{_OWN_SKIP})$)|disable|enable)[-_])?(.*)")
_STATEMENT = re.compile(
    r"(?i)\bSET\s+(?:@@)?(GLOBAL|PERSIST|PERSIST_ONLY)(?:\s+|\.)(\w+)\s*=\s*"
    r"""\\?["']?([^;"'\\\s]*)"""
)
_INSTALL_SEMISYNC = re.compile(r"(?i)\bINSTALL\s+PLUGIN\s+\w+\s+SONAME\W{1,9}(semisync_[a-z]+)")
_CHANGE_SOURCE = re.compile(r"(?i)\bCHANGE\s+(?:MASTER|REPLICATION\s+SOURCE)\s+TO\b[^;]{0,1000}")
_SOURCE_HOST = re.compile(
    r"""(?i)\b(?:MASTER|SOURCE)_HOST\b(?:\s*=\s*[\\"']{1,4}([\w.-]+)[\\"'])?"""
)
_SOURCE_PORT = re.compile(r"(?i)\b(?:MASTER|SOURCE)_PORT\s*=\s*(\d+)")
# Scripts often assemble the statement from pieces, so these options count without its first words.
_RETRIES = re.compile(
    r"(?i)(?<![\w-])(?:MASTER|SOURCE)_(CONNECT_RETRY|RETRY_COUNT)\s*=\s*(\d+)(?![\w$])"
)


class _Variable(msgspec.Struct):
    Value: str


def parse_options(text: str, loader: Loader, path: Path | None) -> list[Entry]:
    """Return the server's options in a file and in the files that it includes."""
    entries, group = [], ""
    file = printable(path.name) if path else ""
    for line in map(str.strip, without_templates(text).split("\n")):
        loader.count_item()
        if include := re.fullmatch(r"(!include(?:dir)?)\s+(.+)", line):
            pattern = "*.cnf" if include[1] == "!includedir" else ""
            for included in loader.included_files(include[1], include[2], path, pattern):
                entries += parse_options(loader.read(included), loader, included)
        elif heading := re.match(r"\[([^\]]*)\]", line):
            group = heading[1].strip().lower()
            if group.startswith(("ndb", "mysql_cluster")):
                entries.append(Entry("ndbcluster", "ON"))
        elif line[:1].isalpha() and _SERVER_GROUP.fullmatch(group):
            content = _BEFORE_COMMENT.match(line)
            key, equals, value = (content[0] if content else line).partition("=")
            value = unquote(value) if equals else "ON"
            entries.append(Entry(key.strip(), value, (group,) if group else (), file))
        elif line[:1].isalpha():  # The option is for another program.
            loader.inactive.append(line)
    return entries


def without_modifiers(entry: Entry) -> Entry:
    """Return an option without the prefixes `loose`, `skip`, `disable` and `enable`.

    Only the value 0 reverses a prefix, so `skip_log_bin = OFF` switches the log off (observed on
    8.4.2). An option whose own name begins with `skip` keeps that name.
    """
    match = _MODIFIER.fullmatch(entry.key)
    if match is None or match[2] == entry.key:
        return entry
    if match[1] is None or "$" in entry.value:
        return entry._replace(key=match[2], prefix=0)
    is_on = (match[1] == "enable") == (entry.value != "0")
    return entry._replace(key=match[2], value="ON" if is_on else "OFF", prefix=0)


def parse_variables(text: str) -> list[Section]:
    """Read `SHOW VARIABLES` in the client's formats, or the file mysqld-auto.cnf."""
    if text.lstrip().startswith("{") and '"mysql_' in text:
        entries = _persisted_variables(text)
        return [Section(entries)] if entries else []
    entries = parse_table(text, "variable_name", "value")
    entries = entries or parse_table(text, "variable_name", "variable_value")
    bare = [] if entries else parse_bare_rows(text, "\t")
    if any(re.match("log_bin|innodb_|rpl_semi|group_repl|wsrep_", e.key) for e in bare):
        entries = bare
    entries = [Entry(entry.key.lower(), entry.value) for entry in entries if entry.value != "NULL"]
    return output_section(entries, "sync_binlog")


def _persisted_variables(text: str) -> list[Entry]:
    def variables(group: object) -> list[Entry]:
        entries = []
        for name, item in group.items() if isinstance(group, dict) else ():
            if isinstance(item, dict) and "Value" in item:
                entries.append(Entry(name, msgspec.convert(item, _Variable).Value))
            else:
                entries += variables(item)
        return entries

    try:
        return variables(msgspec.json.decode(text))
    except msgspec.MsgspecError, RecursionError:
        return []


def find_statements(text: str) -> list[Section]:
    """Return the variables that a script sets, and the kind of replication that it starts."""
    scopes = {
        "GLOBAL": Section(lifetime="transient"),
        "PERSIST": Section(lifetime="persistent"),
        "PERSIST_ONLY": Section(lifetime="deferred"),
    }
    for scope, key, value in _STATEMENT.findall(text):
        # Unlike an option, a statement has any case.
        scopes[scope.upper()].entries.append(Entry(key.lower(), value))
    entries = [Entry("plugin_load_add", name) for name in _INSTALL_SEMISYNC.findall(text)]
    lasting = scopes["PERSIST"].entries  # A replica stores the options of its channel in a table.
    lasting += [Entry(f"master_{key.lower()}", number) for key, number in _RETRIES.findall(text)]
    lasting += [Entry("source_host", address) for address in _find_sources(text)]
    if re.search(r"\bdba\.create_?[cC]luster\(", text):
        entries.append(Entry("group_replication_group_name", "generated"))
        if re.search(r"multiPrimary\W{1,5}[tT]rue", text):
            entries.append(Entry("group_replication_single_primary_mode", "OFF"))
    resets = ["RESET PERSIST"] if re.search(r"(?i)\bRESET\s+PERSIST\b", text) else []
    sections = (*scopes.values(), Section(entries, unsafe=resets))
    return [section for section in sections if section.entries or section.unsafe]


def _find_sources(text: str) -> list[str]:
    """Return each address from which a script makes a server replicate, with `$` for a variable.

    A group's recovery channel is configured with the same statement, but without a host.
    """
    addresses = []
    for statement in _CHANGE_SOURCE.findall(text):
        port = next(iter(_SOURCE_PORT.findall(statement)), "3306")
        addresses += [f"{host or '$'}:{port}" for host in _SOURCE_HOST.findall(statement)]
    return list(dict.fromkeys(addresses))


def spell_number(key: ConfigKey, text: str) -> str:
    """Rewrite a number with the suffix K, M or G, which are powers of 1024."""
    if number := re.fullmatch(r"(?i)([0-9]{1,15})([kmg])", text):
        return str(int(number[1]) * 1024 ** ("kmg".index(number[2].lower()) + 1))
    return text
