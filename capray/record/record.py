"""What a trial leaves: operations, versions, faults as they happened, counters; the vocabulary
every later module reads.

Decides: the shape of a history and its JSON Lines form.
May not know: engines, policies, Ray.
Times are integer microseconds of virtual time (for a foreign history: since its own start).
Sources: history form after Jepsen's (invoke / ok / fail / info); versions as docs/measures.md needs
them.
"""

from __future__ import annotations

import hashlib
from typing import Any, Literal

import msgspec

Outcome = Literal["ok", "fail", "info"]
MAX_CPU_USAGE = 0.9  # Above this fraction, real servers often wait for a free core.


class Operation(
    msgspec.Struct, kw_only=True, omit_defaults=True, gc=False, forbid_unknown_fields=True
):
    """One client operation, from its invocation to its completion.

    `value` is what was asked (a write's value; a cas: [old, new]); `result` is what was answered (a
    read's value). `type`: `ok` happened; `fail` did not happen; `info` unknown: it may take effect
    at any time after `invoke`, or never. `complete` is null for `info`. `intended` is when the
    open-loop client was due to ask; latency counts from there. `session`: which client asked, where
    clients know several servers; `node` is the one that it asked last.

    >>> operation = Cluster("etcd", nodes=3).write(0, "x", 1)
    >>> operation.f, operation.key, operation.value, operation.type
    ('write', 'x', 1, 'ok')
    """

    process: int
    node: int | None = None
    f: str
    key: str | None
    value: Any
    result: Any
    invoke: int
    complete: int | None
    type: Outcome
    intended: int | None = None
    deadline: int | None = None
    error: str | None = None
    final: bool = False
    session: int | None = None
    ts: int | None = None


class Version(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One write's effect on one replica.

    kind: `apply` it became (one of) the newest on that replica; `late` it was ordered before what
    the replica already held: part of the replica's order, never visible; `discard` the replica
    dropped it with a branch of history (full resync, truncation); `merge` it was included beside
    all that the replica holds (a counter's increment, a set's element): it replaces nothing, and
    nothing replaces it; with value null it took `superseded` away, as a client asked; `purge` a
    tombstone was forgotten, and with it all of the key up to its order. Else a null `value` is a
    tombstone (a delete); two of one order are one. Without a key it says that the replica is back
    and holds nothing but what it announces from then on; with `late`, that it holds what it held.
    `order` is what the store itself orders by (zxid, (timestamp, value), log index): larger is
    newer. `superseded` are the values that this one replaced as newest on that replica.
    """

    at: int
    node: int
    key: str
    value: Any
    order: tuple[int, ...]
    kind: Literal["apply", "late", "discard", "merge", "purge"] = "apply"
    superseded: tuple[Any, ...] = ()


class FaultWindow(msgspec.Struct, kw_only=True):
    """One fault as it happened. `groups` are the sides of a cut (empty where the fault is not a
    partition); `blocked` the directed links it cut. `until` is null when it was never healed.
    `touched` counts what the fault met: messages `dropped`, `delayed`, timers or requests `held`,
    unsynced journal records `unsynced`. A fault whose counts are all 0 touched nothing."""

    kind: str
    at: int
    until: int | None
    shape: str = ""
    groups: tuple[tuple[int, ...], ...] = ()
    blocked: tuple[tuple[int, int], ...] = ()
    nodes: tuple[int, ...] = ()
    note: str = ""
    touched: dict[str, int] = {}

    @property
    def touched_nothing(self) -> bool:
        return not any(self.touched.values())


class TraceEvent(msgspec.Struct, frozen=True, array_like=True):
    """One message of a traced window: when and where it was sent, when it arrived, or why it did
    not (`cut`, `loss`, `crashed`, `closed`)."""

    sent: int
    src: int
    dst: int
    kind: str
    label: str
    arrived: int | None
    dropped: str | None


class ClientPlacement(msgspec.Struct, frozen=True, array_like=True):
    """A client that knows several servers: its group's name, and the node on whose side of a cut it
    stands (-1: outside of every cut)."""

    group: str
    beside: int


class MemberEvent(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """What one node says of the members. `what`:

    - `counts`: from now on it goes by `voters`; `learners` hold the data and decide nothing;
    - `taken`, `refused`: what it answers an administrator (`fault`: to which change; `why`);
    - `caught up`: as a newcomer that votes in nothing it has all that the others have;
    - `received`: so many `size` bytes of the others' data, since it lacked them as a whole;
    - `exits`: its process ends by itself (`why`).
    """

    at: int
    node: int
    what: Literal["counts", "taken", "refused", "received", "caught up", "exits"]
    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    size: int = 0
    why: str = ""
    fault: int = -1


class NodeRecord(msgspec.Struct, kw_only=True):
    """What one node leaves at the end of a trial, or has left so far."""

    history: list[Operation]
    versions: list[Version]
    touched: dict[int, dict[str, int]]
    ignored: dict[str, int]
    late_answers: int
    members: list[MemberEvent] = []


class RealRun(msgspec.Struct, frozen=True, kw_only=True):
    """The conditions under which a trial ran on real servers.

    Attributes:
        server: The product and its version, such as `etcd 3.4.23`.
        network: `bridge` if the kernel carried the packets, or `relay` if capray delayed them.
        max_lag_us: The longest time by which one of capray's own timers fired late.
        lag_limit_us: The lag above which the trial's measurements cannot be trusted.
        cpu_usage: The fraction of the trial in which the machine's CPU cores were not idle.
    """

    server: str
    network: str
    max_lag_us: int
    lag_limit_us: int
    cpu_usage: float = 0.0

    @property
    def was_busy(self) -> bool:
        """Whether the machine was too busy, so that the client or the servers had to wait."""
        return self.max_lag_us > self.lag_limit_us or self.cpu_usage > MAX_CPU_USAGE


class Record(msgspec.Struct, kw_only=True):
    """All that a trial leaves. `placement` names the replicas of each key; null `versions` means
    they are not known (a real store's history). `end` is the last instant of the trial.

    No part of the digest, since they show what the rest decides: `trace`; `roles`, who announced
    what and when (null: the policy has no leaders); `whole`, when a cut that comes and goes let
    everything through: number of the fault, from, until; `visitors`, the clients
    that an operation's `session` numbers; `members`, what nodes said of who is a member; `regions`,
    the names of the link's: node i stands in number i mod as many as they are.

    >>> trial = {"policy": "abd", "nodes": 3, "duration": "2s"}
    >>> record = simulate(trial, seed=1)
    >>> record.history[0].type, record.digest() == simulate(trial, seed=1).digest()
    ('ok', True)
    """

    policy: str
    nodes: int
    seed: int
    scenario: str
    history: list[Operation]
    faults: list[FaultWindow]
    versions: list[Version] | None
    placement: dict[str, tuple[int, ...]]
    counters: dict[str, int]
    end: int
    trace: list[TraceEvent] = []
    roles: list[tuple[int, int, str]] | None = None
    whole: list[tuple[int, int, int]] = []
    visitors: list[ClientPlacement] = []
    members: list[MemberEvent] = []
    regions: tuple[str, ...] = ()
    real: RealRun | None = None  # This is None for a simulated trial. The digest leaves it out.

    def digest(self) -> str:
        """BLAKE2b-128 of the record's canonical MessagePack bytes, in hex; the same on every engine
        and machine."""
        body = (
            self.policy,
            self.nodes,
            self.seed,
            self.scenario,
            self.history,
            self.faults,
            self.versions,
            self.placement,
            self.counters,
            self.end,
        )
        return hashlib.blake2b(
            msgspec.msgpack.encode(body, order="deterministic"), digest_size=16
        ).hexdigest()
