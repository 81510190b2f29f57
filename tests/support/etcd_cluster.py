"""Build small etcd clusters over a fake link, and inspect their state."""

from typing import Any

from capray.policies.etcd.raft import Raft
from capray.policies.etcd.raft_messages import NONE, AppendResponse, Entry, Persisted, VoteResponse
from capray.policies.etcd.replica import Etcd
from capray.policies.etcd.settings import EtcdSettings
from capray.replica import SEND, SEND_ON
from capray.replica.random_streams import Stream
from capray.replica.testing import FakeLink
from capray.scenario.scenario import Scenario
from support.contention import contended


def entries(*terms: int) -> tuple[Entry, ...]:
    """Return one log entry for each of the given terms."""
    return tuple(Entry(term, 1, i, "x", f"{term}.{i}") for i, term in enumerate(terms))


def campaigning_member(nodes: int, **settings: Any) -> Etcd:
    """Return node 0 just after its election timeout has expired, with its disk writes completed."""
    member = standalone_member(nodes, **settings)
    member.raft.elapsed = member.raft.timeout
    member.on_timer((member.ready.on_ticker,))
    drain_messages(member)
    return member


def elected_leader(nodes: int, **settings: Any) -> Etcd:
    """Return node 0 as the elected leader, with its first entry on all disks and committed."""
    member = campaigning_member(nodes, **settings)
    for node in range(nodes):
        member.on_message(node, VoteResponse(1, False))
    drain_messages(member)
    for node in range(1, nodes):
        member.on_message(node, AppendResponse(1, 1))
    drain_messages(member)
    assert member.raft.state == "leader" and member.raft.commit == 1
    return member


S = 1_000_000
EMPTY_ENTRY = Entry(1, NONE, 0, "", None)


def cluster(nodes: int = 3, policy: type[Etcd] = Etcd, seed: int = 0, **settings: Any) -> FakeLink:
    """Return a cluster that has run for 3 s, which is long enough to elect a leader."""
    link = FakeLink(policy, nodes=nodes, settings=EtcdSettings(**settings), seed=seed)
    link.run_for(3 * S)
    return link


def leader(link: FakeLink, among: list[int] | None = None) -> int:
    """Return the running leader with the highest term, optionally only from the nodes `among`."""
    return max(
        (
            n
            for n in among or range(link.nodes)
            if link.is_up(n) and link.replica(n).raft.state == "leader"
        ),
        key=lambda n: link.replica(n).raft.term,
    )


def other_nodes(link: FakeLink, *nodes: int) -> list[int]:
    """Return all nodes except the given ones."""
    return [n for n in range(link.nodes) if n not in nodes]


def standalone_member(nodes: int = 3, policy: type[Etcd] = Etcd, **settings: Any) -> Etcd:
    """Return node 0, started without a network, so that a test can call its handlers directly."""
    # The tests deliver the paper's messages by hand, and the paper has no pre-vote.
    settings = settings if "version" in settings else {"pre_vote": False, **settings}
    member = policy(0, nodes, EtcdSettings(**settings), Stream(0, "replica", 0))
    member.on_start()
    drain_messages(member)
    return member


def drain_messages(member: Etcd) -> list[tuple[int, Any]]:
    """Remove the member's pending effects, and return its messages as (destination, message).

    Disk writes complete immediately, so the result includes the messages that waited for them.
    """
    messages = []
    while member.effects:
        effects, member.effects = member.effects, []
        for _, to, message, *_ in (effect for effect in effects if effect[0] in (SEND, SEND_ON)):
            if isinstance(message, Persisted):
                member.on_message(to, message)
            else:
                messages.append((to, message))
    return messages


def scenario(
    policy: str = "capray.policies.etcd.replica:Etcd",
    faults: tuple[dict[str, Any], ...] = (),
    **overrides: Any,
) -> Scenario:
    """Return a scenario of 22 s with five nodes. Keyword arguments override its fields."""
    return contended(
        {
            "policy": policy,
            "nodes": 5,
            "duration": "22s",
            "workload": {"rate": 8, "keys": 2},
            "faults": list(faults),
            "disk": "fsync-2ms",
            **overrides,
        }
    )


class CommitsOnTwo(Etcd):
    """A deliberately broken etcd whose commit quorum and election quorum need not intersect.

    Two of five nodes suffice to commit an entry and to keep a leader, and three elect a new one.
    """

    class RAFT(Raft):
        def __init__(self, *arguments: Any) -> None:
            super().__init__(*arguments)
            self.quorum = 2

        def maybe_commit(self, index: int) -> bool:
            agreed = sorted(self.matches.values())[-2]
            if agreed <= self.commit or self.log.term(agreed) != self.term:
                return False
            self.commit_to(agreed)
            return True


LEADER_IN_MINORITY: tuple[dict[str, Any], ...] = (
    {"shape": "leader-minority", "at": "4s", "for": "8s"},
)
