"""Raft (Ongaro and Ousterhout, ATC 2014), sections 5.2 to 5.4 and 6: quorum arithmetic, pure and
apart.

Decides: how many are enough.
May not know: terms, messages, time.  After etcd-io/raft's package `quorum`.
"""

from __future__ import annotations

from collections.abc import Collection

from capray.replica import majority

WON, LOST, PENDING = "won", "lost", "pending"


def committed_index(matches: Collection[int]) -> int:
    """The largest index that a majority holds; `matches`: for each voter, the index up to which its
    log is known to agree."""
    return sorted(matches)[len(matches) - majority(len(matches))]


def tally(granted: int, refused: int, voters: int) -> str:
    """An election's state: won, lost (a majority can no longer be had) or pending."""
    if granted >= majority(voters):
        return WON
    return LOST if voters - refused < majority(voters) else PENDING
