"""Translate Elle's names of consistency models to capray's isolation levels.

Source: `canonical-model-names` and `models` in src/elle/consistency_model.clj of Elle (July 2026).
The names that begin with PL are Adya's.
"""

from capray.errors import invalid_value

_SAME_AS = {
    "strong-serializable": "strict-serializable",
    "pl-ss": "strict-serializable",
    "conflict-serializable": "serializable",
    "pl-3": "serializable",
    "pl-2.99": "serializable",  # It differs only for predicate reads, which no history here has.
    "pl-si": "snapshot-isolation",
    "pl-2": "read-committed",
    "pl-1": "read-uncommitted",
}
# For each level that capray checks, the models that it does not check but that the level implies.
_IMPLIES = {
    "strict-serializable": (
        "strong-snapshot-isolation strong-read-committed strong-read-uncommitted strong-pl-1 "
        "strong-pl-2 session-serializable 1sr"
    ),
    "serializable": "view-serializable update-serializable pl-3u",
    "strong-session-snapshot-isolation": (
        "strong-session-read-committed strong-session-read-uncommitted strong-session-pl-1 "
        "strong-session-pl-2"
    ),
    "snapshot-isolation": (
        "parallel-snapshot-isolation prefix causal-cerone update-atomic read-atomic "
        "monotonic-atomic-view forward-consistent-view pl-fcv consistent-view pl-2+ "
        "cursor-stability pl-cs monotonic-view pl-2l monotonic-snapshot-read pl-msr"
    ),
}


def translate_level_name(name: str) -> str:
    """Return capray's name for a consistency level, which may be given as Elle's keyword.

    Raise InputError for a model of Elle that capray cannot check.

    >>> translate_level_name(":strong-serializable"), translate_level_name("causal")
    ('strict-serializable', 'causal')
    """
    plain = name.removeprefix(":")
    for stronger, implied in _IMPLIES.items():
        if plain.lower() in implied.split():
            accepted = f"a level that capray checks, such as {stronger}, which implies {plain}"
            raise invalid_value("consistency", name, accepted)
    return _SAME_AS.get(plain.lower(), plain)
