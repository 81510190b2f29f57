"""The values with which a policy describes its recovery from a fault."""

from typing import NamedTuple


class PendingWork(NamedTuple):
    """The reason why a replica has not yet recovered from a fault (see `Replica.pending_work`).

    Attributes:
        what: The rest of a sentence that begins with "Node 2", in the past tense and without a full
            stop, such as `was still waiting for the lease to expire`.
        remedy: What an operator must do if the node cannot recover by itself, as the rest of a
            sentence that begins with "An operator must", such as `restart it`.
        can_lose_writes: Whether further acknowledged writes may be lost before the node has
            recovered. A trial that ends in this state confirms no limit on lost writes.
        can_cause_outage: Whether a write outage of the cluster may still begin or grow. A trial
            that ends in this state confirms no limit on the outage.
        peers: The nodes that `what` and `remedy` are about, if these are not the reporting node.
            For example, only a primary may know why it rejects a standby. This needs a `remedy`.

    Example:
        >>> PendingWork("was still delivering hints", can_lose_writes=False).can_cause_outage
        True
    """

    what: str
    remedy: str = ""
    can_lose_writes: bool = True
    can_cause_outage: bool = True
    peers: tuple[int, ...] = ()


def median_us(times_us: tuple[int, ...]) -> int:
    """Return the median of measured times, in whole microseconds."""
    ordered = sorted(times_us)
    return (ordered[(len(ordered) - 1) // 2] + ordered[len(ordered) // 2]) // 2
