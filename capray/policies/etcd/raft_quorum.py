"""Raft's quorum arithmetic for commitment and elections.

It follows the `quorum` package of etcd-io/raft, and sections 5.2 to 5.4 and 6 of the Raft paper
(Ongaro and Ousterhout, ATC 2014).
"""

from collections.abc import Collection

from capray.replica import majority

WON, LOST, PENDING = "won", "lost", "pending"


def committed_index(matches: Collection[int]) -> int:
    """Return the largest log index that a majority holds, given each voter's last matching
    index.
    """
    return sorted(matches)[len(matches) - majority(len(matches))]


def tally(granted: int, refused: int, voters: int) -> str:
    """Return whether an election is won, lost (no majority is possible any more) or pending."""
    if granted >= majority(voters):
        return WON
    return LOST if voters - refused < majority(voters) else PENDING
