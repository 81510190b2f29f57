"""The protocol rules that explain each outcome of the study of partial partitions.

`RULES` maps a configuration's name and a partition topology to the explanation that the report of
`partial_partitions.py` shows.
"""

from itertools import product

# The names of the configurations, which are part of the trials' labels.
RAFT, PRE_VOTE = "Raft", "Raft, pre-vote"
CHECK_QUORUM, BOTH = "Raft, check-quorum (etcd 3.4)", "Raft, both (etcd 3.5)"
OMNI, PAPER = "Omni-Paxos", "Omni-Paxos, the paper's election"
ZAB, SENTINEL, POSTGRES = "ZooKeeper", "Redis, Sentinel", "PostgreSQL, repmgr"

# The protocol rules that decide each outcome. An entry applies to every combination of its
# configurations and topologies, and the entries for one combination are joined in order.
_RULES = (
    (
        (OMNI, PAPER),
        ("quorum-loss", "hanging-leader"),
        (
            "A leader that cannot reach a majority says so in its heartbeats. A server that can reach "
            "a majority then raises its ballot (Omni-Paxos, ballot leader election)."
        ),
    ),
    (
        (OMNI, PAPER),
        ("constrained-election",),
        (
            "A candidate's log need not be as recent as the logs of its voters. The hub becomes the "
            "leader and adopts the newest log among the promises of a majority (Omni-Paxos, Prepare)."
        ),
    ),
    (
        (OMNI,),
        ("chain",),
        (
            "The end node that cannot reach the leader learns that the middle node still follows that "
            "leader, and starts no election (Omni-Paxos 0.2.2). The end node's clients are not served."
        ),
    ),
    (
        (PAPER,),
        ("chain",),
        (
            "The end node that cannot reach the leader starts one election and wins. Heartbeats do not "
            "carry other servers' ballots, so the old leader never learns of the new ballot and starts "
            "no election (Omni-Paxos, ballot leader election)."
        ),
    ),
    (
        (OMNI,),
        ("hanging-followers",),
        (
            "The leader keeps its majority. A server that cannot reach the leader learns that other "
            "servers still follow it (Omni-Paxos 0.2.2)."
        ),
    ),
    (
        (PAPER,),
        ("hanging-followers",),
        (
            "A server that cannot reach the leader cannot reach a majority either, so it starts no "
            "election (Omni-Paxos, ballot leader election)."
        ),
    ),
    (
        (RAFT,),
        ("quorum-loss", "chain", "hanging-leader", "hanging-followers"),
        (
            "A server that cannot reach the leader increases its term. A common neighbour adopts that "
            "term and deposes the leader (Raft, 5.1)."
        ),
    ),
    ((RAFT,), ("quorum-loss",), "Only the hub can then win an election."),
    (
        (RAFT, PRE_VOTE, CHECK_QUORUM, BOTH),
        ("constrained-election",),
        (
            "Only the hub reaches a majority, but a voter rejects a candidate whose log is behind its "
            "own log (Raft, 5.4.1)."
        ),
    ),
    (
        (RAFT,),
        ("chain",),
        "The elections end when the middle node wins, because both end nodes can reach it.",
    ),
    (
        (RAFT,),
        ("hanging-followers",),
        "No leader can reach both hanging servers, so the elections never end.",
    ),
    (
        (PRE_VOTE,),
        ("quorum-loss",),
        (
            "A server that cannot reach the leader gets only two of five pre-votes, so it may not "
            "increase its term (etcd's PreVote; Raft thesis, 9.6). The hub hears the leader and never "
            "starts an election, and the leader never steps down."
        ),
    ),
    (
        (PRE_VOTE,),
        ("chain",),
        (
            "The end node that cannot reach the leader asks for a pre-vote. The middle node rejects "
            "the request because its own log is newer (etcd's PreVote; Raft thesis, 9.6)."
        ),
    ),
    (
        (PRE_VOTE,),
        ("hanging-leader",),
        (
            "The hub keeps accepting the old leader's entries, so its log is newer than the logs of "
            "its neighbours. It denies them the third pre-vote (etcd's PreVote), and it never starts "
            "an election itself."
        ),
    ),
    (
        (PRE_VOTE,),
        ("hanging-followers",),
        (
            "A hanging server gets only two of five pre-votes, so it may not increase its term "
            "(etcd's PreVote)."
        ),
    ),
    (
        (CHECK_QUORUM, BOTH),
        ("quorum-loss", "hanging-leader"),
        (
            "A leader steps down if no majority has responded for an election timeout "
            "(etcd's CheckQuorum)."
        ),
    ),
    (
        (CHECK_QUORUM, BOTH),
        ("chain", "hanging-followers"),
        (
            "A server that has heard from a leader within an election timeout ignores candidates "
            "(etcd's CheckQuorum; Raft thesis, 4.2.3)."
        ),
    ),
    (
        (ZAB,),
        ("quorum-loss", "constrained-election"),
        (
            "A server leads or follows only after it has itself counted a majority of equal votes, and "
            "only the hub hears from a majority (ZooKeeper's FastLeaderElection)."
        ),
    ),
    (
        (ZAB,),
        ("chain",),
        (
            "The leader keeps its majority. The server that cannot reach the leader looks for a new "
            "leader. The middle node only replies with its current leader and joins no election "
            "(FastLeaderElection). The Omni-Paxos paper reports Zab as unavailable in this topology."
        ),
    ),
    (
        (ZAB,),
        ("hanging-leader",),
        (
            "The old leader has the newest log, so the hub passes its vote on to the hub's neighbours. "
            "They elect the old leader again, but cannot reach it (FastLeaderElection)."
        ),
    ),
    (
        (ZAB,),
        ("hanging-followers",),
        (
            "The leader keeps its majority, and a new election would need a majority of equal votes "
            "(FastLeaderElection)."
        ),
    ),
    (
        (SENTINEL,),
        ("quorum-loss",),
        (
            "Two Sentinels must agree that the primary is down (quorum 2). A Sentinel that cannot "
            "reach the primary reaches only the hub's Sentinel, which still hears the primary."
        ),
    ),
    (
        (SENTINEL,),
        ("constrained-election",),
        (
            "Two Sentinels suffice to mark the primary as down (quorum 2), so the outer Sentinels also "
            "become candidates and use up the votes that the hub needs. The next attempt comes after "
            "twice failover-timeout, which is 6 min."
        ),
    ),
    (
        (SENTINEL,),
        ("chain",),
        "Only one Sentinel considers the primary down, but two must agree (quorum 2).",
    ),
    (
        (SENTINEL,),
        ("hanging-leader",),
        (
            "A majority of the Sentinels elects a new primary after down-after, which is 30 s. The "
            "writes that the old primary accepted in the meantime are lost."
        ),
    ),
    (
        (SENTINEL,),
        ("hanging-followers",),
        (
            "A Sentinel that cannot reach the primary reaches only one other Sentinel, which still "
            "hears the primary. Two Sentinels must agree that the primary is down (quorum 2)."
        ),
    ),
    (
        (POSTGRES,),
        ("quorum-loss", "constrained-election", "chain", "hanging-leader"),
        (
            "The standby cannot reach its primary. repmgr would promote it after 66 to 68 s (eight "
            "checks of 2 s and five pauses of 10 s), but the partition heals first. Until then, only "
            "the clients that reach the primary are served."
        ),
    ),
    (
        (POSTGRES,),
        ("hanging-followers",),
        (
            "The standby still reaches its primary, so repmgr does not promote it. Clients that cannot "
            "reach the primary are not served."
        ),
    ),
)
RULES: dict[tuple[str, str], str] = {}
for _policies, _shapes, _text in _RULES:
    for _place in product(_policies, _shapes):
        RULES[_place] = f"{RULES.get(_place, '')} {_text}".strip()
