"""Build small etcd clusters over a fake link, and inspect their state."""

from __future__ import annotations

from typing import Any

from capray.policies.etcd.raft import Raft
from capray.policies.etcd.raft_messages import NONE, AppendResponse, Entry, Persisted, VoteResponse
from capray.policies.etcd.replica import Etcd
from capray.policies.etcd.settings import EtcdSettings
from capray.replica import SEND, SEND_ON
from capray.replica.random_streams import Stream
from capray.replica.testing import FakeLink
from capray.scenario.scenario import Scenario, from_dict


def entries(*terms: int) -> tuple[Entry, ...]:
    return tuple(Entry(term, 1, i, "x", f"{term}.{i}") for i, term in enumerate(terms))


def standing(nodes: int, **given: Any) -> Etcd:
    """Node 0, whose time has passed; what its disk says it hears at once."""
    member = alone(nodes, **given)
    member.raft.elapsed = member.raft.timeout
    member.on_timer((member.ready.on_ticker,))
    sent(member)
    return member


def leading(nodes: int, **given: Any) -> Etcd:
    """Node 0, elected by a majority, with its first entry on all disks and committed."""
    member = standing(nodes, **given)
    for node in range(nodes):
        member.on_message(node, VoteResponse(1, False))
    sent(member)
    for node in range(1, nodes):
        member.on_message(node, AppendResponse(1, 1))
    sent(member)
    assert member.raft.state == "leader" and member.raft.commit == 1
    return member


S = 1_000_000
EMPTY = Entry(1, NONE, 0, "", None)


def cluster(nodes: int = 3, policy: type[Etcd] = Etcd, seed: int = 0, **given: Any) -> FakeLink:
    """A cluster that has a leader and has settled."""
    link = FakeLink(policy, nodes=nodes, settings=EtcdSettings(**given), seed=seed)
    link.run_for(3 * S)
    return link


def leader(link: FakeLink, among: list[int] | None = None) -> int:
    """The node that leads the highest term."""
    return max(
        (
            n
            for n in among or range(link.nodes)
            if link.is_up(n) and link.replica(n).raft.state == "leader"
        ),
        key=lambda n: link.replica(n).raft.term,
    )


def others(link: FakeLink, *nodes: int) -> list[int]:
    return [n for n in range(link.nodes) if n not in nodes]


def alone(nodes: int = 3, policy: type[Etcd] = Etcd, **given: Any) -> Etcd:
    """One member, driven by hand."""
    member = policy(0, nodes, EtcdSettings(**given), Stream(0, "replica", 0))
    member.on_start()
    sent(member)
    return member


def sent(member: Etcd) -> list[tuple[int, Any]]:
    """What it has sent to others since it was last asked; its disk is quick."""
    said = []
    while member.effects:
        effects, member.effects = member.effects, []
        for _, to, message, *_ in (effect for effect in effects if effect[0] in (SEND, SEND_ON)):
            if isinstance(message, Persisted):
                member.on_message(to, message)
            else:
                said.append((to, message))
    return said


def scenario(
    policy: str = "capray.policies.etcd.replica:Etcd",
    faults: tuple[dict[str, Any], ...] = (),
    **given: Any,
) -> Scenario:
    return from_dict(
        {
            "policy": policy,
            "nodes": 5,
            "duration": "22s",
            "workload": {"rate": 8, "keys": 2},
            "faults": list(faults),
            "disk": "fsync-2ms",
            **given,
        }
    )


class CommitsOnTwo(Etcd):
    """Two of five commit, and keep a leader in office; three elect: these quorums need not
    intersect."""

    class RAFT(Raft):
        def __init__(self, *given: Any) -> None:
            super().__init__(*given)
            self.quorum = 2

        def maybe_commit(self, index: int) -> bool:
            agreed = sorted(self.matches.values())[-2]
            if agreed <= self.commit or self.log.term(agreed) != self.term:
                return False
            self.commit_to(agreed)
            return True


SPLIT: tuple[dict[str, Any], ...] = ({"shape": "leader-minority", "at": "4s", "for": "8s"},)
