"""The settings of the `crdt` policy.

The defaults come from INRIA RR-7506 (2011), Shapiro et al. (SSS 2011), Almeida, Shoker and Baquero
(JPDC 2018), and Akka Distributed Data 2.6.
"""

from typing import Annotated, Literal

from msgspec import Meta

from capray.replica import Settings

Type = Literal["lww-register", "mv-register", "g-counter", "pn-counter", "or-set"]


class CrdtSettings(Settings, frozen=True):
    """The data type of the keys, and the gossip that replicates the keys.

    type: The data type of every key. The default is lww-register, the last-write-wins register of
        INRIA RR-7506, section 3.2.1.
    replication: What a node sends in a round of gossip. With delta, the default, a node sends the
        changes that the peer has not acknowledged (JPDC 2018, algorithm 2). With state, a node
        sends its whole state (SSS 2011).
    gossip_interval: The time between two rounds of gossip. The papers give no value. The default is
        400 ms, because Akka Distributed Data 2.6 sends deltas five times in its gossip-interval of
        2 s.
    fanout: The number of random peers that a node contacts in each round. Algorithm 2 uses 1. The
        default is 2, as in Akka Distributed Data 2.6 for up to 9 nodes
        (DeltaPropagationSelector.nodesSliceSize).
    delta_buffer: The number of unacknowledged deltas that a node keeps. A peer that is further
        behind receives the whole state, as in algorithm 2. The default of 1000 is chosen for
        capray.
    """

    type: Type = "lww-register"
    replication: Literal["delta", "state"] = "delta"
    gossip_interval_us: Annotated[int, Meta(ge=1000)] = 400_000
    fanout: Annotated[int, Meta(ge=1)] = 2
    delta_buffer: Annotated[int, Meta(ge=1)] = 1000
