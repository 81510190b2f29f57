"""Choose the parameters of TCP's timers for one direction of a connection (a lane).

`capray/replica/tcp.py` has the kernel's rules. `SocketTimeouts`, the base class of `Sockets`,
supplies what those rules need from the trial: a link's round-trip time, a host's uptime and the
policy's TCP_USER_TIMEOUT.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica.messages import CONTROL
from capray.replica.random_streams import Stream
from capray.replica.tcp import (
    GIVE_UP_US,
    RTO_FIRST_US,
    abandoned_at,
    first_timeout_us,
    kernel_phase,
)
from capray.simulation.net.lane import Lane

if TYPE_CHECKING:
    from capray.simulation.net.transport import Transport


class SocketTimeouts:
    """The retransmission and abort timeouts of the connections in one trial."""

    def __init__(self, network: Transport, user_timeout: int) -> None:
        self.network = network
        # This is a copy, because reseeding the network must not change the hosts' boot times.
        self.seed = network.seed
        self.user_timeout = user_timeout  # The servers' TCP_USER_TIMEOUT in microseconds, or 0.
        self.initial_uptimes: dict[int, int] = {}  # Caches `kernel_phase` by host.

    def _connection_abort_time(self, lane: Lane) -> int:
        """Return when TCP stops retransmitting the blocked messages of `lane` and disconnects."""
        sent = lane.oldest_unacked_time()
        timeout = self._user_timeout(lane)
        rto_us = self.network.rto_us
        if not timeout:
            return sent + GIVE_UP_US
        return abandoned_at(
            sent,
            timeout,
            rto_us,
            self._host_uptime_at_start(lane.src),
            lane.first_held_message_was_alone(rto_us),
        )

    def _first_retransmission_timeout_us(self, lane: Lane, sent: int, is_streaming: bool) -> int:
        """Return TCP's first retransmission timeout for a segment sent on `lane` at time `sent`.

        If the scenario's link sets `rto`, that is the timeout. Otherwise it follows from the
        round-trip time. If the sender streams data (`is_streaming`), delayed ACKs add a few
        milliseconds at random. That addition is equal for all receivers, because a primary streams
        identical writes to all of its replicas, which delay their ACKs alike.
        """
        if self.network.rto_us != RTO_FIRST_US:
            return self.network.rto_us
        stream = Stream(self.seed, "timeout", lane.src, sent) if is_streaming else None
        median_latency_us = int(lane.floor_us) + lane.tables[CONTROL].draw(1 << 63)
        return first_timeout_us(2 * median_latency_us, stream)

    def _user_timeout(self, lane: Lane) -> int:
        """Return a connection's TCP_USER_TIMEOUT, which is 0 if one end is a remote client."""
        return self.user_timeout if max(lane.src, lane.dst) < self.network.scenario.nodes else 0

    def _host_uptime_at_start(self, host: int) -> int:
        """Return a host's uptime at virtual time 0, which is sampled once and then cached."""
        uptime = self.initial_uptimes.get(host, -1)
        if uptime < 0:
            network = self.network
            one_kernel = network.scenario.link_used.one_kernel
            uptime = self.initial_uptimes[host] = kernel_phase(self.seed, host, one_kernel)
        return uptime
