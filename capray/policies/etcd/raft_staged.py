"""A prepared Raft cluster that reproduces the published measurements of election time.

The experiment is from section 9.3 and figure 16 of the extended Raft paper (Ongaro and Ousterhout,
ATC 2014), and sections 9.2 to 9.4 of Ongaro's thesis. Apart from their initial state, the followers
are ordinary etcd members.

Node 0 leads term 1. Some followers lack its second entry and therefore cannot win an election. As
in the paper, the leader sends one heartbeat to all followers at once and then does nothing more. At
a random time within one heartbeat interval, it announces the role `doomed`. The scenario's fault
(`kind = crash-host`, `on_role = doomed`) then kills the leader one lookahead later. The interval is
shifted by `heard_after`, so that on average it begins when the heartbeats arrive.
"""

from typing import Any, ClassVar, Literal

from capray.policies.etcd.raft_messages import NONE, Entry, HardState, Heartbeat
from capray.policies.etcd.replica import Etcd
from capray.policies.etcd.settings import EtcdSettings, Whole
from capray.replica import Request

OLD_LEADER = 0


class StagedSettings(EtcdSettings, frozen=True, kw_only=True):
    """The additional settings of the prepared election experiment.

    heard_after: The mean time by which the last heartbeats exceed the minimum latency. The
        heartbeat interval in which the leader dies begins this much later. The default is 0.5 ms,
        which is half the range of the one-way latency of 2 to 3 ms used for figure 16 of the Raft
        paper.
    version: The etcd release to model. The default is 3.4, which has no pre-vote, as in the paper.
    """

    version: Literal["3.4", "3.5", "3.6"] = "3.4"
    heard_after_us: Whole = 500


class Staged(Etcd):
    """A member of the prepared Raft cluster, in which the last half of the followers lag behind."""

    claims = (
        "This policy starts an etcd cluster just before its leader crashes. It measures election "
        "time and serves no clients (Raft paper, ATC 2014, figure 16)."
    )
    datagrams = True  # the published simulation may reorder messages
    Settings = StagedSettings  # type: ignore[assignment]  # Its `version` is keyword-only.
    settings: StagedSettings
    uneven: ClassVar[bool] = True

    def on_start(self) -> None:
        entries = 1 if self.uneven and self.node >= self.nodes - (self.nodes - 1) // 2 else 2
        raft = self.raft
        raft.log.append([Entry(1, NONE, 0, "", None)] * entries)
        raft.stable = entries
        raft.term, raft.vote = raft.saved_term, raft.saved_vote = 1, OLD_LEADER
        self.persist(HardState(1, OLD_LEADER), sync=False)
        self.streams.start(whole=True)
        raft.lead = self.ready.known_lead = OLD_LEADER
        raft.start_clock()
        if self.node == OLD_LEADER:
            self.cancel_later(raft.on_election_timer)
            for peer in raft.peers:
                self.streams.post(peer, Heartbeat(1, 0, NONE, 0))
            within = self.stream.below(self.settings.heartbeat_interval_us)
            self.set_timer("doom", self.settings.heard_after_us + within)

    def on_message(self, src: int, message: Any) -> None:
        if self.node != OLD_LEADER:
            super().on_message(src, message)

    def on_request(self, request: Request) -> None:
        """Ignore client requests, because this experiment measures only elections."""

    def on_timer(self, name: Any) -> None:
        if self.node != OLD_LEADER:
            super().on_timer(name)
        elif name == "doom":
            self.role("doomed")


class StagedAlike(Staged):
    """A prepared Raft cluster with identical logs, in which any follower can win (thesis, 9.2)."""

    uneven = False
