"""Explain to a beginner why a node answered a request or failed to answer it.

A policy reports each node's status as an `Activity`, which may include quorum sizes. This module
compares those sizes with the number of reachable nodes, and writes clauses such as "needs one other
machine to agree, and can reach none". If a policy gives no quorum sizes, its own status text is
used.
"""

import re
from collections.abc import Sequence
from typing import Self

from capray.common.theme import join_names
from capray.replica import Activity


class Explanation(str):
    """A clause about a node, without its subject and in the present tense.

    Attributes:
        brief: The part of the clause that matters most, for a cell of a table.
        is_requirement: Whether the clause only says which quorum a request needs. The player then
            adds the consequence, such as ", so it refuses".
        is_hindered: Whether the node lacks a quorum or a leader, or forwards writes in vain.
    """

    brief: str
    is_requirement: bool
    is_hindered: bool

    def __new__(
        cls, text: str, brief: str = "", is_requirement: bool = False, is_hindered: bool = False
    ) -> Self:
        explanation = super().__new__(cls, text)
        explanation.brief = brief or text
        explanation.is_requirement = is_requirement
        explanation.is_hindered = is_hindered
        return explanation

    @classmethod
    def of(cls, text: str) -> Explanation:
        """Return `text` itself if it is an explanation, and otherwise one without details."""
        return text if isinstance(text, Explanation) else cls(text)


ALONE = Explanation("needs no other machine to agree", is_requirement=True)
ENOUGH = "has asked others, and enough agreed"
# Explanations for errors that say more than the node's status, keyed by the error's first word.
REFUSALS = {"NOREPLICAS": "is heard by too few copies"}


def describe_node_status(
    status: Activity, node: int, names: Sequence[str], reached: Sequence[str]
) -> Explanation:
    """Describe what a node is doing, and which nodes it waits for in vain or considers down.

    If the node cannot reach a quorum, only that is described.
    """
    if missing_quorum := explain_missing_quorum(status, reached):
        return missing_quorum
    text = re.sub(r"\{(\d+)\}", lambda number: names[int(number[1])], status.says)
    brief = status.lacks
    is_hindered = bool(status.lacks)
    lost = [names[peer] for peer in status.awaits if names[peer] not in (names[node], *reached)]
    unreachable = f"{join_names(lost)} cannot be reached" if lost else ""
    if unreachable and _passes_writes_on(status):
        text += f", until it notices that {unreachable}"
        is_hindered = True
    elif unreachable:
        text += f"; {unreachable}"
        brief = unreachable
    if suspected := describe_suspected_nodes(status, names, ""):
        text += f"; {suspected}"
        brief = suspected
    return Explanation(text, brief, is_hindered=is_hindered)


def describe_suspected_nodes(status: Activity, names: Sequence[str], joined: str) -> str:
    """Return a clause, prefixed with `joined`, that names the nodes that a node considers down.
    Return "" if it considers all nodes alive.
    """
    alive = range(len(names)) if status.alive is None else status.alive
    dead = [name for peer, name in enumerate(names) if peer not in alive]
    return f"{joined}takes {join_names(dead)} for down" if dead else ""


def explain_missing_quorum(status: Activity, reached: Sequence[str]) -> Explanation:
    """Explain why a node that can reach only the nodes in `reached` has no quorum. Return "" if it
    can reach enough nodes, or if its policy gives no quorum size.

    >>> explain_missing_quorum(Activity("leads", needs=2), [])
    'needs one other machine to agree, and can reach none'
    """
    others = status.more or status.needs - 1
    if others <= len(reached):
        return Explanation("")
    if not status.lacks:
        return Explanation(_need(others, reached), is_requirement=True, is_hindered=True)
    # The quorum is needed for an election, not for the request.
    text = f"{status.lacks}: to choose one it {_need(others, reached, '')}"
    return Explanation(text, status.lacks, is_hindered=True)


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
        return status_text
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
        return Explanation(f"needs the only copy{down}", is_requirement=True)
    copies = f"{needed} of {status.copies}" if status.copies else str(needed)
    return Explanation(f"needs {copies} copies to agree{down}", is_requirement=True)


def _needed(status: Activity, f: str) -> int:
    """Return the quorum size for an operation of type `f`, or 0 if the policy does not report
    it.
    """
    return status.reads if f == "read" else status.writes


def _passes_writes_on(status: Activity) -> bool:
    return bool(status.reads and not status.writes and status.awaits)


def _need(others: int, reached: Sequence[str], what: str = " to agree") -> Explanation:
    machines = "one other machine" if others == 1 else f"{others} other machines"
    whom = "none"
    if reached:
        only = "only " if others > len(reached) else ""
        whom = only + (join_names(reached) if len(reached) <= 3 else str(len(reached)))
    return Explanation(f"needs {machines}{what}, and can reach {whom}", is_requirement=True)
