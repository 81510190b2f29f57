"""etcd's clean stop, and the command `etcdctl move-leader`.

The sources are Close in embed/etcd.go, serve in embed/serve.go, startEtcd in etcdmain/etcd.go, and
Stop, TransferLeadership and MoveLeader in etcdserver/server.go, of etcd 3.4.23. Raft's part of a
leadership transfer is in raft.py.

- SIGTERM closes the client port first. That ends `serve` with an error, which stops the gRPC server
  and cancels its open requests. A real 3.4.23 member with an open watch exited after 20 ms.
- A leader then transfers leadership to the voter that has been connected longest. It checks once
  per heartbeat interval whether that voter leads, and gives up after the request timeout. Raft
  abandons the transfer after one election timeout, and etcd does not try again.
- The member syncs its write-ahead log and exits (wal.go, Close).
- A member installs its signal handler only when it begins to serve clients. Until then, SIGTERM
  kills it.

`move-leader` makes the same transfer, and fails after etcdctl's command timeout. It needs a target,
so a `switchover` without one takes the voter that SIGTERM would choose.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.etcd.members import COMMAND_US, TIMED_OUT, UNHEALTHY
from capray.policies.etcd.raft_election import LEADER
from capray.policies.etcd.raft_messages import NONE
from capray.replica.actions import Action

if TYPE_CHECKING:
    from capray.policies.etcd.replica import Etcd

NOT_LEADER = "etcdserver: not leader"
BAD_TRANSFEREE = "etcdserver: bad leader transferee"
CANCELLED = "rpc error: code = Unavailable desc = transport is closing"
REFUSED = "connection refused"


class Handover:
    """The leadership transfers that an etcd member makes for SIGTERM and for `move-leader`."""

    def __init__(self, server: Etcd) -> None:
        self.server = server
        self.raft = server.raft
        self.is_stopping = False

    def stop(self) -> None:
        """Close the client port, transfer leadership if this member leads, and exit."""
        server = self.server
        if server.members.dormant or server.published >= 0:
            server.finish_stop(sync=False)
            return
        self.is_stopping = True
        self._cancel_requests()
        target = self.longest_connected() if self.raft.state == LEADER else NONE
        if target == NONE:
            server.finish_stop()
        else:
            self._transfer(target, server.settings.patience_us, None)

    def move_leader(self, action: Action) -> None:
        """Start the transfer that an operator has requested, or report why etcd refuses it."""
        target = action.to if action.to >= 0 else self.longest_connected()
        if self.is_stopping:
            self.server.finish_action(action, REFUSED)
        elif self.raft.state != LEADER:
            self.server.finish_action(action, NOT_LEADER)
        elif target not in self.raft.voters:
            self.server.finish_action(action, UNHEALTHY if target == NONE else BAD_TRANSFEREE)
        else:
            self._transfer(target, COMMAND_US, action)

    def longest_connected(self) -> int:
        """Return the other voter that has been connected longest, or NONE (util.go).

        Among the members that started together, the model takes the lowest number.
        """
        streams = self.server.streams
        connected = [peer for peer in self.raft.other_voters() if streams.connected[peer]]
        return min(connected, key=streams.active_since.__getitem__, default=NONE)

    def _cancel_requests(self) -> None:
        """End the open requests. A cancelled write may still commit, unless it awaits a leader."""
        server = self.server
        for request in server.own:
            server.withdraw(request)
            server.reply(request, "info", None, CANCELLED)
        server.own.clear()
        reads = server.reads
        waiting, reads.waiting_reads = reads.waiting_reads, []
        for request, _ in reads.end_round() + waiting:
            server.reply(request, "fail", None, CANCELLED)

    def _transfer(self, target: int, timeout_us: int, action: Action | None) -> None:
        """Start to transfer the leadership to the node `target`.

        `action` is the operator's command that asked for the transfer. It is None if the leader
        hands over because it has received SIGTERM.
        """
        self.raft.transfer_leadership(target)
        self._await_leader(target, self.server.elapsed + timeout_us, action)

    def _await_leader(self, target: int, deadline: int, action: Action | None) -> None:
        server = self.server
        leads, left_us = self.raft.lead == target, deadline - server.elapsed
        if not leads and left_us > 0:
            pause_us = min(left_us, server.settings.heartbeat_interval_us)
            server.later(pause_us, self._await_leader, target, deadline, action)
        elif action is None:
            server.finish_stop()
        else:
            server.finish_action(action, "" if leads else TIMED_OUT)
