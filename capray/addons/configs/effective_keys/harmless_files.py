"""Recognize the files that often lie beside a cluster's configuration, but set nothing relevant.

A file counts only if every statement in it is of a known, harmless kind. The absence of known keys
is not enough, because an unknown file may configure a tool that changes the result. The exception is
a file that a server mounts, because capray asks for such a file only to search it for settings.

The harmless kinds are a JVM's options for memory and diagnostics, the properties of Log4j, and SQL
or CQL that creates accounts, or creates and fills ordinary tables. Unlogged tables and MySQL's
engines other than InnoDB are refused, because they can lose writes. So is a file in which a quoted
text spans lines or has a backslash before a quote, because the end of that text depends on the
server's mode.
"""

import re
from typing import NamedTuple

from capray.addons.configs.entries import Place, Section, placed
from capray.addons.configs.file_formats.comments import without_comments
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.products import formats

_QUOTED = re.compile(r"""'[^'\n]*'|"[^"\n]*"|`[^`\n]*`|\$\$[^$\n]*\$\$""")
_SCHEMA_STATEMENT = re.compile(
    r"(?i)(?:(?:CREATE|DROP)\s+(?:TABLE|TYPE|(?:UNIQUE\s+)?INDEX)|INSERT\s+INTO|USE)\s"
)
_ACCOUNT_STATEMENT = re.compile(
    r"(?i)(?:(?:CREATE|DROP)\s+(?:USER|ROLE|DATABASE)|GRANT|REVOKE)\s|FLUSH\s+PRIVILEGES$"
)
# The members of a group create their accounts without logging them.
_LOG_SWITCH = re.compile(r"(?i)SET\s+SQL_LOG_BIN\s*=\s*\w+$")
# MySQL's other engines can lose the rows that InnoDB keeps.
_OTHER_ENGINE = re.compile(r"(?i)\bENGINE\b(?!\s*=?\s*InnoDB\b)")
_CREATES_TABLE = re.compile(r"(?i)\b(?:CREATE|ALTER)\s+(?:\w+\s+)?TABLE\b")
_UNLOGGED = re.compile(r"(?i)\bUNLOGGED\b")
_JVM_FLAG = re.compile(
    r"-X(?:m[snx]|ss|log)\S+|-XX:(?!Flags|VMOptionsFile)\S+|-server|-ea|-verbose:gc"
    r"|-D(?:java|com\.sun\.management|log4j2?|logback|file)\.\S+"
)
_ASSIGNMENT = re.compile(r"(?:export )?([A-Z_][A-Z0-9_]*)=(.*)")
_PLAIN_VARIABLE = re.compile(r"JAVA_HOME|\w*HEAP(?:_?SIZE|_NEWSIZE)?|\w*LOG_DIR")


class HarmlessFile(NamedTuple):
    """What a harmless file holds, in words for a note, and the sections that replace its own."""

    content: str
    sections: list[Section]


def recognize_harmless_file(loader: Loader, policy: str) -> HarmlessFile | None:
    """Return what a file holds if that cannot change the result for `policy`, or else None."""
    text = without_comments(loader.texts[loader.path][1], loader.name)
    lines = list(filter(None, map(str.strip, text.replace("\\\n", " ").split("\n"))))
    if not lines:
        return None
    if all(map(_tunes_jvm, lines)):
        script = Section(script=text)  # It may replace a variable that another file sets.
        return HarmlessFile("only options for the JVM's memory and diagnostics", [script])
    if all(line.startswith("log4j.") for line in lines):
        return HarmlessFile("only settings for logging", [])
    product = formats()[policy]
    parse = product.parse_schema or next(
        (formats()[it].parse_schema for it in product.manages[:1]), None
    )
    if parse and _holds_only_accounts(text):
        return HarmlessFile("only accounts and their privileges", [])
    if parse and _is_plain_schema(text):
        # A table with the default options can still differ from a table in another file.
        entries = placed(parse(text), Place(loader.name, "lines"))
        schema = Section(entries, policy, kind="code", path=loader.path)
        return HarmlessFile("only tables without relevant options", [schema] if entries else [])
    return None


def recognize_mounted_file(loader: Loader, sections: list[Section], policy: str) -> HarmlessFile:
    """Return what remains of a mounted file in whose `sections` capray understood no key.

    The database's own file keeps its sections, so that a misspelled key is still found. A script
    that creates tables which can lose writes remains as a risk under the file's name.
    """
    text = without_comments(loader.texts[loader.path][1], loader.name)
    if _CREATES_TABLE.search(text) and (_OTHER_ENGINE.search(text) or _UNLOGGED.search(text)):
        risk = Section(product=policy, kind="code", path=loader.path, unsafe=[loader.name])
        return HarmlessFile(
            "only statements, some of which create tables that can lose writes", [risk]
        )
    own = [one for one in sections if one.product == policy and one.kind == "file"]
    return HarmlessFile("no key that capray knows", own)


def _tunes_jvm(line: str) -> bool:
    """Return whether a line of a script or of a file of JVM options has only harmless flags."""
    own_value: tuple[str, ...] = ()
    if assignment := _ASSIGNMENT.fullmatch(line):
        name, line = assignment.groups()
        if _PLAIN_VARIABLE.fullmatch(name):
            return bool(re.fullmatch(r"""["']?[\w./-]*["']?""", line))
        own_value = (f"${name}", f"${{{name}}}")
    words = re.sub("[\"']", "", line).split()
    return all(word in own_value or _JVM_FLAG.fullmatch(word) for word in words)


def _statements(text: str) -> list[str]:
    """Return the statements of SQL or CQL with `?` for each quoted text, or none if in doubt.

    Whether a backslash escapes a quote depends on the database and its mode, and a wrong guess
    would hide the statements up to the next quote.
    """
    unquoted = _QUOTED.sub("?", text)
    if re.search(r"""\\['"]""", text) or re.search(r"""['"`]|\$\w*\$""", unquoted):
        return []
    return list(filter(None, map(str.strip, unquoted.split(";"))))


def _holds_only_accounts(text: str) -> bool:
    """Return whether SQL or CQL only creates accounts, their privileges and empty databases."""
    statements = [one for one in _statements(text) if not _LOG_SWITCH.match(one)]
    return bool(statements) and all(map(_ACCOUNT_STATEMENT.match, statements))


def _is_plain_schema(text: str) -> bool:
    """Return whether SQL or CQL only defines ordinary tables and accounts, and fills the tables."""
    statements = [one for one in _statements(text) if not _ACCOUNT_STATEMENT.match(one)]
    is_plain = all(map(_SCHEMA_STATEMENT.match, statements))
    return bool(statements) and is_plain and not any(map(_OTHER_ENGINE.search, statements))
