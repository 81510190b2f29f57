"""Translate operation names such as `GET`, `Put` or `select` to the names that the models use.

A name that a custom model defines itself is never changed.

Sources: the commands of Redis (SET, GET, DEL, INCR, SADD, RPUSH, LPOP) and SQL; Get, Put and Append
of MIT 6.824's labs and of Porcupine's key-value model; send, produce, poll, consume and fetch of
Kafka's clients.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from capray.record.record import Operation

# Groups of synonyms. The first name in each group is capray's.
_ALIKE = (
    ("read", "get", "select", "smembers", "lrange"),
    ("write", "put", "set", "insert", "update", "upsert"),
    ("delete", "del"),
    ("cas", "compareandset", "compareandswap"),
    ("increment", "incr", "incrby", "inc"),
    ("decrement", "decr", "decrby", "dec"),
    ("add", "sadd"),
    ("remove", "srem"),
    ("contains", "sismember"),
    ("enqueue", "rpush"),
    ("dequeue", "lpop"),
    ("acquire", "lock"),
    ("release", "unlock"),
    ("append", "send", "produce", "publish"),
    ("poll", "consume", "fetch"),
)
_GROUPS = {word: words for words in _ALIKE for word in words}
OUR_WORDS = frozenset(words[0] for words in _ALIKE) | {"get", "put"}
BEGIN, COMMIT, ROLLBACK = "begin", "commit", "rollback"
_CONTROL = re.compile(
    r"(?:(?P<begin>begin|start)|(?P<commit>commit|end)|(?P<rollback>rollback|abort))"
    r"(?:transaction|tran|txn|tx|work)?(?(begin)(?:isolationlevel\w+|readonly|readwrite)?)"
)


def normalize_operation_names(ops: Sequence[Operation]) -> list[Operation]:
    """Rename operations to the names of the built-in models, so that a model can be inferred.

    A history with only `insert` operations is Jepsen's Adya workload, and is not renamed.
    """
    functions = {op.f for op in ops}
    words = {f: canonical_operation_name(f) for f in functions}
    if functions == {"insert"}:  # This is Jepsen's Adya workload, not an SQL log.
        return list(ops)
    if "append" in words.values():  # The key-value model with appends calls a write `put`.
        words = {f: "put" if word == "write" else word for f, word in words.items()}
    elif "write" in words.values():
        words = {f: "read" if word == "get" else word for f, word in words.items()}
    return _renamed(ops, words)


def rename_for_model(ops: Sequence[Operation], functions: Collection[str]) -> list[Operation]:
    """Rename operations whose names are synonyms or other spellings of a model's `functions`."""
    words = {}
    for f in {op.f for op in ops} - {*functions}:
        alike = (
            *(name for name in functions if _letters(name) == _letters(f)),
            *_GROUPS.get(_letters(f), ()),
        )
        words[f] = next((word for word in alike if word in functions), f)
    return _renamed(ops, words)


def _renamed(ops: Sequence[Operation], words: Mapping[str, str]) -> list[Operation]:
    if all(f == word for f, word in words.items()):
        return list(ops)
    return [msgspec.structs.replace(op, f=words.get(op.f, op.f)) for op in ops]


def canonical_operation_name(f: str) -> str:
    """Return capray's name for the operation `f`, or `f` itself if the name is unknown.

    `get` and `put` do not become `read` and `write`, because the key-value model uses them.
    """
    word = _letters(f)
    return word if word in OUR_WORDS else _GROUPS.get(word, (f,))[0]


def transaction_control(f: str) -> str:
    """Return BEGIN, COMMIT or ROLLBACK if the statement `f` is one of them, and "" otherwise."""
    statement = _CONTROL.fullmatch(_letters(f))
    return (statement and statement.lastgroup) or ""


def _letters(f: str) -> str:
    """Return a name in lower case without punctuation: `Compare-And-Set` becomes
    `compareandset`.
    """
    return re.sub(r"[\W_]", "", f).lower()


def expand_spellings(words: Iterable[str]) -> frozenset[str]:
    """Return these operation names and their synonyms, each spelled like `get`, `Get` and `GET`."""
    alike = {synonym for word in words for synonym in (word, *_GROUPS.get(word, ()))}
    return frozenset(
        form(synonym) for synonym in alike for form in (str.lower, str.capitalize, str.upper)
    )


# These operations take no argument, so a value in their invocation is really their result.
ASK_NOTHING = expand_spellings(("read", "dequeue", "generate"))
