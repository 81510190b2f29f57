"""What the stores of the table promise, under which faults: what `capray search` looks for where
nobody names a claim.

Decides: which claims a schedule is held against.
May not know: how schedules are drawn.
The levels, with their sources, are those of the ladder's study (studies/ladder/claims.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from capray.replica.messages import Settings
from capray.replica.replica import Replica, majority
from capray.scenario.scenario import Scenario
from capray.scenario.settings import settings_of
from capray.searching.claims import CLAIMS
from capray.searching.draw import FAULTS, WHERE_NAMED
from capray.studies.ladder.claims import RUNGS, Claim
from capray.studies.ladder.trial import LEVELS

STRICTEST = Claim("linearizable", "what nobody says otherwise")
# Policies that are no line of the study: the groups of faults under which they promise less.
LESS = {
    # A failover loses what the old primary alone had. With synchronous_mode that was not acknowledged,
    # but is visible once its client has given it up.
    "patroni": {
        "": Claim("none", "Patroni documentation, Replication modes", loses=True),
        "healthy": STRICTEST,
    },
    # It leaves its log to the page cache: what the last replicas in sync lose with their power is gone,
    # and one host may be all of them.
    "kafka": {
        "": STRICTEST,
        "power": Claim("none", "Kafka documentation, Replication", loses=True),
    },
}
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
    "cassandra ANY": ("crash", "power", "disk-full"),
}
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
}
# whose replicas apply what is committed, and nothing else
ORDERED = ("etcd", "omnipaxos", "zookeeper", "write-all")
# who goes on as long as a majority is up
WITH_A_MAJORITY = ("etcd", "omnipaxos", "abd", "zookeeper")
ALWAYS = ("answers", "clocks-end-nothing", "tells-the-record")


class Promises:
    """What a policy promises with these settings."""

    def __init__(self, policy: type[Replica], given: Mapping[str, Any]) -> None:
        settings = settings_of(policy, dict(given))
        rungs = [rung for rung in RUNGS if rung.policy == policy.name]
        self.policy = policy.name
        self.line = ""  # of the ladder: the one whose settings are most like these
        self.claims: Mapping[str, Claim] = LESS.get(policy.name, {"": STRICTEST})
        if rungs:
            names = {name for rung in rungs for name in rung.settings}
            nearest = min(
                rungs, key=lambda rung: _differences(policy, settings, rung.settings, names)
            )
            self.line, self.claims = nearest.name, nearest.claims

    @property
    def kinds(self) -> tuple[str, ...]:
        """The kinds of faults under which it promises something."""
        out = {*WHERE_NAMED, *LEFT_OUT.get(self.policy, ()), *LEFT_OUT.get(self.line, ())}
        return tuple(kind for kind in FAULTS if kind not in out)

    def of(self, scenario: Scenario) -> tuple[str, ...]:
        """The claims that must hold of a schedule: the weakest under any of its faults."""
        groups = _groups(scenario)
        made = [self._under(group) for group in groups]
        weakest = max(made, key=lambda claim: _rank(claim.level))
        level = () if weakest.level not in CLAIMS else (weakest.level,)
        if self.policy == "cassandra" and scenario.workload.update_share:
            level = ()  # lightweight transactions and plain writes are not ordered with each other
        lossless: tuple[str, ...] = ()
        if weakest.level != "none" and not any(claim.loses for claim in made):
            lossless = ("no-lost-writes", "fresh-in-the-end")
        agree = ("converges",) if weakest.level != "none" else ()
        order = ("one-order",) if self.policy in ORDERED else ()
        terms = ("one-leader-a-term",) if self.policy == "etcd" else ()
        majority = ("answers-with-a-majority",) if self.for_good else ()
        claims = (*terms, *order, *level, *lossless, *agree, *ALWAYS, *majority)
        unclaimed = UNCLAIMED.get(self.line or self.policy, ())
        if groups & {"crash", "power"}:
            unclaimed += UNCLAIMED_RESTARTED.get(self.policy, ())
        return tuple(one for one in claims if one not in unclaimed)

    @property
    def for_good(self) -> bool:
        """Whether it promises to go on where a minority never comes back."""
        return self.policy in WITH_A_MAJORITY

    def _under(self, group: str) -> Claim:
        return self.claims.get(group) or self.claims[""]


def _rank(level: str) -> int:
    return LEVELS.index(level) if level in LEVELS else len(LEVELS)


def _groups(scenario: Scenario) -> set[str]:
    """The study's groups of a schedule's faults. Where all hosts die at once, that is a loss of power;
    where a majority may have lost its memory one by one, it is both."""
    nodes, dead = scenario.nodes, 0
    found = {"healthy"}
    for fault in scenario.faults:
        hosts = len(fault.nodes) or 1 if fault.kind == "crash-host" else 0
        dead += hosts
        found.add("power" if hosts == nodes > 1 else GROUPS.get(fault.kind, ""))
    enough = 1 if scenario.policy == "kafka" else majority(nodes)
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
