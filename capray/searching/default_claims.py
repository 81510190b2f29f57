"""What the stores of the table promise, under which faults: what `capray search` looks for where
nobody names a claim.

Decides: which claims a schedule is held against.
May not know: how schedules are drawn.
The levels, with their sources, are those of capray.guarantees.documented.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from capray.guarantees.documented import RUNGS, Claim
from capray.guarantees.trial_levels import LEVELS
from capray.policies.cassandra.settings import SERIAL_LEVELS
from capray.policies.common.ring import block_for
from capray.policies.common.transactions.settings import SessionSettings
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
# which of the study's groups a kind of fault belongs to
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
# Kinds of faults under which a policy, or a line of the ladder, promises nothing of what is asked
# here, and why.
LEFT_OUT = {
    # the age of a transaction is a time of day, and the younger one dies
    "write-all": ("clock",),
    # Sentinel stops acting for 30 s when the time of day jumps (TILT)
    "redis": ("clock",),
    # with internode_timeout a node drops what is too old by its own time of day
    "cassandra": ("clock",),
    # Who wanted to lead while another's disk was full has accepted an epoch that nobody else has, and
    # follows no leader of an older one (Learner.registerWithLeader: "Leaders epoch ... is less than
    # accepted epoch"): it is out until the next election.
    "zookeeper": ("disk-full",),
    # hints that are not yet written go with their host, and then only a repair helps
    "cassandra ONE": ("crash", "power", "disk-full"),
}
# what holds only where something brings a replica the writes that it has missed
MENDED = ("eventual", "converges", "fresh-in-the-end")
# Claims that a line does not make, and why.
UNCLAIMED = {
    # proposers outbid each other where many ask at once
    "cassandra SERIAL": ("answers", "clocks-end-nothing"),
    # as above; what a quorum has is read all the same
    "cassandra QUORUM": ("converges",),
    "cassandra QUORUM, no read repair": ("converges",),
    # a read tells nobody what it found: who has missed it does so for ever, and it may yet be lost
    "abd, no write-back": ("converges", "no-lost-writes"),
    # a read with the concern "local" may see what is rolled back
    "mongodb": ("no-lost-writes",),
    # replicas keep siblings, of which clients see the one with the latest time
    "dynamo, last write wins": ("tells-the-record",),
    # a partition is made for its first record, and a follower that asks for it too early waits for a
    # second
    "kafka": ("answers",),
}
# Claims that a policy does not make where servers of it have restarted, and why.
UNCLAIMED_RESTARTED = {
    # Who dies while it asks for promises has given itself one that perhaps nobody else has given. Once
    # another leads with a lower ballot, it follows nobody until the next election
    # (ballot_leader_election.rs, check_takeover: "all_neighbors_unhappy").
    "omnipaxos": ("answers", "answers-with-a-majority", "converges"),
    # as in LEFT_OUT, for who asks for such faults
    "cassandra ONE": MENDED,
}
# whose replicas apply what is committed, and nothing else
ORDERED = ("etcd", "omnipaxos", "zookeeper", "write-all", "abd")
# who goes on as long as a majority is up
WITH_A_MAJORITY = ("etcd", "omnipaxos", "abd", "zookeeper")
# whose locks are leases or sessions with tokens that grow. Their holders know in time that they are
# gone, unless an answer is late or a machine stands still.
WITH_LOCKS = ("etcd", "zookeeper")
IN_TIME = {"partition", "crash-process", "crash-host"}
BY_TIME = ("linearizable", "regular")  # levels whose complaint is one read, and what it missed
ALWAYS = ("answers", "clocks-end-nothing", "tells-the-record")


class PromiseEntry(NamedTuple):
    """What is promised of some settings: a line of the ladder, or one like it.

    `claims`: by the group of faults, "" for all others. `agrees`: replicas agree in the end also
    where no level is promised. `unclaimed`: what the settings give up. `hosts`: so many hosts that
    lose their power may take acknowledged writes with them; 0: a majority. `from_us`: it may lose
    writes where a fault comes before then."""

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
    """Kafka documentation, Replication and Producer Configs. It leaves its log to the page cache:
    what the last replicas in sync lose with their power is gone, and one host may be all of them."""
    loses = _losing("Kafka documentation, Replication")
    if settings.acks != "all" or settings.unclean_leader_election_enable:
        return PromiseEntry("kafka", {"": loses}, hosts=1)
    # without idempotence what is sent again may be there twice
    kept = STRICTEST if settings.enable_idempotence else Claim("none", "Producer Configs")
    return PromiseEntry("kafka", {"": kept, "power": loses}, hosts=1)


def _patroni(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Patroni documentation, Replication modes. A failover loses what the old primary alone had.
    With synchronous_mode that was not acknowledged, but is visible once its client has given it up.
    That mode begins once the first leader has named a standby, within two turns: until then
    anybody may be promoted. An old primary follows only where it is rewound."""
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
    """PostgreSQL 15 manual, 20.5.1 and 30.4: what a commit waits for."""
    loses, commit = _losing("PostgreSQL 15 manual, synchronous_commit"), settings.synchronous_commit
    claims = dict(line.claims)
    if commit in ("off", "local", "remote_write") and claims[""].level == "none":
        claims[""] = loses
    if commit == "off":
        claims |= {"crash": loses, "power": loses}
    return line._replace(claims=claims)


def _cassandra(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """Cassandra 5.0 documentation, Dynamo: a read meets a write where R + W > N. Reads meet one
    another where they repair, and 2 R > N. A host that loses its power before its log is synced is
    one of the W no more."""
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
    """DeCandia et al., section 4.7: what hints miss, anti-entropy brings."""
    mends = 0 < settings.anti_entropy_interval_us <= SETTLED_US
    return line if mends else line._replace(unclaimed=MENDED)


def _mongodb(line: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
    """MongoDB manual 8.0, Write Concern and Read Preference."""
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

    A group can lose its majority for good, and replicas can stop reconnecting. Convergence and
    responses in the end are therefore promised only if replicas retry quickly and without limit."""
    mode, reads_primary = settings.replication, settings.routing == "primary"
    stalls = ("converges", "answers", "eventual")
    if mode == "group":
        is_before = settings.group_replication_consistency in ("BEFORE", "BEFORE_AND_AFTER")
        return LINES["mysql group BEFORE" if is_before else "mysql group"]._replace(
            unclaimed=stalls
        )
    if mode != "none" and settings.promote_after_us:
        return LINES["mysql semisync, failover"]._replace(unclaimed=stalls)
    claim = STRICTEST if reads_primary else Claim("none", "reads at a replica")
    retry_us = 2 * settings.replica_net_timeout_us + settings.source_connect_retry_us
    recovers = mode == "none" or (
        nodes > 1 and not settings.source_retry_count and retry_us < SETTLED_US
    )
    return PromiseEntry(
        "mysql", {"": claim}, unclaimed=() if recovers else (*stalls, "fresh-in-the-end")
    )


# a policy -> its line, from the ladder's that is most like its settings, these, and the nodes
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
    """Whether two promotions got one timeline's number: a standby that has not heard of the first
    numbers its own alike. Patroni rewinds nobody who is on the primary's timeline, or below its
    fork (postgresql/rewind.py, _check_timeline_and_lsn)."""
    journals = [node.disk.journal for node in ended.trial.nodes]
    begun = [record[1] for journal in journals for record in journal if record[0] == "promoted"]
    return len(set(begun)) < len(begun)


# a policy and a claim -> whether a trial took a course in which the real store breaks it, too
EXCUSED: dict[tuple[str, str], Callable[[FinishedTrial], bool]] = {
    ("patroni", "converges"): _one_timeline_twice,
}


class Promises:
    """What a policy promises with these settings. `line` and `claims` are those of the usual
    cluster."""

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
        """The kinds of faults under which it promises something."""
        out = {*WHERE_NAMED, *LEFT_OUT.get(self.policy, ()), *LEFT_OUT.get(self.line, ())}
        return tuple(kind for kind in FAULTS if kind not in out)

    def of(self, scenario: Scenario) -> tuple[str, ...]:
        """The claims that must hold of a schedule: the weakest under any of its faults. Those come
        first whose complaints show most."""
        line = self._line(scenario.policy_settings, scenario.nodes)
        groups = _groups(scenario, line.hosts or majority(scenario.nodes))
        made = [line.claims.get(group) or line.claims[""] for group in groups]
        weakest = max(made, key=lambda claim: _rank(claim.level)).level
        level = (weakest,) if weakest in CLAIMS else ()
        if self.policy == "cassandra" and scenario.workload.update_share:
            level = ()  # lightweight transactions and plain writes are not ordered with each other
        early = any(fault.at_us < line.from_us for fault in scenario.faults)
        keeps = not early and not any(claim.loses for claim in made)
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
        return tuple(one for one in claims if one not in unclaimed)

    def excuses(self, claim: str, ended: FinishedTrial) -> bool:
        """Whether a promise does not cover what happened in a trial."""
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
        """Whether it promises something of locks."""
        return self.policy in WITH_LOCKS

    @property
    def for_good(self) -> bool:
        """Whether it promises to go on where a minority never comes back."""
        return self.policy in WITH_A_MAJORITY


def _of_transactions(scenario: Scenario, level: str, lossless: bool) -> tuple[str, ...]:
    """PostgreSQL 15 manual, 13.2. Under read committed what is read and then written may be written
    over; a failover keeps whole transactions, if not all."""
    weak = weakest_isolation(scenario) in ("read-uncommitted", "read-committed")
    careless = scenario.transactions.get("style", "read_then_write") == "read_then_write"
    money = () if weak and careless else ("keeps-the-money",)
    one_copy = ("isolated",) if level == "linearizable" else ()
    return (*money, *one_copy, *(("keeps-acknowledged",) if lossless else ()))


def _rank(level: str) -> int:
    return LEVELS.index(level) if level in LEVELS else len(LEVELS)


def _groups(scenario: Scenario, enough: int) -> set[str]:
    """The study's groups of a schedule's faults. Where all hosts die at once, that is a loss of power;
    where `enough` may have lost their memory one by one, it is both."""
    nodes, dead = scenario.nodes, 0
    found = {"healthy"}
    for fault in scenario.faults:
        hosts = len(fault.nodes) or 1 if fault.kind == "crash-host" else 0
        dead += hosts
        found.add("power" if hosts == nodes > 1 else GROUPS.get(fault.kind, ""))
    return found | ({"power"} if dead >= enough else set())


def _differences(
    policy: type[Replica], settings: Settings, known: Mapping[str, Any], names: Iterable[str]
) -> int:
    """In how many settings a line of the table differs from these; times do not count."""
    theirs = settings_of(policy, dict(known))
    return sum(
        getattr(settings, name) != getattr(theirs, name)
        for name in names
        if hasattr(settings, name)
    )
