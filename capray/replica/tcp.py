"""The timers of Linux TCP that matter in a network partition.

These pure functions compute when the kernel retransmits a segment, retries a connection attempt or
gives up. The simulated network (`capray/simulation/net/sockets.py`) and some policies use them. All
times are in microseconds.

The model covers retransmission timeouts, ordering, half-open connections and the backoff of
connection attempts. It has two simplifications:

- There is no congestion or flow control. If only acknowledgements are blocked, a sender continues
  for one unscaled window or one retransmission timeout. After that Linux sends no new data, so real
  servers' heartbeats stop within a third of a second.
- A closed socket keeps sending its unsent data for 102 s, as on Linux. A server's data is lost,
  however, if it waits on one connection with a client's data, or once the two servers have opened a
  new connection under the same name.

Sources:

- RFC 6298 (the timeout doubles), RFC 8985 section 7 (tail loss probe), and RFC 793 (a segment for
  an unknown connection causes a reset).
- Linux tcp(7): TCP_RTO_MIN is 200 ms, TCP_RTO_MAX is 120 s, and tcp_retries2 is 15, so the kernel
  gives up after 924.6 s. The first five SYN retries are 1 s apart, and then the interval doubles
  (tcp_syn_linear_timeouts is 4 since Linux 6.5, as packet captures confirm).
- The first timeout is TCP_RTO_MIN plus the smoothed round-trip time (__tcp_set_rto).
- TCP_USER_TIMEOUT follows tcp(7) and retransmits_timed_out in net/ipv4/tcp_timer.c.
- After tcp_close() without SO_LINGER, the kernel sends the remaining data and then a FIN. With
  tcp_orphan_retries at 8, tcp_model_timeout() allows 102.2 s from the first retransmission. On
  Linux 6.18, data sent 1 s before close() into a 10 s partition was read 13.3 s after it was sent.
  In a longer partition, the last retransmission came after 54 s.
"""

from collections.abc import Callable

from capray.replica.random_streams import Stream

JIFFY_US = 4_000  # Debian's kernel, on which the real servers were measured, ticks at 250 Hz.
# The shortest delay in level 1 of the kernel's timer wheel, in jiffies (LVL_START is 63, 504, 4032
# and 32256).
WHEEL_FIRST = 63
WHEEL_US = 8**4 * JIFFY_US  # The coarsest granularity, used for delays of 129 s or more.
RTO_FIRST_US = 200_000
RTO_MAX_US = 120_000_000
GIVE_UP_US = 924_600_000
BEYOND_ANY_TRIAL_US = 1000 * 86_400_000_000  # A scenario's load and timeout are 366 days at most.
# The kernel drops a closed socket this long after its first retransmission. The value is (2^9 - 1)
# x TCP_RTO_MIN.
ORPHAN_US = 102_200_000
DIAL_FIRST_US = 1_000_000
DIAL_LINEAR = 4  # How often the first interval repeats before doubling (0 before Linux 6.5).
# The interval stays at this limit, because applications keep reconnecting.
DIAL_MAX_US = 64_000_000
# An unscaled receive window, which limits what is sent while only acknowledgements are blocked.
WINDOW_BYTES = 65_535


def grain_us(pause: int) -> int:
    """Return how late a kernel timer of `pause` microseconds can fire.

    Level n of the timer wheel holds delays from 63 x 8^(n - 1) jiffies and has a granularity of 8^n
    jiffies (kernel/time/timer.c). For example, a timer of 26 s can fire 2 s late.
    """
    jiffies = -(-pause // JIFFY_US)
    grain = 1
    bound = WHEEL_FIRST
    while jiffies >= bound:
        grain = 8 * grain
        bound = 8 * bound
    return grain * JIFFY_US


def whole_jiffies(pause: int) -> int:
    """Round a timeout up to whole jiffies, as the kernel does in __tcp_set_rto.

    With a round trip of 0.45 ms, Linux 6.18 showed timeouts of 204, 408, 816, 1632, 3264 and 6528
    ms.
    """
    return -(-pause // JIFFY_US) * JIFFY_US


def first_timeout_us(round_trip_us: int, stream: Stream | None = None) -> int:
    """Return a connection's first retransmission timeout, given its round-trip time.

    Pass `stream` if the sender streams data that the receiver does not answer. The receiver then
    delays some acknowledgements by 40 ms, and each of them raises the smoothed round-trip time for
    a while. On Linux, a Redis primary that replicated 12.5 writes per second had a timeout of 204
    ms in 68% of 120 samples, 208 ms in 24% and 212 ms in 8%, so each further jiffy is a third as
    likely.

    These milliseconds decide thresholds, because the backoff multiplies them by 127. In a packet
    capture, the seventh retransmission came 26.6 to 27.6 s after the partition began.
    """
    timeout_us = whole_jiffies(RTO_FIRST_US + max(1, round_trip_us))
    while stream is not None and stream.below(3) == 0:
        timeout_us += JIFFY_US
    return timeout_us


def timer_expires_at(start: int, pause: int, boot: int) -> int:
    """Return when a kernel timer fires that was set at `start` with a delay of `pause`.

    `boot` is the host's uptime at virtual time 0. Linux rounds the delay up to jiffies, and rounds
    the expiry up to the granularity of the timer wheel (calc_index).
    """
    grain = grain_us(pause)
    start_jiffy = (start + boot) // JIFFY_US
    delay_jiffies = -(-pause // JIFFY_US)
    expiry = (start_jiffy + delay_jiffies) * JIFFY_US
    return (expiry // grain + 1) * grain - boot


def kernel_phase(seed: int, host: int, one_kernel: bool) -> int:
    """Return a host's random uptime at virtual time 0, modulo the coarsest timer granularity.

    The uptime decides how Linux rounds the expiry of TCP timers. With `one_kernel`, all hosts share
    one kernel and get the same result.
    """
    return Stream(seed, "boot", 0 if one_kernel else host).below(WHEEL_US)


def _next_try(at: int, pause: int, most: int, not_before: int, boot: int, linear: int) -> int:
    """Return the time of the first retry at or after `not_before`, with exponential backoff.

    The first interval is `pause`. It repeats `linear` times and then doubles up to `most`.
    """
    pause = whole_jiffies(pause)
    at = timer_expires_at(at, pause, boot)
    while at < not_before:
        if linear:
            linear -= 1
        else:
            pause = min(2 * pause, most)
        at = timer_expires_at(at, pause, boot)
    return at


def retransmission_at(
    sent: int, not_before: int, first: int = RTO_FIRST_US, boot: int = 0, alone: bool = False
) -> int:
    """Return the first retransmission time, at or after `not_before`, of a segment sent at `sent`.

    `first` is the initial timeout, and `boot` is the host's uptime at virtual time 0. `alone` means
    that no other segment was in flight. Linux then sends a tail loss probe before the first timeout
    starts (tcp_output.c).
    """
    return _next_try(sent, first, RTO_MAX_US, not_before, boot, int(alone))


def orphan_retransmission_at(sent: int, not_before: int, first: int, boot: int = 0) -> int:
    """Return when a client's closed socket next retransmits its only segment.

    The result is at or after `not_before`, or -1 if the kernel has given up by then.
    """
    first_retry_at = retransmission_at(sent, sent, first, boot, alone=True)
    next_retry_at = retransmission_at(sent, not_before, first, boot, alone=True)
    return next_retry_at if next_retry_at - first_retry_at < ORPHAN_US else -1


def abandoned_at(sent: int, timeout: int, first: int, boot: int = 0, alone: bool = False) -> int:
    """Return when TCP_USER_TIMEOUT closes a connection whose segment is never acknowledged.

    The segment was sent at `sent`. `first`, `boot` and `alone` are as in `retransmission_at`. Linux
    counts `timeout` from the first retransmission, and shortens the last timer to the remaining
    time (tcp_clamp_rto_to_user_timeout, since 4.19). On Linux 6.18 with a 30 s timeout, twelve
    connections ended 30.24 to 30.46 s after the send, whether or not the segment was the only one
    in flight.
    """
    first = whole_jiffies(first)
    at = first_retry_at = timer_expires_at(sent, first, boot)
    if timeout > BEYOND_ANY_TRIAL_US:
        return (
            first_retry_at + timeout
        )  # Following the retransmissions would take minutes of CPU time.
    pause = first if alone else 2 * first
    while at - first_retry_at < timeout:
        at = timer_expires_at(at, min(pause, timeout - (at - first_retry_at)), boot)
        pause = min(2 * pause, RTO_MAX_US)
    return at


def loss_delay_us(pause: int, is_lost: Callable[[], bool], lasts: int = GIVE_UP_US) -> int:
    """Return the delay that packet loss adds to a TCP segment.

    Each time that `is_lost` returns True costs one retransmission timeout, which starts at `pause`
    and doubles up to RTO_MAX_US. No further loss is counted once the delay reaches `lasts`
    microseconds or GIVE_UP_US.
    """
    extra = 0
    while extra < min(GIVE_UP_US, lasts) and is_lost():
        extra += pause
        pause = min(2 * pause, RTO_MAX_US)
    return extra


def connect_retry_at(started: int, not_before: int, boot: int = 0) -> int:
    """Return the first SYN retry, at or after `not_before`, of a connect that began at `started`.

    `boot` is the host's uptime at virtual time 0.
    """
    return _next_try(started, DIAL_FIRST_US, DIAL_MAX_US, not_before, boot, DIAL_LINEAR)
