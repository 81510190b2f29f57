"""The start and the clean stop of a ZooKeeper server's JVM.

`zkServer.sh stop` sends SIGTERM. The server's only shutdown hook writes to the audit log
(ZKAuditProvider), so it hands nothing over and syncs nothing. The JVM halts all Java threads, and
then waits for the threads that are blocked on sockets (HotSpot's
VM_Exit::wait_for_threads_in_native_to_block). The connections stay open meanwhile, so the peers
notice a clean stop later than a kill.

A starting server binds its client port first. It then loads its data and joins the election
(QuorumPeerMain.runFromConfig, QuorumPeer.start), so an open port does not mean that it can vote.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from capray.policies.zookeeper.zab_messages import Configure, Notification

if TYPE_CHECKING:
    from capray.policies.zookeeper.replica import ZooKeeper

# The JVM waits 31 times for 10 ms. Real 3.8.0 servers exited 0.34 to 0.37 s after SIGTERM.
EXIT_US = 310_000
# Real 3.8.0 servers served clients 0.48 to 4.16 s after they had opened their port. This is the
# median of eight restarts.
LOAD_US = 730_000
EXIT_TIMER = "exit"


class JvmProcess:
    """The delays with which a ZooKeeper server's JVM starts and exits.

    While the process loads its data or shuts down, it takes no part in the ensemble.
    """

    def __init__(self, peer: ZooKeeper) -> None:
        self.peer = peer
        self.is_exiting = False
        # The newest vote and order from each server, which it would send again on a new connection.
        self.postponed: dict[tuple[int, type], Any] = {}

    def stop(self) -> None:
        """Stop handling events at once, and exit the process after the JVM's shutdown delay."""
        peer = self.peer
        self.is_exiting = True
        peer.is_inactive = True
        peer.set_timer(EXIT_TIMER, EXIT_US)

    def start(self) -> None:
        """Join the leader election after a restart, once the server has loaded its data."""
        if self._needs_time_to_load():
            self.peer.is_inactive = True
            self.peer.later(LOAD_US, self._finish_loading)
        else:
            self.peer.boot()

    def _needs_time_to_load(self) -> bool:
        """Return whether this restarting server spends time loading its data before it can vote.

        It normally does, like a real server. After a crash, the delay is skipped if the setting
        `load_after_crash` is false, or by default if a user's script dictates the restart's timing.
        """
        peer = self.peer
        if peer.follows_clean_stop:
            return True
        if peer.settings.load_after_crash is not None:
            return peer.settings.load_after_crash
        # A story or a `Cluster` states the moment at which a crashed server is back.
        return not peer.is_scripted

    def postpone(self, src: int, message: Any) -> None:
        """Buffer an election vote or a new zoo.cfg that arrives while the server loads its data.

        Any other message is dropped.
        """
        if isinstance(message, Notification | Configure):
            self.postponed[src, type(message)] = message

    def forget_vote(self, src: int) -> None:
        """Drop the election vote of the server `src`, whose connection has closed.

        This concerns only a vote that was buffered while this server was loading its data.
        """
        self.postponed.pop((src, Notification), None)

    def _finish_loading(self) -> None:
        peer = self.peer
        peer.is_inactive = False
        peer.boot()
        postponed = self.postponed
        self.postponed = {}
        for (src, _), message in postponed.items():
            peer.on_message(src, message)
