"""Cassandra's clean stop, and its reaction to a full disk.

The sources are these classes of Cassandra 5.0.4. SIGTERM runs StorageService.drain, as `nodetool
drain` does:

1. The node stops sending hints and closes its client port. It waits for open requests, checks every
   100 ms, and rejects new requests meanwhile (transport.Server.close, Dispatcher.dispatch).
2. It tells its live peers that it is shutting down, and keeps serving them for 2 s (Gossiper.stop).
   They mark it as down at once, and store hints for it. A joining node announces nothing.
3. It waits until its own writes are acknowledged or have expired into hints, and then handles no
   more messages (MessagingService.shutdown).
4. It flushes its memtables and hints, syncs its commit log, and exits.

If the commit log cannot be written, the default `commit_failure_policy` of `stop` makes the node
take only the first two steps (CommitLog.handleCommitError, StorageService.stopTransports). The
process stays up, and does not recover when space is freed. A node that is still starting exits
instead (JVMStabilityInspector.inspectCommitLogThrowable).

Simplifications:

- The first write to a full disk fails. A real node can still fill the commit log segments that it
  has already allocated.
- A failed write to a hint file has the same effect, as with the shipped `disk_failure_policy`.
- A node whose commit log has failed acknowledges no further write, and SIGTERM ends it at once.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.cassandra import messages as verb
from capray.policies.cassandra.coordinator.reads import DONE
from capray.replica import NEVER_US, Message

if TYPE_CHECKING:
    from capray.policies.cassandra.replica import Cassandra

POLL_US = 100_000  # transport.Server.close, RequestCallbacks.shutdownGracefully
OPEN_REQUESTS_US = 12_000_000  # native_transport_timeout
ANNOUNCE_US = 2_000_000  # cassandra.shutdown_announce_in_ms
# A real 5.0.4 node took 2.0 s to close its connections, and 0.8 s to flush a few rows and exit.
FLUSH_US = 2_800_000
NO_SPACE = "No space left on device"
# A node handles these messages by writing to its disk.
WRITING = (
    verb.Mutation,
    verb.ReadRepair,
    verb.HintMessage,
    verb.StreamedRows,
    verb.RangeRows,
    verb.TransferredHints,
    verb.Prepare,
    verb.Propose,
    verb.Commit,
)


class Drain:
    """The shutdown logic of one Cassandra node, after SIGTERM or a failed disk write."""

    def __init__(self, host: Cassandra) -> None:
        self.host = host
        self.is_stopping = False  # whether the node has received SIGTERM
        self.has_failed = False  # whether a write to the disk has failed
        self.awaits_clients = False  # whether open requests keep the clients' connections open
        self.is_silent = False  # whether the node has stopped handling messages

    def stop(self) -> None:
        """Begin to drain the node, because it has received SIGTERM."""
        if self.has_failed:
            self.host.finish_stop(sync=False)
            return
        self.is_stopping = True
        self.host.hints.is_paused = True
        self._close_port()

    def fail(self) -> None:
        """Take the node out of service, because it could not write to its disk."""
        host = self.host
        if host.serves:
            self._close_port()
        elif not (self.is_stopping or self.has_failed):
            host.exit(NO_SPACE)
        self.has_failed = True
        host.is_halted = True

    def admits(self, message: Message) -> bool:
        """Return whether a node that has halted or has a full disk still handles `message`."""
        if self.is_silent:
            return False
        if isinstance(message, WRITING):
            self.fail()
            return False
        return True

    def _close_port(self) -> None:
        self.host.serves = False
        self.awaits_clients = True
        # The port may close in the middle of a handler, whose request is not yet counted as open.
        self.host.later(0, self._await_clients, self.host.elapsed + OPEN_REQUESTS_US)

    def _await_clients(self, deadline: int) -> None:
        host = self.host
        is_busy = (
            host.paxos.open
            or any(not write.answered for write in host.writes.pending.values())
            or any(read.stage != DONE for read in host.reads.pending.values())
        )
        if is_busy and host.elapsed < deadline:
            host.later(POLL_US, self._await_clients, deadline)
            return
        self.awaits_clients = False
        if host.membership.joined:
            host.gossiper.announce_shutdown()
            host.later(ANNOUNCE_US, self._end_gossip)
        else:
            self._end_gossip()

    def _end_gossip(self) -> None:
        self.host.gossiper.stop()
        if self.is_stopping:
            self._await_replicas()

    def _await_replicas(self) -> None:
        host = self.host
        if host.writes.reap(host.elapsed) < NEVER_US:
            host.later(POLL_US, self._await_replicas)
        else:
            self.is_silent = True
            host.is_halted = True
            host.later(FLUSH_US, self._exit)

    def _exit(self) -> None:
        self.host.hints.flush()
        self.host.finish_stop(sync=not self.has_failed)
