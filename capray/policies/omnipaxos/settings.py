"""The settings of the Omni-Paxos library and of the server around the library.

The sources are haraldng/omnipaxos 0.2.2 (ClusterConfig and ServerConfig in omni_paxos.rs, and
examples/kv_store) and the paper's artifact (haraldng/omnipaxos-artifacts, branch pc).
"""

from typing import Annotated, Literal

from msgspec import Meta

from capray.errors import invalid_value, show_us
from capray.replica import Settings

Time = Annotated[int, Meta(ge=1)]  # microseconds


class OmniPaxosSettings(Settings, frozen=True):
    """The settings of an Omni-Paxos server.

    election: The rule for when a server tries to become leader. With 0.2.2, the default and the
        library's rule since that release, a server tries only if neither it nor any server that it
        hears is content with a leader. With paper (ble.rs in the artifact), a server tries as soon
        as no quorum-connected server reports a ballot as high as its leader's, even if only this
        server has lost the leader.
    election_timeout: The length of one round of heartbeats. The default is 500 ms, the middle one
        of the paper's values 50 ms, 500 ms and 5 s (Benchmarks.scala in the artifact).
    resend_timeout: How often an unanswered Prepare, Promise or PrepareReq message is resent. The
        default is 1 s, which is the library's 100 ticks (RESEND_MESSAGE_TIMEOUT in util.rs) of 10
        ms each (examples/kv_store).
    session_timeout: How long a peer may be silent before the server reconnects to it. The default
        of 0 means ten rounds of heartbeats. It is chosen for capray, because the library leaves
        connections to the application.
    dial_timeout: How long a connection attempt may take before the server starts a new attempt. The
        default of 2 s is chosen for capray to match etcd's defaults.
    """

    election: Literal["0.2.2", "paper"] = "0.2.2"
    election_timeout_us: Time = 500_000
    resend_timeout_us: Time = 1_000_000
    session_timeout_us: int = 0
    dial_timeout_us: Time = 2_000_000

    @property
    def silence_us(self) -> int:
        """The effective session timeout in microseconds."""
        return self.session_timeout_us or 10 * self.election_timeout_us

    def problems(self, nodes: int) -> list[str]:
        """Return an error message if the session timeout is shorter than two rounds of
        heartbeats.
        """
        least = 2 * self.election_timeout_us
        if self.silence_us >= least:
            return []
        accepted = f"0, or at least two rounds of heartbeats, which is {show_us(least)}"
        return [
            str(
                invalid_value("setting session_timeout", show_us(self.session_timeout_us), accepted)
            )
        ]
