"""The adapter that lets a policy's replica serve remote clients.

The adapter turns each `Call` message into a request with a new ID, and turns the replica's reply
into an `Answer` message. A client that disconnects gets no response, although its request may still
take effect.
"""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from capray.policies.clients.messages import Answer, Call
from capray.replica.actions import Action
from capray.replica.membership import Change
from capray.replica.messages import Request
from capray.replica.recovery import PendingWork
from capray.replica.replica import REPLY, SEND, Replica
from capray.replica.status_text import Activity
from capray.replica.validation import call_connection_handler

FIRST_CALL = 1 << 40  # remote requests get IDs above this value, and local requests below it


class RemoteCallAdapter(Replica):
    """A wrapper that passes remote clients' calls to a replica and sends its replies back."""

    def __init__(self, replica: Replica) -> None:
        super().__init__(replica.node, replica.nodes, replica.settings, replica.stream)
        self.replica = replica
        self.effects = replica.effects
        self.calls: dict[int, tuple[int, int]] = {}  # request ID -> (client, the client's call ID)
        self.taken = FIRST_CALL

    def _awake(self) -> Replica:
        self.replica.now, self.replica.clock_set_us = self.now, self.clock_set_us
        self.replica.kernel_phase = self.kernel_phase
        self.replica.is_disk_full = self.is_disk_full
        return self.replica

    def _boot(self) -> Replica:
        """Pass on the attributes that stay the same until the node restarts, and wake the replica."""
        self.replica.first_members, self.replica.disk_journal = (
            self.first_members,
            self.disk_journal,
        )
        self.replica.trial_seed, self.replica.workload_keys = self.trial_seed, self.workload_keys
        # A policy may find the IDs of an earlier process in its log or in late responses. A process
        # takes less than one call per microsecond, so the clock gives it unused IDs.
        self.taken = FIRST_CALL + max(0, self.elapsed)
        self.replica.is_scripted = self.is_scripted
        self.replica.follows_clean_stop = self.follows_clean_stop
        return self._awake()

    def _send_answers(self) -> None:
        """Replace the replica's recorded replies to remote calls with messages to their clients."""
        if not self.calls:
            return
        for at, effect in enumerate(self.effects):
            if effect[0] == REPLY and effect[1] in self.calls:
                client, call = self.calls.pop(effect[1])
                self.effects[at] = (SEND, client, Answer(call, effect[2], effect[3], effect[4]))

    def call_synced(self, method: Callable[..., None], *about: Any) -> None:
        """Run a replica's callback for a completed disk sync, and send any resulting responses."""
        self._awake()
        method(*about)
        self._send_answers()

    def on_start(self) -> None:
        self._boot().on_start()

    def on_restart(self, journal: list[Any]) -> None:
        self._boot().on_restart(journal)

    def on_join(self, wiped: bool) -> None:
        self._boot().on_join(wiped)

    def on_change(self, change: Change) -> None:
        self._awake().on_change(change)

    def on_action(self, action: Action) -> None:
        self._awake().on_action(action)
        self._send_answers()

    def on_action_end(self, action: Action) -> None:
        self._awake().on_action_end(action)
        self._send_answers()

    def on_stop(self) -> None:
        self.replica.is_in_rolling_restart = self.is_in_rolling_restart
        self._awake().on_stop()
        self._send_answers()

    def accepts_clients(self) -> bool:
        return self._awake().accepts_clients()

    def has_caught_up(self) -> bool:
        return self._awake().has_caught_up()

    def pending_work(self) -> PendingWork | None:
        return self._awake().pending_work()

    def on_request(self, request: Request) -> None:
        self._awake().on_request(request)
        self._send_answers()

    def on_message(self, src: int, message: Any) -> None:
        replica = self._awake()
        if type(message) is Call:
            self.taken += 1
            self.calls[self.taken] = src, message.request.id
            replica.on_call(src, replace(message.request, id=self.taken))
        else:
            replica.on_message(src, message)
        self._send_answers()

    def on_timer(self, name: Any) -> None:
        self._awake().on_timer(name)
        self._send_answers()

    def on_connected(self, peer: int, name: str = "") -> None:
        if peer < self.nodes or name:
            call_connection_handler(self._awake().on_connected, peer, name)
            self._send_answers()

    def on_disconnected(self, peer: int, name: str = "") -> None:
        if peer < self.nodes or name:
            call_connection_handler(self._awake().on_disconnected, peer, name)
        else:
            self.calls = {taken: call for taken, call in self.calls.items() if call[0] != peer}
            self._awake().on_hang_up(peer)
        self._send_answers()

    def peek(self, key: str) -> Any:
        return self.replica.peek(key)

    def describe_activity(self) -> Activity | None:
        return self.replica.describe_activity()
