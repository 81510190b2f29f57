"""Parse and write EDN, the notation of Jepsen and Knossos histories.

Keywords become strings that keep their colon (`:ok`), and symbols become strings. Maps become
dicts, vectors and lists become lists, ratios become floats, and `nil` becomes None. A set becomes a
sorted list. A tagged literal becomes its content, so `#jepsen.history.Op{...}` is a map.

A history can contain anything from a client's exceptions, so the parser accepts whatever Clojure
prints: `#:ns{...}`, `#object[... 0x1b2c ...]`, `##NaN`, `#"..."`, `#<...>` and metadata. A token
without a Python equivalent is kept as text.

Sources: the edn format specification (github.com/edn-format/edn); "The Reader" on clojure.org for
what `prn` writes beyond the specification.
"""

import re
from collections.abc import Iterator
from typing import Any

_TOKEN = re.compile(
    r"""(?:[\s,]+|;[^\n]*|['`~@]+(?=[(\[{"\#]))*"""
    r"""(?:(?P<atom>[^\s,;()\[\]{}"#\\^][^\s,;()\[\]{}"]*)"""
    r"""|(?P<open>\#\{|[(\[{]|\#:[^\s,;()\[\]{}"]*\s*\{)"""
    r"""|(?P<close>[\])}])"""
    r"""|(?P<string>"(?:[^"\\]|\\.)*")"""
    r"""|(?P<discard>\#_|\#?\^)"""
    r"""|(?P<text>\#\#-?\w+|\#"(?:[^"\\]|\\.)*"|\#'[^\s,;()\[\]{}"]+|\#<(?:[^<>]|<[^<>]*>)*>)"""
    r"""|(?P<tag>\#[^\W\d_][^\s,;()\[\]{}"]*)"""
    r"""|(?P<char>\\(?:newline|space|tab|return|formfeed|backspace"""
    r"""|u[0-9a-fA-F]{4}|o[0-7]{1,3}|.))"""
    r"""|(?P<end>\Z))""",
    re.DOTALL,
)
_INTEGER = re.compile(r"([+-]?\d+)N?")
_FLOAT = re.compile(r"([+-]?\d+(?:\.\d*)?(?:[eE][+-]?\d+)?)M?")
_RATIO = re.compile(r"([+-]?\d+)/(0*[1-9]\d*)")
_HEX = re.compile(r"[+-]?0[xX][0-9a-fA-F]+")
_KEYWORD = re.compile(r":[A-Za-z0-9*+!_?<>=.&|$%/#-]+")
_SYMBOLIC = frozenset(("##NaN", "##Inf", "##-Inf"))
_CLOSER = {"[": "]", "(": ")", "{": "}", "#{": "}"}
_CHARS = {
    "newline": "\n",
    "space": " ",
    "tab": "\t",
    "return": "\r",
    "formfeed": "\f",
    "backspace": "\b",
}
_ESCAPE = re.compile(r"\\(u[0-9a-fA-F]{4}|[0-7]{1,3}|.)", re.DOTALL)
_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "f": "\f", "b": "\b"}
_CONSTANTS: dict[str, Any] = {"nil": None, "true": True, "false": False}


class EdnError(ValueError):
    """The text is not EDN; `line` counts from 1."""

    def __init__(self, line: int, problem: str) -> None:
        super().__init__(problem)
        self.line = line
        self.problem = problem


class _Open:
    """A collection that is being read; `discard` counts the next forms that are left out."""

    __slots__ = ("began", "discard", "items", "opener", "space")

    def __init__(self, opener: str, began: int) -> None:
        self.space = opener[2:-1].strip() if opener.startswith("#:") else ""
        self.opener = "{" if opener.endswith("{") and opener != "#{" else opener
        self.began = began
        self.items: list[Any] = []
        self.discard = 0

    def add(self, value: Any) -> None:
        if self.discard:
            self.discard -= 1
        else:
            self.items.append(value)

    def value(self) -> Any:
        if self.opener == "#{":
            return sorted(self.items, key=dumps)
        if self.opener != "{":
            return self.items
        pairs = zip(self.items[::2], self.items[1::2])
        if not self.space and all(key.__class__ is str for key in self.items[::2]):
            return dict(pairs)
        return {self._key(key): value for key, value in pairs}

    def _key(self, key: Any) -> str:
        """Return a map key as text, with the map's namespace applied: `:a` in `#:ns{:a 1}` is
        `:ns/a`.
        """
        name = key if isinstance(key, str) else dumps(key)
        if not self.space or not name.startswith(":"):
            return name
        if "/" in name:
            return name.replace(":_/", ":", 1)
        return f":{self.space.lstrip(':')}/{name[1:]}"


def forms(text: str) -> Iterator[tuple[int, Any]]:
    """Parse EDN and yield each top-level form with the line on which it starts, or raise EdnError.

    If the text is a vector or a list, its elements are yielded instead. A history can therefore be
    either a sequence of maps or one vector of maps.
    """
    stack = [_Open("[", 0)]
    outermost = stack[0]  # the collection whose items are yielded
    wrapped = _first_opener(text) in ("[", "(")
    known: dict[str, Any] = {}  # a cache of keywords and symbols, which repeat often
    line = counted = position = 0
    while True:
        match = _TOKEN.match(text, position)
        if match is None:
            raise EdnError(_line(text, position), f"unreadable EDN at {_excerpt(text, position)!r}")
        kind, position = match.lastgroup, match.end()
        began = match.start(match.lastindex or 0)
        token = text[began:position]
        if kind == "atom":
            value = known.get(token)
            if value is None:
                value = _atom(token)
                if value.__class__ is str:
                    known[token] = value
        elif kind == "open":
            stack.append(_Open(token, began))
            if wrapped and len(stack) == 2:
                outermost, wrapped = stack[1], False
            continue
        elif kind == "close":
            if len(stack) == 1 or _CLOSER[stack[-1].opener] != token:
                raise EdnError(_line(text, began), f"{token!r} has no matching opening bracket")
            closed = stack.pop()
            if closed is outermost:
                outermost = stack[0]
                continue
            began = closed.began
            if len(closed.items) % 2 and closed.opener == "{":
                raise EdnError(_line(text, began), "a map needs an even number of forms")
            value = closed.value()
        elif kind == "discard":
            stack[-1].discard += 1
            continue
        elif kind == "tag":
            continue
        elif kind == "end":
            break
        else:
            value = _literal(str(kind), token)
        stack[-1].add(value)
        if stack[-1] is outermost and outermost.items:
            line += text.count("\n", counted, began)
            counted = began
            yield line + 1, outermost.items.pop()
    if len(stack) > 1:
        opened = stack[-1]
        problem = f"the file ends inside the {opened.opener!r} opened here"
        raise EdnError(_line(text, opened.began), problem)


def _line(text: str, position: int) -> int:
    return text.count("\n", 0, position) + 1


def _excerpt(text: str, position: int) -> str:
    return text[position : position + 40].strip()[:20]


def _first_opener(text: str) -> str | None:
    position = 0
    while (match := _TOKEN.match(text, position)) is not None:
        if match.lastgroup != "tag":
            return match[match.lastindex or 0]
        position = match.end()
    return None


def _literal(kind: str, token: str) -> str:
    if kind == "string":
        return _unescaped(token[1:-1]) if "\\" in token else token[1:-1]
    return _character(token[1:]) if kind == "char" else token


def _atom(token: str) -> Any:
    if token in _CONSTANTS:
        return _CONSTANTS[token]
    return _number(token) if token[0] in "+-0123456789" else token


def _number(token: str) -> Any:
    """Parse an EDN number, or return the token unchanged if it is not a valid number."""
    if (match := _INTEGER.fullmatch(token)) is not None:
        return int(match[1])
    if (match := _FLOAT.fullmatch(token)) is not None:
        return float(match[1])
    if (match := _RATIO.fullmatch(token)) is not None:
        return int(match[1]) / int(match[2])
    return int(token, 16) if _HEX.fullmatch(token) else token


def _character(name: str) -> str:
    if len(name) == 1:
        return name
    return _CHARS.get(name) or chr(int(name[1:], 16 if name[0] == "u" else 8))


def _unescaped(text: str) -> str:
    """Decode the escapes in an EDN string, including Java's UTF-16 surrogate pairs."""
    plain = _ESCAPE.sub(_unescape, text)
    if not any("\ud800" <= character <= "\udfff" for character in plain):
        return plain
    return plain.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def _unescape(match: re.Match[str]) -> str:
    code = match[1]
    if len(code) == 5:
        return chr(int(code[1:], 16))
    return chr(int(code, 8)) if code[0] in "01234567" else _ESCAPES.get(code, code)


def dumps(value: Any) -> str:
    """Serialize a value as EDN. Strings such as `:ok` become keywords, and lists become vectors."""
    if value is None:
        return "nil"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str):
        bare = value in _SYMBOLIC or _KEYWORD.fullmatch(value) is not None
        return value if bare else _quoted(value)
    if isinstance(value, dict):
        return "{" + ", ".join(f"{dumps(key)} {dumps(item)}" for key, item in value.items()) + "}"
    if isinstance(value, (list, tuple)):
        return "[" + " ".join(map(dumps, value)) + "]"
    return repr(value)


def key_text(key: Any) -> str | None:
    """Convert a key to the string that `Operation.key` holds. A compound key becomes its EDN
    text.
    """
    if key.__class__ is int:
        return str(key)
    return key if isinstance(key, (str, type(None))) else dumps(key)


def _quoted(text: str) -> str:
    escaped = (
        text.replace("\\", "\\\\")
        .replace('"', '\\"')
        .replace("\n", "\\n")
        .replace("\t", "\\t")
        .replace("\r", "\\r")
    )
    return f'"{escaped}"'
