"""Explain to a beginner why a node answered a request or failed to answer it.

A policy reports each node's status as an `Activity`, which may include quorum sizes. This module
compares those sizes with the number of reachable nodes, and writes clauses such as "needs one other
machine to agree, and can reach none". If a policy gives no quorum sizes, its own status text is
used.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache

from capray.replica import Activity
from capray.replica.status_text import AND_WAITS
from capray.theme import join_names

ALONE = "needs no other machine to agree"
ENOUGH = "has asked others, and enough agreed"
# Explanations for errors that say more than the node's status, keyed by the error's first word.
REFUSALS = {"NOREPLICAS": "is heard by too few copies"}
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


@lru_cache(maxsize=1000)  # Nodes repeat the same few status texts.
def simplify_terms(status_text: str) -> str:
    """Replace technical terms in a policy's status text with plain words, such as "machine" for
    "node".
    """
    for word, plain in _WORDS.items():
        status_text = re.sub(rf"{word}\b", plain, status_text)
    return status_text


def to_past_tense(status_text: str) -> str:
    """Convert a node's status text from the present tense to the past tense.

    >>> to_past_tense("needs one other machine to agree, and can reach none")
    'needed one other machine to agree, and could reach none'
    """
    status_text = _CLAUSE.sub(lambda match: match[1] + _DOES[match[2]], status_text)
    return _ANYWHERE.sub(lambda match: _MAY[match[1]], status_text)


def describe_node_status(
    status: Activity, node: int, names: Sequence[str], reached: Sequence[str]
) -> str:
    """Describe what a node is doing, which unreachable nodes it waits for, and which nodes it
    considers down. If the node cannot reach a quorum, describe only that.
    """
    if short := explain_missing_quorum(status, reached):
        return short
    status_text = re.sub(
        r"\{(\d+)\}", lambda number: names[int(number[1])], simplify_terms(status.says)
    )
    lost = [names[peer] for peer in status.awaits if names[peer] not in (names[node], *reached)]
    return status_text + _out_of_reach(status, lost) + describe_suspected_nodes(status, names, "; ")


def _out_of_reach(status: Activity, lost: Sequence[str]) -> str:
    """Return a clause that names the unreachable nodes (`lost`) that a node waits for. A node that
    still forwards writes is described as not having noticed yet.
    """
    if not lost:
        return ""
    cannot = f"{join_names(lost)} cannot be reached"
    return f", until it notices that {cannot}" if _passes_writes_on(status) else f"; {cannot}"


def describe_suspected_nodes(status: Activity, names: Sequence[str], joined: str) -> str:
    """Return a clause, prefixed with `joined`, that names the nodes that a node considers down.
    Return "" if it considers all nodes alive.
    """
    alive = range(len(names)) if status.alive is None else status.alive
    dead = [name for peer, name in enumerate(names) if peer not in alive]
    return f"{joined}takes {join_names(dead)} for down" if dead else ""


def explain_missing_quorum(status: Activity, reached: Sequence[str]) -> str:
    """Explain why a node that can reach only the nodes in `reached` has no quorum. Return "" if it
    can reach enough nodes, or if its policy gives no quorum size.

    >>> explain_missing_quorum(Activity("leads: 2 of 3 nodes must write it down, 1 did", needs=2), [])
    'needs one other machine to agree, and can reach none'
    """
    others = status.more or status.needs - 1
    if others <= len(reached):
        return ""
    if status.lacks:  # The quorum is needed for an election, not for the request.
        return f"{status.lacks}: to choose one it {_need(others, reached, '')}"
    return _need(others, reached)


def explain_success(status_text: str, status: Activity, f: str, reached: Sequence[str]) -> str:
    """Explain why an operation of type `f` succeeded. `status` is the node's status until then, and
    `status_text` is that status as the page shows it.
    """
    if status.more:
        return ENOUGH
    needed = status.needs or _needed(status, f)
    if needed > 1:
        return _need(needed - 1, reached)
    if not needed:
        return status_text.removesuffix(AND_WAITS)
    # A conditional operation, such as compare-and-set, needs a majority of the replicas.
    return ALONE if f in ("read", "write", "delete") or not reached else ENOUGH


def explain_from_prior_status(
    status_text: str, status: Activity, f: str, names: Sequence[str], reached: Sequence[str]
) -> str:
    """Explain why a remote client's operation of type `f` succeeded, from the status that its
    server had just before. If the operation is not a read and the server forwards writes, name the
    node that the server asked.
    """
    if _passes_writes_on(status) and f != "read":
        return f"has asked {names[status.awaits[0]]}"
    return explain_success(status_text, status, f, reached)


def explain_failure(
    status_text: str, status: Activity, f: str, names: Sequence[str], reached: Sequence[str]
) -> str:
    """Explain why an operation of type `f` failed, from the node's status until then."""
    needed = _needed(status, f)
    if needed - 1 > len(reached):
        return _need(needed - 1, reached)
    down = describe_suspected_nodes(status, names, ", and ")
    if not needed or not down:
        return status_text
    if status.copies == 1:
        return f"needs the only copy{down}"
    return f"needs {needed}{f' of {status.copies}' if status.copies else ''} copies to agree{down}"


def _needed(status: Activity, f: str) -> int:
    """Return the quorum size for an operation of type `f`, or 0 if the policy does not report
    it.
    """
    return status.reads if f == "read" else status.writes


def _passes_writes_on(status: Activity) -> bool:
    return bool(status.reads and not status.writes and status.awaits)


def _need(others: int, reached: Sequence[str], what: str = " to agree") -> str:
    machines = "one other machine" if others == 1 else f"{others} other machines"
    if not reached:
        return f"needs {machines}{what}, and can reach none"
    whom = join_names(reached) if len(reached) <= 3 else str(len(reached))
    only = "only " if others > len(reached) else ""
    return f"needs {machines}{what}, and can reach {only}{whom}"
