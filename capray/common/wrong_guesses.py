"""Build the errors that lead from a guessed Python name to the right call.

A guess always fails, so each thing keeps one name. Only the message of the usual error changes.
"""

from collections.abc import Mapping


def missing_attribute(owner: object, name: str, instead: Mapping[str, str]) -> AttributeError:
    """Return the error for an attribute that `owner` lacks, with the advice in `instead` if any.

    >>> print(missing_attribute([], "push", {"push": "append"}))
    'list' object has no attribute 'push'. Use append
    """
    advice = f". Use {instead[name]}" if name in instead else ""
    return AttributeError(f"{type(owner).__name__!r} object has no attribute {name!r}{advice}")
