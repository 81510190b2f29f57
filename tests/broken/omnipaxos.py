"""The `omnipaxos` policy, broken on purpose (Ng, Haridi and Carbone, EuroSys 2023)."""

from typing import Any

from capray.policies.omnipaxos.log import Log
from capray.policies.omnipaxos.messages import Ballot, Entry, Promise
from capray.policies.omnipaxos.paxos import ACCEPT, LEADER, SequencePaxos
from capray.policies.omnipaxos.replica import OmniPaxos
from capray.replica import Request


class OwnLog(SequencePaxos):
    """Takes promises and leaves the logs that come with them."""

    def on_promise(self, src: int, message: Promise) -> None:
        log = self.log
        length = min(message.length, len(log.entries))
        mine = (length, log.decided, len(log.entries))
        super().on_promise(src, Promise((), message.ballot, log.accepted_in, *mine))


class LeadsWithItsOwnLog(OmniPaxos):
    """A new leader goes on with its own log.  Violates the TLA+ specification, GetMaxPromise ("pick
    the highest promise"): here a leader need not be up to date, and what it lacks is lost."""

    PAXOS = OwnLog


class HalfPaxos(SequencePaxos):
    """Counts half of the servers as a quorum."""

    def __init__(self, node: int, nodes: int, log: Log) -> None:
        super().__init__(node, nodes, log)
        self.majority = nodes // 2


class HalfIsEnough(OmniPaxos):
    """Half of the servers elect and decide.  Violates the TLA+ specification, MAJORITY: two halves
    of four have a leader each."""

    PAXOS = HalfPaxos

    def take_over(self, log: Log) -> None:
        super().take_over(log)
        self.election.majority = self.nodes // 2


class HoardingLog(Log):
    """Keeps what stands after the place from which a leader goes on."""

    __slots__ = ()

    def go_on(self, ballot: Ballot, start: int, entries: tuple[Entry, ...]) -> None:
        super().go_on(ballot, max(start, len(self.entries)), entries)


class UndecidedKept(OmniPaxos):
    """A follower keeps entries that its leader does not have.  Violates the TLA+ specification,
    ACCEPTSYNC, `logs[self] := Prefix(logs[self], read_msg.syncIdx)`: a deposed leader's entries are
    decided where others have been."""

    def take_over(self, log: Log) -> None:
        hoarding = HoardingLog()
        hoarding.promise, hoarding.accepted_in = log.promise, log.accepted_in
        hoarding.entries, hoarding.decided = log.entries, log.decided
        super().take_over(hoarding)


class DeafPaxos(SequencePaxos):
    """Counts whatever comes as the next, and new sessions as old ones."""

    def on_accept_decide(self, src: int, message: Any) -> None:
        self.place = (message.session, message.count - 1)
        super().on_accept_decide(src, message)

    def reconnected(self, peer: int) -> None:
        """Nothing is asked."""


class GapsUnnoticed(OmniPaxos):
    """A follower goes on after a lost session as if nothing had been lost.  Violates docs,
    "Communication", `reconnected`, and util.rs, DroppedPreceding: its log has a hole."""

    PAXOS = DeafPaxos


class ReadsAtOnce(OmniPaxos):
    """A read is answered from the server's own store.  Violates docs, "Reading and Writing" (what
    is decided here may be behind): a server that is cut off answers from the past."""

    def handle(self, src: int, event: Any) -> None:
        if type(event) is Request and event.f == "read":
            self.reply(event.id, "ok", self.peek(event.key))
        else:
            super().handle(src, event)


class AnswersUnsynced(OmniPaxos):
    """Nothing is synced.  Violates storage/mod.rs, by which a promise and a log that were written
    are there after a crash: what a majority accepted is gone when it loses power."""

    def persist(self, record: Any, sync: bool = True) -> None:
        super().persist(record, False)


class HastyPaxos(SequencePaxos):
    """Decides what it appends."""

    def take_outgoing(self) -> Any:
        if self.role == LEADER and self.phase == ACCEPT:
            self.log.decide(len(self.log.entries))
        return super().take_outgoing()


class DecidesAlone(OmniPaxos):
    """A leader decides what it alone has accepted.  Violates the TLA+ specification, IsChosen: a
    leader that is cut off answers writes that nobody else has."""

    PAXOS = HastyPaxos


class FicklePaxos(SequencePaxos):
    """Follows whoever speaks, each in its own sequence."""

    def on_accept_decide(self, src: int, message: Any) -> None:
        if message.ballot != self.log.promise:
            self.place = (message.session, message.count - 1)
        super().on_accept_decide(src, message)

    def follows(self, src: int, ballot: Ballot) -> bool:
        return self.role != LEADER


class PromisesBroken(OmniPaxos):
    """A follower accepts what a leader of a lower ballot sends.  Violates the TLA+ specification,
    HandleAccept, `msg.n = promisedRnd`: what a deposed leader had under way joins the new log."""

    PAXOS = FicklePaxos
