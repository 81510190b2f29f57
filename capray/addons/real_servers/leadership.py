"""Let the network actor find the leader of a real cluster without a call to any node actor.

A fault looks up the leader just before it begins. Waking 21 actors for that would make the fault
late, so each node writes its claim into a file of the sandbox whenever its role changes.
"""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from capray.common.atomic_write import replace_file
from capray.measures.inputs.leadership_spans import STOPPED
from capray.simulation.net.wire_interface import EXITED

CLAIM_FILE = "leadership.json"


class LeadershipClaim(msgspec.Struct):
    """The times at which a node took the role of the leader.

    Attributes:
        promoted_us: When the node was promoted, or -1 if it does not consider itself the leader
            now. A restarted Redis primary claims its old role for some seconds, which is no
            promotion.
        claimed_us: When the node last became the leader, or -1 if it never did.
    """

    promoted_us: int = -1
    claimed_us: int = -1


def publish_claim(directory: Path, roles: Sequence[tuple[int, int, str]], is_leader: bool) -> None:
    """Write the claim that follows from a node's role changes into that node's directory."""
    claim = LeadershipClaim()
    claim.claimed_us = max((at_us for at_us, _, role in roles if role == "leader"), default=-1)
    for at_us, _, role in reversed(roles if is_leader else ()):
        if role == "leader":
            claim.promoted_us = at_us
        elif role not in (EXITED, STOPPED):
            break
    replace_file(directory / CLAIM_FILE, msgspec.json.encode(claim))


def read_claim(directory: Path) -> LeadershipClaim:
    """Return the latest claim of the node that has this directory."""
    try:
        return msgspec.json.decode((directory / CLAIM_FILE).read_bytes(), type=LeadershipClaim)
    except FileNotFoundError:  # The node has not had a role yet.
        return LeadershipClaim()
