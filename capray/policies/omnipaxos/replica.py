"""Omni-Paxos: Ng, Haridi and Carbone, "Omni-Paxos: Breaking the Barriers of Partial
Connectivity", EuroSys 2023; haraldng/omnipaxos 0.2.2.

A replicated log under a key-value store.
This file is the server around the library: its clients, its one thread, its disk.

    election.py   who leads: any server that reaches a majority, whatever its log
    paxos.py      what is decided
    log.py        what is durable
    sessions.py   connections

Every command, reads too, is appended to the log: the node that was asked hands it to the leader,
and answers when it has been decided and applied there.  So both are linearizable.
The library never proposes a command twice: one handed to a leader in vain is lost.
Nor does the server give up before its client does.
A storage call returns when the disk is done, and until then the library does nothing else.
What has come in meanwhile is handled in one go and written with one sync; only then are its
messages and answers sent (docs, "Communication": they are taken out from time to time).
Simplified: no reconfiguration, snapshots, flexible quorums, priorities or UniCache.
"""

from __future__ import annotations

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
from capray.policies.omnipaxos.paxos import ACCEPT, ASKED, FOLLOWER, LEADER, SequencePaxos
from capray.policies.omnipaxos.sessions import Sessions
from capray.policies.omnipaxos.settings import OmniPaxosSettings
from capray.replica import Doing, Request
from capray.replica.status_text import node_placeholder

ROUND, RESEND, RECONNECTED = "round", "resend", "reconnected"  # what comes in beside messages
ELECTIONS: dict[str, type[Election]] = {"0.2.2": Election, "paper": PaperElection}


class OmniPaxos(Sessions):
    """One Omni-Paxos server with its clients."""

    name = "omnipaxos"
    claims = (
        "CP: linearizable; a leader wherever one server reaches a majority, however little the "
        "others reach each other; nodes that do not reach it answer nothing (EuroSys 2023)"
    )
    has_leader = True
    datagrams = False  # the library asks for sessions that keep their order
    Settings = OmniPaxosSettings
    MESSAGES = MESSAGES
    PAXOS: type[SequencePaxos] = SequencePaxos  # the part that a variant may replace

    def __init__(self, node: int, nodes: int, settings: Any, stream: Any) -> None:
        super().__init__(node, nodes, settings, stream)
        self.store: dict[str, tuple[Any, int]] = {}  # key -> value, place of its entry in the log
        self.applied_to = 0
        self.own: set[int] = set()  # this node's clients' requests under way
        self.writing = False  # the thread waits for the disk
        self.inbox: list[tuple[int, Any]] = []  # what has come in meanwhile: from whom, what
        self.announced = FOLLOWER
        self.take_over(Log())

    def take_over(self, log: Log) -> None:
        """Begin with what is on the disk."""
        self.log = log
        self.paxos = self.PAXOS(self.node, self.nodes, log)
        election = ELECTIONS[self.settings.election]
        self.election = election(self.node, self.nodes, log.promise)

    @classmethod
    def deletes(cls, settings: Any) -> str:
        return "delete"

    def peek(self, key: str) -> Any:
        return self.store.get(key, (None, 0))[0]

    def doing(self) -> Doing:
        paxos, most = self.paxos, self.paxos.majority
        needed, leaderless = f"{most} of {self.nodes} nodes", "has no leader"
        if paxos.role == LEADER:
            behind = tuple(n for n, p in paxos.peers.items() if p.accepted < len(self.log.entries))
            if paxos.phase != ACCEPT:
                asked = tuple(n for n, p in paxos.peers.items() if p.state == ASKED)
                says = f"wants to lead: {needed} must promise to follow"
                return Doing(says, asked, needs=most, lacks=leaderless)
            if self.log.decided < len(self.log.entries):
                have = self.nodes - len(behind)
                says = f"leads: {needed} must write it down, {have} did"
                return Doing(says, behind, needs=most)
            return Doing(f"leads: whatever it answers needs {needed}", reads=most, writes=most)
        leader = self.log.promise[1]
        if leader in (-1, self.node):
            says = f"{leaderless}: one must reach {needed}"
            return Doing(says, paxos.others, needs=most, lacks=leaderless)
        says = (
            f"has asked {node_placeholder(leader)}, and waits"
            if self.own
            else f"follows {node_placeholder(leader)}"
        )
        return Doing(says, (leader,))

    # ---- a server's life -------------------------------------------------------------------------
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
        """The first round of heartbeats begins somewhere in a round of the others'."""
        self.later(1 + self.stream.below(self.settings.election_timeout_us), self.on_round)
        self.later(self.settings.resend_timeout_us, self.on_silence)

    # ---- what comes in ---------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        self.take(self.node, request)

    def on_message(self, src: int, message: Any) -> None:
        self.heard(src)
        self.take(src, message)

    def on_round(self) -> None:
        """A round of heartbeats is over."""
        self.later(self.settings.election_timeout_us, self.on_round)
        self.look_after_sessions()
        self.take(self.node, ROUND)

    def on_silence(self) -> None:
        """Send again the messages that have had no answer for long."""
        self.later(self.settings.resend_timeout_us, self.on_silence)
        self.take(self.node, RESEND)

    def on_connected(self, peer: int) -> None:
        self.session_begins(peer)
        self.take(peer, RECONNECTED)

    def on_disconnected(self, peer: int) -> None:
        self.session_ends(peer)

    # ---- one thread ------------------------------------------------------------------------------
    def take(self, src: int, event: Any) -> None:
        """Handle what has come in; it waits while the thread does."""
        if self.writing:
            self.inbox.append((src, event))
        else:
            self.handle(src, event)
            self.finish()

    def go_on(self) -> None:
        """The disk is done: handle all that has come in meanwhile."""
        self.writing = False
        inbox, self.inbox = self.inbox, []
        for src, event in inbox:
            self.handle(src, event)
        self.finish()

    def handle(self, src: int, event: Any) -> None:
        """Hand an event to the part that it concerns."""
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
        """The next round of heartbeats begins; the server that the last one elected leads."""
        ballot = self.election.end_round(self.log.promise)
        if ballot is not None:
            self.paxos.lead(ballot)
        request = HeartbeatRequest(self.election.round)
        for peer in self.peers:
            self.paxos.say(peer, request)

    def finish(self) -> None:
        """All that had come in is handled: write, and when that is on disk send and answer."""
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
        """Tell who leads: who has the promises of a majority, and has promised nobody since."""
        leads = self.paxos.role == LEADER and self.paxos.phase == ACCEPT
        role = LEADER if leads else FOLLOWER
        if role != self.announced:
            self.announced = role
            self.role(role)

    # ---- the store -------------------------------------------------------------------------------
    def catch_up(self) -> None:
        """Apply what has been decided, in order, and answer this node's clients."""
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
