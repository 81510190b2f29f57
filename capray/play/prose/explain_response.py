"""Why a node answers its client or does not, in words for somebody who knows no protocol.

Decides: what it means to a client how many nodes must agree.
May not know: which policy says so. Where it gives no numbers, its sentence stays as it is.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache

from capray.replica import Doing
from capray.theme import join_names

ALONE = "needs no other machine to agree"
ENOUGH = "has asked others, and enough agreed"
# where a store's error says more than what its node was doing, by the error's first word
REFUSALS = {"NOREPLICAS": "is heard by too few copies"}
_WORDS = {
    r"\bnode": "machine",
    r"\bnodes": "machines",
    "its clients": "those who ask it",
}
# what a node does, in sentences of the present: where a clause begins, and anywhere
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


@lru_cache(maxsize=1000)  # nodes say the same again and again
def simplify_terms(says: str) -> str:
    """A policy's sentence in the page's words for nodes and clients."""
    for word, plain in _WORDS.items():
        says = re.sub(rf"{word}\b", plain, says)
    return says


def to_past_tense(says: str) -> str:
    """The same sentence, told when it is over.

    >>> to_past_tense("needs one other machine to agree, and can reach none")
    'needed one other machine to agree, and could reach none'
    """
    says = _CLAUSE.sub(lambda match: match[1] + _DOES[match[2]], says)
    return _ANYWHERE.sub(lambda match: _MAY[match[1]], says)


def describe_node_status(
    doing: Doing, node: int, names: Sequence[str], reached: Sequence[str]
) -> str:
    """What a node does, with the nodes' names, and whom it awaits in vain; where it cannot get
    enough others to agree, that alone."""
    if short := explain_missing_quorum(doing, reached):
        return short
    says = re.sub(r"\{(\d+)\}", lambda number: names[int(number[1])], simplify_terms(doing.says))
    lost = [names[peer] for peer in doing.awaits if names[peer] not in (names[node], *reached)]
    return says + _out_of_reach(doing, lost) + describe_suspected_nodes(doing, names, "; ")


def _out_of_reach(doing: Doing, lost: Sequence[str]) -> str:
    """What to add where a node awaits some that it cannot reach. Who goes on answering meanwhile
    has not noticed."""
    if not lost:
        return ""
    cannot = f"{join_names(lost)} cannot be reached"
    return f", until it notices that {cannot}" if _passes_writes_on(doing) else f"; {cannot}"


def describe_suspected_nodes(doing: Doing, names: Sequence[str], joined: str) -> str:
    """Whom a node takes for down, as a clause that is `joined` to another; "" where nobody."""
    alive = range(len(names)) if doing.alive is None else doing.alive
    dead = [name for peer, name in enumerate(names) if peer not in alive]
    return f"{joined}takes {join_names(dead)} for down" if dead else ""


def explain_missing_quorum(doing: Doing, reached: Sequence[str]) -> str:
    """Why a node cannot get as many to agree as it must, who reaches these others; "" where it can,
    or gives no number.

    >>> explain_missing_quorum(Doing("leads: 2 of 3 nodes must write it down, 1 did", needs=2), [])
    'needs one other machine to agree, and can reach none'
    """
    others = doing.more or doing.needs - 1
    if others <= len(reached):
        return ""
    if doing.lacks:  # not the request wants the others' word, but the election
        return f"{doing.lacks}: to choose one it {_need(others, reached, '')}"
    return _need(others, reached)


def explain_success(says: str, doing: Doing, f: str, reached: Sequence[str]) -> str:
    """Why a node could answer an `f`, which did this until then, as the page `says`."""
    if doing.more:
        return ENOUGH
    needed = doing.needs or _needed(doing, f)
    if needed > 1:
        return _need(needed - 1, reached)
    if not needed:
        return says.removesuffix(", and waits")
    # what has a condition is agreed on by most copies
    return ALONE if f in ("read", "write", "delete") or not reached else ENOUGH


def explain_from_prior_status(
    says: str, doing: Doing, f: str, names: Sequence[str], reached: Sequence[str]
) -> str:
    """Why a node could answer an `f`, which did this just before it was asked."""
    if _passes_writes_on(doing) and f != "read":
        return f"has asked {names[doing.awaits[0]]}"
    return explain_success(says, doing, f, reached)


def explain_failure(
    says: str, doing: Doing, f: str, names: Sequence[str], reached: Sequence[str]
) -> str:
    """Why a node did not answer an `f`, which did this until then."""
    needed = _needed(doing, f)
    if needed - 1 > len(reached):
        return _need(needed - 1, reached)
    down = describe_suspected_nodes(doing, names, ", and ")
    if not needed or not down:
        return says
    if doing.copies == 1:
        return f"needs the only copy{down}"
    return f"needs {needed}{f' of {doing.copies}' if doing.copies else ''} copies to agree{down}"


def _needed(doing: Doing, f: str) -> int:
    """How many nodes must agree on an `f` that comes now; 0 where the policy does not say."""
    return doing.reads if f == "read" else doing.writes


def _passes_writes_on(doing: Doing) -> bool:
    return bool(doing.reads and not doing.writes and doing.awaits)


def _need(others: int, reached: Sequence[str], what: str = " to agree") -> str:
    machines = "one other machine" if others == 1 else f"{others} other machines"
    if not reached:
        return f"needs {machines}{what}, and can reach none"
    whom = join_names(reached) if len(reached) <= 3 else str(len(reached))
    return f"needs {machines}{what}, and can reach {'only ' * (others > len(reached))}{whom}"
