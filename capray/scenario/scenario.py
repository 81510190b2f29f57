"""What to run: everything that decides a trial but its seed; frozen, validated, from TOML or
Python.

Decides: names, units and defaults of a scenario's fields, and what is refused.
May not know: how it is run. In TOML and on the command line a duration is written with its unit and
without the suffix: `at = "10s"` sets `at_us`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from functools import cached_property
from typing import Any, Literal, get_args, get_origin

import msgspec

from capray.clients import default_library, load_library
from capray.clients.messages import MESSAGES as CALLS
from capray.clients.server_side import RemoteCallAdapter
from capray.clients.transactions.application import Application
from capray.errors import (
    InputError,
    describe_failed_checks,
    invalid_value,
    show_us,
    translate_msgspec_error,
    warn_input,
)
from capray.policies import load, load_uncached
from capray.policies.common.transactions.messages import MESSAGES as SESSIONS
from capray.replica.messages import Message, Settings
from capray.replica.random_streams import Stream
from capray.replica.replica import Replica
from capray.scenario.contradictions import find_contradictions
from capray.scenario.fault_kinds import KINDS
from capray.scenario.fault_triggers import unknown_message_problems
from capray.scenario.faults import Fault
from capray.scenario.latency.distributions import AnyDistribution
from capray.scenario.links import Link, disk_preset, link_preset, load_files, region_names
from capray.scenario.membership_changes import initial_non_members, unsupported_change_problems
from capray.scenario.parse_settings import field_name, fields_of, settings_of
from capray.scenario.remote_clients import (
    ClientGroup,
    ClientHost,
    build_client_hosts,
    inherited_settings,
    library_of,
)
from capray.scenario.toml_format import convert_units
from capray.scenario.transaction_clients import (
    application_settings_by_host,
    resolve_client_groups,
    transaction_problems,
)
from capray.scenario.workload import FOR_THE_NAMED, OF_LOGS, ScheduledRequest, Workload

DEFAULT_AFTER_US = 20_000_000
DEFAULT_LOAD_US = 30_000_000
MAX_NODES = 1000
AT_LEAST_0 = "0 or more microseconds"
# of one trial, which holds its history while it runs: some 200 bytes each, and more once it is
# measured
MAX_OPERATIONS = 20_000_000
MAX_COPIES = 50_000_000  # of written values, likewise
MAX_US = 366 * 86_400_000_000  # of one trial, whatever its clients ask: heartbeats and timers go on
CUT_MODES = ("policy", "drop", "deliver", "hold", "tcp")


class Scenario(
    msgspec.Struct,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    omit_defaults=True,
    dict=True,
):
    """One policy on one cluster under one workload and one fault schedule.

    Time runs: clients ask from 0 to `duration_us` (0: until 20 s after the last fault ends, 30 s
    where there is none); then `quiet_us` without requests; then every node reads every key
    (`final`), and the trial ends one deadline later.

    >>> scenario = Scenario(policy="etcd", nodes=3, duration_us=5_000_000).resolved()
    >>> simulate(scenario, seed=1).end  # microseconds
    11000000
    """

    policy: str = "zookeeper"
    settings: dict[str, Any] = {}
    nodes: int = 5
    # the first so many nodes are members at first (0: all but those that a schedule adds)
    members: int = 0
    link: str | Link = "lan"  # a preset's name, or the link itself
    disk: str | AnyDistribution = "ssd"  # the time of one synced write
    workload: Workload = Workload()
    faults: tuple[Fault, ...] = ()
    requests: tuple[
        ScheduledRequest, ...
    ] = ()  # what is asked beside the workload, each at its time
    duration_us: int = 0
    quiet_us: int = 5_000_000
    # what a cut does to messages: drop, deliver, hold, tcp; policy: tcp where the real system
    # speaks it
    cut_mode: str = "policy"
    service_us: int = 0  # time a node takes for each message and request
    clock_offset_us: tuple[int, ...] = ()  # each node's clock minus true time
    clock_drift_ppm: tuple[int, ...] = ()
    # (from, to): messages sent then are kept for the space-time diagram
    trace_us: tuple[int, ...] = ()
    # who asks in place of a client beside each node: clients that know several servers
    clients: tuple[ClientGroup, ...] = ()
    # what these do in place of single reads and writes (capray/clients/transactions/settings.py)
    transactions: dict[str, Any] = {}

    def resolved(self) -> Scenario:
        """The same scenario with presets, files and settings resolved and everything validated.
        Raises InputError."""
        used = self.link_used
        link = msgspec.structs.replace(
            used,
            latency=load_files(used.latency, "link.latency"),
            by_class={k: load_files(v, "link.by_class") for k, v in used.by_class.items()},
            between={k: load_files(v, f"link.between.{k}") for k, v in used.between.items()},
        )
        disk = load_files(self.storage, "disk")
        settings = self._settings_to_keep()
        scenario = msgspec.structs.replace(self, link=link, disk=disk, settings=settings)
        faults = [fault.numbered(self.nodes, scenario.regions) for fault in self.faults]
        scenario = msgspec.structs.replace(scenario, faults=tuple(faults))
        for said in scenario._problems():
            raise InputError(said)
        for said in find_contradictions(scenario):
            warn_input(said)
        return scenario

    def _settings_to_keep(self) -> dict[str, Any]:
        """Return the settings that differ from a default, by field name.

        A value that equals the policy's default is kept if a named client inherits the value and
        its library has another default, as pgjdbc has for `connect_timeout`.
        """
        kept = _set_fields(settings_of(self.policy_class, self.settings))
        for group in resolve_client_groups(self):
            library = library_of(group, self.policy)
            for name, value in inherited_settings(library, self.given_settings).items():
                if value != fields_of(library.Settings)[name].default:
                    kept[name] = value
        return kept

    @cached_property
    def given_settings(self) -> dict[str, Any]:
        """The parsed value of each setting that the scenario names, by field name."""
        parsed = settings_of(self.policy_class, self.settings)
        names = [field_name(type(parsed), name) for name in self.settings]
        return {name: getattr(parsed, name) for name in names}

    def _problems(self) -> Iterator[str]:
        """Complaints, each naming field, value and what it takes."""
        nodes, some = self.nodes, f"a whole number from 1 to {MAX_NODES}"
        yield from describe_failed_checks([("nodes", nodes, 1 <= nodes <= MAX_NODES, some)])
        yield from self._timing_problems()
        for group in self.clients:
            yield from group.problems(nodes)
        yield from self.link_used.problems()
        yield from [f"disk: {problem}" for problem in self.storage.problems()]
        yield from self.workload.problems()
        yield from self._too_long()
        for fault in self.faults:
            yield from fault.problems(nodes, self.regions, self.hosts)
            yield from self._outlasts(fault)
        yield from unsupported_change_problems(
            self.faults, self.policy, self.policy_class.member_changes
        )
        yield from unknown_message_problems(self.faults, self.policy, self.messages)
        members = (
            "members",
            self.members,
            0 <= self.members <= nodes,
            f"a number from 0 to {nodes}",
        )
        yield from describe_failed_checks([members])
        found = self.policy_settings.problems(nodes)
        yield from [found] if isinstance(found, str) else found  # a list, but who has one forgets
        yield from transaction_problems(self)
        yield from self._request_problems()
        yield from self._load_problems()
        yield from self._too_many_copies()

    def _timing_problems(self) -> list[str]:
        """Complaints about how messages travel, how long the trial lasts, and the clocks."""
        nodes, mode, stream = self.nodes, self.cut_mode, self.transport == "tcp"
        bytes_only = f"tcp, because {self.policy} needs reliable, ordered delivery"
        whole = "drop, deliver or hold if the transport is datagram"
        each = f"one number for each of the {nodes} nodes"
        offsets, drifts, trace = self.clock_offset_us, self.clock_drift_ppm, self.trace_us
        slow = all(abs(ppm) < 500_000 for ppm in drifts)
        traced = (
            len(trace) in (0, 2) and list(trace) == sorted(trace) and min(trace, default=0) >= 0
        )
        return describe_failed_checks(
            [
                ("cut_mode", mode, mode in CUT_MODES, f"one of {', '.join(CUT_MODES)}"),
                (
                    "link.transport",
                    "datagram",
                    stream or bool(self.policy_class.datagrams),
                    bytes_only,
                ),
                ("cut_mode", mode, stream or mode != "tcp", whole),
                ("duration_us", self.duration_us, self.duration_us >= 0, AT_LEAST_0),
                ("quiet_us", self.quiet_us, self.quiet_us >= 0, AT_LEAST_0),
                ("service_us", self.service_us, self.service_us >= 0, AT_LEAST_0),
                ("clock_offset_us", offsets, len(offsets) in (0, nodes), each),
                ("clock_drift_ppm", drifts, len(drifts) in (0, nodes), each),
                ("clock_drift_ppm", drifts, slow, "parts per million between -500000 and 500000"),
                ("trace_us", trace, traced, "a start time and an end time in microseconds"),
            ]
        )

    def _load_problems(self) -> list[str]:
        """Complaints about what the workload asks of this store."""
        load, policy, settings = self.workload, self.policy_class, self.policy_settings
        known, clients = policy.levels(settings), bool(self.clients)
        at = (
            ", ".join(known)
            or "no value, because this policy has no per-request consistency levels"
        )
        asks = ", ".join(self.answers) or "only reads and writes"
        unasked = f"a value only if `clients` support it; those of {self.policy} support {asks}"
        beside = "only 0 without `clients`, because the nodes' own clients only read and write"
        adds, lends = ("increment" in self.answers, "write-for" in self.answers)
        deletes = bool(policy.deletes(settings))
        unable = f"only 0, because {self.policy}'s clients cannot delete with these settings"
        reached = not self.keeps_logs or load.client_placement == "beside"
        outside = f"only beside; use `clients` to give {self.policy} clients outside the partition"
        checks = [
            *[("levels", level, level in known, at) for level, _ in load.levels],
            ("update_share", load.update_share, clients or not load.update_share, beside),
            ("increments", load.increments, adds and clients or not load.increments, unasked),
            ("ttl_us", load.ttl_us, lends and clients or not load.ttl_us, unasked),
            ("delete_share", load.delete_share, deletes or not load.delete_share, unable),
            ("client_placement", load.client_placement, reached, outside),
        ]
        return describe_failed_checks(checks, "workload.")

    def _outlasts(self, fault: Fault) -> list[str]:
        """A complaint where a fault does not end within the trial."""
        ends = fault.at_us + fault.for_us <= self.load_us and fault.at_us < self.load_us
        lasts = f"at {show_us(fault.at_us)} + for {show_us(fault.for_us)}"
        accepts = (
            f"a fault that ends within the trial, but {lasts} is after {show_us(self.load_us)}"
        )
        return describe_failed_checks([("for", show_us(fault.for_us), ends, accepts)])

    def _request_problems(self) -> Iterator[str]:
        """Complaints about what is asked beside the workload."""
        policy, settings = self.policy_class, self.policy_settings
        deletes = policy.deletes(settings)
        known = (*self.answers, *([deletes] if deletes in ("delete", "remove") else ()))
        named = "read or write, because other operations need a remote client from `clients`"
        soon = f"a time up to {show_us(self.load_us)}, when clients stop sending requests"
        for one in self.requests:
            yield from one.problems(self.hosts, known, policy.levels(settings))
            whose = one.node >= self.nodes or one.f not in FOR_THE_NAMED
            checks = [
                ("f", one.f, whose, named),
                ("at", show_us(one.at_us), one.at_us <= self.load_us, soon),
            ]
            yield from describe_failed_checks(checks, "request.")

    def _too_long(self) -> list[str]:
        """A trial that no machine would end."""
        rate = sum(self.rates)
        most = min(MAX_US, int(MAX_OPERATIONS * 1_000_000 / rate)) if rate else MAX_US
        load = f"{self.nodes} nodes x {self.workload.rate:g} per second"
        accepts = f"at most {show_us(most)} (366 days, or {MAX_OPERATIONS:,} operations: {load})"
        ends = self.load_us + self.quiet_us <= most
        return describe_failed_checks([("duration", show_us(self.load_us), ends, accepts)])

    def _too_many_copies(self) -> list[str]:
        """A trial whose nodes hold more than a machine does."""
        copies = len(self.policy_class.placement("k0", self.nodes, self.policy_settings))
        written = copies * sum(self.rates) * (1 - self.workload.read_share)
        most = int(MAX_COPIES * 1_000_000 / written) if written else MAX_US
        all_of_it = f"{self.nodes} nodes x {self.workload.rate:g} per second x {copies} replicas"
        accepts = f"at most {show_us(most)} ({MAX_COPIES:,} replicated writes: {all_of_it})"
        return describe_failed_checks(
            [("duration", show_us(self.load_us), self.load_us <= most, accepts)]
        )

    # ---- what follows from the fields (of a resolved scenario) -----------------------------------
    @cached_property
    def policy_class(self) -> type[Replica]:
        return (load_uncached if self.policy.startswith("__main__:") else load)(self.policy)

    @cached_property
    def policy_settings(self) -> Settings:
        """The policy's settings, defaults and what follows from the link's regions filled in."""
        regions = min(self.nodes, len(self.link_used.regions))
        return settings_of(self.policy_class, self.settings).in_regions(regions)

    @cached_property
    def keeps_logs(self) -> bool:
        """Whether clients append and poll, in place of writing and reading."""
        return self.policy_class.keeps_logs(self.policy_settings)

    @cached_property
    def answers(self) -> tuple[str, ...]:
        """What clients can ask beside reads, writes and deletes: of the store, or by their
        library."""
        answers = self.policy_class.answers(self.policy_settings)
        if self.keeps_logs:
            return (*OF_LOGS.values(), *answers)
        libraries = [visitor.library for visitor in self.visitors]
        libraries = libraries or [load_library(default_library(self.policy))]
        adds = "cas" in answers and all(library.increments for library in libraries)
        return (*answers, "increment") if adds else answers

    @cached_property
    def visitors(self) -> tuple[ClientHost, ...]:
        """The machines of clients that know several servers."""
        groups = resolve_client_groups(self)
        given = self.given_settings if groups else {}
        return build_client_hosts(groups, self.first_members, self.policy, given)

    @cached_property
    def hosts(self) -> int:
        """How many machines there are: the nodes, then the visitors'."""
        return self.nodes + len(self.visitors)

    @cached_property
    def messages(self) -> tuple[type[Message], ...]:
        """All that travels."""
        sessions = SESSIONS if application_settings_by_host(self) else ()
        return self.policy_class.MESSAGES + (CALLS if self.clients else ()) + sessions

    @cached_property
    def rates(self) -> tuple[float, ...]:
        """How many operations a second the client on each machine asks: those beside a node none,
        where visitors do."""
        load = self.workload.rate
        theirs = [load if one.rate is None else one.rate for one in self.visitors]
        return (*[0.0 if any(theirs) else load] * self.nodes, *theirs)

    def workload_of(self, host: int) -> Workload:
        """What the client on a machine asks."""
        load = self.workload
        own = self.visitors[host - self.nodes].read_share if host >= self.nodes else None
        share = load.read_share if own is None else own
        return msgspec.structs.replace(load, rate=self.rates[host], read_share=share)

    def replica_on(self, host: int, stream: Stream) -> Replica:
        """A fresh state machine for a machine: of the policy, or a visitor's library."""
        if host >= self.nodes:
            visitor = self.visitors[host - self.nodes]
            library = visitor.library(host, self.nodes, visitor.settings, stream, visitor.servers)
            library.replicas_of = self.placement
            answers = self.policy_class.answers(self.policy_settings)
            library.checks = self.workload.updates == "checked" and "cas" in answers
            library.store_adds = "increment" in answers
            if isinstance(library, Application):
                library.deadline_us = self.workload.deadline_us
            return library
        replica = self.policy_class(host, self.nodes, self.policy_settings, stream)
        return RemoteCallAdapter(replica) if self.clients else replica

    def places(self, src: int, dst: int) -> tuple[int, int]:
        """The nodes in whose regions two machines are: a visitor's is that of the node that it
        stands beside, or outside every cut that of the first."""
        if not self.clients:
            return src, dst
        seats = [*range(self.nodes), *(max(visitor.beside, 0) for visitor in self.visitors)]
        return seats[src], seats[dst]

    def placement(self, key: str) -> tuple[int, ...]:
        """The nodes that hold a replica of a key."""
        return self.policy_class.placement(key, self.nodes, self.policy_settings)

    def distance_us(self, src: int, dst: int) -> int:
        """The constant part of the latency between two machines."""
        return self.link_used.distance_us(*self.places(src, dst))

    @cached_property
    def link_used(self) -> Link:
        """The link itself, also where a preset was named."""
        return link_preset(self.link) if isinstance(self.link, str) else self.link

    wire = property(lambda self: self.link_used)  # as earlier versions called it

    @cached_property
    def storage(self) -> AnyDistribution:
        """The time of one synced write, also where a preset was named."""
        return disk_preset(self.disk) if isinstance(self.disk, str) else self.disk

    @cached_property
    def regions(self) -> tuple[str, ...]:
        """The regions or data centres, by name: node i stands in number i mod as many as they
        are."""
        if self.link_used.regions:
            return region_names(self.link_used)
        centres = getattr(self.policy_settings, "datacenters", 1)
        return tuple(map(str, range(centres))) if centres > 1 else ()

    @cached_property
    def outsiders(self) -> tuple[int, ...]:
        return initial_non_members(self.faults, self.members, self.nodes)

    @cached_property
    def first_members(self) -> tuple[int, ...]:
        return tuple(node for node in range(self.nodes) if node not in self.outsiders)

    @cached_property
    def transport(self) -> str:
        """`tcp` or `datagram`."""
        own, policy = self.link_used.transport, self.policy_class
        if own == "datagram" and policy.datagrams is None:
            return "tcp"
        return policy.transport if own == "policy" else own

    @cached_property
    def effective_cut_mode(self) -> str:
        """What a cut does to messages: drop, deliver, hold or tcp."""
        if self.cut_mode != "policy":
            return self.cut_mode
        return "tcp" if self.transport == "tcp" else "drop"

    @cached_property
    def lookahead_us(self) -> int:
        """The smallest one-way latency any link can give."""
        # a visitor may stand in the same region as its server
        near = 2 * max(1, len(self.link_used.regions)) if self.clients else 0
        return self.link_used.lookahead_us(max(self.nodes, near))

    @cached_property
    def load_us(self) -> int:
        """When clients stop asking."""
        if self.duration_us:
            return self.duration_us
        ends = [fault.at_us + fault.for_us for fault in self.faults]
        return max(ends, default=DEFAULT_LOAD_US - DEFAULT_AFTER_US) + DEFAULT_AFTER_US

    @cached_property
    def final_us(self) -> int:
        """When every node reads every key."""
        return self.load_us + self.quiet_us

    @cached_property
    def end_us(self) -> int:
        """The last instant of the trial."""
        return self.final_us + self.workload.deadline_us

    def digest(self) -> str:
        """BLAKE2b-128, in hex, of the fields that differ from their defaults: a new field changes
        no old digest. What is traced decides nothing."""
        return self._digest

    @cached_property
    def _digest(self) -> str:
        plain = _without_defaults(msgspec.structs.replace(self, trace_us=()))
        return hashlib.blake2b(
            msgspec.msgpack.encode(plain, order="deterministic"), digest_size=16
        ).hexdigest()


def _set_fields(struct: msgspec.Struct) -> dict[str, Any]:
    """The fields of a struct that are not what they are by default."""
    found = {}
    for name, field in fields_of(type(struct)).items():
        made = field.default_factory
        default = field.default if made is msgspec.NODEFAULT else made()
        if getattr(struct, name) != default:
            found[name] = getattr(struct, name)
    return found


def _without_defaults(value: Any) -> Any:
    """A struct as nested dicts of its non-default fields, recursively."""
    if isinstance(value, msgspec.Struct):
        tag = value.__struct_config__.tag
        return _without_defaults(_set_fields(value)) | ({"tag": tag} if tag else {})
    if isinstance(value, (tuple, list)):
        return [_without_defaults(item) for item in value]
    if isinstance(value, dict):
        return {name: _without_defaults(item) for name, item in value.items()}
    # 75 and 75.0 are one scenario
    return int(value) if isinstance(value, float) and value.is_integer() else value


# ---- from TOML -----------------------------------------------------------------------------------
def from_dict(raw: dict[str, Any]) -> Scenario:
    """A scenario from plain data, validated.  Raises InputError."""
    for name, each in (
        ("clock_offset", 'duration for each node, such as ["0s", "5ms", ...]'),
        ("clock_drift_ppm", "number for each node, such as [0, 50, ...]"),
    ):
        for field in (name, f"{name}_us"):
            if not isinstance(raw.get(field, []), (list, tuple)):
                raise invalid_value(f"scenario.{field}", raw[field], f"a list with a {each}")
    for name in ("faults", "requests", "clients"):
        if isinstance(raw.get(name), dict):
            raise invalid_value(
                f"[{name}]", "one table", f"[[{name}]], with two brackets, above each entry"
            )
    try:
        plain = convert_units({**raw, "transactions": {}})  # those are settings, and names of rows
        plain["transactions"] = raw.get("transactions", {})
        return msgspec.convert(plain, Scenario).resolved()
    except msgspec.ValidationError as error:
        raise translate_msgspec_error("scenario", plain, str(error), _KNOWN, _CHOICES) from None


_PARTS: dict[str, type[msgspec.Struct]] = {
    "": Scenario,
    "workload": Workload,
    "link": Link,
    "faults": Fault,
    "requests": ScheduledRequest,
    "clients": ClientGroup,
}
_KNOWN: dict[str, list[str]] = {
    name: [field.removesuffix("_us") for field in part.__struct_fields__]
    for name, part in _PARTS.items()
} | {"disk": ["its shape's parameters"]}
_KNOWN["faults"].append("links")
_CHOICES: dict[str, list[str]] = {
    "kind": list(KINDS),
    "shape": [str(kind.__struct_config__.tag) for kind in get_args(AnyDistribution)],
    **{
        field.name: list(get_args(field.type))
        for part in _PARTS.values()
        for field in fields_of(part).values()
        if get_origin(field.type) is Literal
    },
}
