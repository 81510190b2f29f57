"""Explain in one short line why a database behaved as it did during a network partition.

The dot figure shows the line below the configuration's name. Each database's profile lists its
explanations, each with a condition on the measurements, and the first match is used.
"""

from capray.common.theme import format_duration
from capray.policies.profiles import registered_profile
from capray.replica.partition_facts import PartitionFacts

__all__ = ["PartitionFacts", "explain_behaviour"]


def explain_behaviour(policy: str, facts: PartitionFacts) -> str:
    """Return one line on why a database behaved as it did during a partition, or "".

    The policy's profile lists explanations, each with a condition. The first one whose condition
    holds for the measurements in `facts` is returned.
    """
    for fits, explanation in registered_profile(policy).explanations:
        if fits(facts):
            return explanation.format(
                no_leader=format_duration(facts.no_leader_us),
                oldest=format_duration(facts.oldest_us),
            )
    return ""
