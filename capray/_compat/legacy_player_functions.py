"""Functions of the player that only programs written for released versions call."""

from __future__ import annotations

import re

from capray.addons.play.animation.recorder import AnimatedOperation, Animation

_WORDS = {
    r"\bnode": "machine",
    r"\bnodes": "machines",
    "its clients": "those who ask it",
}
# Past tenses. `_DOES` applies at the start of a clause, and `_MAY` applies anywhere.
_DOES = {
    "answers": "answered", "are": "were", "asks": "asked", "copies": "copied",
    "follows": "followed", "has": "had", "is": "was", "keeps": "kept", "leads": "led",
    "makes": "made", "needs": "needed", "reads": "read", "refuses": "refused", "takes": "took",
    "tells": "told", "waits": "waited", "wants": "wanted", "writes": "wrote",
}  # fmt: skip
_MAY = {
    "can": "could",
    "cannot": "could not",
    "must": "had to",
    "notices": "noticed",
    "who ask it wait until there is": "who asked it waited until there was",
}
_CLAUSE = re.compile(rf"(^|, and |[;:] |, which |\bit )({'|'.join(_DOES)})\b")
_ANYWHERE = re.compile(rf"\b({'|'.join(_MAY)})\b")


def is_lost(film: Animation, op: AnimatedOperation) -> bool:
    """Return whether `op` is an acknowledged write that was lost."""
    return op.lost


def simplify_terms(says: str) -> str:
    """Replace technical terms in a policy's status text with plain words, such as "machine" for
    "node".
    """
    for word, plain in _WORDS.items():
        says = re.sub(rf"{word}\b", plain, says)
    return says


def to_past_tense(says: str) -> str:
    """Convert a node's status text from the present tense to the past tense.

    >>> to_past_tense("needs one other machine to agree, and can reach none")
    'needed one other machine to agree, and could reach none'
    """
    says = _CLAUSE.sub(lambda match: match[1] + _DOES[match[2]], says)
    return _ANYWHERE.sub(lambda match: _MAY[match[1]], says)


# The first releases had these names.
page_words = simplify_terms
past = to_past_tense
