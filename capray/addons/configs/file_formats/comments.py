"""Remove the comments of scripts and configuration files whose language is not known.

The parsers of a product's own file follow that product's rules instead. This module serves the
searches in arbitrary text, which may be YAML, a shell script, JavaScript, SQL or CQL.
"""

import re

_QUOTED = r""""[^"\n]*"|'[^'\n]*'"""
# In a shell, `--` ends the options of a command, also at the start of a continued line.
_DASHES = r"(?:(?<!\\\n)^|(?<=;))[ \t]*--(?=\s)"
# `/*!` starts code for MySQL, and `/*/` and `/*.` are patterns of file names.
_BLOCK = r"(?P<block>(?<![^\s;,({\[])/\*(?![!/.]))"
_ANY = re.compile(rf"(?m){_QUOTED}|{_BLOCK}|(?P<line>(?<!\S)(?:#|//)|^[ \t]*;(?!;)|{_DASHES})")
_SQL = re.compile(rf"{_QUOTED}|{_BLOCK}|(?P<line>(?<!\S)#|//|--)")
_SQL_NAME = re.compile(r"(?i)\.[cs]ql$")


def without_comments(text: str, file: str = "") -> str:
    r"""Return a text without its comments, and with all of its line breaks.

    >>> without_comments("a '#' b # c\n/* d\n*/e -- f")
    "a '#' b \n\ne -- f"
    """
    pattern = _SQL if _SQL_NAME.search(file) else _ANY
    last_closing = text.rfind("*/")
    parts: list[str] = []
    position = 0
    while match := pattern.search(text, position):
        end = match.end()
        if match["line"] is not None:
            end = text.find("\n", end)
            end = len(text) if end < 0 else end
        elif match["block"] and end <= last_closing:
            end = text.index("*/", end) + 2
        else:
            parts.append(text[position:end])
            position = end
            continue
        parts += [text[position : match.start()], "\n" * text.count("\n", match.start(), end)]
        position = end
    return "".join([*parts, text[position:]])
