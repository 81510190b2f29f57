"""A story as a film: what every node held and did at every instant, and every message on its way.

Decides: what of a trial can be seen, and when it changed.
May not know: how it is drawn, who asks for it.
The trial runs event by event, which changes nothing of it: a film's operations are those that the
same story leaves when it is run.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Mapping
from itertools import zip_longest
from typing import Any

import msgspec
from msgspec.structs import astuple

from capray.measures.inputs.phases import is_negative_response
from capray.measures.story_expectations import READS
from capray.play.films.anomalies import FilmJudgement, find_trial_anomalies
from capray.play.films.bank_accounts import (
    ROWS,
    Bank,
    account_keys_to_peek,
    add_transactions_to_film,
)
from capray.play.films.remote_clients import (
    FilmClient,
    build_film_clients,
    names_of,
    without_lock_notifications,
)
from capray.play.films.verdict import Verdict, verdict_of
from capray.play.films.write_outcomes import partition_active_at
from capray.play.prose.explain_response import (
    ALONE,
    REFUSALS,
    describe_node_status,
    explain_failure,
    explain_from_prior_status,
    explain_success,
    to_past_tense,
)
from capray.play.prose.transaction_outcomes import TransactionOutcome
from capray.record.record import FaultWindow, Operation, Record, TraceEvent
from capray.replica import NEVER_US, Doing
from capray.scenario.scenario import Scenario
from capray.scenario.stories.steps import TRANSACTIONS
from capray.scenario.stories.story import Story
from capray.simulation.events import DELIVERY, Entry
from capray.simulation.trial import Trial

LONGEST_US = 900_000_000  # a film may go on for so long after its last step
MOST_MESSAGES = 5_000  # while nobody asks; where there are more, one a link and moment is shown
CUTTING = ("begin", "end", "turn", "widen")  # of the network's agenda: changes who reaches whom
SILENT = Doing("")  # who is down, or says nothing
AFTERMATH_US = 50_000  # what an operation sets off is shown whole for so long after its answer


class NodeSnapshot(msgspec.Struct, frozen=True, array_like=True):
    """What one node looks like from `at` on. `holds`: by key, as its replica shows it."""

    at: int
    up: bool
    paused: bool
    role: str
    holds: Mapping[str, Any]
    doing: str = ""
    alive: tuple[int, ...] | None = None  # whom it takes for alive; null: it keeps no such list


class FilmMessage(msgspec.Struct, frozen=True, array_like=True):
    """One message. `arrived` is null while it waits at a cut, and for ever where it was dropped."""

    sent: int
    arrived: int | None
    src: int
    dst: int
    label: str
    dropped: str | None


class FilmOperation(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One operation: what was asked, and what its client was told at `ended` (null: not yet).
    `node`: the server that was asked last (null: none was); `who`: the name of who asked; `no`: it
    was answered that the condition does not hold."""

    node: int | None
    f: str
    key: str | None
    value: Any = None
    at: int
    ended: int | None = None
    type: str = ""
    result: Any = None
    error: str | None = None
    side: str = ""  # the side of the cut on which it was asked
    stale: bool = False
    lost: bool = False  # as capray.play.films.write_outcomes means it
    gone: int | None = None  # since when it is lost
    why: str = ""  # what its node was doing when the client was told, or whom it needed
    then: str = ""  # the same, for who tells of it later
    who: str = ""
    no: bool = False
    fate: TransactionOutcome | None = (
        None  # of a transaction's try; of its first also that of all together
    )
    all_tries: TransactionOutcome | None = None


class Film(msgspec.Struct, frozen=True, kw_only=True):
    """One store's film, from the start to `until`."""

    until: int
    names: tuple[str, ...]  # of the nodes
    looks: list[list[NodeSnapshot]]  # by node: each look that differs from the one before
    messages: list[FilmMessage]
    asked: list[FilmOperation]
    faults: list[FaultWindow]
    judged: FilmJudgement
    verdict: Verdict
    people: list[FilmClient]
    bank: Bank | None = None


class FilmRecorder:
    """A story's trial under way, and what has been seen of it. `like` has seen a story that begins
    alike: as far as they are the same, this one need not look again."""

    def __init__(self, story: Story, like: FilmRecorder | None = None) -> None:
        self.story = story
        self.scenario = make_open_ended_scenario(story)
        self.trial = Trial(self.scenario, story.seed)
        self.keys = keys_of(story, self.scenario)
        self.peeked = [*self.keys, *account_keys_to_peek(story)]
        self.names = story.node_names()
        self.looks: list[list[NodeSnapshot]] = [[] for _ in range(self.scenario.nodes)]
        self.doings: list[list[Doing]] = [[] for _ in self.looks]  # of each look
        self.people = names_of(story, self.scenario)
        # by person, since when beside which server
        self.stands: list[list[tuple[int, int | None]]] = [[(0, None)] for _ in self.people]
        # by machine, for each operation of its client's history, when it was over and why
        self.ends: list[list[tuple[int, str]]] = [[] for _ in range(self.scenario.hosts)]
        self.seen: list[tuple[Any, ...]] = [()] * self.scenario.nodes  # what made the newest looks
        self.turns = 0  # how often it has changed who reaches whom
        self.now = -1
        if like is not None and like.peeked == self.peeked:
            self._take_over(like, min(like.now, identical_until_us(story, like.story)))

    def _take_over(self, like: FilmRecorder, until: int) -> None:
        """Go on from `until`, with what the other saw by then."""
        if until < 0:
            return
        self.trial.advance(until)
        self.now = until
        self.looks = [[look for look in looks if look.at <= until] for looks in like.looks]
        self.doings = [its[: len(looks)] for its, looks in zip(like.doings, self.looks)]
        self.ends = [[end for end in ends if end[0] <= until] for ends in like.ends]
        self.stands = [[one for one in its if one[0] <= until] for its in like.stands]

    def advance(self, until: int) -> None:
        """Run and watch every event up to and including `until`."""
        trial = self.trial
        while (due := trial.soonest()) is not None and due <= until:
            event = trial.step()
            if event[1] < 0:
                if event[5] in CUTTING:
                    self.turns += 1
                    for number in range(self.scenario.nodes):
                        self._note_look(due, number)
            elif event[1] < self.scenario.nodes:
                self._note_look(due, event[1])
            else:
                self._visit(due, event)
        self.now = until

    def _note_look(self, at: int, number: int) -> None:
        """Note what a node's client was told, and how the node looks if that has changed."""
        node, looks, ends = self.trial.nodes[number], self.looks[number], self.ends[number]
        up, paused = node.up, bool(node.paused)
        role = self.trial.network.roles.get(number, "") if up else ""
        held = [node.peek(key) for key in self.peeked]
        doing = node.replica.doing() if up else None
        for operation in node.client.history[len(ends) :]:
            ends.append((at, self._reason(number, operation, -1) if looks else ""))
        seen = (up, paused, role, held, doing, self.turns)
        if seen == self.seen[number]:
            return
        self.seen[number] = seen
        holds = {key: value for key, value in zip(self.peeked, held) if value is not None}
        doing = doing or SILENT
        says = describe_node_status(doing, number, self.names, self._reached(number))
        look = NodeSnapshot(at, up, paused, role, holds, says, doing.alive)
        if not looks or astuple(look)[1:] != astuple(looks[-1])[1:]:
            looks.append(look)
            self.doings[number].append(doing)

    def _visit(self, at: int, event: Entry) -> None:
        """Note beside which server a client stands now, and what it is told."""
        machine = self.trial.nodes[event[1]]
        ends, asked = self.ends[event[1]], machine.replica.asked  # type: ignore[attr-defined]
        answered = event[2] == DELIVERY and event[3] < self.scenario.nodes
        over = machine.client.history[len(ends) :]
        for operation in over:
            why = self._visitor_reason(event[1], operation, event[7] if answered else at)
            ends.append((at, why))
        stands = self.stands[event[1] - self.scenario.nodes]
        # a library's own calls (a lease to be kept) take nobody anywhere
        under_way = machine.client.open
        servers = [asked[request] for request in under_way if request in asked]
        servers = servers or [operation.node for operation in over]
        if (
            under_way and not servers
        ):  # what must come before the request itself: a lease for a lock
            servers = list(asked.values())
        if servers and servers[-1] != stands[-1][1]:
            stands.append((at, servers[-1]))

    def _visitor_reason(self, machine: int, operation: Operation, said_at: int) -> str:
        """Why a client with a machine of its own is told what it is told, which its server said at
        `said_at`."""
        server, network = operation.node, self.trial.network
        if server is None:
            return "has no server to ask"
        who = self.people[machine - self.scenario.nodes] or "this client"
        looks = self.looks[server]
        newest = max(0, bisect_left(looks, said_at, key=lambda look: look.at) - 1)
        if operation.type != "ok":
            if network.apart(machine, server):
                return f"cannot be reached by {who}"
            if not looks[-1].up:
                return "is down"
            return self._reason(server, operation, newest)
        says, doing = looks[newest].doing, self.doings[server][newest]
        return explain_from_prior_status(
            says, doing, operation.f, self.names, self._reached(server)
        )

    def _reason(self, node: int, operation: Operation, look: int) -> str:
        """Why a client is told now what it is told by a node that looked as in this look."""
        says, doing = self.looks[node][look].doing, self.doings[node][look]
        if known := REFUSALS.get((operation.error or "").partition(" ")[0]):
            return known
        names, reached = self.names, self._reached(node)
        if operation.type == "ok":
            return explain_success(says, doing, operation.f, reached)
        if is_negative_response(operation):
            return "has another value"
        return explain_failure(says, doing, operation.f, names, reached)

    def _reached(self, node: int) -> list[str]:
        """The other nodes that are up, and to and from which messages pass."""
        network = self.trial.network
        return [
            name
            for peer, name in enumerate(self.names)
            if peer != node and not (network.apart(node, peer) or network.down >> peer & 1)
        ]

    def film(self) -> Film:
        """All that was seen so far."""
        whole = self.trial.record(self.now)
        people = build_film_clients(self.people, self.stands, whole)
        record = without_lock_notifications(whole)
        findings = find_trial_anomalies(record)
        gone = {i: self._gone_at(record, record.history[i]) for i in findings.lost}
        ends = {
            id(operation): end
            for node, its in zip(self.trial.nodes, self.ends)
            for operation, end in zip(node.client.history, its)
        }
        film = Film(
            until=self.now,
            names=self.names,
            looks=self.looks,
            messages=select_film_messages(record, [end for end, _ in ends.values()]),
            asked=[
                make_film_operation(
                    operation,
                    ends.get(id(operation)),
                    side,
                    i in findings.stale,
                    gone.get(i) is not None,
                    "" if operation.session is None else self.people[operation.session],
                    gone.get(i),
                )
                for i, (operation, side) in enumerate(zip(record.history, findings.sides))
            ],
            faults=record.faults,
            judged=findings.judged,
            verdict=verdict_of(whole, findings, self.names, gone),
            people=people,
        )
        return add_transactions_to_film(film, self.story, self.scenario, record)

    def _gone_at(self, record: Record, write: Operation) -> int:
        """Since when a write is lost: the cut in which it was asked has healed, and the last copy
        that gives it up has done so."""
        cut = partition_active_at(record, write.invoke)
        ends = [write.complete or write.invoke, *([cut.until or record.end] if cut else [])]
        for looks in self.looks:
            has = [_has(look, write) for look in looks]
            ends += [look.at for look, had, now in zip(looks[1:], has, has[1:]) if had and not now]
        return max(ends)


def _has(look: NodeSnapshot, write: Operation) -> bool:
    held = look.holds.get(write.key or "")
    return held == write.value or (isinstance(held, (list, tuple)) and write.value in held)


def make_film_operation(
    operation: Operation,
    end: tuple[int, str] | None,
    side: str,
    stale: bool,
    lost: bool,
    who: str,
    gone: int | None = None,
) -> FilmOperation:
    """An operation for the page; `end`: when its client was told, and what its node did then."""
    at_once = end is not None and operation.type == "ok" and end[0] == operation.invoke
    why = ALONE if at_once else end[1] if end else ""
    return FilmOperation(
        node=operation.node,
        f=operation.f,
        key=operation.key,
        value=operation.value,
        at=operation.invoke,
        ended=end[0] if end else None,
        type=operation.type if end else "",
        result=values_of(operation),
        error=operation.error if end else None,
        side=side,
        stale=stale,
        lost=lost,
        gone=gone,
        why=why,
        then=to_past_tense(why),
        who=who,
        no=end is not None and is_negative_response(operation),
    )


def values_of(operation: Operation) -> Any:
    """What was answered; of a log's records their values alone."""
    is_read = operation.f in READS and operation.type == "ok"
    return READS[operation.f](operation.result) if is_read else operation.result


def identical_until_us(one: Story, other: Story) -> int:
    """Up to when two stories of one set-up are the same; -1 where they never are."""
    if (one.setup, one.seed) != (other.setup, other.seed):
        return -1
    ones, others = one.scenario(), other.scenario()
    if (ones.outsiders, ones.clients) != (others.outsiders, others.clients):
        return -1  # a later step adds a node, or names somebody who was not there
    pairs = zip_longest(one.steps, other.steps)
    changed = [step.at_us for pair in pairs if pair[0] != pair[1] for step in pair if step]
    return min(changed, default=NEVER_US) - 1


def make_open_ended_scenario(story: Story) -> Scenario:
    """A story's trial that does not end with its last step, and keeps every message."""
    last = max((step.at_us + step.for_us for step in story.steps), default=0)
    setup = {name: value for name, value in story.setup.items() if name != "duration"}
    longer = msgspec.structs.replace(story, setup={**setup, "duration_us": last + LONGEST_US})
    return msgspec.structs.replace(longer.scenario(), trace_us=(0, last + LONGEST_US))


def keys_of(story: Story, scenario: Scenario) -> list[str]:
    """The keys that a story's clients ask for."""
    load = scenario.workload
    asks = [step for step in story.steps if step.key and step.do not in ("lock", "unlock")]
    named = [ROWS if step.do in TRANSACTIONS else step.key for step in asks]
    return [*dict.fromkeys([*named, *(f"k{i}" for i in range(load.keys if load.rate else 0))])]


def select_film_messages(record: Record, answers: list[int]) -> list[FilmMessage]:
    """The messages of a trial; where they are very many, all of those around the clients'
    operations, and of the others one a link and moment."""
    trace = [one for one in record.trace if max(one.src, one.dst) < record.nodes]
    if len(trace) > MOST_MESSAGES:
        busy = [(operation.invoke, operation.invoke + AFTERMATH_US) for operation in record.history]
        busy += [(end - AFTERMATH_US, end + AFTERMATH_US) for end in answers]
        links = record.nodes * (record.nodes - 1)
        moment_us = max(1, record.end * links // MOST_MESSAGES)
        trace = list(_thinned(trace, sorted(busy), moment_us))
    return [
        FilmMessage(one.sent, one.arrived, one.src, one.dst, one.label, one.dropped)
        for one in trace
    ]


def _thinned(
    trace: list[TraceEvent], busy: list[tuple[int, int]], moment_us: int
) -> Iterator[TraceEvent]:
    """Of messages in the order of sending, those within a busy time, and some of the others."""
    place, seen = 0, set()
    for one in trace:
        while place < len(busy) and busy[place][1] < one.sent:
            place += 1
        moment = (one.src, one.dst, one.sent // moment_us)
        if (place < len(busy) and busy[place][0] <= one.sent) or moment not in seen:
            seen.add(moment)
            yield one
