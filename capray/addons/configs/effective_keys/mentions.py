"""Account for every mention of a key that matters in the raw text of the files.

The parsers know many places for a setting, but never all of them. This check needs no such
knowledge. It searches the text for each key that the policy models or lists as unsafe, and pairs
each mention with one thing that explains it:

- an entry that a parser produced, which was then applied, overridden or ignored with a reason;
- a text that a parser recognized as inactive, such as a value that a later file replaces;
- a longer key of the same product, or the same key of another product;
- a value that equals the simulated one or is safe, because such a mention cannot change the answer.

A server reads only whole names, so a key is not found inside a longer name in the server's own file.
Elsewhere, a script or a client can put any prefix before a key. A key with a `Harm` is always
searched by its whole name.

Any other mention makes the answer unconfirmed. It is reported by file and line, never by value.
"""

import base64
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import NamedTuple
from urllib.parse import unquote

from capray.addons.configs.cluster import Draft
from capray.addons.configs.effective_keys.conversion import unmodelled_key
from capray.addons.configs.entries import Entry, Section, normalize
from capray.addons.configs.file_formats.comments import without_comments
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.harm import Harm
from capray.addons.configs.products import formats, product_by_keys
from capray.addons.configs.topology import file_name
from capray.addons.configs.values import (
    UnmodelledValue,
    UnreadableValue,
    convert_value,
    keys_by_name,
    parse_boolean,
)
from capray.policies.common.render_config_files import ConfigKey

ANY_VALUE = "?"  # The value of another key does not matter.
ALL_VALUES = "??"  # This counts the entries of a key whatever their values.
LONGEST_PLAIN_WORD = 8  # Keys such as `ttl` and `priority` are also ordinary words.
MAX_LINES_SHOWN = 3
_NAME = re.compile(r"[A-Za-z][\w.-]*")
_WORD_START = re.compile(r"(?<=[_.-])\w|(?<=[a-z0-9])[A-Z]|(?<=^D)[a-z]")
_PROPERTY = re.compile(r"D(?:[a-z]+\.)?")  # This precedes a key in a flag such as -Dzookeeper.KEY.
_USED_VARIABLE = re.compile(
    r"\$[{(]?\w+(?=[^\w=]|$)|\{\{[^{}\n=:]*\}\}|\{%[^{}\n:]*%\}|\bf:[\w.-]+"
)
_BASE64 = re.compile(r"(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{8,}+={0,2}(?=[\"',\s}]|$)")
_SEPARATOR = re.compile(
    r"""[\\"']{0,2}(?:,?\s+"?value"?:|,|[ \t]*\n\s*-(?= )|[ \t]*(?P<sign>[=:])|(?=\s|$))[ \t]*"""
)
# After `NAME=word`, the next item of a list is no value of `word`.
_NEXT_ITEM = re.compile(r"""(?s)^["']?\s*\n\s*- .*""")
_VALUE = re.compile(
    r"""(?:(?:Number\w+|Long|Int32|Double)\()?[\\"']{0,2}((?:-(?=\d))?[\w*][\w.*-]*)"""
)


class Key(NamedTuple):
    """A key that is searched for.

    Attributes:
        name: The product's name of the key, which is shown to the user.
        lines: The key's entries in the product's table. There are none if it is not modelled.
        usual: For a key that is not modelled, the value that the policy behaves like.
        is_plain_word: Whether this spelling counts only if a possible value follows it.
        harm: The declaration of a key that is not modelled, if it has one.
    """

    name: str
    lines: Sequence[ConfigKey] = ()
    usual: str | None = None
    is_plain_word: bool = False
    harm: Harm | None = None


class Mention(NamedTuple):
    """A key in a text, with the normalized name that ends in the key, and its possible values.

    A mention without a literal value has no `values`, and can be paired with any entry of its key.
    """

    key: str
    spelling: str
    values: tuple[str, ...]
    line: int


Explanations = Counter[tuple[str, str]]  # The number of entries with each key or name, and value.


def count_explanations(policy: str, draft: Draft) -> Explanations:
    """Count the entries that the parsers have produced for each key and value."""
    found: Explanations = Counter()
    for section in draft.sections:
        is_server = section.kind not in ("file", "variables", "code")
        is_server = is_server or bool(product_by_keys(section.entries))
        is_server = is_server or file_name(section) in formats()[policy].server_files
        for entry in section.entries:
            if key := _key_of(policy, entry):
                found[key, _first_value(entry.value)] += 1
            elif is_server and _is_other_key(policy, entry, section):
                found[entry.names[0], ANY_VALUE] += 1
    for section in draft.others:
        if (other := formats().get(section.product)) is None:
            continue
        own = {*other.known, *other.unmodelled, *keys_by_name(section.product)}
        for entry in section.entries:
            if own.intersection(other.mark_prefix(entry).names):
                found[entry.names[0], ANY_VALUE] += 1
    return found


def report_unread_mentions(
    policy: str,
    draft: Draft,
    loaders: Sequence[Loader],
    explained: Explanations,
    inactive: Iterable[str],
) -> dict[str, str]:
    """Report each key with a mention that neither `explained` nor an `inactive` text accounts for.

    A key with a `Harm` is not reported here, because only the completed cluster decides whether the
    key matters. The result maps each such key to a text that names the lines of those mentions.
    """
    explained = explained.copy()
    for text, count in Counter(inactive).items():
        for mention in find_mentions(policy, without_comments(text)):
            explained[mention.key, next(iter(mention.values[-1:]), ANY_VALUE)] += count
    for (name, _), count in list(explained.items()):
        explained[name, ALL_VALUES] += count
    found = [
        (file, mention)
        for loader in loaders
        for file, text in ([] if loader.is_output else loader.texts.values())
        for mention in find_mentions(policy, without_comments(text, file))
    ]
    simulated = _simulated_values(policy, draft)
    harms = formats()[policy].harms
    unread: dict[str, list[str]] = {}
    # A mention with a literal value goes first, because it can be paired with fewer entries.
    for file, mention in sorted(found, key=lambda pair: not pair[1].values):
        harm = harms.get(mention.key)
        if (
            _take_explanation(explained, mention)
            or (harm and mention.values and all(map(harm.is_safe, mention.values)))
            or simulated.get(mention.key, "") in mention.values
        ):
            continue
        unread.setdefault(mention.key, []).append(f"line {mention.line} of {file}")
    for key in {key.name: key for key in _keys(policy).values()}.values():
        settings = {line.setting for line in key.lines}
        is_open = not (key.harm or key.name in draft.unsafe or settings & draft.overridden)
        if key.name in unread and is_open:
            shown = _join_lines(unread[key.name])
            draft.report(key.name, reason=f"capray could not apply {key.name} in {shown}")
            draft.unread_settings |= settings
    return {key: _join_lines(lines) for key, lines in unread.items() if key in harms}


def _join_lines(lines: Sequence[str]) -> str:
    places = list(dict.fromkeys(lines))
    more = len(places) - MAX_LINES_SHOWN
    return ", ".join(places[:MAX_LINES_SHOWN]) + (f" and {more} more" if more > 0 else "")


def _take_explanation(explained: Explanations, mention: Mention) -> bool:
    """Use up one entry that explains a mention, and return whether there was one."""
    values = mention.values or (ALL_VALUES,)
    for name, value in (*((mention.key, one) for one in values), (mention.spelling, ANY_VALUE)):
        if explained[name, value] > 0 and explained[name, ALL_VALUES] > 0:
            explained.subtract({(name, value), (name, ALL_VALUES)})
            return True
    return False


def _simulated_values(policy: str, draft: Draft) -> dict[str, str]:
    """Return the value that the model has for each key, as far as the files or the format say."""
    keys = _keys(policy).values()
    values = {key.name: _first_value(key.usual) for key in keys if key.usual}
    return values | {
        name: _first_value(entry.value)
        for entry in draft.applied
        if (name := _key_of(policy, entry))
    }


def _is_other_key(policy: str, entry: Entry, section: Section) -> bool:
    """Return whether a server's entry that only ends in a key's name is known to be another key.

    In the product's own syntax a key has no prefix. A variable can have any prefix in an image of
    the user's own, so it must be a known key, or end in a key that this server ignores.
    """
    product = formats()[policy]
    if not entry.key.isupper() or not {*product.known, *product.unmodelled}.isdisjoint(entry.names):
        return True
    key = _key_in_name(policy, entry.key)
    ignores = product.ignores
    return bool(key and key.lines and ignores and ignores(entry, section, key.lines[0].setting))


@cache
def _keys(policy: str) -> dict[str, Key]:
    """Return the keys that the policy models or lists as unsafe, by each normalized name."""
    product = formats()[policy]
    keys = {
        normalize(name): Key(name, harm=usual)
        if isinstance(usual, Harm)
        else Key(name, usual=usual)
        for name, usual in product.not_modelled.items()
        if name in product.harms or name not in product.harmless.split()
    }
    for name, lines in keys_by_name(policy).items():
        if lines[0].name:
            keys[name] = Key(lines[0].setting if _arguments(lines) > 1 else lines[0].name, lines)
    for name, key in keys.items():
        is_compound = normalize(key.name) == name and not key.name.isalnum()
        is_short = len(name) <= LONGEST_PLAIN_WORD and not is_compound
        keys[name] = key._replace(
            is_plain_word=is_short or bool(key.harm and key.harm.is_plain_word)
        )
    return keys


def _arguments(lines: Sequence[ConfigKey]) -> int:
    """Return the number of words between a key and its value, such as the name of a primary."""
    template = lines[0].line.template.rpartition("\n")[2] if lines else ""
    between = re.search(rf"{re.escape(lines[0].name)} ([\w ]+) \{{", template) if lines else None
    return len(between[1].split()) if between else 0


def _key_of(policy: str, entry: Entry) -> str:
    keys = _keys(policy)
    names = (*entry.names, normalize(unmodelled_key(policy, entry)))
    return next((keys[name].name for name in names if name in keys), "")


def _key_in_name(policy: str, name: str) -> Key | None:
    """Return the longest key in which a name ends, as `CONNECT_PRODUCER_ACKS` ends in `acks`."""
    keys, name = _keys(policy), name[-200:]
    product = formats()[policy]
    own_names = product.mark_prefix(Entry(name, "")).names
    if not {*own_names}.isdisjoint([*product.known, *product.unmodelled]) and {
        *own_names
    }.isdisjoint(keys):
        return None
    for start in (0, *(match.start() for match in _WORD_START.finditer(name))):
        ending = normalize(name[start:])
        key = keys.get(ending)
        if key and key.harm and not (ending in own_names or _PROPERTY.fullmatch(name, 0, start)):
            continue
        if key:
            is_distinct = not key.is_plain_word or (len(ending) > 3 and key.lines)
            return key if is_distinct or ending in own_names else None
    return None


def find_mentions(policy: str, text: str) -> Iterator[Mention]:
    """Yield the mentions of the policy's keys in a text, also in base64 and in encoded URLs.

    >>> [(one.key, one.values) for one in find_mentions("kafka", "export APP_PRODUCER_ACKS=1")]
    [('acks', ('True',))]
    """
    text = re.sub(r"\\[nt]|(?<=\s)-c(?=\w+=)", " ", _USED_VARIABLE.sub("$", text))
    text = re.sub(r"://[^\s/@]{1,200}@", "://", text)  # A password can look like an option.
    text = re.sub(r"(?:%[2-7][0-9A-F])+", lambda match: unquote(match[0]), text)
    key_in_name = cache(lambda name: _key_in_name(policy, name))
    line, position, value_start = 1, 0, -1
    for match in _NAME.finditer(text):
        name = match[0].rstrip(".-")
        key = key_in_name(name)
        if key is None:
            continue
        rest = text[match.end() : match.end() + 300]
        if text.endswith("=", 0, match.start()):
            rest = _NEXT_ITEM.sub("", rest)
        separator = _SEPARATOR.match(rest)
        if match.start() == value_start and not (separator and separator["sign"]):
            continue  # This is the previous key's value, such as SimpleSnitch.
        line, position = line + text.count("\n", position, match.start()), match.start()
        values = _values_after(policy, key, rest)
        if values is not None:
            yield Mention(key.name, normalize(name), values, line)
        if values and separator and (value := _VALUE.match(rest, separator.end())):
            value_start = match.end() + value.start(1)
    line, position = 1, 0
    for match in _BASE64.finditer(text):
        with suppress(ValueError):
            decoded = base64.b64decode(match[0], validate=True).decode()
            line, position = line + text.count("\n", position, match.start()), match.start()
            for mention in find_mentions(policy, without_comments(decoded)):
                yield mention._replace(line=line)


def _values_after(policy: str, key: Key, rest: str) -> tuple[str, ...] | None:
    """Return the literal values that `rest` may give to a key, or None after an ordinary word."""
    separator = _SEPARATOR.match(rest)
    words = rest[separator.end() :].partition("\n")[0].split() if separator else []
    count = _arguments(key.lines)
    chosen = words[:1] if separator and separator["sign"] else words[: count + 1 : count or 1]
    is_placeholder = "$" in " ".join(words[: count + 1]) or words[:1] == ["valueFrom:"]
    values = tuple(filter(None, map(_first_value, chosen)))
    if not key.is_plain_word and words[:1] in (['""'], ["''"]):
        return ("",)  # An empty value changes only a setting that has another value.
    if not key.is_plain_word:
        return () if is_placeholder else values
    has_sign = bool(separator and separator[0].strip(" \t\\\"'"))
    if is_placeholder and key.lines and (has_sign or len(words) > count > 1):
        return ()
    texts = [match[1] for word in chosen if (match := _VALUE.match(word))]
    return values if any(_is_possible(policy, key, text, has_sign) for text in texts) else None


def _is_possible(policy: str, key: Key, text: str, has_sign: bool) -> bool:
    """Return whether a text can be the value of a key, which tells the key from an ordinary word."""
    if not key.lines:
        return has_sign and (key.usual is None or text.isdecimal() == key.usual.isdecimal())
    try:
        convert_value(policy, key.lines, text)
    except UnreadableValue, UnmodelledValue:
        return False
    return True


def _first_value(text: str) -> str:
    """Return the first word of a value in a form that is equal for `on`, `yes` and `1`."""
    match = _VALUE.match(text.strip())
    word = match[1].lower() if match else ""
    return word if parse_boolean(word) is None else str(parse_boolean(word))
