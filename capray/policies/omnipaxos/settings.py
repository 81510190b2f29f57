"""Omni-Paxos's settings: the library's own, and what it leaves to the server around it.

Decides: defaults and what is refused.
Sources: haraldng/omnipaxos 0.2.2 (omni_paxos.rs, ClusterConfig and ServerConfig; examples/kv_store)
and the paper's artifact (haraldng/omnipaxos-artifacts, branch pc).
"""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta

from capray.errors import invalid_value, show_us
from capray.replica import Settings

Time = Annotated[int, Meta(ge=1)]  # microseconds


class OmniPaxosSettings(Settings, frozen=True):
    """The options that an Omni-Paxos server is started with.

    election: when a server stands. 0.2.2, as the library since that release: when neither it nor
        any server that it hears is content with a leader; paper (artifact, ble.rs): when it hears
        no ballot as high as its leader's from a server with a quorum, so that one who alone has
        lost the leader stands too
    election_timeout: a round of heartbeats; microseconds; 500 ms, the middle one of the paper's 50
        ms, 500 ms and 5 s (artifact, Benchmarks.scala)
    resend_timeout: how often a Prepare, Promise or PrepareReq without an answer is sent again;
        microseconds; 1 s: 100 ticks (util.rs, RESEND_MESSAGE_TIMEOUT) of 10 ms (examples/kv_store)
    session_timeout: a peer silent for so long is hung up on and dialled; microseconds; 0: ten
        rounds of heartbeats, by choice (the library leaves connections to its user)
    dial_timeout: a dial without an answer is begun anew; microseconds; 2 s, by choice: what etcd's
        defaults make
    """

    election: Literal["0.2.2", "paper"] = "0.2.2"
    election_timeout_us: Time = 500_000
    resend_timeout_us: Time = 1_000_000
    session_timeout_us: int = 0
    dial_timeout_us: Time = 2_000_000

    @property
    def silence_us(self) -> int:
        """session_timeout, or what stands for it."""
        return self.session_timeout_us or 10 * self.election_timeout_us

    def problems(self, nodes: int) -> list[str]:
        """A complaint about a session that heartbeats cannot keep."""
        least = 2 * self.election_timeout_us
        if self.silence_us >= least:
            return []
        accepted = f"0, or at least two rounds of heartbeats, {show_us(least)}"
        return [
            str(
                invalid_value("setting session_timeout", show_us(self.session_timeout_us), accepted)
            )
        ]
