"""The profile of the CRDT store."""

from capray.replica.partition_facts import BOTH_SIDES_WRITE
from capray.replica.profile import DatabaseProfile


class Profile(DatabaseProfile):
    name = "crdt"
    title = "CRDT"
    plain_title = "Copies that merge"
    leader = ""
    conflict_winner = "newer"
    explanations = (BOTH_SIDES_WRITE,)
