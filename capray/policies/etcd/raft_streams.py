"""How etcd's members stay connected: rafthttp's streams (etcd, server/etcdserver/api/rafthttp:
peer.go, stream.go, pipeline.go).

Decides: when a stream is given up and asked for again, and what is not even sent.
May not know: Raft.

- A member reads a peer's messages from a stream that it has asked for itself (a GET), and writes on
  the one that the peer has asked for: each direction of a pair comes and goes by itself.
- A writer shows life every third of `stream_timeout`.
- A reader that hears nothing for `stream_timeout` hangs up and dials, a new dial every
  `dial_timeout` while nobody answers. So after a long cut both ends must have dialled again before
  a question is answered.
- A writer whose reader has hung up does not know it. What it writes is lost, until the peer
  attaches a new stream or answers with a reset.

Simplified:
- Of the two streams of a direction (entries, and everything else) the second is here, since terms,
  votes and heartbeats come by it. Entries go on it too, but do not count as life.
- The pipeline, which carries single messages by POST while no stream is attached, and snapshots, is
  the connection without a name. Nothing waits there for a dial.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.etcd.raft_messages import Attach, Attached, Gone, LinkHeartbeat
from capray.replica import LONG_AGO_US, Message

if TYPE_CHECKING:
    from capray.policies.etcd.replica import Etcd

# a process that only waits asks epoll for whole milliseconds (runtime/netpoll_epoll.go), so that
# its timers end up to one late
GO_LATE_US = 1_000
LINK_HEARTBEAT, ATTACH, ATTACHED = LinkHeartbeat(), Attach(), Attached()


def stream_name(reader: int) -> str:
    """The name of the connection by which a member reads what a peer writes."""
    return f"raft stream of {reader}"


class Streams:
    """A member's connections to its peers."""

    def __init__(self, server: Etcd) -> None:
        self.server = server
        nodes = server.nodes
        self.name = stream_name(server.node)
        self.names = list(map(stream_name, range(nodes)))  # by reader
        self.peers = [peer for peer in range(nodes) if peer != server.node]
        # rafthttp's peerStatus: what was last seen of the peer was good
        self.connected = [True] * nodes
        self.active_since = [LONG_AGO_US] * nodes  # since when
        self.reads = [True] * nodes  # what the peer writes
        self.writes = [True] * nodes  # the peer reads, as far as is known here
        self.pipes = [True] * nodes  # the pipeline gets through
        self.heard = [0] * nodes

    def start(self, whole: bool) -> None:
        """Begin to show life and to listen. Where the cluster boots as a `whole` all streams are
        there; else the peers are dialled."""
        server = self.server
        self.peers = list(server.raft.peers)
        if not self.peers:
            return
        period = server.settings.stream_timeout_us // 3
        server.later(1 + server.stream.below(period), self.show_life)
        self.heard = [server.elapsed] * len(self.heard)
        server.later(server.settings.stream_timeout_us, self.check_silence)
        for peer in () if whole else self.peers:
            self.pipes[peer] = self.writes[peer] = False
            self.dial(peer)

    # ---- sending and receiving -------------------------------------------------------------------
    def post(self, peer: int, message: Message) -> bool:
        """Send, or drop, and return False: then Raft is told."""
        if peer not in self.peers:
            return True
        if self.writes[peer]:
            self.server.send_named(peer, self.names[peer], message)
            return True
        if self.pipes[peer]:
            self.server.send(peer, message)
        return self.pipes[peer]

    def show_life(self) -> None:
        """A writer's tick."""
        self.server.later(self.server.settings.stream_timeout_us // 3, self.show_life)
        for peer in self.peers:
            if self.writes[peer]:
                self.post(peer, LINK_HEARTBEAT)

    def check_silence(self) -> None:
        """Hang up on every peer that has been silent for too long; look again when the next could
        be."""
        limit = self.server.settings.stream_timeout_us
        oldest = self.server.elapsed
        for peer in self.peers:
            if not self.reads[peer]:
                continue
            if self.server.elapsed - self.heard[peer] >= limit:
                self.pipe_lost(peer)
                self.dial(peer)
            elif self.heard[peer] < oldest:
                oldest = self.heard[peer]
        late = self.server.stream.below(GO_LATE_US)
        self.server.later(oldest + limit - self.server.elapsed + late, self.check_silence)

    # ---- streams ---------------------------------------------------------------------------------
    def dial(self, peer: int) -> None:
        """Ask for a stream, on a new connection; after dial_patience again."""
        self.connected[peer] = self.reads[peer] = False
        patience = self.server.settings.dial_patience_us + self.server.stream.below(GO_LATE_US)
        self.server.later(patience, self.dial, peer)
        self.server.close_named(peer, self.name)
        self.server.send_named(peer, self.name, ATTACH)
        if not self.pipes[peer]:
            self.server.close(peer)
            self.server.connect(peer)

    def on_attach(self, src: int, message: Attach) -> None:
        """The peer reads what is written to it from now on."""
        if src in self.server.members.removed:
            self.server.send_named(src, stream_name(src), Gone())
        else:
            self.writes[src] = True
            self.stream_stands(src)
            self.server.send_named(src, stream_name(src), ATTACHED)

    def on_attached(self, src: int, message: Attached) -> None:
        """This member reads what the peer writes."""
        self.reads[src] = True
        self.stream_stands(src)
        self.server.never(self.dial, src)

    def stream_stands(self, peer: int) -> None:
        """A stream with the peer is active (peerStatus.activate)."""
        if not self.connected[peer]:
            self.connected[peer], self.active_since[peer] = True, self.server.elapsed

    def connected_since(self, peer: int, since: int) -> bool:
        """Whether a stream was active before `since`, and has been all the time
        (etcdserver/util.go, isConnectedSince)."""
        return self.connected[peer] and self.active_since[peer] < since

    def pipe_lost(self, peer: int) -> None:
        """The pipeline does not reach the peer, nor does a snapshot that was on its way."""
        self.pipes[peer] = False
        self.server.raft.snapshot_lost(peer)

    def on_disconnected(self, peer: int, name: str) -> None:
        """The peer's process is gone, it hung up, or it refused."""
        if not name:
            self.pipe_lost(peer)
            return
        self.connected[peer] = False
        if name == self.name:
            self.reads[peer] = False
            if peer in self.peers:
                self.server.later(self.server.settings.dial_retry_us, self.dial, peer)
        else:
            self.writes[peer] = False
            self.server.raft.unreachable(peer)

    # ---- members that come and go ----------------------------------------------------------------
    def add_peer(self, peer: int) -> None:
        """A member is new: dial it (transport.go, AddPeer)."""
        if peer not in self.peers:
            self.peers.append(peer)
            self.writes[peer] = self.pipes[peer] = False
            self.dial(peer)

    def remove_peer(self, peer: int) -> None:
        """A member is none any more: hang up on it (RemovePeer)."""
        if peer in self.peers:
            self.peers.remove(peer)
            self.server.never(self.dial, peer)
            self.connected[peer] = self.reads[peer] = self.writes[peer] = self.pipes[peer] = False
            self.server.close(peer)
            self.server.close_named(peer, self.name)
            self.server.close_named(peer, stream_name(peer))
