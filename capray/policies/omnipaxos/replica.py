"""This policy models Omni-Paxos. It follows Ng, Haridi and Carbone, "Omni-Paxos: Breaking the
Barriers of Partial Connectivity" (EuroSys 2023), and the library haraldng/omnipaxos 0.2.2.

The policy is a key-value store on a replicated log. Unlike in Raft, a server can become leader
without an up-to-date log, because the new leader fetches the missing entries from its followers.
The cluster therefore makes progress in a partial network partition as long as one server reaches a
majority. A node that cannot reach the leader serves no requests.

Every command is appended to the log, including reads. The client's node forwards the command to the
leader, and responds after it has applied the decided command. Reads and writes are therefore
linearizable. The omnipaxos library never proposes a command twice, so a command that was forwarded
to a failed leader is lost and the client times out.

The server has one thread, which blocks while it writes to disk. Events that arrive during a disk
write are handled as one batch with one sync, and the batch's messages and responses are sent after
that sync (the library's documentation, "Communication").

A crash or a full disk during an election can leave a server leaderless until the next election. The
protocol allows this, so `capray search` does not report it.

Simplifications:

- Reconfiguration, snapshots, log compaction and UniCache are not modelled.
- Quorums are always majorities, and all servers have the same priority.
- The omnipaxos library leaves connections to the application, so their timeouts are chosen for
  capray.
- A single server decides alone, although the omnipaxos library rejects a cluster of one server.
- The model of the paper's leader election follows the paper's artifact and published accounts,
  because the paper's text was not available.
"""

from typing import Any

from capray.policies.omnipaxos.election import Election, PaperElection
from capray.policies.omnipaxos.log import Log
from capray.policies.omnipaxos.messages import (
    MESSAGES,
    Decided,
    Entry,
    HeartbeatReply,
    HeartbeatRequest,
)
from capray.policies.omnipaxos.paxos import ACCEPT, FOLLOWER, LEADER, PREPARE_SENT, SequencePaxos
from capray.policies.omnipaxos.sessions import Sessions
from capray.policies.omnipaxos.settings import OmniPaxosSettings
from capray.replica import Activity, PendingWork, Request
from capray.replica.status_text import node_placeholder

ROUND, RESEND, RECONNECTED = "round", "resend", "reconnected"  # events other than messages
ELECTIONS: dict[str, type[Election]] = {"0.2.2": Election, "paper": PaperElection}


class OmniPaxos(Sessions):
    """An Omni-Paxos server, which also serves the clients on its node."""

    name = "omnipaxos"
    claims = (
        "CP: Reads and writes are linearizable. A leader is elected as long as one server can "
        "reach a majority, even if the other servers cannot reach each other. Nodes that cannot "
        "reach the leader are unavailable (Omni-Paxos, EuroSys 2023)."
    )
    has_leader = True
    datagrams = False  # The library requires sessions that keep messages in order.
    Settings = OmniPaxosSettings
    MESSAGES = MESSAGES
    PAXOS: type[SequencePaxos] = SequencePaxos  # A subclass may replace the replication protocol.

    def __init__(self, node: int, nodes: int, settings: OmniPaxosSettings, stream: Any) -> None:
        super().__init__(node, nodes, settings, stream)
        self.store: dict[str, tuple[Any, int]] = {}  # key -> (value, position in the log)
        self.applied_to = 0
        self.own: set[int] = set()  # the ids of this node's unfinished client requests
        self.writing = False  # whether the server's thread is waiting for the disk
        self.inbox: list[tuple[int, Any]] = []  # (sender, event) pairs that arrived during a write
        self.announced = FOLLOWER
        self.take_over(Log())

    def take_over(self, log: Log) -> None:
        """Initialize the replication and the election from the state in `log`."""
        self.log = log
        self.paxos = self.PAXOS(self.node, self.nodes, log)
        election = ELECTIONS[self.settings.election]
        self.election = election(self.node, self.nodes, log.promise)

    @classmethod
    def deletes(cls, settings: OmniPaxosSettings) -> str:
        return "delete"

    def peek(self, key: str) -> Any:
        return self.store.get(key, (None, 0))[0]

    def describe_activity(self) -> Activity:
        paxos, most = self.paxos, self.paxos.majority
        needed, leaderless = f"{most} of {self.nodes} machines", "has no leader"
        if paxos.role == LEADER:
            behind = tuple(n for n, p in paxos.peers.items() if p.accepted < len(self.log.entries))
            if paxos.phase != ACCEPT:
                awaited = tuple(n for n, p in paxos.peers.items() if p.state == PREPARE_SENT)
                status = f"wants to lead: {needed} must promise to follow"
                return Activity(status, awaited, needs=most, lacks=leaderless)
            if self.log.decided < len(self.log.entries):
                have = self.nodes - len(behind)
                status = f"leads: {needed} must write it down, {have} did"
                return Activity(status, behind, needs=most)
            return Activity(f"leads: whatever it answers needs {needed}", reads=most, writes=most)
        leader = self.log.promise[1]
        if leader in (-1, self.node):
            status = f"{leaderless}: one must reach {needed}"
            return Activity(status, paxos.others, needs=most, lacks=leaderless)
        status = (
            f"has asked {node_placeholder(leader)}"
            if self.own
            else f"follows {node_placeholder(leader)}"
        )
        return Activity(status, (leader,))

    def pending_work(self) -> PendingWork | None:
        if not self.election.happy:
            return PendingWork("was still waiting for a leader", can_lose_writes=False)
        if self.paxos.phase != ACCEPT:
            return PendingWork("was still synchronizing its log", can_lose_writes=False)
        return None

    # ---- Start and restart -----------------------------------------------------------------------
    def on_start(self) -> None:
        self.start_sessions(connected=True)
        self.start_timers()

    def on_restart(self, journal: list[Any]) -> None:
        log = Log()
        log.replay(journal)
        self.take_over(log)
        self.start_sessions(connected=False)
        self.start_timers()
        for place, entry in enumerate(log.entries[: log.decided], 1):
            if not entry.reads:
                self.store[entry.key] = (entry.value, place)
        self.applied_to = log.decided
        for key, (value, place) in self.store.items():
            self.applied(key, value, (place,))
        self.paxos.recover()
        self.finish()

    def start_timers(self) -> None:
        """Start the timers. The first round of heartbeats begins at a random offset."""
        self.later(1 + self.stream.below(self.settings.election_timeout_us), self.on_round)
        self.later(self.settings.resend_timeout_us, self.on_silence)

    # ---- Incoming events -------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        self.take(self.node, request)

    def on_message(self, src: int, message: Any) -> None:
        self.heard(src)
        self.take(src, message)

    def on_round(self) -> None:
        """End the current round of heartbeats, check the connections and schedule the next
        round.
        """
        self.later(self.settings.election_timeout_us, self.on_round)
        self.look_after_sessions()
        self.take(self.node, ROUND)

    def on_silence(self) -> None:
        """Resend unanswered messages, and schedule the next resend."""
        self.later(self.settings.resend_timeout_us, self.on_silence)
        self.take(self.node, RESEND)

    def on_connected(self, peer: int) -> None:
        self.session_begins(peer)
        self.take(peer, RECONNECTED)

    def on_disconnected(self, peer: int) -> None:
        self.session_ends(peer)

    # ---- The server's single thread --------------------------------------------------------------
    def take(self, src: int, event: Any) -> None:
        """Handle an event now, or queue the event if the thread is waiting for the disk."""
        if self.writing:
            self.inbox.append((src, event))
        else:
            self.handle(src, event)
            self.finish()

    def go_on(self) -> None:
        """Handle the events that were queued during the disk write that has just finished."""
        self.writing = False
        inbox, self.inbox = self.inbox, []
        for src, event in inbox:
            self.handle(src, event)
        self.finish()

    def handle(self, src: int, event: Any) -> None:
        """Dispatch an event to the leader election or to the log replication."""
        kind = type(event)
        if kind is HeartbeatRequest:
            self.paxos.say(src, self.election.answer(event.round))
        elif kind is HeartbeatReply:
            self.election.hear(event)
        elif kind is Request:
            self.own.add(event.id)
            command = Entry(self.node, event.id, event.f == "read", event.key, event.value)
            self.paxos.propose((command,))
        elif event == ROUND:
            self.end_round()
        elif event == RESEND:
            self.paxos.resend()
        elif event == RECONNECTED:
            self.paxos.reconnected(src)
        else:
            self.paxos.handlers[kind](src, event)

    def end_round(self) -> None:
        """Start to lead if this round elected this server, and send the next round's heartbeats."""
        ballot = self.election.end_round(self.log.promise)
        if ballot is not None:
            self.paxos.lead(ballot)
        request = HeartbeatRequest(self.election.round)
        for peer in self.peers:
            self.paxos.say(peer, request)

    def finish(self) -> None:
        """End a batch of events: write its changes to disk, then send its messages and
        responses.
        """
        outgoing = self.paxos.take_outgoing()
        records, self.log.unsaved = self.log.unsaved, []
        self.announce()
        if records:
            self.writing = any(type(record) is not Decided for record in records)
            for record in records[:-1]:
                self.persist(record, sync=False)
            self.persist(records[-1], sync=self.writing)
        for peer, message in outgoing:
            self.post(peer, message)
        self.catch_up()
        if self.writing:
            self.when_synced(self.go_on)

    def announce(self) -> None:
        """Report a change of role to the trial's record.

        A server counts as the leader once a majority has promised to follow its ballot.
        """
        leads = self.paxos.role == LEADER and self.paxos.phase == ACCEPT
        role = LEADER if leads else FOLLOWER
        if role != self.announced:
            self.announced = role
            self.role(role)

    # ---- The key-value store ---------------------------------------------------------------------
    def catch_up(self) -> None:
        """Apply the newly decided log entries in order, and respond to this node's clients."""
        while self.applied_to < self.log.decided:
            entry = self.log.entries[self.applied_to]
            self.applied_to += 1
            held = self.store.get(entry.key)
            if not entry.reads:
                self.store[entry.key] = (entry.value, self.applied_to)
                superseded = () if held is None else (held[0],)
                self.applied(entry.key, entry.value, (self.applied_to,), superseded)
            if entry.node == self.node and entry.request in self.own:
                self.own.remove(entry.request)
                value = held[0] if entry.reads and held is not None else None
                self.reply(entry.request, "ok", value)
