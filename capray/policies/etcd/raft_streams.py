"""The connections between etcd members, which rafthttp calls streams.

The sources are peer.go, stream.go and pipeline.go in server/etcdserver/api/rafthttp.

- A member reads a peer's messages from a stream that it has requested itself with a GET. The two
  directions between a pair of members therefore connect and fail independently.
- The writer sends a keepalive three times per `stream_timeout`.
- A reader that receives nothing for `stream_timeout` disconnects, and then tries to reconnect every
  `dial_timeout`. After a long network partition, both members must reconnect before a request gets
  a response.
- A writer does not notice that its reader has disconnected. Its messages are lost until the peer
  opens a new stream or resets the connection.

etcd has two streams in each direction, one for entries and one for all other messages. The model
has only the second stream. Entries also travel on it, but do not count as keepalives. The pipeline,
which carries snapshots and any messages sent while no stream is open, is modelled as the unnamed
connection. Messages are not queued while the pipeline reconnects.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.etcd.raft_messages import Attach, Attached, Gone, LinkHeartbeat
from capray.replica import LONG_AGO_US, Message

if TYPE_CHECKING:
    from capray.policies.etcd.replica import Etcd

# An idle Go process waits in epoll for whole milliseconds (runtime/netpoll_epoll.go), so its timers
# fire up to 1 ms late.
GO_LATE_US = 1_000
LINK_HEARTBEAT, ATTACH, ATTACHED = LinkHeartbeat(), Attach(), Attached()


def stream_name(reader: int) -> str:
    """Return the name of the connection on which the member `reader` reads a peer's messages."""
    return f"raft stream of {reader}"


class Streams:
    """A member's connections to its peers."""

    def __init__(self, server: Etcd) -> None:
        self.server = server
        nodes = server.nodes
        self.name = stream_name(server.node)
        self.names = list(map(stream_name, range(nodes)))  # by reader
        self.peers = [peer for peer in range(nodes) if peer != server.node]
        # whether each peer is considered active (rafthttp's peerStatus)
        self.connected = [True] * nodes
        self.active_since = [LONG_AGO_US] * nodes  # when each peer became active
        self.reads = [True] * nodes  # whether the stream from each peer is open
        self.writes = [True] * nodes  # whether the stream to each peer seems to be open
        self.pipes = [True] * nodes  # whether the pipeline to each peer is connected
        self.heard = [0] * nodes

    def start(self, whole: bool) -> None:
        """Start the keepalive and timeout timers of the peer streams.

        If the `whole` cluster boots together, all streams start open. Otherwise this member
        connects to each peer.
        """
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
        """Send a message to a peer by stream or pipeline, and return False if neither is open.

        A message to a node that is not a peer is dropped, and the result is True.
        """
        if peer not in self.peers:
            return True
        if self.writes[peer]:
            self.server.send_named(peer, self.names[peer], message)
            return True
        if self.pipes[peer]:
            self.server.send(peer, message)
        return self.pipes[peer]

    def show_life(self) -> None:
        """Send a keepalive on every open outgoing stream, and schedule the next keepalive."""
        self.server.later(self.server.settings.stream_timeout_us // 3, self.show_life)
        for peer in self.peers:
            if self.writes[peer]:
                self.post(peer, LINK_HEARTBEAT)

    def check_silence(self) -> None:
        """Reconnect to each peer whose stream has timed out, and schedule the next check."""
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
        """Request a stream from `peer` on a new connection, and retry after the dial timeout."""
        self.connected[peer] = self.reads[peer] = False
        patience = self.server.settings.dial_patience_us + self.server.stream.below(GO_LATE_US)
        self.server.later(patience, self.dial, peer)
        self.server.close_named(peer, self.name)
        self.server.send_named(peer, self.name, ATTACH)
        if not self.pipes[peer]:
            self.server.close(peer)
            self.server.connect(peer)

    def on_attach(self, src: int, message: Attach) -> None:
        """Open the stream that a peer has requested, or tell the peer that it has been removed."""
        if src in self.server.members.removed:
            self.server.send_named(src, stream_name(src), Gone())
        else:
            self.writes[src] = True
            self.stream_stands(src)
            self.server.send_named(src, stream_name(src), ATTACHED)

    def on_attached(self, src: int, message: Attached) -> None:
        """Mark the stream from a peer as open, and stop trying to reconnect."""
        self.reads[src] = True
        self.stream_stands(src)
        self.server.cancel_later(self.dial, src)

    def stream_stands(self, peer: int) -> None:
        """Mark a peer as active because a stream has opened (peerStatus.activate)."""
        if not self.connected[peer]:
            self.connected[peer], self.active_since[peer] = True, self.server.elapsed

    def connected_since(self, peer: int, since: int) -> bool:
        """Return whether `peer` has been connected continuously since before `since`.

        The source is isConnectedSince in etcdserver/util.go.
        """
        return self.connected[peer] and self.active_since[peer] < since

    def pipe_lost(self, peer: int) -> None:
        """Mark the pipeline to `peer` as down, and fail any snapshot that was being sent on it."""
        self.pipes[peer] = False
        self.server.raft.snapshot_lost(peer)

    def on_disconnected(self, peer: int, name: str) -> None:
        """Handle a closed or refused peer connection, and schedule a reconnect of an incoming
        stream.
        """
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

    # ---- membership changes ----------------------------------------------------------------------
    def add_peer(self, peer: int) -> None:
        """Connect to a member that has been added to the cluster (transport.go, AddPeer)."""
        if peer not in self.peers:
            self.peers.append(peer)
            self.writes[peer] = self.pipes[peer] = False
            self.dial(peer)

    def remove_peer(self, peer: int) -> None:
        """Close all connections to a member that has been removed from the cluster (RemovePeer)."""
        if peer in self.peers:
            self.peers.remove(peer)
            self.server.cancel_later(self.dial, peer)
            self.connected[peer] = self.reads[peer] = self.writes[peer] = self.pipes[peer] = False
            self.server.close(peer)
            self.server.close_named(peer, self.name)
            self.server.close_named(peer, stream_name(peer))
