"""ZooKeeper's settings: Administrator's Guide 3.8 ("Configuration Parameters"), and the constants
of its source where the guide is silent.

Decides: names, units, defaults and what is refused.
May not know: what they do.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.errors import describe_failed_checks, show_us
from capray.replica import Settings

Count = Annotated[int, Meta(ge=1)]
Time = Annotated[int, Meta(ge=1)]  # microseconds
Pause = Annotated[int, Meta(ge=0)]  # the same, or none


class ZooKeeperSettings(Settings, frozen=True):
    """ZooKeeper 3.8's configuration, and that of its clients as in the measured runs
    (docs/measured-servers.md).

    tick_time: tickTime, the unit of the limits; the leader pings each half of it; microseconds; 2
        s, zoo_sample.cfg 3.8
    tick_phase: how far into a tick the first leader is when it begins to serve; microseconds; none:
        drawn for each trial, since it stands for one that has led for long; by choice
    tick_phase_width: where tick_phase is given: it is drawn for each trial, up to so much later;
        microseconds; 0, by choice
    init_limit: initLimit: ticks in which a follower must have connected to its leader and be in
        step; 10, zoo_sample.cfg 3.8
    sync_limit: syncLimit: ticks of silence after which leader and follower give each other up; 5,
        zoo_sample.cfg 3.8
    finalize_wait: how long an elected server waits for a better vote; microseconds; 200 ms,
        FastLeaderElection.finalizeWait 3.8
    min_notification: first pause before votes are sent again; microseconds; 200 ms,
        FastLeaderElection.minNotificationInterval 3.8
    max_notification: the pause doubles up to this; microseconds; 60 s,
        FastLeaderElection.maxNotificationInterval 3.8
    connection_timeout: a dial of the election's connection is given up; microseconds; 5 s,
        zookeeper.cnxTimeout 3.8
    leader_connect_retry: pause after a leader's port refused; microseconds; 100 ms,
        zookeeper.leaderConnectDelayDuringRetryMs 3.8
    leader_port: a leader's port opens so long after its election; microseconds; 7 ms: in 15
        elections of own servers 3.8.0 followers that came up to 6 ms after it were refused, and
        none from 8 ms on
    commit_log_count: committed transactions that a leader keeps to send as DIFF; 500,
        zookeeper.commitLogCount 3.8 (a real server takes no fewer)
    txn_log_sync: whether a leader also reads its newest log file to send DIFF; true, as
        zookeeper.snapshotSizeFactor 3.8, 0.33, does (negative: false)
    fails_on_early_commit: a learner that hears between NEWLEADER and UPTODATE that a proposal sent
        before them is committed fails, unless another proposal came meanwhile, and looks for its
        leader anew (NullPointerException in Learner.syncWithLeader, ZOOKEEPER-4394, mended in
        3.9.3); true, as 3.8.0 does
    read_mode: local: the connected server answers at once; sync: sync() before each read; local,
        the client library's getData
    sessions: a client's sessions, each first in, first out: split: one for reads and one for
        writes; shared: one for both, on which a stuck write blocks the reads behind it; split, as
        in the measured runs
    session_timeout: time-out of the clients that name none of their own; the server grants 2 to 20
        ticks; microseconds; 10 s, kazoo 2.8 and the measured runs
    client_retry_min: a client without a connection tries again after at least this; microseconds;
        0.1 s, the measured runs
    client_retry_max: and at most this; microseconds; 0.3 s, the measured runs
    reconfig_enabled: members change by a transaction; false: by a restart of all with other
        configuration files; reconfigEnabled 3.8, false
    restart_pause: between the restarts of two servers with another configuration file;
        microseconds; 10 s, by choice
    """

    usual: ClassVar = {"tick_time": ("2s", "1s", "500ms"), "sync_limit": ("5", "10", "2")}

    tick_time_us: Annotated[int, Meta(ge=1000)] = 2_000_000
    tick_phase_us: int | None = None
    tick_phase_width_us: int = 0
    init_limit: Count = 10
    sync_limit: Count = 5
    finalize_wait_us: Time = 200_000
    min_notification_us: Time = 200_000
    max_notification_us: Time = 60_000_000
    connection_timeout_us: Time = 5_000_000
    leader_connect_retry_us: Time = 100_000
    leader_port_us: Pause = 7_000
    commit_log_count: Count = 500
    txn_log_sync: bool = True
    fails_on_early_commit: bool = True
    read_mode: Literal["local", "sync"] = "local"
    sessions: Literal["split", "shared"] = "split"
    session_timeout_us: Time = 10_000_000
    client_retry_min_us: Time = 100_000
    client_retry_max_us: Time = 300_000
    reconfig_enabled: bool = False
    restart_pause_us: Pause = 10_000_000

    def problems(self, nodes: int) -> list[str]:
        tick, phase, width = self.tick_time_us, self.tick_phase_us, self.tick_phase_width_us
        most, least = self.max_notification_us, self.min_notification_us
        longest, shortest = self.client_retry_max_us, self.client_retry_min_us
        longer = f"at least client_retry_min, {show_us(shortest)}"
        below = f"a duration below tick_time, {show_us(tick)}"
        checks = [
            (
                "max_notification_us",
                most,
                most >= least,
                f"at least min_notification, {show_us(least)}",
            ),
            ("client_retry_max_us", longest, longest >= shortest, longer),
            ("tick_phase_us", phase, phase is None or 0 <= phase < tick, below),
            ("tick_phase_width_us", width, 0 <= width <= tick, below.replace("below", "up to")),
        ]
        return describe_failed_checks(checks)

    def granted_session_timeout_us(self, asked_us: int = 0) -> int:
        """minSessionTimeout 2 ticks, maxSessionTimeout 20 ticks (Administrator's Guide)."""
        tick = self.tick_time_us
        return min(max(asked_us or self.session_timeout_us, 2 * tick), 20 * tick)
