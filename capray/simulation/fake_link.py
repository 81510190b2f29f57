"""A fake link: a trial driven by hand, of a few replicas of one policy, in this process; for tests
of a protocol, yours or ours.

Decides: what a test sees of a policy: answers, versions, roles, and a transcript of every message
as text.
May not know: schedules, workloads, Ray. It is deterministic: the same calls give the same
transcript, byte for byte.

Network, disks, timers and connections are those of every trial. So that a transcript can be worked
out by hand, a few things are simpler:
- every message takes the same time, and so does every disk sync;
- what a cut held, and a dial into it, goes out at heal (cut mode `hold`);
- a host that is back ends its old connections at once;
- clients have no deadline.
Sources: Maelstrom and etcd-io/raft's testdata (transcripts as tests), Stateright (a handler's
effects carried out by a harness).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Literal, Union

import msgspec

from capray.errors import InputError, invalid_value
from capray.record.record import Operation, Outcome, Version
from capray.replica.messages import Message, Request, Settings
from capray.replica.monotonic_clock import NEVER_US
from capray.replica.random_streams import Stream
from capray.replica.replica import Replica
from capray.scenario.latency.distributions import Constant
from capray.scenario.links import Link
from capray.scenario.parse_settings import parse_settings_struct
from capray.scenario.partition_shapes import ResolvedPartition, parse_groups
from capray.scenario.scenario import Scenario
from capray.scenario.workload import Workload
from capray.simulation.events import BEGUN, CONNECTED, DELIVERY, FAULT, REFUSED, REQUEST, Entry
from capray.simulation.fake_link_network_and_clients import ScriptedClient, ScriptedNetwork
from capray.simulation.trial import Trial

Mode = Literal["drop", "hold"]


class ContractError(AssertionError):
    """The policy under test broke capray/replica/replica.py's contract: answered twice, sent what
    cannot be encoded, ..."""


class Reply(msgspec.Struct, frozen=True):
    """A client's answer. `outcome` ok, fail or info; `result` what a read returned; `at` virtual
    microseconds."""

    outcome: Outcome
    result: Any
    error: str | None
    at: int


class FakeLink:
    """`nodes` replicas of `policy`, joined by links of `latency_us` one way, on disks whose sync
    takes `sync_us`.

    Time is virtual and in microseconds; it moves only in `run`, `run_for` and `wait`. A story is
    told by calls:

        link = FakeLink(MyPolicy, nodes=3)
        first = link.request(0, "write", "x", "a")     # a client at node 0 writes
        assert link.wait(first).outcome == "ok"
        link.cut([[0], [1, 2]])                        # silence between the sides; nobody is told
        second = link.request(0, "write", "x", "b")
        link.run_for(5_000_000)
        assert second not in link.replies              # it hangs, as a real one would
        print(link.transcript())

    What to look at: `replies` (id -> Reply), `versions` (what each replica applied), `roles` (node
    -> its last announced role), `role_changes`, `log` (the transcript's lines), `history()` (for
    the checkers), `replica(node)` (the state machine itself), `journal(node)`.

    transport: from the policy's class. "tcp": ordered, a cut holds what is sent and delivers it
    after `heal()` unless a side called `close()` (a client's goes on); connections among all pairs
    are open at the start. "datagram": a cut drops; there are no connections. `cut(mode=...)`
    overrides what the cut does to messages. For uneven latency or loss, subclass and override
    `latency` and `loses`.

    Every message to another node goes through MessagePack, and every journal record must be
    encodable, as between real processes; one that does not survive it, an answer given twice, or an
    answer to nobody raises ContractError.
    """

    def __init__(
        self,
        policy: type[Replica],
        nodes: int,
        settings: Settings | None = None,
        latency_us: int = 250,
        sync_us: int = 100,
        seed: int = 0,
    ) -> None:
        if nodes < 1:
            raise invalid_value("nodes", nodes, "an integer from 1")
        if latency_us < 1:
            raise invalid_value("latency_us", latency_us, "a duration of 1us or more")
        if sync_us < 0:
            raise invalid_value(
                "sync_us", sync_us, "a duration of 0 or more (0: a sync is complete at once)"
            )
        self.policy = policy
        self.nodes = nodes
        self.settings = policy.Settings() if settings is None else settings
        parse_settings_struct(
            type(self.settings), policy.name, msgspec.structs.asdict(self.settings)
        )
        for problem in self.settings.problems(nodes):
            raise invalid_value("settings", self.settings, problem)
        self.latency_us = latency_us
        self.now = 0
        self.log: list[str] = []
        self.requests: dict[int, tuple[int, Request, int]] = {}  # id -> node, request, when
        self.replies: dict[int, Reply] = {}
        self.versions: list[Version] = []
        self._decoder = msgspec.msgpack.Decoder(Union[policy.MESSAGES or (Message,)])  # noqa: UP007 (a tuple)
        scenario = self._scenario(sync_us, seed)
        self.trial = Trial(scenario, seed)
        self.network = ScriptedNetwork(scenario, seed, self.trial.network_events, self)
        self.trial.network = self.network
        self.roles = self.network.roles
        self.role_changes = self.network.role_changes  # when, node, role
        self.clients = [ScriptedClient(scenario, node, self) for node in range(nodes)]
        for node, client in zip(self.trial.nodes, self.clients):
            node.wire, node.client, node.versions = self.network, client, self.versions
            node.kernel_phase = node.replica.kernel_phase = 0
        self.run(0)

    def _scenario(self, sync_us: int, seed: int) -> Scenario:
        scenario = Scenario(
            nodes=self.nodes,
            link=Link(latency=Constant(self.latency_us)),
            disk=Constant(sync_us),
            workload=Workload(rate=0, deadline_us=0),
            duration_us=NEVER_US,
            cut_mode="hold",
        )
        streams = [Stream(seed, "node", node) for node in range(self.nodes)]
        # in place of what a scenario finds by the policy's name: a test's class may have none
        vars(scenario).update(
            policy_class=self.policy,
            policy_settings=self.settings,
            replica_on=lambda node, _: self.policy(node, self.nodes, self.settings, streams[node]),
        )
        return scenario

    # ---- for subclasses --------------------------------------------------------------------------
    def latency(self, src: int, dst: int, message: Message) -> int:
        """One-way microseconds for this message; override for uneven links (on TCP, order is kept
        all the same)."""
        return self.latency_us

    def loses(self, src: int, dst: int, message: Message) -> bool:
        """Whether the link loses this message; override it to lose some. A lost TCP segment would
        be sent again: datagrams only."""
        return False

    # ---- what a test does ------------------------------------------------------------------------
    def request(
        self, node: int, f: str, key: str, value: Any = None, session: int = 0, timeout_us: int = 0
    ) -> int:
        """A client of `node` asks now; the number under which `replies` will hold the answer. At a
        crashed node it is refused: `fail`."""
        client, number = self.clients[self._named(node)], len(self.requests) + 1
        request = Request(number, f, key, value, session, timeout_us)
        self.requests[number] = (node, request, self.now)
        self.note(f"client -> {node} #{number} {f}({key}{'' if value is None else f'={value!r}'})")
        client.open[number] = Operation(
            process=session,
            node=node,
            f=f,
            key=key,
            value=value,
            result=None,
            invoke=self.now,
            complete=None,
            type="info",
            intended=self.now,
            deadline=self.now + timeout_us,
        )
        self._handle((self.now, node, REQUEST, node, 0, BEGUN, number))
        return number

    def run(self, until_us: int) -> None:
        """Let everything due up to and including `until_us` happen; afterwards `now` is `until_us`."""
        while self._step(until_us):
            pass
        self.now = max(self.now, until_us)

    def run_for(self, us: int) -> None:
        """`run` until `us` microseconds from now."""
        self.run(self.now + us)

    def wait(self, request_id: int, limit_us: int = 60_000_000) -> Reply:
        """Run until the request is answered, and return the answer; AssertionError if `limit_us`
        pass without one."""
        end = self.now + limit_us
        while request_id not in self.replies:
            if not self._step(end):
                raise AssertionError(
                    f"request {request_id} not answered within {limit_us} us\n{self.transcript()}"
                )
        return self.replies[request_id]

    def cut(self, groups: str | Iterable[Iterable[int]], mode: Mode | None = None) -> None:
        """Silence between the groups (`0|1,2`, or lists), both ways, from now on; nodes not named are
        one more group.
        `hold`: what is under way or sent arrives after heal, as on TCP; `drop`: it is lost. By
        default what the policy's transport does. Nobody is notified."""
        named = parse_groups(groups) if isinstance(groups, str) else groups
        sides = [sorted(map(self._named, group)) for group in named or ()]
        if not any(sides):
            raise invalid_value("groups", groups, "groups of nodes, such as 0|1,2 or [[0], [1, 2]]")
        side_of = {node: index for index, side in enumerate(sides) for node in side}
        every = range(self.nodes)
        sides.append([node for node in every if node not in side_of])
        self.note("cut " + " | ".join(" ".join(map(str, side)) for side in sides if side))
        apart = [(a, b) for a in every for b in every if side_of.get(a) != side_of.get(b)]
        self._cut(apart, mode)

    def cut_one_way(self, src: int, dst: int, mode: Mode | None = None) -> None:
        """Nothing passes from `src` to `dst`; the other direction is as it was."""
        self.note(f"cut {src} -> {dst}")
        self._cut([(self._named(src), self._named(dst))], mode)

    def heal(self) -> None:
        """End every cut. What was held goes out now, in the order in which it was sent; pending
        dials are tried again."""
        self.note("heal")
        self.network.cuts.clear()
        self.network.dropping.clear()
        self.network.heal(self.now, -1)

    def crash(self, node: int, host: bool = False) -> None:
        """The process dies: timers, memory and unanswered requests are gone, the journal stays;
        peers see their connections end. With `host` the machine dies: unsynced records are gone
        too, and peers see only silence. Its clients' open requests are answered at once: a write
        `info`, a read `fail`."""
        self.note(f"crash {node}{' (host)' if host else ''}")
        self.network.crash(self.now, self._named(node), host, -1)
        self._tell(node, "crash-host" if host else "crash-process", -1)

    def restart(self, node: int) -> None:
        """Boot the crashed node's process again from its journal, which it syncs as it reads it (as
        PostgreSQL's recovery does). Peers of a crashed host see the old connections end now."""
        if self.is_up(node):
            raise invalid_value("node", node, "a crashed node")
        self.note(f"restart {node}")
        self.network.restart(self.now, node)
        self._tell(node, "end-crash-process")

    def skew(self, node: int, skew_us: int) -> None:
        """The node's own clock shows virtual time plus `skew_us` from now on."""
        self._tell(self._named(node), "skew", -1, skew_us)

    # ---- what a test looks at --------------------------------------------------------------------
    def is_up(self, node: int) -> bool:
        """Whether the node's process runs."""
        return self.trial.nodes[self._named(node)].up

    def replica(self, node: int) -> Any:
        """The policy's state machine on `node`; AssertionError while it is crashed."""
        assert self.is_up(node), f"node {node} is crashed"
        return self.trial.nodes[node].replica

    def journal(self, node: int) -> list[Any]:
        """The node's journal, synced or not, oldest first."""
        return list(self.trial.nodes[self._named(node)].disk.journal)

    def values(self, key: str) -> list[Any]:
        """What each node's replica holds for `key` (`peek`); None for a crashed one."""
        return [node.replica.peek(key) if node.up else None for node in self.trial.nodes]

    def transcript(self) -> str:
        """All lines of the log: messages when they arrive (or where they were lost), requests,
        answers, roles, faults."""
        return "\n".join(self.log) + "\n"

    def history(self) -> list[Operation]:
        """What clients asked and got, by invocation: for the checkers. An unanswered write is
        `info`, an unanswered read `fail`. Each session of each node is a process of its own."""
        operations: dict[int, Operation] = {}
        for client in self.clients:
            operations |= client.ended
            operations |= zip(client.open, client.unfinished(self.now))
        return [
            msgspec.structs.replace(operations[number], process=request.session * self.nodes + node)
            for number, (node, request, _) in self.requests.items()
        ]

    # ---- what the network and the clients ask and tell --------------------------------------------
    def note(self, text: str) -> None:
        """Add a line to the transcript."""
        self.log.append(f"{self.now // 1000:>5}.{self.now % 1000:03}ms {text}")

    def through_messagepack(self, message: Message) -> Message:
        """A message as it arrives."""
        decoded: Message = self._decoder.decode(_encoded(message))
        if decoded != message:
            raise ContractError(
                f"{message!r} does not survive MessagePack: it arrives as {decoded!r}"
            )
        return decoded

    def answered(
        self, node: int, request: int, outcome: Outcome, result: Any, error: str | None
    ) -> None:
        """A client has its answer."""
        if request in self.replies or self.requests.get(request, (-1,))[0] != node:
            raise ContractError(
                f"node {node} answers request {request} twice, or was not asked it\n{self.transcript()}"
            )
        self.replies[request] = Reply(outcome, result, error, self.now)
        said = ["" if result is None else f" {result!r}", "" if error is None else f" ({error})"]
        self.note(f"{node} -> client #{request} {outcome}{''.join(said)}")

    # ---- inside ----------------------------------------------------------------------------------
    def _named(self, node: int) -> int:
        if not 0 <= node < self.nodes:
            raise invalid_value("node", node, f"a number from 0 to {self.nodes - 1}")
        return node

    def _step(self, until: int) -> bool:
        """Let the next event happen; False where none is due by `until`."""
        due = self.trial.soonest()
        if due is None or due > until:
            return False
        self.now, event = due, self.trial.take()
        if event[1] < 0:
            self.network.happen(event)
        else:
            self._handle(event)
        return True

    def _tell(self, node: int, what: str, *about: int) -> None:
        """Have a node meet an event of a fault."""
        self._handle((self.now, node, FAULT, -1, 0, what, *about))

    def _cut(self, pairs: list[tuple[int, int]], mode: Mode | None) -> None:
        if mode not in (None, "drop", "hold"):
            raise invalid_value("mode", mode, "drop or hold")
        network = self.network
        drops = mode == "drop" or (mode is None and not network.tcp)
        network.dropping = network.dropping.union(pairs) if drops else network.dropping - {*pairs}
        network.cut(-1 - len(network.cuts), ResolvedPartition((), tuple(pairs)))

    def _handle(self, event: Entry) -> None:
        """Have a node meet an event, and note what can be seen of it."""
        node = self.trial.nodes[event[1]]
        ignored, written, said = node.ignored.copy(), len(node.disk.journal), len(node.members)
        if event[2] == DELIVERY:
            self._note_arrival(*event[1:7])
        try:
            node.handle(event)
        except InputError as error:
            raise ContractError(str(error)) from error
        _encoded(node.disk.journal[written:])
        for why, _ in node.ignored.items() - ignored.items():
            self.log[-1] = self.log[-1].replace(" -> ", " -x ", 1) + f" {why}"
        for news in node.members[said:]:
            members = [*news.voters, *news.learners]
            self.note(f"{node.id} members: {news.what} {members or news.size or news.why}")

    def _note_arrival(self, node: int, _: int, src: int, __: int, body: Any, kind: int) -> None:
        if kind >= 0:
            self.note(f"{src} -> {node} {body!r}")
            return
        name = f" ({body.name})" if body.name else ""
        if kind == CONNECTED:
            self.note(f"{node} <> {src} connected{name}")
        else:
            self.note(f"{node} >< {src} {'refused' if kind == REFUSED else 'disconnected'}{name}")


def _encoded(value: Any) -> bytes:
    """What travels, or goes to disk."""
    try:
        return msgspec.msgpack.encode(value)
    except TypeError as error:
        raise ContractError(f"{value!r} is nothing that MessagePack carries: {error}") from error
