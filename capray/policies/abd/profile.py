"""The profile of the ABD quorum register."""

from capray.replica.partition_facts import MAJORITY_HAS_QUORUM
from capray.replica.profile import DatabaseProfile


class Profile(DatabaseProfile):
    name = "abd"
    title = "ABD quorum register"
    plain_title = "A majority register"
    leader = ""
    explanations = (MAJORITY_HAS_QUORUM,)
