"""The guarantees of the built-in policies, which `capray search` checks if the user names no claim.

A guarantee depends on the policy's settings and on the faults in a schedule. The documented
consistency levels and their sources come from `capray.guarantees.documented`, whose entries are
called rungs. This module picks the rung closest to the settings, adjusts it, and lists the known
exceptions in which the real database violates a claim too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from capray.guarantees.documented import RUNGS, Claim
from capray.guarantees.trial_levels import LEVELS
from capray.policies.cassandra.settings import SERIAL_LEVELS
from capray.policies.common.ring import block_for
from capray.policies.common.transactions.settings import SessionSettings
from capray.policies.mysql.group import GroupMember
from capray.policies.patroni.synchronous import SETTLE_US
from capray.replica.messages import Settings
from capray.replica.replica import Replica, majority
from capray.scenario.links import disk_preset, link_preset
from capray.scenario.parse_settings import settings_of
from capray.scenario.scenario import Scenario
from capray.scenario.transaction_clients import weakest_isolation
from capray.searching.claims import CLAIMS
from capray.searching.finished_trial import SETTLED_US, FinishedTrial
from capray.searching.generate import FAULTS, WHERE_NAMED

STRICTEST = Claim("linearizable", "what nobody says otherwise")
# The fault group that `capray.guarantees.documented` uses for each kind of fault.
GROUPS = {
    "partition": "network",
    "link": "network",
    "crash-process": "crash",
    "crash-host": "crash",
    "disk-full": "crash",
    "pause": "pause",
    "slow": "pause",
    "skew": "clock",
}
# The kinds of fault that are not injected by default for a policy or a rung, with the reasons.
LEFT_OUT = {
    # A transaction's age comes from the wall clock, and the younger transaction is aborted.
    "write-all": ("clock",),
    # Sentinel stops acting for 30 s after the wall clock jumps (TILT mode).
    "redis": ("clock",),
    # With internode_timeout, a node drops messages that are too old by its own wall clock.
    "cassandra": ("clock",),
    # A server that tried to lead while another's disk was full has accepted an epoch that no other
    # server has. It follows no leader of an older epoch (Learner.registerWithLeader: "Leaders epoch
    # ... is less than accepted epoch"), so it stays out until the next election.
    "zookeeper": ("disk-full",),
    # Hints that are not yet on disk are lost with their host, and then only a repair helps.
    "cassandra ONE": ("crash", "power", "disk-full"),
}
# These claims hold only if some mechanism delivers the writes that a replica has missed.
MENDED = ("eventual", "converges", "fresh-in-the-end")
# The claims that a rung or a policy does not make, with the reasons.
UNCLAIMED = {
    # Paxos proposers preempt each other under contention.
    "cassandra SERIAL": ("answers", "clocks-end-nothing"),
    # A replica can miss a write permanently, although quorum reads still return the write.
    "cassandra QUORUM": ("converges",),
    "cassandra QUORUM, no read repair": ("converges",),
    # A read does not propagate its value, so a replica may never get it, and it may be lost.
    "abd, no write-back": ("converges", "no-lost-writes"),
    # A read with read concern "local" may return a write that is later rolled back.
    "mongodb": ("no-lost-writes",),
    # Replicas keep siblings, but clients see only the one with the latest timestamp.
    "dynamo, last write wins": ("tells-the-record",),
    # A topic partition is created for its first record, and a follower that fetches it too early
    # backs off for a second.
    "kafka": ("answers",),
}
# The claims that a rung or a policy does not make after a restart, with the reasons.
UNCLAIMED_RESTARTED = {
    # A server that crashes while it collects promises may be the only one that promised its ballot.
    # If another server then leads with a lower ballot, the first follows no leader until the next
    # election (ballot_leader_election.rs, check_takeover: "all_neighbors_unhappy").
    "omnipaxos": ("answers", "answers-with-a-majority", "converges"),
    # The reason is in LEFT_OUT. This entry applies if the user requests those faults.
    "cassandra ONE": MENDED,
}
# The replicas of these policies apply only committed writes.
ORDERED = ("etcd", "omnipaxos", "zookeeper", "write-all", "abd")
# These policies stay available while a majority is up.
WITH_A_MAJORITY = ("etcd", "omnipaxos", "abd", "zookeeper")
# These policies have locks based on leases or sessions, with increasing fencing tokens. A holder
# learns in time that it has lost a lock, unless a response is delayed or a node is paused.
WITH_LOCKS = ("etcd", "zookeeper")
IN_TIME = {"partition", "crash-process", "crash-host"}
BY_TIME = ("linearizable", "regular")  # A violation of these levels is a single stale read.
ALWAYS = ("answers", "clocks-end-nothing", "tells-the-record")


class PromiseEntry(NamedTuple):
    """The guarantees of a policy with particular settings.

    Attributes:
        name: The name of the rung, or of the policy.
        claims: The guarantee under each group of faults. The key "" covers all other groups.
        agrees: Whether replicas converge even if no consistency level is guaranteed.
        unclaimed: The claims that these settings give up.
        hosts: The number of host crashes that can lose acknowledged writes. 0 means a majority.
        from_us: A fault before this time can lose writes.
    """

    name: str
    claims: Mapping[str, Claim]
    agrees: bool = False
    unclaimed: tuple[str, ...] = ()
    hosts: int = 0
    from_us: int = 0


LINES = {rung.name: PromiseEntry(rung.name, rung.claims) for rung in RUNGS}


def _losing(source: str) -> Claim:
    return Claim("none", source, loses=True)


def _kafka(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Return Kafka's guarantees (Kafka documentation, Replication and Producer Configs).

    Kafka leaves its log in the page cache. A power loss on the last in-sync replicas therefore
    loses records, and a single host may be the only in-sync replica.
    """
    loses = _losing("Kafka documentation, Replication")
    if settings.acks != "all" or settings.unclean_leader_election_enable:
        return PromiseEntry("kafka", {"": loses}, hosts=1)
    # Without idempotence, a retried record may be appended twice.
    kept = STRICTEST if settings.enable_idempotence else Claim("none", "Producer Configs")
    return PromiseEntry("kafka", {"": kept, "power": loses}, hosts=1)


def _patroni(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Return Patroni's guarantees (Patroni documentation, Replication modes).

    A failover loses the writes that only the old primary had. With synchronous_mode those writes
    were not acknowledged, but they become visible once their client gives up. That mode takes
    effect when the first leader names a standby, within two cycles, and until then any node may be
    promoted. An old primary rejoins only if it is rewound.
    """
    failed = _losing("Patroni documentation, Replication modes")
    if settings.synchronous_mode and settings.synchronous_commit in ("on", "remote_apply"):
        failed = failed._replace(loses=False)
    healthy = _losing("reads at a standby") if settings.standby_reads else STRICTEST
    return PromiseEntry(
        "patroni",
        {"": failed, "healthy": healthy},
        agrees=settings.use_pg_rewind,
        from_us=2 * settings.loop_wait_us + SETTLE_US,
    )


def _postgres(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Adjust PostgreSQL's guarantees for synchronous_commit (manual 15, sections 20.5.1 and
    30.4).
    """
    loses, commit = _losing("PostgreSQL 15 manual, synchronous_commit"), settings.synchronous_commit
    claims = dict(line.claims)
    if commit in ("off", "local", "remote_write") and claims[""].level == "none":
        claims[""] = loses
    if commit == "off":
        claims |= {"crash": loses, "power": loses}
    return line._replace(claims=claims)


def _cassandra(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Return Cassandra's guarantees (Cassandra 5.0 documentation, Dynamo).

    A read overlaps every write if R + W > N. Reads are also monotonic if they use blocking read
    repair and 2R > N. A host that loses power before it syncs its commit log no longer counts
    towards W.
    """
    write, read = settings.write_consistency, settings.read_consistency
    factors = settings.factors(nodes)
    if write in SERIAL_LEVELS:
        write = settings.commit_consistency if read not in SERIAL_LEVELS else "QUORUM"
    copies, w, r = sum(factors), block_for(write, factors), block_for(read, factors)
    local = len(factors) > 1 and any(level.startswith("LOCAL") for level in (write, read))
    spare = 0 if local or write == "ANY" else w + r - copies
    if spare <= 0:
        hinted = settings.hinted_handoff and settings.max_hint_window_us > SETTLED_US
        mends = hinted or 0 < settings.anti_entropy_interval_us <= SETTLED_US
        return LINES["cassandra ONE"]._replace(unclaimed=() if mends else MENDED, hosts=1)
    if read in SERIAL_LEVELS:
        name = "cassandra SERIAL"
    else:
        repairs = settings.read_repair == "blocking" and 2 * r > copies
        name = "cassandra QUORUM" if repairs else "cassandra QUORUM, no read repair"
    return LINES[name]._replace(hosts=spare if settings.commitlog_sync == "periodic" else nodes + 1)


def _dynamo(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Drop convergence unless anti-entropy repairs what hints miss (DeCandia et al., section
    4.7).
    """
    mends = 0 < settings.anti_entropy_interval_us <= SETTLED_US
    return line if mends else line._replace(unclaimed=MENDED)


def _mongodb(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Return MongoDB's guarantees (MongoDB manual 8.0, Write Concern and Read Preference)."""
    name = "mongodb linearizable" if settings.read_concern == "linearizable" else "mongodb"
    safe = (
        settings.default_w(nodes) == "majority" and settings.write_concern_majority_journal_default
    )
    line = LINES[name if safe else "mongodb w=1"]
    if settings.read_preference == "primary" and settings.w != 0:
        return line
    return line._replace(claims={"": line.claims[""]._replace(level="eventual")})


def _mysql(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Return MySQL's promises (manual 8.4, 19.4.10 and 20.5.3).

    A group can lose its majority for good, and replicas can stop reconnecting, so convergence is
    promised only if replicas retry quickly and without limit. Only a single server promises to
    answer, because a client on a slow link can time out while it looks for the primary."""
    mode, stalls = settings.replication, ("converges", "answers", "eventual")
    if mode == "none":
        return PromiseEntry("mysql", {"": STRICTEST})
    if mode == "group":
        is_before = settings.group_replication_consistency in ("BEFORE", "BEFORE_AND_AFTER")
        name = "mysql group BEFORE" if is_before else "mysql group"
        return LINES[name]._replace(unclaimed=stalls)
    if settings.promote_after_us:
        return LINES["mysql semisync, failover"]._replace(unclaimed=stalls)
    claim = STRICTEST if settings.routing == "primary" else Claim("none", "reads at a replica")
    retry_us = 2 * settings.replica_net_timeout_us + settings.source_connect_retry_us
    recovers = not settings.source_retry_count and retry_us < SETTLED_US
    return PromiseEntry("mysql", {"": claim}, unclaimed=("answers",) if recovers else stalls)


# For each policy, a function that adjusts the closest rung to the settings and the cluster size.
BY_SETTINGS: dict[str, Callable[[PromiseEntry, Any, int], PromiseEntry]] = {
    "kafka": _kafka,
    "patroni": _patroni,
    "postgres": _postgres,
    "cassandra": _cassandra,
    "dynamo": _dynamo,
    "mongodb": _mongodb,
    "mysql": _mysql,
}


def _one_timeline_twice(ended: FinishedTrial) -> bool:
    """Return whether two PostgreSQL promotions in a trial chose the same timeline number.

    This happens if the second standby has not heard of the first promotion. Patroni does not rewind
    a node that is on the primary's timeline or behind its fork point (postgresql/rewind.py,
    _check_timeline_and_lsn), so the replicas never converge.
    """
    journals = [node.disk.journal for node in ended.trial.nodes]
    begun = [record[1] for journal in journals for record in journal if record[0] == "promoted"]
    return len(set(begun)) < len(begun)


def _only_an_outdated_primary_is_left(ended: FinishedTrial) -> bool:
    """Return whether a MySQL group has stopped, and its only primaries have missed later commits.

    A group whose majority has crashed does not restart by itself (manual 20.5.2), and an expelled
    primary never learns of its expulsion then. The writes that such a primary lacks count as lost,
    although they are in the binary log of the server from which an operator would restart the group.
    """
    servers = [getattr(node.replica, "server", None) for node in ended.trial.nodes if node.up]
    members = [server for server in servers if isinstance(server, GroupMember)]
    primaries = [member for member in members if member.is_writable]
    newest = max((member.log for member in members), key=len, default=[])
    return bool(primaries) and all(
        not primary.channel.detector.has_majority()
        and primary.log == newest[: len(primary.log)] != newest
        for primary in primaries
    )


# For a policy and a claim, a test for trials in which the real database violates the claim too.
EXCUSED: dict[tuple[str, str], Callable[[FinishedTrial], bool]] = {
    ("patroni", "converges"): _one_timeline_twice,
    ("mysql", "no-lost-writes"): _only_an_outdated_primary_is_left,
    ("mysql", "keeps-acknowledged"): _only_an_outdated_primary_is_left,
}


class Promises:
    """The guarantees of a policy with given settings.

    The attributes `line` (the rung's name) and `claims` apply to a cluster of the default size.
    """

    def __init__(self, policy: type[Replica], given: Mapping[str, Any]) -> None:
        settings = settings_of(policy, dict(given))
        rungs = [rung for rung in RUNGS if rung.policy == policy.name]
        self.policy = policy.name
        self.transacts = isinstance(settings, SessionSettings)
        self.nearest = PromiseEntry("", {"": STRICTEST})
        if rungs:
            names = {name for rung in rungs for name in rung.settings}
            rung = min(rungs, key=lambda it: _differences(policy, settings, it.settings, names))
            self.nearest = LINES[rung.name]
        self.line, self.claims, *_ = self._line(settings, Scenario().nodes)

    def _line(self, settings: Settings, nodes: int) -> PromiseEntry:
        adjusted = BY_SETTINGS.get(self.policy)
        return self.nearest if adjusted is None else adjusted(self.nearest, settings, nodes)

    @property
    def kinds(self) -> tuple[str, ...]:
        """The kinds of fault that a search injects by default for this policy."""
        excluded = {*WHERE_NAMED, *LEFT_OUT.get(self.policy, ()), *LEFT_OUT.get(self.line, ())}
        return tuple(kind for kind in FAULTS if kind not in excluded)

    def of(self, scenario: Scenario) -> tuple[str, ...]:
        """Return the claims that must hold in a scenario, given the weakest guarantee of its
        faults.

        The claims whose violations are most informative come first.
        """
        line = self._line(scenario.policy_settings, scenario.nodes)
        groups = _groups(scenario, line.hosts or majority(scenario.nodes))
        guarantees = [line.claims.get(group) or line.claims[""] for group in groups]
        weakest = max(guarantees, key=lambda claim: _rank(claim.level)).level
        level = (weakest,) if weakest in CLAIMS else ()
        if self.policy == "cassandra" and scenario.workload.update_share:
            level = ()  # Lightweight transactions are not ordered with respect to plain writes.
        early = any(fault.at_us < line.from_us for fault in scenario.faults)
        keeps = not early and not any(claim.loses for claim in guarantees)
        if scenario.transactions:
            return _of_transactions(scenario, weakest, keeps)
        lossless: tuple[str, ...] = ()
        if keeps:
            kept = ("no-lost-writes", "fresh-in-the-end")
            lossless = kept if weakest != "none" else ("keeps-acknowledged",)
        agree = ("converges",) if weakest != "none" or line.agrees else ()
        order = ("one-order",) if self.policy in ORDERED else ()
        terms = ("one-leader-a-term",) if self.policy == "etcd" else ()
        held = (*level, *lossless, *agree) if weakest in BY_TIME else (*agree, *lossless, *level)
        majority_ = ("answers-with-a-majority",) if self.for_good else ()
        claims = (*terms, *order, *held, *self._locks(scenario), *ALWAYS, *majority_)
        unclaimed = (*line.unclaimed, *UNCLAIMED.get(line.name or self.policy, ()))
        if groups & {"crash", "power"}:
            unclaimed += UNCLAIMED_RESTARTED.get(line.name or self.policy, ())
        if "no-lost-writes" in claims and "no-lost-writes" in unclaimed and line.name == "mongodb":
            claims += ("keeps-acknowledged",)
        return tuple(name for name in claims if name not in unclaimed)

    def excuses(self, claim: str, ended: FinishedTrial) -> bool:
        """Return whether the real database would also violate the claim in this trial."""
        excused = EXCUSED.get((self.policy, claim))
        return excused is not None and excused(ended)

    def _locks(self, scenario: Scenario) -> tuple[str, ...]:
        if not self.has_locks or not any(ask.f == "acquire" for ask in scenario.requests):
            return ()
        usual = (scenario.link_used, scenario.storage) == (link_preset("lan"), disk_preset("ssd"))
        in_time = usual and IN_TIME.issuperset(fault.kind for fault in scenario.faults)
        return ("one-holder", "fenced") if in_time else ("fenced",)

    @property
    def has_locks(self) -> bool:
        """Whether the policy makes guarantees about locks."""
        return self.policy in WITH_LOCKS

    @property
    def for_good(self) -> bool:
        """Whether the policy stays available if a minority of nodes never recovers."""
        return self.policy in WITH_A_MAJORITY


def _of_transactions(scenario: Scenario, level: str, lossless: bool) -> tuple[str, ...]:
    """Return the claims for a workload of transactions (PostgreSQL 15 manual, section 13.2).

    Under read committed, an application that reads and then writes can lose updates. A failover may
    lose transactions, but never a part of one.
    """
    weak = weakest_isolation(scenario) in ("read-uncommitted", "read-committed")
    careless = scenario.transactions.get("style", "read_then_write") == "read_then_write"
    money = () if weak and careless else ("keeps-the-money",)
    one_copy = ("isolated",) if level == "linearizable" else ()
    return (*money, *one_copy, *(("keeps-acknowledged",) if lossless else ()))


def _rank(level: str) -> int:
    return LEVELS.index(level) if level in LEVELS else len(LEVELS)


def _groups(scenario: Scenario, enough: int) -> set[str]:
    """Return the fault groups of a scenario, which always include "healthy".

    A crash of all hosts at once is in the group "power" instead of "crash". If at least `enough`
    hosts crash in separate faults, both groups apply.
    """
    nodes, dead = scenario.nodes, 0
    groups = {"healthy"}
    for fault in scenario.faults:
        hosts = len(fault.nodes) or 1 if fault.kind == "crash-host" else 0
        dead += hosts
        groups.add("power" if hosts == nodes > 1 else GROUPS.get(fault.kind, ""))
    return groups | ({"power"} if dead >= enough else set())


def _differences(
    policy: type[Replica], settings: Settings, known: Mapping[str, Any], names: Iterable[str]
) -> int:
    """Count the settings in `names` on which a rung differs from `settings`, except durations."""
    theirs = settings_of(policy, dict(known))
    return sum(
        getattr(settings, name) != getattr(theirs, name)
        for name in names
        if hasattr(settings, name)
    )
