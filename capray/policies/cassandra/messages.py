"""Apache Cassandra 5.0, net.Verb: the messages of the `cassandra` policy, by the part that they are
for.

Decides: what travels, and its nominal bytes: those of a row of one short text cell with its header.
Each request carries `created`, the sender's clock when it was made. With internode_timeout a
receiver drops what has expired by its own clock, so what TCP delivers after a cut, seconds late,
has no effect (Message.Header.expiresAtNanos).
"""

from __future__ import annotations

import msgspec

from capray.policies.common.lww_cells import ABSENT, Cell
from capray.replica import ACK, READ, RESPONSE, WRITE, Change, Message, messages_in

PEERS = "system.peers"  # what a driver reads to learn the nodes
REFUSED = "connection refused"  # the port for clients is not open
Row = tuple[str, Cell]
Ballot = tuple[int, int]
NO_BALLOT: Ballot = (0, -1)
Heartbeat = tuple[int, int, int]  # endpoint, generation, version
# of an endpoint that has moved: what it does, its place on the ring, who removes it (topology.py)
Moves = tuple[tuple[int, tuple[int, int, int]], ...]


# ---- writes, reads, hints ------------------------------------------------------------------------
class Write(Message, frozen=True):
    """A row for a replica."""

    kind = WRITE
    size = 180
    id: int
    key: str
    cell: Cell
    created: int


class Done(Message, frozen=True):
    """The answer to the message of this number."""

    kind = ACK
    size = 40
    id: int


class Mutation(Write, frozen=True):
    """MUTATION_REQ, a coordinator's write."""


class MutationAck(Done, frozen=True):
    """MUTATION_RSP: applied; the commit log syncs later."""


class ReadRequest(Message, frozen=True):
    """READ_REQ: the row, or its digest only."""

    kind = READ
    size = 110
    id: int
    key: str
    digest: bool
    created: int


class ReadData(Message, frozen=True):
    """READ_RSP with the row; cells.ABSENT where the replica holds none."""

    kind = RESPONSE
    size = 170
    id: int
    cell: Cell


class ReadDigest(Message, frozen=True):
    """READ_RSP with the row's digest."""

    kind = RESPONSE
    size = 70
    id: int
    digest: int


class ReadRepair(Write, frozen=True):
    """READ_REPAIR_REQ: the merged row, to a replica whose own was older. Never hinted."""


class ReadRepairAck(Done, frozen=True):
    """READ_REPAIR_RSP."""


class HintMessage(Message, frozen=True):
    """HINT_REQ: a write that this replica missed. `page` and `index` name it to its sender;
    `hinted` is when the hint was made."""

    kind = WRITE
    size = 200
    page: int
    index: int
    key: str
    cell: Cell
    hinted: int
    created: int


class HintAck(Message, frozen=True):
    """HINT_RSP."""

    kind = ACK
    size = 40
    page: int
    index: int


# ---- gossip --------------------------------------------------------------------------------------
class GossipSyn(Message, frozen=True):
    """GOSSIP_DIGEST_SYN: what the sender knows of every endpoint, by node number: its generation
    and newest version."""

    generations: tuple[int, ...]
    versions: tuple[int, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + 20 * len(self.versions)


class GossipAck(Message, frozen=True):
    """GOSSIP_DIGEST_ACK: heartbeats that the sender of the SYN lacks, and (endpoint, generation,
    version) after which more is wanted."""

    states: tuple[Heartbeat, ...]
    wanted: tuple[Heartbeat, ...]
    moves: Moves = ()

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + 40 * (len(self.states) + len(self.wanted) + len(self.moves))


class GossipAck2(Message, frozen=True):
    """GOSSIP_DIGEST_ACK2: the heartbeats that were wanted."""

    states: tuple[Heartbeat, ...]
    moves: Moves = ()

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + 40 * (len(self.states) + len(self.moves))


class Echo(Message, frozen=True):
    """ECHO_REQ: are you there? Sent to an endpoint heard of again before it counts as alive."""

    size = 40


class EchoReply(Message, frozen=True):
    """ECHO_RSP."""

    size = 40


# ---- lightweight transactions --------------------------------------------------------------------
class Register(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An acceptor's row of one partition (system.paxos): the ballot that it has promised, its last
    accepted proposal, its last commit."""

    promised: Ballot = NO_BALLOT
    accepted: Ballot = NO_BALLOT
    accepted_cell: Cell = ABSENT
    committed: Ballot = NO_BALLOT
    committed_cell: Cell = ABSENT


class Prepare(Message, frozen=True):
    """PAXOS_PREPARE_REQ."""

    kind = WRITE
    size = 120
    id: int
    key: str
    ballot: Ballot
    created: int


class Promise(Message, frozen=True):
    """PAXOS_PREPARE_RSP: promised or not, and what the acceptor knows."""

    kind = ACK
    size = 300
    id: int
    promised: bool
    register: Register


class Proposal(Message, frozen=True):
    """A cell under a ballot."""

    kind = WRITE
    size = 220
    id: int
    key: str
    ballot: Ballot
    cell: Cell
    created: int


class Propose(Proposal, frozen=True):
    """PAXOS_PROPOSE_REQ."""


class Accepted(Message, frozen=True):
    """PAXOS_PROPOSE_RSP."""

    kind = ACK
    size = 60
    id: int
    accepted: bool


class Commit(Proposal, frozen=True):
    """PAXOS_COMMIT_REQ: learn the decision and apply it. `id` 0: no acknowledgement is awaited."""


class Committed(Done, frozen=True):
    """PAXOS_COMMIT_RSP."""


# ---- anti-entropy repair, and ranges that move ---------------------------------------------------
class ValidationRequest(Message, frozen=True):
    """VALIDATION_REQ: hash what you hold of the range that node `owner` owns."""

    session: int
    owner: int


class ValidationResponse(Message, frozen=True):
    """VALIDATION_RSP: the tree."""

    session: int
    tree: tuple[int, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 32 * (len(self.tree) + 1)


class SyncRequest(Message, frozen=True):
    """SYNC_REQ: exchange the rows of these leaves of the range with `peer`."""

    owner: int
    leaves: tuple[int, ...]
    peer: int


class Streamed(Message, frozen=True):
    """A stream of rows."""

    kind = WRITE
    rows: tuple[Row, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 100 + 100 * len(self.rows)


class StreamedRows(Streamed, frozen=True):
    """The rows of some leaves; with `answer` the receiver streams its own back."""

    owner: int
    leaves: tuple[int, ...]
    answer: bool


class RangeRows(Streamed, frozen=True):
    """The rows of the ranges that end at these places."""

    places: tuple[int, ...]


class RangeRequest(Message, frozen=True):
    """STREAM_INIT: send the rows of the ranges that end at these places."""

    places: tuple[int, ...]


class RangeDone(Message, frozen=True):
    """The receiver has the streamed ranges; to a removal's coordinator: REPLICATION_DONE_REQ."""

    size = 60
    places: tuple[int, ...]


class Order(Message, frozen=True):
    """An administrator's command on another node: `nodetool decommission` on the one that leaves,
    or the newcomer's -Dcassandra.replace_address."""

    size = 60
    change: Change


MESSAGES = messages_in(__name__)
