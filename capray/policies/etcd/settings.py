"""The settings of the `etcd` policy: command-line flags, and constants that affect partitions.

The defaults come from server/embed/config.go, server/etcdserver/{server,raft,v3_server}.go and
server/etcdserver/api/rafthttp/peer.go of etcd 3.4 and 3.5, and from Config in etcd-io/raft.
"""

from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.errors import invalid_value
from capray.replica import Settings

Whole = Annotated[int, Meta(ge=0)]
Positive = Annotated[int, Meta(ge=1)]


class EtcdSettings(Settings, frozen=True):
    """The settings of an etcd member.

    version: The etcd release to model. The release selects the defaults of pre_vote and
        snapshot_count. Since 3.5, a follower that rejects an append tells the leader the term of
        its conflicting entry. Since 3.6, a member counts its own vote and entries only after saving
        them. The default is 3.6, the newest modelled release.
    read_consistency: Whether reads are linearizable, which uses ReadIndex, or serializable, which
        uses the local store and can be stale. The default is linearizable, as for
        RangeRequest.serializable in the etcd API.
    pre_vote: Whether a member checks that it could win an election before it raises its term
        (Ongaro's thesis, 9.6). etcd calls it --pre-vote. The default is false in 3.4 and true since
        3.5.
    check_quorum: Whether a leader steps down after an election timeout without hearing from a
        quorum. Members that have heard from a leader within that time also ignore candidates. The
        default is true, because etcd always sets CheckQuorum (etcdserver/raft.go).
    heartbeat_interval: The time between the leader's heartbeats, which is also one tick. etcd calls
        it --heartbeat-interval, and its default is 100 ms.
    election_timeout: The minimum time without a leader after which a member starts an election.
        etcd calls it --election-timeout, and its default is 1000 ms.
    election_timeout_max: The maximum election timeout. If it is set, the timeout is sampled
        uniformly from election_timeout to this value whenever the timer restarts (Raft paper, 9.3).
        The default of 0 behaves like etcd, which samples a whole number of ticks below twice
        election_timeout at each change of term or role.
    reset_timer_on_new_term: Whether any message with a higher term restarts the election timer. If
        it is false, only a leader's message or a granted vote does (Raft paper, figure 2). The
        default is true, as in reset() of etcd-io/raft.
    initial_election_tick_advance: Whether a booting member fast-forwards its election timer to 2
        ticks before election_timeout, or to 1 tick if it has no peers. etcd calls it
        --initial-election-tick-advance, and its default is true.
    read_only_option: How the leader confirms a linearizable read. With safe, it uses a round of
        heartbeats. With lease, the leader responds at once for as long as it believes that it is
        the leader. etcd-io/raft calls it ReadOnlyOption. The default is safe, which etcd always
        uses.
    snapshot_count: The number of applied entries between snapshots, after which the model
        compacts the log. etcd calls it --snapshot-count. The default of 0 selects 100000, or 10000
        since 3.6.
    snapshot_catchup_entries: The number of entries that compaction keeps for slow followers. The
        default is 5000, as in DefaultSnapshotCatchUpEntries of server.go.
    max_inflight: The maximum number of appends in flight to one follower. The default is 512, as in
        maxInflightMsgs of etcdserver/raft.go.
    max_entries: The maximum number of entries in one append. The default is 16384, which is 1 MiB
        of 64-byte entries (maxSizePerMsg in etcdserver/raft.go).
    request_timeout: How long a member waits for a write or for one ReadIndex round. The default of
        0 selects 5 s plus twice election_timeout, as in ReqTimeout of config.go.
    read_index_retry: The time after which an unanswered ReadIndex request is repeated. The default
        is 500 ms, as in readIndexRetryTime of v3_server.go.
    stream_timeout: The time without a message after which a member disconnects from a peer.
        Keepalives are sent three times as often. The default is 5 s, as in ConnReadTimeout of
        rafthttp/peer.go. Use 165 s for 3.5.0 to 3.5.36, 3.6.0 to 3.6.17 and 3.7.0 to 3.7.4, which
        lack this timeout.
    dial_timeout: The time after which an unanswered connection attempt is repeated. The default of
        0 selects 1 s plus election_timeout, as in peerDialTimeout of config.go.
    dial_retry: The pause before reconnecting to a peer that closed or refused the connection. The
        default is 100 ms, as in DialRetryFrequency of rafthttp.
    strict_reconfig_check: Whether a membership change that would endanger the quorum is rejected.
        etcd calls it --strict-reconfig-check, and its default is true.
    new_members: Whether a new member is added as a voter, or as a learner that is promoted later
        (member add --learner). The default is voter, as in etcdctl.
    initial_cluster_state: Whether a member that has lost its disk restarts as part of a new or an
        existing cluster. etcd calls it --initial-cluster-state, and its default is new.
    """

    # etcd's tuning guide recommends an election timeout of ten heartbeats and at least ten round
    # trips.
    usual: ClassVar = {
        "heartbeat_interval election_timeout": (
            "100ms 1s",
            "300ms 3s",
            "500ms 5s",
            "50ms 500ms",
            "1s 10s",
        ),
    }
    former_defaults: ClassVar = {1: {"version": "3.4"}}

    version: Literal["3.4", "3.5", "3.6"] = "3.6"
    read_consistency: Literal["linearizable", "serializable"] = "linearizable"
    pre_vote: bool | None = None
    check_quorum: bool = True
    heartbeat_interval_us: Positive = 100_000
    election_timeout_us: int = 1_000_000
    election_timeout_max_us: Whole = 0
    reset_timer_on_new_term: bool = True
    initial_election_tick_advance: bool = True
    read_only_option: Literal["safe", "lease"] = "safe"
    snapshot_count: Whole = 0
    snapshot_catchup_entries: Whole = 5000
    max_inflight: Positive = 512
    max_entries: Positive = 16_384
    request_timeout_us: Whole = 0
    read_index_retry_us: Positive = 500_000
    stream_timeout_us: Positive = 5_000_000
    dial_timeout_us: Whole = 0
    dial_retry_us: Positive = 100_000
    strict_reconfig_check: bool = True
    new_members: Literal["voter", "learner"] = "voter"
    initial_cluster_state: Literal["new", "existing"] = "new"

    @property
    def asks_first(self) -> bool:
        """Return whether pre-vote is on, which by default depends on the etcd version."""
        return self.version != "3.4" if self.pre_vote is None else self.pre_vote

    @property
    def hints_by_term(self) -> bool:
        """Return whether a rejected append carries a hint by term (findConflictByTerm, since
        3.5).
        """
        return self.version != "3.4"

    @property
    def hears_itself(self) -> bool:
        """Return whether a member counts its own vote and entries only after saving them.

        etcd-io/raft has done so since 3.6, with a message to itself (msgsAfterAppend).
        """
        return self.version == "3.6"

    @property
    def entries_between_snapshots(self) -> int:
        """Return snapshot_count, or the etcd version's default if the setting is 0."""
        return self.snapshot_count or (10_000 if self.version == "3.6" else 100_000)

    @property
    def patience_us(self) -> int:
        """Return how long a member waits for a write or a ReadIndex round, in microseconds."""
        return self.request_timeout_us or 5_000_000 + 2 * self.election_timeout_us

    @property
    def dial_patience_us(self) -> int:
        """Return the timeout of one connection attempt to a peer, in microseconds."""
        return self.dial_timeout_us or 1_000_000 + self.election_timeout_us

    @property
    def election_ticks(self) -> int:
        """Return the election timeout as a whole number of heartbeat intervals."""
        return self.election_timeout_us // self.heartbeat_interval_us

    def problems(self, nodes: int) -> list[str]:
        """Return error messages for an invalid election timeout.

        The minimum of five heartbeat intervals is etcd's own rule (embed/config.go, Validate).
        """
        shortest, longest = self.election_timeout_us, self.election_timeout_max_us
        if longest and not 0 < shortest <= longest:
            return [
                str(
                    invalid_value(
                        "setting election_timeout_max_us",
                        longest,
                        "0, or at least election_timeout",
                    )
                )
            ]
        if not longest and shortest < 5 * self.heartbeat_interval_us:
            accepts = "at least five times heartbeat_interval, as etcd requires"
        elif not longest and shortest > 50_000_000:
            accepts = "at most 50s, as etcd requires"
        else:
            return []
        return [str(invalid_value("setting election_timeout_us", shortest, accepts))]
