"""`FakeLink`, a small cluster that a unit test drives step by step.

The network, disks, timers and connections are those of a normal trial, and the same calls always
give the same transcript. A few things are simpler, so that you can work out a transcript by hand:

- Every disk sync takes the same time, and so does every message unless you override `latency`.
- Messages and connection attempts that a partition held continue as soon as it heals.
- A restarted host ends its old connections at once.
- Clients have no deadline.

The design follows Maelstrom and the testdata of etcd-io/raft (transcripts as tests), and Stateright
(a harness carries out a handler's effects).
"""

from collections.abc import Iterable
from operator import index
from typing import Any, Literal, Union

import msgspec

from capray.errors import InputError, add_policy_hint, invalid_value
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
from capray.simulation.events import (
    CONNECTED,
    DELIVERY,
    FAULT,
    FIELD_CLASS,
    FIELD_NODE,
    REFUSED,
    REQUEST,
    WAITING_REQUEST,
    Delivery,
    Entry,
)
from capray.simulation.fake_link_network_and_clients import ScriptedClient, ScriptedNetwork
from capray.simulation.trial import Trial

Mode = Literal["drop", "hold"]


class ContractError(AssertionError):
    """The error that `FakeLink` raises if the policy under test breaks the rules of `Replica`.

    For example, the policy responds to a request twice, or sends a message that cannot be encoded.
    """


class Reply(msgspec.Struct, frozen=True):
    """The response that a client of a `FakeLink` received.

    Attributes:
        outcome: `ok`, `fail`, or `info` if the outcome is unknown.
        result: The value that a read returned.
        error: The reason why the operation did not succeed, or None.
        at: The virtual time of the response in microseconds.
    """

    outcome: Outcome
    result: Any
    error: str | None
    at: int


class FakeLink:
    """A cluster of one policy's replicas that a unit test drives step by step.

    Virtual time advances only during calls of the methods `run`, `run_for` and `wait`. If the
    policy uses TCP, the default connection between each pair of nodes is open at the start. A
    network partition delays TCP messages until the test calls `heal`, unless either node closes the
    connection. If the policy uses datagrams, a partition drops messages. To vary the latency or to
    lose individual messages, override the methods `latency` and `loses` in a subclass.

    Messages and journal records pass through MessagePack, as between real processes. Any method
    that runs the policy raises `ContractError` if a message or a record cannot be encoded, or if
    the policy responds to a request twice or to an unknown request.

    Args:
        policy: The subclass of `Replica` to test.
        nodes: The number of nodes.
        settings: An instance of the policy's `Settings`, or None for the defaults.
        latency_us: The one-way latency of every message in microseconds.
        sync_us: The duration of every disk sync in microseconds.
        seed: The seed of the replicas' random streams.

    Attributes:
        now: The virtual time in microseconds.
        replies: The `Reply` to each completed request, by request id.
        versions: Each change to a key's stored value that a replica has reported, for example by
            calling `Replica.applied`.
        roles: The last role that each node announced.
        role_changes: All role announcements as (time, node, role).
        log: The lines of the text log of messages, requests and faults, which the method
            `transcript` returns.

    Raises:
        InputError: An argument or a setting is invalid.

    Example:
        >>> from capray.policies import load
        >>> link = FakeLink(load("abd"), nodes=3)
        >>> link.wait(link.request(0, "write", "x", "a")).outcome
        'ok'
        >>> link.cut([[0], [1, 2]])
        >>> isolated_write = link.request(0, "write", "x", "b")
        >>> link.run_for(100_000)
        >>> isolated_write in link.replies
        False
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
        # A compiled simulator rejects numpy's integers.
        nodes, latency_us, sync_us, seed = map(int, (nodes, latency_us, sync_us, seed))
        if nodes < 1:
            raise invalid_value("nodes", nodes, "an integer from 1")
        if latency_us < 1:
            raise invalid_value("latency_us", latency_us, "a duration of 1us or more")
        if sync_us < 0:
            raise invalid_value(
                "sync_us", sync_us, "a duration of 0 or more (0 makes syncs instant)"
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
        self.requests: dict[int, tuple[int, Request, int]] = {}  # (node, request, time) by id.
        self.replies: dict[int, Reply] = {}
        self.versions: list[Version] = []
        self._decoder = msgspec.msgpack.Decoder(Union[policy.MESSAGES or (Message,)])  # noqa: UP007 (a tuple)
        scenario = self._build_scenario(sync_us, seed)
        self.trial = Trial(scenario, seed)
        self.network = ScriptedNetwork(scenario, seed, self.trial.network_events, self)
        self.trial.network = self.network
        self.roles = self.network.roles
        self.role_changes = self.network.role_changes  # Each entry is (time, node, role).
        self.clients = [ScriptedClient(scenario, node, self) for node in range(nodes)]
        for node, client in zip(self.trial.nodes, self.clients):
            node.wire = self.network
            node.client = client
            node.versions = self.versions
            node.kernel_phase = node.replica.kernel_phase = 0
        self.run(0)

    def _build_scenario(self, sync_us: int, seed: int) -> Scenario:
        scenario = Scenario(
            nodes=self.nodes,
            link=Link(latency=Constant(self.latency_us)),
            disk=Constant(sync_us),
            workload=Workload(rate=0, keys=5, deadline_us=0),
            duration_us=NEVER_US,
            cut_mode="hold",
            scripted=True,
        )
        streams = [Stream(seed, "node", node) for node in range(self.nodes)]
        # A scenario normally looks these up by the policy's name, but a test's class may have none.
        vars(scenario).update(
            policy_class=self.policy,
            policy_settings=self.settings,
            replica_on=lambda node, _: self.policy(node, self.nodes, self.settings, streams[node]),
        )
        return scenario

    # ---- for subclasses --------------------------------------------------------------------------
    def latency(self, src: int, dst: int, message: Message) -> int:
        """Return a message's one-way latency in microseconds.

        Override this method to give links different latencies.

        TCP connections preserve the order of messages, even if this method gives a later message a
        shorter latency.
        """
        return self.latency_us

    def loses(self, src: int, dst: int, message: Message) -> bool:
        """Return whether a message is lost. Override this method to simulate packet loss.

        Do not drop the messages of a policy that uses TCP, because real TCP would retransmit them.
        """
        return False

    # ---- what a test does ------------------------------------------------------------------------
    def request(
        self, node: int, f: str, key: str, value: Any = None, session: int = 0, timeout_us: int = 0
    ) -> int:
        """Submit a client's request now. A request to a crashed node fails at once.

        Args:
            node: The node that receives the request.
            f: The operation, such as `read` or `write`.
            key: The key to read or write.
            value: The value to write.
            session: The number of the client's session on that node.
            timeout_us: The value of `Request.timeout_us`. The client itself never times out.

        Returns:
            The request id, which you can pass to the method `wait` or look up in the attribute
            `replies`.

        Raises:
            InputError: The node does not exist.
        """
        node = self._validate_node_number(node)
        session, timeout_us = map(int, (session, timeout_us))
        client = self.clients[node]
        number = len(self.requests) + 1
        request = Request(number, f, key, value, session, timeout_us)
        self.requests[number] = (node, request, self.now)
        argument = key if value is None else f"{key}={value!r}"
        self.note(f"client -> {node} #{number} {f}({argument})")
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
        self._run_and_log_node_event((self.now, node, REQUEST, node, 0, WAITING_REQUEST, number))
        return number

    def run(self, until_us: int) -> None:
        """Run all events up to and including virtual time `until_us`, and advance `now` to it."""
        while self._run_next_event_if_due(until_us):
            pass
        self.now = max(self.now, int(until_us))

    def run_for(self, us: int) -> None:
        """Run the cluster for `us` microseconds of virtual time."""
        self.run(self.now + us)

    def wait(self, request_id: int, limit_us: int = 60_000_000) -> Reply:
        """Run the cluster until a request has a response.

        Args:
            request_id: The id that the method `request` returned.
            limit_us: The longest time to wait, in virtual microseconds.

        Returns:
            The response.

        Raises:
            AssertionError: No response arrived in time. The error message includes the cluster's
                log of messages, requests and faults.
        """
        end = self.now + limit_us
        while request_id not in self.replies:
            if not self._run_next_event_if_due(end):
                raise AssertionError(
                    f"request {request_id} was not answered within {limit_us} us\n"
                    f"{self.transcript()}"
                )
        return self.replies[request_id]

    def cut(self, groups: str | Iterable[Iterable[int]], mode: Mode | None = None) -> None:
        """Partition the network between groups of nodes. The nodes are not notified.

        Args:
            groups: The sides, as in `"0|1,2"` or `[[0], [1, 2]]`. Other nodes form one more side.
            mode: The mode `hold` delivers blocked messages after the partition heals, and the mode
                `drop` loses them. The default is `hold` for TCP and `drop` for datagrams.

        Raises:
            InputError: The groups or the mode are invalid.
        """
        named = parse_groups(groups) if isinstance(groups, str) else groups
        sides = [
            sorted(map(self._validate_node_number, group))
            for group in (() if named is None else named)
        ]
        if not any(sides):
            raise invalid_value("groups", groups, "groups of nodes, such as 0|1,2 or [[0], [1, 2]]")
        side_of = {node: number for number, side in enumerate(sides) for node in side}
        every = range(self.nodes)
        sides.append([node for node in every if node not in side_of])
        self.note("cut " + " | ".join(" ".join(map(str, side)) for side in sides if side))
        pairs = [(a, b) for a in every for b in every if side_of.get(a) != side_of.get(b)]
        self._block_links(pairs, mode)

    def cut_one_way(self, src: int, dst: int, mode: Mode | None = None) -> None:
        """Block messages from `src` to `dst` only.

        The argument `mode` is `hold` to deliver the blocked messages after the partition heals, or
        `drop` to lose them.
        """
        self.note(f"cut {src} -> {dst}")
        self._block_links(
            [(self._validate_node_number(src), self._validate_node_number(dst))], mode
        )

    def heal(self) -> None:
        """End all partitions, send the held messages in order, and retry connection attempts."""
        self.note("heal")
        self.network.blocked_links.clear()
        self.network.dropping.clear()
        self.network.heal(self.now, -1)

    def crash(self, node: int, host: bool = False) -> None:
        """Crash a node, which loses its memory and its timers.

        The node's pending writes end with the outcome `info` (unknown), and its pending reads end
        with `fail`.

        Args:
            node: The node to crash.
            host: If `host` is False, only the process crashes, so the journal survives and peers
                see their connections close. If `host` is True, unsynced records are lost and peers
                are not notified.
        """
        self.note(f"crash {node}{' (host)' if host else ''}")
        self.network.crash(self.now, self._validate_node_number(node), bool(host), -1)
        self._run_fault_event(node, "crash-host" if host else "crash-process", -1)

    def restart(self, node: int) -> None:
        """Restart a crashed node from its journal, which counts as synced afterwards.

        After a host crash, the peers now see their old connections close.

        Raises:
            InputError: The node is not crashed.
        """
        if self.is_up(node):
            raise invalid_value("node", node, "a crashed node")
        self.note(f"restart {node}")
        self.network.restart(self.now, index(node))
        self._run_fault_event(node, "end-crash-process")

    def skew(self, node: int, skew_us: int) -> None:
        """Set a node's wall clock to virtual time plus `skew_us` from now on."""
        self._run_fault_event(self._validate_node_number(node), "skew", -1, int(skew_us))

    # ---- what a test looks at --------------------------------------------------------------------
    def is_up(self, node: int) -> bool:
        """Return whether the process on `node` is running."""
        return self.trial.nodes[self._validate_node_number(node)].up

    def replica(self, node: int) -> Any:
        """Return the `Replica` object on `node`, or raise AssertionError if the node is crashed."""
        assert self.is_up(node), f"node {node} is crashed"
        return self.trial.nodes[node].replica

    def journal(self, node: int) -> list[Any]:
        """Return all records in a node's journal, including unsynced ones, oldest first."""
        return list(self.trial.nodes[self._validate_node_number(node)].disk.journal)

    def values(self, key: str) -> list[Any]:
        """Return each node's current value for `key`, with None for a crashed node."""
        return [node.replica.peek(key) if node.up else None for node in self.trial.nodes]

    def transcript(self) -> str:
        """Return a text log of all messages, requests, partitions, crashes and restarts."""
        return "\n".join(self.log) + "\n"

    def history(self) -> list[Operation]:
        """Return the clients' operations in order of invocation, for `capray.check`.

        A pending write has the outcome `info` (unknown), and a pending read has the outcome `fail`.
        Each client session on each node appears in the history as a separate client process.
        """
        operations: dict[int, Operation] = {}
        for client in self.clients:
            operations |= client.ended
            operations |= zip(client.open, client.snapshot_pending_operations(self.now))
        return [
            msgspec.structs.replace(operations[number], process=request.session * self.nodes + node)
            for number, (node, request, _) in self.requests.items()
        ]

    # ---- Callbacks from the network and the clients ----------------------------------------------
    def note(self, text: str) -> None:
        """Add a line to the cluster's text log, which the method `transcript` returns."""
        self.log.append(f"{self.now // 1000:>5}.{self.now % 1000:03}ms {text}")

    def through_messagepack(self, message: Message) -> Message:
        """Encode and decode a message, and raise ContractError if the decoded message differs."""
        decoded: Message = self._decoder.decode(_encode_or_raise_contract_error(message))
        if decoded != message:
            raise ContractError(
                f"{message!r} does not survive MessagePack: it arrives as {decoded!r}"
            )
        return decoded

    def answered(
        self, node: int, request: int, outcome: Outcome, result: Any, error: str | None
    ) -> None:
        """Store a response, or raise ContractError for a duplicate or unrequested response."""
        if request in self.replies or self.requests.get(request, (-1,))[0] != node:
            raise ContractError(
                f"node {node} answers request {request} twice or never received it\n"
                f"{self.transcript()}"
            )
        self.replies[request] = Reply(outcome, result, error, self.now)
        details = ["" if result is None else f" {result!r}", "" if error is None else f" ({error})"]
        self.note(f"{node} -> client #{request} {outcome}{''.join(details)}")

    # ---- Internals -------------------------------------------------------------------------------
    def _validate_node_number(self, node: int) -> int:
        if not 0 <= node < self.nodes:
            raise invalid_value("node", node, f"a number from 0 to {self.nodes - 1}")
        return index(node)

    def _run_next_event_if_due(self, until: int) -> bool:
        """Run the next event, or return False if no event is due by `until`."""
        due = self.trial.next_event_time()
        if due is None or due > until:
            return False
        self.now = due
        event = self.trial.pop_event()
        if event[FIELD_NODE] < 0:
            self.network.handle_event(event)
        else:
            self._run_and_log_node_event(event)
        return True

    def _run_fault_event(self, node: int, what: str, *arguments: int) -> None:
        """Apply a fault event, such as a crash or a restart, to `node` now. `what` is its name."""
        self._run_and_log_node_event((self.now, index(node), FAULT, -1, 0, what, *arguments))

    def _block_links(self, pairs: list[tuple[int, int]], mode: Mode | None) -> None:
        if mode not in (None, "drop", "hold"):
            raise invalid_value("mode", mode, "drop or hold")
        network = self.network
        drops = mode == "drop" or (mode is None and not network.tcp)
        network.dropping = network.dropping.union(pairs) if drops else network.dropping - {*pairs}
        network.block_links(-1 - len(network.blocked_links), ResolvedPartition((), tuple(pairs)))

    def _run_and_log_node_event(self, event: Entry) -> None:
        """Run a node's event, check its journal records, and update the transcript."""
        node = self.trial.nodes[event[FIELD_NODE]]
        dropped_before = node.dropped.copy()
        journal_length = len(node.disk.journal)
        member_event_count = len(node.members)
        if event[FIELD_CLASS] == DELIVERY:
            self._log_arrival_in_transcript(Delivery(*event))
        try:
            node.handle(event)
        except InputError as error:
            raise ContractError(str(error)) from error
        except Exception as error:
            add_policy_hint(error)
            raise
        _encode_or_raise_contract_error(node.disk.journal[journal_length:])
        for why, _ in node.dropped.items() - dropped_before.items():
            self.log[-1] = self.log[-1].replace(" -> ", " -x ", 1) + f" {why}"
        for change in node.members[member_event_count:]:
            members = [*change.voters, *change.learners]
            self.note(f"{node.id} members: {change.what} {members or change.size or change.why}")

    def _log_arrival_in_transcript(self, message: Delivery) -> None:
        node = message.dst
        src = message.src
        body = message.body
        kind = message.kind
        if kind >= 0:
            self.note(f"{src} -> {node} {body!r}")
            return
        name = f" ({body.name})" if body.name else ""
        if kind == CONNECTED:
            self.note(f"{node} <> {src} connected{name}")
        else:
            self.note(f"{node} >< {src} {'refused' if kind == REFUSED else 'disconnected'}{name}")


def _encode_or_raise_contract_error(value: Any) -> bytes:
    """Encode a message or journal records as MessagePack, or raise ContractError."""
    try:
        return msgspec.msgpack.encode(value)
    except TypeError as error:
        raise ContractError(f"{value!r} cannot be encoded as MessagePack: {error}") from error
