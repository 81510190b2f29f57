"""The measurements from which a profile explains why its database behaved as it did in a partition.

The report shows the explanation below the configuration's name, so it has at most 52 characters.
"""

from collections.abc import Callable
from typing import NamedTuple

ALL = 0.99  # From this availability on, all requests count as successful.
NOBODY = 0.02  # Up to this availability, no request counts as successful.
LONG_US = 1_000_000  # A shorter outage or staleness is not worth mentioning.


class PartitionFacts(NamedTuple):
    """The metrics of one database configuration during a network partition, averaged over seeds.

    The HTML report uses them to choose a sentence that explains the configuration's behaviour.
    """

    truth: bool | None  # whether every trial was linearizable, or None if that is unknown
    smaller: float  # availability on the smallest side
    reads: float  # availability of reads on the largest side
    copies_apart: bool  # whether some keys have no replica on one of the sides
    lost: float  # the fraction of acknowledged writes that were lost
    no_leader_us: float
    oldest_us: float  # the maximum staleness of a read


# A condition and its text, in which `{no_leader}` and `{oldest}` stand for those two durations.
Explanation = tuple[Callable[[PartitionFacts], bool], str]


def always(_: PartitionFacts) -> bool:
    """Return True for any measurements.

    `DatabaseProfile.explanations` pairs conditions with sentences for the report, and the first
    match applies. Use this condition for the fallback sentence.
    """
    return True


# The explanations that several databases share.
BOTH_SIDES_WRITE: Explanation = (
    lambda it: it.smaller >= ALL,
    "both sides accept writes and merge them later",
)
SPLIT_BRAIN: Explanation = (
    lambda it: it.lost > 0,
    "split brain: the old primary's writes are lost",
)
NO_LEADER: Explanation = (lambda it: it.no_leader_us > LONG_US, "no leader for {no_leader}")
MAJORITY_HAS_QUORUM: Explanation = (always, "only the majority has a quorum")
MINORITY_IS_DOWN: Explanation = (lambda it: it.smaller <= NOBODY, MAJORITY_HAS_QUORUM[1])
